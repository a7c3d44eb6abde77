//! Lattices and causal types as values.

use replica_runtime::crdt::{AddWinsSet, Causal, Max, OrMap, PnCounter};
use replica_runtime::testing::Cluster;
use replica_runtime::{Error, Level, Node};
use std::time::Duration;
use tokio::task::JoinSet;

use crate::node::{on_disk, patient, until};

async fn increment(node: Node<PnCounter>, key: &str, level: Level) -> Result<(), Error> {
    let increment = node.update_as(key, |counter, me| counter.increment(me, 1).map(drop));
    increment
        .level(level)
        .await
        .map(|result| result.expect("no overflow"))
}

async fn count(node: &Node<PnCounter>, key: &str) -> Result<Option<i128>, Error> {
    Ok(node
        .get(key)
        .level(Level::All)
        .await?
        .map(|counter| counter.value()))
}

/// Returns the number of replica IDs in a counter.
fn writers(counter: &PnCounter) -> usize {
    fn longest(value: &serde_json::Value) -> usize {
        let list = value.as_array().map(Vec::len);
        let fields = || value.as_object()?.values().map(longest).max();
        list.or_else(fields).unwrap_or(0)
    }
    longest(&serde_json::to_value(counter).expect("a counter serialises"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_increments_through_replicas_and_other_nodes_all_count() -> Result<(), Error> {
    let cluster = Cluster::<PnCounter>::start_with(5, |id, builder| {
        patient(id, builder).replication_factor(3)
    })
    .await;
    let mut tasks = JoinSet::new();
    for level in [Level::One, Level::Quorum].repeat(5) {
        for node in cluster.nodes() {
            tasks.spawn(increment(node.clone(), "n", level));
        }
    }
    tasks
        .join_all()
        .await
        .into_iter()
        .collect::<Result<(), _>>()?;
    let counter = cluster
        .node(1)
        .get("n")
        .level(Level::All)
        .await?
        .expect("a value");
    assert_eq!((counter.value(), writers(&counter)), (50, 5), "{counter:?}");
    Ok(())
}

#[tokio::test]
async fn deleted_counter_starts_from_zero_and_takes_no_space() -> Result<(), Error> {
    let cluster = Cluster::<PnCounter>::start_with(3, patient).await;
    for node in cluster.nodes() {
        increment(node.clone(), "n", Level::Quorum).await?;
    }
    cluster.node(2).delete("n").await?;
    assert_eq!(count(cluster.node(3), "n").await?, None);
    until(async || {
        cluster
            .nodes()
            .all(|node| (node.status().keys, node.status().tombstones) == (0, 0))
    })
    .await;
    increment(cluster.node(1).clone(), "n", Level::Quorum).await?;
    assert_eq!(count(cluster.node(3), "n").await?, Some(1));
    Ok(())
}

#[tokio::test]
async fn node_keeps_its_replica_id_until_it_restarts() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<PnCounter>::start_with(3, on_disk(directory.path())).await;
    increment(cluster.node(1).clone(), "n", Level::Quorum).await?;
    let before = cluster.node(1).update_as("n", |_, me| me).await?;
    assert_eq!(cluster.node(1).update_as("n", |_, me| me).await?, before);
    cluster.restart(1).await;
    assert_ne!(cluster.node(1).update_as("n", |_, me| me).await?, before);
    assert_ne!(cluster.node(2).update_as("n", |_, me| me).await?, before);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn cancelled_update_counts_at_most_once_and_hides_no_later_update() -> Result<(), Error> {
    let cluster = Cluster::<PnCounter>::start_with(3, patient).await;
    let node = cluster.node(1);
    let mut started = 0;
    for _ in 0..10 {
        let (has_read, cancel) = tokio::sync::oneshot::channel();
        let update = node.update_as("n", |counter, me| {
            started += 1;
            has_read.send(()).expect("the test waits");
            counter.increment(me, 1_000).map(drop)
        });
        // Drops the future between its read and the end of its write.
        tokio::select! {
            biased;
            _ = cancel => {}
            _ = update.into_future() => panic!("the write cannot have ended yet"),
        }
        increment(node.clone(), "n", Level::Quorum).await?;
    }
    assert_eq!((started, count(node, "n").await?), (10, Some(10_010)));
    Ok(())
}

#[tokio::test]
async fn update_that_lowers_the_value_or_panics_changes_nothing() -> Result<(), Error> {
    let cluster = Cluster::<Max<u32>>::start_with(3, patient).await;
    let node = cluster.node(1).clone();
    node.update("best", |best| *best = Max::of(5)).await?;
    assert_eq!(
        node.update("best", |best| *best = Max::of(4)).await,
        Err(Error::NotMonotonic)
    );
    let panics = node.update("best", |_| panic!("a bug in the application"));
    assert!(tokio::spawn(panics.into_future()).await.is_err());
    assert_eq!(
        node.update("best", |best| best.clone())
            .timeout(Duration::MAX)
            .await?,
        Max::of(5)
    );
    Ok(())
}

#[tokio::test]
async fn nested_causal_value_merges_in_a_gossip_cluster() -> Result<(), Error> {
    type Lists = Causal<OrMap<String, AddWinsSet<u32>>>;
    let cluster =
        Cluster::<Lists>::start_with(3, |id, builder| patient(id, builder).gossip(2)).await;
    for (node, item) in cluster.nodes().zip(1..) {
        node.edit("ada", |lists| {
            lists.update("shop".into(), |list| list.add(item));
        })
        .await?;
    }
    let items = async |id| {
        cluster
            .node(id)
            .get("ada")
            .await
            .ok()??
            .get("shop")
            .map(AddWinsSet::len)
    };
    until(async || items(1).await == Some(3)).await;
    cluster
        .node(1)
        .edit("ada", |lists| {
            lists.update("shop".into(), |list| list.remove(&2));
        })
        .await?;
    until(async || items(2).await == Some(2) && items(3).await == Some(2)).await;
    cluster.node(3).delete("ada").await?;
    until(async || cluster.nodes().all(|node| node.status().keys == 0)).await;
    Ok(())
}
