//! Expiry of last-writer-wins values and of causal values.

use replica_runtime::testing::Cluster;
use replica_runtime::{Edits, Error, IdempotencyKey, Level, Ttl};
use std::time::Duration;

use crate::node::visits::Visit;
use crate::node::{HOUR, Text, on_disk, patient, restart_all_but_node_3, text, until};

/// The shortest time to live. It rounds up to one millisecond.
const INSTANT: Duration = Duration::from_nanos(1);

#[tokio::test]
async fn deadlines_survive_restarts_and_expire_with_one_node_down() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<Text>::start_with(3, on_disk(directory.path())).await;
    for (key, ttl) in [("kept", HOUR), ("gone", Duration::MAX), ("put", HOUR)] {
        let put = cluster.node(3).put_with_ttl(key, &text(key), ttl);
        put.level(Level::All).await?;
    }
    restart_all_but_node_3(&mut cluster).await;

    let a = cluster.node(1);
    let b = cluster.node(2);
    let ttl = a.ttl("kept").await?;
    assert!(
        matches!(
            ttl,
            Ttl::Expires {
                remaining_ms: 1..=3_600_000,
                ..
            }
        ),
        "{ttl:?}"
    );
    assert!(a.persist("kept").await? && !b.persist("kept").await?);
    b.put("put", &text("again")).await?;
    assert_eq!(a.ttl("put").await?, Ttl::Persistent);
    assert!(!a.expire("absent", HOUR).await?);

    let mut changes = a.subscribe("gone");
    assert!(a.expire("gone", INSTANT).await?);
    until(async || b.ttl("gone").await == Ok(Ttl::Missing)).await;
    for _deadline_then_removal in 0..2 {
        assert_eq!(changes.recv().await, Some(Ok("gone".into())));
    }
    until(async || a.status().tombstones == 1).await;

    cluster.restart(3).await;
    let is_clean = |status: replica_runtime::Status| (status.keys, status.tombstones) == (2, 0);
    until(async || cluster.nodes().all(|node| is_clean(node.status()))).await;
    assert_eq!(cluster.node(3).get("gone").await?, None);
    assert_eq!(cluster.node(3).get("kept").await?, Some(text("kept")));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn local_reads_and_counts_hide_an_expired_value_before_its_removal() -> Result<(), Error> {
    let mut cluster = Cluster::<Text>::start_with(3, patient).await;
    // A node without a quorum never removes an expired value.
    cluster.stop(2).await;
    cluster.stop(3).await;
    let node = cluster.node(1);
    for (key, ttl) in [("short", INSTANT), ("long", HOUR)] {
        let put = node.put_with_ttl(key, &text(key), ttl);
        put.level(Level::One).await?;
    }
    until(async || node.get("short").level(Level::One).await == Ok(None)).await;
    assert_eq!(
        node.get("long").level(Level::One).await?,
        Some(text("long"))
    );
    assert_eq!(node.local_keys("").await?, ["long"]);
    assert_eq!((node.status().keys, node.status().tombstones), (1, 0));
    Ok(())
}

#[tokio::test]
async fn causal_value_survives_restarts_and_expires_with_one_node_down() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<Edits<Visit>>::start_with(3, on_disk(directory.path())).await;
    // Enough visitors for a large value, which is stored as deltas.
    for visitor in 0..60 {
        let node = cluster.node(visitor % 3 + 1);
        node.apply_with_ttl("page", Visit::By(visitor), HOUR)
            .await?;
    }
    restart_all_but_node_3(&mut cluster).await;

    let a = cluster.node(1);
    let b = cluster.node(2);
    let visits = async || {
        let read = b.get("page").await.expect("a quorum");
        read.map(|(count, (visitors, _))| (count.value(), visitors.len()))
    };
    a.apply("page", Visit::Forget(59)).await?;
    a.apply_with_ttl("page", Visit::By(0), INSTANT).await?;
    assert_eq!(visits().await, Some((61, 59)));
    assert!(a.persist("page").await?);
    assert_eq!(b.ttl("page").await?, Ttl::Persistent);

    assert!(b.expire("page", INSTANT).await?);
    until(async || visits().await.is_none()).await;
    assert_eq!((b.local_keys("").await?.len(), b.status().keys), (0, 0));
    a.apply("page", Visit::By(1)).await?;
    assert_eq!(visits().await, Some((1, 1)));
    a.delete("page").await?;
    assert_eq!(visits().await, None);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn operation_with_one_idempotency_key_applies_once_through_any_node() -> Result<(), Error> {
    let cluster = Cluster::<Edits<Visit>>::start_with(3, patient).await;
    let mut key = IdempotencyKey::random();
    for node in cluster.nodes() {
        let visit = node.apply_with_ttl("page", Visit::By(1), HOUR);
        visit.idempotent(&mut key).await?;
    }
    let node = cluster.node(1);
    assert_eq!(node.get("page").await?.map(|read| read.0.value()), Some(1));
    assert!(matches!(node.ttl("page").await?, Ttl::Expires { .. }));
    Ok(())
}
