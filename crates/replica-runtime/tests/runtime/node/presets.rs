//! The value types of the five stores, with their default settings.

use crdt::Timestamp;
use crdt::clock::HybridClock;
use replica_runtime::stores::{Causal, Gossip, Majority, Sibling, Timestamped};
use replica_runtime::testing::Cluster;
use replica_runtime::{Change, Error, Level, Node, RequestError};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::node::{
    HOUR, TestResult, on_disk, patient, restart_all_but_node_3, text, until, until_reaches,
};

const MIB: usize = 1 << 20;

const TOO_LARGE: Result<(), Error> = Err(Error::Request(RequestError::ValueTooLarge {
    size: MIB + 1,
    limit: MIB,
}));

/// A1, A4.
#[tokio::test]
async fn majority_store_gives_a_tie_to_the_smaller_string() -> TestResult {
    let cluster = Cluster::<Majority>::start_with(3, patient).await;
    let insert = |id, value| cluster.node(id).insert("k", value).level(Level::One);
    // Both nodes run on this thread, and write before they receive anything.
    tokio::try_join!(insert(1, "apple"), insert(2, "pear"))?;
    let node = cluster.node(3);
    assert_eq!(node.get("k").level(Level::All).await?, Some(text("apple")));
    node.delete("k").await?;
    assert_eq!(cluster.node(1).get("k").await?, None);
    Ok(())
}

/// B1 to B5, B8.
#[tokio::test]
async fn timestamped_store_serves_every_key_while_a_majority_of_all_nodes_is_up() -> TestResult {
    let directory = tempfile::tempdir()?;
    let mut cluster = Cluster::<Timestamped>::start_with(5, on_disk(directory.path())).await;
    cluster.stop(4).await;
    cluster.stop(5).await;
    for node in cluster.nodes() {
        until_reaches(node, 2).await;
    }
    for key in 0..12 {
        for (value, timestamp) in [("pear", 7), ("apple", 7), ("a", 6)] {
            cluster.node(1).put([key], value, timestamp).await?;
        }
        cluster.node(2).delete([key], 7).await?;
        assert_eq!(cluster.node(3).get([key]).await?, Some(text("apple")));
    }
    for id in (1..=5).rev() {
        cluster.restart(id).await;
    }
    let copies = || cluster.nodes().map(|node| node.status().keys);
    until(async || copies().sum::<usize>() == 3 * 12).await;
    cluster.node(4).delete([0], 8).await?;
    until(async || cluster.node(5).get([0]).await == Ok(None)).await;
    cluster.shutdown().await;
    Ok(())
}

/// Returns the timestamp of another generator, whose clock is `offset_ms` ahead of `now`.
fn shifted(now: u64, offset_ms: i64) -> u64 {
    let unix_ms = HybridClock::unix_ms(Timestamp(now)).saturating_add_signed(offset_ms);
    let mut clock = HybridClock::new(99, 0).expect("a valid slot");
    clock.tick(unix_ms).expect("before 2159").0
}

/// B9.
#[tokio::test]
async fn generated_timestamps_are_unique_and_exceed_what_the_node_has_read() -> TestResult {
    let cluster = Cluster::<Timestamped>::start_with(2, patient).await;
    let mut all = std::collections::BTreeSet::new();
    let mut last = [0; 2];
    for _ in 0..1_000 {
        for (node, last) in cluster.nodes().zip(&mut last) {
            let next = node.timestamp()?;
            assert!(next > *last && all.insert(next));
            *last = next;
        }
    }
    for (offset_ms, is_followed) in [(59_000, true), (86_400_000, false)] {
        let ahead = shifted(last[0], offset_ms);
        cluster.node(1).delete("k", ahead).await?;
        cluster.node(2).get("k").await?;
        assert_eq!(cluster.node(2).timestamp()? > ahead, is_followed);
    }
    Ok(())
}

/// B10.
#[tokio::test]
async fn periodic_purge_waits_for_every_replica_and_restores_no_deleted_value() -> TestResult {
    let directory = tempfile::tempdir()?;
    let on_disk = on_disk(directory.path());
    let mut cluster = Cluster::<Timestamped>::start_with(3, move |id, builder| {
        let builder = on_disk(id, builder).replication_factor(3).partitions(1);
        builder.purge_tombstones_after(Duration::from_millis(100))
    })
    .await;
    let node = cluster.node(1).clone();
    let written = node.timestamp()?;
    node.put("k", "old", written).level(Level::All).await?;
    cluster.stop(3).await;
    until_reaches(&node, 1).await;
    until_reaches(cluster.node(2), 1).await;
    node.delete("k", node.timestamp()?).await?;
    let young = shifted(written, HOUR.as_millis() as i64);
    node.delete("young", young).await?;
    let is_rejected = async |node: &Node<Timestamped>| {
        let late = node.put("k", "old", written).await;
        matches!(
            late,
            Err(Error::Request(RequestError::TimestampBelowHorizon { .. }))
        )
    };
    // Node 3 could hold a hint. Several rounds pass, and none raises the horizon.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(!is_rejected(&node).await && !is_rejected(cluster.node(2)).await);
    assert_eq!(node.status().tombstones, 2, "node 3 still has the value");

    cluster.restart(3).await;
    let counts = |node: &Node<Timestamped>| (node.status().keys, node.status().tombstones);
    until(async || cluster.nodes().all(|node| counts(node) == (0, 1))).await;
    for node in cluster.nodes() {
        assert!(is_rejected(node).await);
        assert_eq!(node.get("k").level(Level::All).await?, None);
    }
    node.put("k", "new", node.timestamp()?).await?;
    assert_eq!(node.get("k").await?, Some(text("new")));
    cluster.shutdown().await;
    Ok(())
}

/// B2, B5.
#[tokio::test]
async fn timestamped_store_of_three_nodes_confirms_only_what_two_nodes_hold() -> TestResult {
    let mut cluster = Cluster::<Timestamped>::start_with(3, patient).await;
    assert_eq!(cluster.node(1).status().quorum_risk, None);
    cluster.stop(3).await;
    for key in (0..8).map(|key| key.to_string()) {
        cluster.node(1).put(&key, "v", 1).await?;
        assert_eq!(cluster.node(2).get(&key).await?, Some(text("v")));
    }
    cluster.stop(2).await;
    let put = |key: u32| {
        let put = cluster.node(1).put(key.to_string(), "w", 2);
        put.timeout(Duration::from_millis(200))
    };
    for key in 0..8 {
        assert!(put(key).await.is_err(), "key {key}");
    }
    Ok(())
}

#[tokio::test]
async fn stored_timestamped_cluster_keeps_its_quorums_and_reports_their_risk() -> TestResult {
    let root = tempfile::tempdir()?;
    let disk = on_disk(root.path());
    let is_new = Arc::new(AtomicBool::new(true));
    let creates = Arc::clone(&is_new);
    let mut cluster = Cluster::<Timestamped>::start_with(3, move |id, builder| {
        if !creates.load(Relaxed) {
            return disk(id, builder);
        }
        disk(id, builder).configure(|config| (config.write_quorum, config.read_quorum) = (1, 2))
    })
    .await;
    cluster.node(1).put("k", "v", 1).level(Level::All).await?;

    is_new.store(false, Relaxed);
    cluster.restart(2).await;
    cluster.stop(3).await;
    std::fs::remove_dir_all(root.path().join("3"))?;
    cluster.restart(3).await;
    for id in [2, 3] {
        let node = cluster.node(id);
        node.ready().await?;
        assert_eq!(node.get("k").await?, Some(text("v")));
        let risk = node.status().quorum_risk.unwrap_or_default();
        assert!(risk.contains("write_quorum(2)"), "node {id}: {risk}");
    }
    cluster.change(Change::new().write_quorum(2)).await?;
    until(async || cluster.nodes().all(|it| it.status().quorum_risk.is_none())).await;
    Ok(())
}

/// B7.
#[tokio::test]
async fn read_optimised_store_writes_to_all_replicas_and_reads_from_one() -> TestResult {
    let mut cluster = Cluster::<Timestamped>::start_with(2, |id, builder| {
        let builder = patient(id, builder).replication_factor(2);
        builder.configure(|config| (config.write_quorum, config.read_quorum) = (2, 1))
    })
    .await;
    cluster.node(1).put("k", "v", 1).await?;
    cluster.stop(1).await;
    assert_eq!(cluster.node(2).get("k").await?, Some(text("v")));
    let put = cluster.node(2).put("k", "w", 2);
    assert!(put.timeout(Duration::from_secs(1)).await.is_err());
    Ok(())
}

/// C1, C2, C4, C5.
#[tokio::test]
async fn causal_store_takes_one_mebibyte_and_serves_without_a_quorum() -> TestResult {
    let mut cluster = Cluster::<Causal>::start_with(4, patient).await;
    let mut session = cluster.node(1).session();
    let value = vec![0xff; MIB];
    cluster
        .node(1)
        .put("k", value.clone())
        .session(&mut session)
        .await?;
    for node in cluster.nodes() {
        let read = node.get("k").session(&mut session).await?;
        assert!(read.is_some_and(|read| read == value));
    }
    assert_eq!(cluster.node(1).put("k", vec![0; MIB + 1]).await, TOO_LARGE);
    let replicas = cluster.nodes().filter(|node| node.status().keys == 1);
    let replicas: Vec<u32> = replicas.map(|node| node.id().0).collect();
    assert_eq!(replicas.len(), 3);
    cluster.stop(replicas[0]).await;
    cluster.stop(replicas[1]).await;
    cluster.node(replicas[2]).delete("k").await?;
    assert_eq!(cluster.node(replicas[2]).get("k").await?, None);
    Ok(())
}

/// C2, C4.
#[tokio::test]
async fn causal_session_reads_other_keys_after_one_of_its_writes_is_lost() -> TestResult {
    let directory = tempfile::tempdir()?;
    let on_disk = on_disk(directory.path());
    let mut cluster =
        Cluster::<Causal>::start_with(3, move |id, builder| on_disk(id, builder).partitions(1))
            .await;
    for key in 0..20 {
        cluster.node(1).put([key], "v").level(Level::All).await?;
    }
    cluster.stop(1).await;
    cluster.stop(2).await;
    let mut session = cluster.node(3).session();
    cluster.node(3).put("k", "v").session(&mut session).await?;
    cluster.stop(3).await;
    std::fs::remove_dir_all(directory.path().join("3"))?;
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    for key in 0..20 {
        let read = cluster.node(1).get([key]).session(&mut session).await?;
        assert_eq!(read, Some("v".into()));
    }
    let lost = cluster.node(1).get("k").session(&mut session).await;
    assert!(
        matches!(lost, Err(Error::Request(RequestError::SessionLost { .. }))),
        "{lost:?}"
    );
    cluster.shutdown().await;
    Ok(())
}

/// D1, D3.
#[tokio::test]
async fn sibling_store_keeps_its_clocks_across_restarts() -> TestResult {
    let directory = tempfile::tempdir()?;
    let mut cluster = Cluster::<Sibling>::start_with(3, on_disk(directory.path())).await;
    cluster.node(2).put("k", "a").level(Level::All).await?;
    cluster.node(1).put("large", vec![0xff; MIB]).await?;
    assert_eq!(cluster.node(1).put("k", vec![0; MIB + 1]).await, TOO_LARGE);
    cluster.node(1).put("k", "").level(Level::All).await?;
    restart_all_but_node_3(&mut cluster).await;
    assert_eq!(
        cluster.node(2).get("k").await?,
        [("".into(), vec![2, 1, 0])]
    );
    cluster.node(2).delete("k").await?;
    assert_eq!(cluster.node(2).get("k").await?, []);
    cluster.shutdown().await;
    Ok(())
}

/// E1.
#[tokio::test]
async fn gossip_store_prefers_the_write_of_the_node_that_started_later() -> TestResult {
    let directory = tempfile::tempdir()?;
    let mut cluster = Cluster::<Gossip>::start_with(2, on_disk(directory.path())).await;
    cluster.stop(2).await;
    cluster.node(1).put("k", "apple").await?;
    cluster.stop(1).await;
    cluster.restart(2).await;
    cluster.node(2).put("k", "pear").await?;
    cluster.restart(1).await;
    until(async || cluster.node(1).get("k").await == Ok(Some("pear".into()))).await;
    cluster.node(2).delete("k").await?;
    until(async || cluster.node(1).get("k").await == Ok(None)).await;
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn sibling_store_with_a_copy_on_every_node_counts_updates_across_keys() -> TestResult {
    let unsharded = |id, builder| patient(id, builder).replication_factor(2);
    let cluster = Cluster::<Sibling>::start_with(2, unsharded).await;
    for key in 1..=4 {
        cluster.node(1).put([key], "v").await?;
    }
    assert_eq!(cluster.node(1).get([4]).await?, [("v".into(), vec![4, 0])]);
    Ok(())
}
