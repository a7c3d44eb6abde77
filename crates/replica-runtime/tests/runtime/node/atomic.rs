//! Compare-and-set on last-writer-wins values.

use replica_runtime::testing::Cluster;
use replica_runtime::{Error, IdempotencyKey, LastWriterWins, Level, RequestError, Ttl};
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tokio::task::JoinSet;

use crate::node::{HOUR, on_disk, patient, restart_all_but_node_3, until, until_reaches};

type Number = LastWriterWins<u32>;

async fn connected() -> Cluster<Number> {
    let cluster = Cluster::start_with(3, patient).await;
    for node in cluster.nodes() {
        until_reaches(node, 2).await;
    }
    cluster
}

fn next(last: &mut Option<u32>) -> u32 {
    *last.insert(last.unwrap_or(0) + 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn racing_put_if_absent_has_one_winner_and_no_errors() -> Result<(), Error> {
    let cluster = connected().await;
    for key in ["a", "b", "c", "d", "e"] {
        let mut tasks = JoinSet::new();
        for me in 0..20 {
            let put = cluster.node(me % 3 + 1).put_if_absent(key, &me, HOUR);
            tasks.spawn(async move { put.await.map(|has_won| has_won.then_some(me)) });
        }
        let results: Result<Vec<_>, _> = tasks.join_all().await.into_iter().collect();
        let winners: Vec<u32> = results?.into_iter().flatten().collect();
        assert_eq!(winners.len(), 1, "{winners:?}");
        assert_eq!(cluster.node(1).get(key).await?, Some(winners[0]));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn racing_updates_return_each_number_once() -> Result<(), Error> {
    let cluster = connected().await;
    let mut tasks = JoinSet::new();
    for task in 0..30 {
        tasks.spawn(cluster.node(task % 3 + 1).update("n", next).into_future());
    }
    let numbers: Result<BTreeSet<_>, _> = tasks.join_all().await.into_iter().collect();
    assert_eq!(numbers?, (1..=30).collect());
    Ok(())
}

#[tokio::test]
async fn lease_survives_restarts_and_passes_on_with_one_node_down() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<Number>::start_with(3, on_disk(directory.path())).await;
    assert!(cluster.node(3).put_if_absent("lease", &7, HOUR).await?);
    let deadline = |ttl| match ttl {
        Ttl::Expires { at_unix_ms, .. } => at_unix_ms,
        other => panic!("{other:?}"),
    };
    let before = deadline(cluster.node(3).ttl("lease").await?);
    restart_all_but_node_3(&mut cluster).await;

    let a = cluster.node(1);
    let b = cluster.node(2);
    assert!(!a.put_if_absent("lease", &8, None).await?);
    assert!(!a.compare_and_set("lease", &8, &9, None).await?);
    assert!(!a.compare_and_delete("lease", &8).await?);
    assert!(b.compare_and_set("lease", &7, &6, None).await?);
    assert_eq!(a.update("lease", next).await?, 7);
    assert_eq!(deadline(a.ttl("lease").await?), before);

    let briefly = Duration::from_millis(20);
    assert!(b.compare_and_set("lease", &7, &7, briefly).await?);
    until(async || a.put_if_absent("lease", &8, None).await.expect("a quorum")).await;
    assert_eq!(b.ttl("lease").await?, Ttl::Persistent);
    assert!(b.compare_and_delete("lease", &8).await?);
    assert!(!a.compare_and_set("lease", &8, &9, None).await?);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn compare_and_set_compares_values_and_not_their_encodings() -> Result<(), Error> {
    let cluster = Cluster::<LastWriterWins<HashMap<u32, u32>>>::start_with(3, patient).await;
    // Each map has its own order.
    let map = |value| (0..50).map(|key| (key, value)).collect();
    let node = cluster.node(1);
    node.put("k", &map(1)).await?;
    assert!(node.compare_and_set("k", &map(1), &map(2), None).await?);
    assert!(!node.compare_and_delete("k", &map(1)).await?);
    assert!(node.compare_and_delete("k", &map(2)).await?);
    Ok(())
}

#[tokio::test]
async fn update_without_a_quorum_waits_and_then_executes_once() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<Number>::start_with(3, on_disk(directory.path())).await;
    cluster.stop(2).await;
    cluster.stop(3).await;
    until_reaches(cluster.node(1), 0).await;
    // The read succeeds at level `One`, so the node repeats the compare-and-set itself.
    let update = || cluster.node(1).update("n", next).level(Level::One);
    let refused = update().timeout(Duration::from_millis(100)).await;
    assert!(refused.is_err_and(|error| !error.may_take_effect()));
    let waiting = tokio::spawn(update().into_future());
    cluster.restart(2).await;
    cluster.restart(3).await;
    assert_eq!(waiting.await.expect("no panic")?, 1);
    assert_eq!(cluster.node(2).get("n").await?, Some(1));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn atomic_operations_work_through_a_node_that_is_no_replica() -> Result<(), Error> {
    let sharded = |id, builder| patient(id, builder).replication_factor(3);
    let cluster = Cluster::<Number>::start_with(4, sharded).await;
    for (node, number) in cluster.nodes().zip(1..) {
        assert_eq!(node.update("n", next).await?, number);
        assert!(!node.put_if_absent("n", &0, None).await?);
    }
    Ok(())
}

#[tokio::test]
async fn atomic_operation_refuses_an_idempotency_key() -> Result<(), Error> {
    let cluster = connected().await;
    let node = cluster.node(1);
    let mut key = IdempotencyKey::random();
    let refused = node.put_if_absent("k", &1, None).idempotent(&mut key).await;
    assert_eq!(refused, Err(RequestError::ExecuteNotOffered.into()));
    assert_eq!(node.get("k").await?, None);
    Ok(())
}

#[tokio::test]
async fn retried_put_never_undoes_a_later_compare_and_set() -> Result<(), Error> {
    let cluster = connected().await;
    let node = cluster.node(1);
    let mut key = IdempotencyKey::random();
    assert!(node.put_if_absent("k", &0, None).await?);
    for node in cluster.nodes() {
        let put = node.put_with_ttl("k", &1, HOUR);
        put.idempotent(&mut key).await?;
    }
    assert!(node.compare_and_set("k", &1, &2, None).await?);
    for node in cluster.nodes() {
        let retry = node.put_with_ttl("k", &1, HOUR).idempotent(&mut key).await;
        let is_preempted = retry == Err(RequestError::Preempted.into());
        assert!(retry.is_ok() || is_preempted, "{retry:?}");
        assert_eq!(node.get("k").await?, Some(2));
    }
    Ok(())
}
