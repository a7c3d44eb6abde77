//! The five stores, each as a configuration of `Node`.

use replica::{ClockKind, Command, Lww};
use replica_runtime::testing::Cluster;
use replica_runtime::{Error, Level, Node, Raw, RequestError, Siblings};
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use crate::node::{Text, on_disk, patient, text, until, until_reaches};

/// A3, A5, A8, A9.
#[tokio::test]
async fn majority_store_serves_with_one_node_down_and_the_node_recovers() -> Result<(), Error> {
    let lamport =
        |id, builder| patient(id, builder).configure(|config| config.clock = ClockKind::Lamport);
    let mut cluster = Cluster::<Text>::start_with(3, lamport).await;
    cluster.node(1).put("key1", &text("value1")).await?;
    cluster
        .node(2)
        .put("key1", &text("value2"))
        .level(Level::Linearizable)
        .await?;
    cluster.stop(3).await;
    cluster.node(1).put("key2", &text("value3")).await?;
    cluster.restart(3).await;
    let local = |key| cluster.node(3).get(key).level(Level::One);
    assert_eq!(
        (local("key1").await?, local("key2").await?),
        (Some(text("value2")), Some(text("value3")))
    );
    cluster.node(3).delete("key1").await?;
    assert_eq!(cluster.node(1).get("key1").await?, None);
    until(async || {
        cluster
            .nodes()
            .all(|node| (node.status().keys, node.status().tombstones) == (1, 0))
    })
    .await;

    cluster.stop(2).await;
    cluster.stop(3).await;
    until_reaches(cluster.node(1), 0).await;
    let error = cluster
        .node(1)
        .put("key3", &text(""))
        .timeout(Duration::from_secs(1))
        .await
        .expect_err("no majority");
    assert!(
        matches!(
            error,
            Error::Request(RequestError::NoMajority { needed: 2, .. })
        ),
        "{error}"
    );
    assert!(!error.may_take_effect());
    Ok(())
}

/// B2, B4, B5, B8, B10.
#[tokio::test]
async fn timestamped_store_hands_off_writes_and_survives_restarts() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let on_disk = on_disk(directory.path());
    let timestamped = move |id, builder| {
        on_disk(id, builder)
            .replication_factor(2)
            .configure(|config| (config.clock, config.partitions) = (ClockKind::Caller, 3))
    };
    let mut cluster = Cluster::<Text>::start_with(3, timestamped).await;
    let node = cluster.node(1).clone();
    assert!(node.put_at("k", &text("new"), 20).await?);
    assert!(!node.put_at("k", &text("old"), 10).await?);
    assert!(!node.delete_at("k", 20).await?, "the value wins a tie");
    assert_eq!(
        node.put("k", &text("")).await,
        Err(RequestError::TimestampNeeded.into())
    );

    cluster.stop(3).await;
    let keys = || (0..8).map(|key| key.to_string());
    for key in keys() {
        assert!(node.put_at(&key, &key, 1).level(Level::Sloppy).await?);
    }
    cluster.restart(3).await;
    until(async || {
        cluster
            .nodes()
            .map(|node| node.status().keys)
            .sum::<usize>()
            == 2 * 9
    })
    .await;
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    for key in keys() {
        assert_eq!(cluster.node(3).get(&key).await?, Some(key));
    }
    cluster.node(1).delete_at("k", 21).await?;
    for node in cluster.nodes() {
        node.raise_horizon(21).await?;
    }
    until(async || cluster.nodes().all(|node| node.status().tombstones == 0)).await;
    cluster.shutdown().await;
    Ok(())
}

/// C1, C2, C5, C6.
#[tokio::test]
async fn causal_store_keeps_session_guarantees_through_any_node() -> Result<(), Error> {
    let cluster = Cluster::<Raw<Lww>>::start_with(4, |id, builder| {
        patient(id, builder).replication_factor(2)
    })
    .await;
    let mut ann = cluster.node(1).session();
    for round in 0..12u32 {
        let key = || (round % 3).to_string().into();
        let put = cluster
            .node(round % 4 + 1)
            .execute(Command::put(key(), round.to_string().into()));
        put.level(Level::One).session(&mut ann).await?;
        let reader = cluster.node((round + 1) % 4 + 1);
        let mut bob = reader.session();
        bob.token_mut().join(ann.token());
        let read = reader
            .execute(Command::get(key()))
            .level(Level::One)
            .session(&mut bob)
            .await?;
        assert_eq!(read.value(), Some(&round.to_string().into()));
    }
    let put = |bytes| {
        cluster
            .node(1)
            .execute(Command::put("large".into(), vec![7; bytes].into()))
    };
    put(1 << 20).await?;
    let read = cluster
        .node(2)
        .execute(Command::get("large".into()))
        .await?;
    assert!(read.value().is_some_and(|value| *value == vec![7; 1 << 20]));
    assert!(matches!(
        put((1 << 20) + 1).await,
        Err(Error::Request(RequestError::ValueTooLarge { .. }))
    ));
    Ok(())
}

/// D2, D5.
#[tokio::test]
async fn sibling_store_keeps_concurrent_values_until_a_reader_replaces_them() -> Result<(), Error> {
    let cluster = Cluster::<Siblings<u32>>::start_with(3, patient).await;
    let values = async || cluster.node(3).get("k").await.map(|read| read.values);
    cluster.node(1).put("k", &1).await?;
    cluster.node(2).put("k", &2).await?;
    let read = cluster.node(3).get("k").await?;
    cluster.node(1).put("k", &10).await?;
    cluster
        .node(2)
        .replace(&read, &read.values.iter().sum())
        .await?;
    assert_eq!(values().await?, [10, 3]);
    cluster.node(2).delete("k").await?;
    assert_eq!(values().await?, [0u32; 0]);
    Ok(())
}

/// E1, E2, E5.
#[tokio::test]
async fn gossip_store_converges_when_each_node_lists_only_its_predecessor() -> Result<(), Error> {
    let mut nodes = Vec::new();
    let mut previous = None;
    for id in [7, 2, 900, 40, 5] {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let peers = previous.replace((id, listener.local_addr().expect("an address")));
        let builder = patient(id, Node::builder(id))
            .listener(listener)
            .peers(peers)
            .gossip(2);
        let node = builder
            .configure(|config| config.sync_interval_ms = 50)
            .start::<Text>()
            .await
            .expect("it starts");
        node.put(id.to_string(), &text("v")).await?;
        nodes.push(node);
    }
    until(async || nodes.iter().all(|node| node.status().keys == 5)).await;
    nodes[0].delete("5").await?;
    until(async || nodes[4].get("5").await == Ok(None)).await;
    assert_eq!(nodes[4].local_keys("").await?, ["2", "40", "7", "900"]);
    Ok(())
}
