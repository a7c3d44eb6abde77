//! What a gossip node reports about its peers, its clock and the keys that it will forget.

use replica_runtime::testing::Cluster;
use replica_runtime::{Error, Node, RequestError, StartError, stores};

use crate::node::{HOUR, LIMIT, TestResult, Text, patient, text, until};

/// G7.
#[tokio::test]
async fn status_lists_each_linked_peer_with_its_trouble() {
    let mut cluster = Cluster::<Text>::gossip_with(3, patient).await;
    let crashed = cluster.node(3).id();
    let peers = |cluster: &Cluster<Text>| cluster.node(1).status().peers;
    let has_offsets = || {
        peers(&cluster)
            .iter()
            .filter(|it| it.is_reachable && it.clock_offset_ms.is_some())
            .count()
            == 2
    };
    until(async || has_offsets()).await;
    cluster.crash(3).await;
    until(async || {
        peers(&cluster)
            .iter()
            .any(|it| it.node == crashed && !it.is_reachable && it.trouble.is_some())
    })
    .await;
}

/// G2.
#[tokio::test]
async fn node_with_a_wrong_clock_reports_it_and_the_others_keep_their_sessions() -> TestResult {
    let cluster = Cluster::<Text>::gossip_with(4, patient).await;
    cluster
        .node(1)
        .put_with_ttl("session", &text("ada"), HOUR / 2)
        .await?;
    cluster.wait_until_settled(LIMIT).await;
    let skewed = cluster.node(4);

    cluster.skew_clock(4, 3 * 3_600).await;
    until(async || skewed.status().is_clock_ahead).await;
    let read = skewed.get("session").await;
    assert!(
        matches!(read, Err(Error::Request(RequestError::ClockAhead { .. }))),
        "{read:?}"
    );
    let offsets = skewed
        .status()
        .peers
        .into_iter()
        .filter_map(|it| it.clock_offset_ms);
    assert!(offsets.max().is_some_and(|ms| ms < -10_000_000));

    cluster.skew_clock(4, -3_600).await;
    until(async || skewed.status().is_clock_behind).await;
    let written = skewed.put_with_ttl("lost", &text("bob"), HOUR / 2).await;
    assert!(matches!(
        written,
        Err(Error::Request(RequestError::ClockBehind { .. }))
    ));

    cluster.skew_clock(4, 0).await;
    for node in cluster.nodes() {
        assert_eq!(node.get("session").await?, Some(text("ada")));
    }
    Ok(())
}

/// G1.
#[tokio::test]
async fn deleted_and_expired_keys_go_after_the_grace_period_in_every_collection() -> TestResult {
    let cluster = Cluster::<stores::Gossip>::gossip_with(2, |id, it| {
        patient(id, it).purge_tombstones_after(5 * HOUR)
    })
    .await;
    let sessions = cluster.node(1).collection::<Text>("sessions").await?;
    let others = cluster.node(2).collection::<Text>("sessions").await?;
    cluster.node(1).delete("flag").await?;
    sessions.put_with_ttl("session", &text("ada"), HOUR).await?;
    cluster.wait_until_settled(LIMIT).await;
    let unswept = || {
        [
            cluster.node(2).status().unswept_keys,
            others.status().unswept_keys,
        ]
    };

    cluster.advance_clocks(4 * HOUR).await;
    assert_eq!(others.get("session").await?, None);
    assert_eq!(unswept(), [1, 1]);
    cluster.advance_clocks(3 * HOUR).await;
    until(async || unswept() == [0, 0]).await;
    assert_eq!(cluster.node(2).status().tombstones, 0);
    Ok(())
}

/// G1.
#[tokio::test]
async fn grace_period_that_would_do_nothing_is_refused() {
    let quorums = Node::builder(1).in_memory().listen("127.0.0.1:0");
    let started = quorums.purge_tombstones_after(HOUR).start::<Text>().await;
    assert!(matches!(started, Err(StartError::NoPurgeByAge)));
}

#[tokio::test]
async fn status_counts_neither_deleted_nor_expired_keys() -> TestResult {
    let cluster = Cluster::<Text>::gossip_with(1, patient).await;
    let node = cluster.node(1);
    node.put("lasting", &text("a")).await?;
    for (key, ttl) in [("short", HOUR / 4), ("long", HOUR), ("deleted", HOUR / 4)] {
        node.put_with_ttl(key, &text("a"), ttl).await?;
    }
    node.delete("deleted").await?;
    assert_eq!(node.status().keys, 3);

    for keys in [2, 1] {
        cluster.advance_clocks(HOUR * 2 / 3).await;
        assert_eq!(node.status().keys, keys);
    }
    Ok(())
}
