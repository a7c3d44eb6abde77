//! Concurrent updates of one key through one node.

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use replica::policies::expiring::Ttl;
use replica::storage::{MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch};
use replica_runtime::crdt::{Max, counter::GCounter};
use replica_runtime::testing::Cluster;
use replica_runtime::{Error, LastWriterWins, Level, RequestError, Value};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::{HOUR, TestResult, patient, until_reaches};

/// Counts the commits that change a value.
#[derive(Debug)]
struct Counted(MemoryStorage, Arc<AtomicUsize>);

impl Storage for Counted {
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError> {
        let has_value = batch.changes.iter().any(|row| row.0 == Table::Cells);
        self.1.fetch_add(has_value.into(), Relaxed);
        self.0.commit(batch)
    }

    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError> {
        self.0.scan(table, visit)
    }
}

/// Starts three nodes, and counts the commits of node 1.
async fn counted<V: Value>() -> (Cluster<V>, Arc<AtomicUsize>) {
    let commits = Arc::<AtomicUsize>::default();
    let counter = Arc::clone(&commits);
    let cluster = Cluster::start_with(3, move |id, builder| {
        let counter = if id == 1 {
            Arc::clone(&counter)
        } else {
            Arc::default()
        };
        patient(id, builder).storage(Counted(MemoryStorage::default(), counter))
    });
    (cluster.await, commits)
}

fn increment(counter: &mut GCounter, id: crdt::ReplicaId) -> u64 {
    let _delta = counter.increment(id, 1).expect("no overflow");
    counter.count_of(id)
}

fn next(last: &mut Option<u64>) -> u64 {
    *last.insert(last.unwrap_or(0) + 1)
}

/// Awaits calls together, and returns their results in ascending order.
async fn sorted(calls: impl Iterator<Item: IntoFuture<Output = Result<u64, Error>>>) -> Vec<u64> {
    let results = join_all(calls.map(IntoFuture::into_future))
        .await
        .into_iter();
    let mut results: Vec<_> = results.map(|it| it.expect("no update fails")).collect();
    results.sort_unstable();
    results
}

#[tokio::test]
async fn thousand_updates_of_a_lattice_share_commits_and_one_replica_id() -> TestResult {
    let (cluster, commits) = counted::<GCounter>().await;
    let update = |key: String| cluster.node(1).update_as(key, increment);
    sorted((0..1_000).map(|key| update(key.to_string()))).await;
    let spread = commits.swap(0, Relaxed);
    let counts = sorted((0..1_000).map(|_| update("k".into()))).await;
    let shared = commits.load(Relaxed);
    println!("commits: {shared} for one key, {spread} for 1,000 keys");
    assert!(shared <= 20, "{shared}");
    assert_eq!(counts, Vec::from_iter(1..=1_000));
    assert_eq!(
        cluster.node(2).get("k").await?.map(|it| it.value()),
        Some(1_000)
    );
    Ok(())
}

#[tokio::test]
async fn atomic_updates_through_all_nodes_share_commits_and_get_unique_results() {
    let (cluster, commits) = counted::<LastWriterWins<u64>>().await;
    let numbers = sorted((0..900).map(|it| cluster.node(1 + it % 3).update("k", next))).await;
    assert_eq!(numbers, Vec::from_iter(1..=900));
    assert!(commits.load(Relaxed) <= 90, "{commits:?}");
}

#[tokio::test]
async fn updates_through_nodes_that_forward_and_a_delete_between_them_keep_their_order()
-> TestResult {
    let sharded = |id, builder| patient(id, builder).replication_factor(1);
    let cluster = Cluster::<GCounter>::start_with(2, sharded).await;
    for node in cluster.nodes() {
        let three = || sorted((0..3).map(|_| node.update_as("k", increment)));
        let (before, deleted, after) = tokio::join!(biased; three(), node.delete("k"), three());
        assert_eq!(
            (before, deleted, after),
            (vec![1, 2, 3], Ok(()), vec![1, 2, 3])
        );
        assert_eq!(node.get("k").await?.map(|it| it.value()), Some(3));
    }
    Ok(())
}

#[tokio::test]
async fn update_that_fails_panics_or_is_not_polled_harms_no_other() -> TestResult {
    let cluster = Cluster::<Max<u64>>::start_with(3, patient).await;
    let set = |to| {
        cluster
            .node(1)
            .update("k", move |it| *it = Max::of(to))
            .into_future()
    };
    let panics = cluster
        .node(1)
        .update("k", |_| panic!("in a closure"))
        .into_future();
    let panics = AssertUnwindSafe(panics).catch_unwind();
    let mut others =
        Box::pin(async { tokio::join!(biased; set(1), set(3), set(2), panics, set(4)) });
    let mut idle = set(9);
    assert!((&mut others).now_or_never().is_none() && (&mut idle).now_or_never().is_none());
    let results = others.await;
    assert!(matches!(
        results,
        (Ok(()), Ok(()), Err(Error::NotMonotonic), Err(_), Ok(()))
    ));
    assert_eq!(cluster.node(2).get("k").await?, Some(Max::of(4)));
    idle.await?;
    assert_eq!(cluster.node(2).get("k").await?, Some(Max::of(9)));
    Ok(())
}

#[tokio::test]
async fn update_does_not_share_the_write_of_a_lower_level() {
    let mut cluster = Cluster::<GCounter>::start_with(3, patient).await;
    cluster.stop(3).await;
    until_reaches(cluster.node(1), 1).await;
    let update = || cluster.node(1).update_as("k", increment);
    let at_all = update()
        .level(Level::All)
        .timeout(std::time::Duration::from_secs(1));
    let results = tokio::join!(biased; update(), update(), at_all, update());
    assert!(
        matches!(results, (Ok(1), Ok(2), Err(_), Ok(3))),
        "{results:?}"
    );
}

#[tokio::test]
async fn update_after_a_concurrent_delete_does_not_keep_the_deadline() -> TestResult {
    let cluster = Cluster::<LastWriterWins<u64>>::start_with(3, patient).await;
    let node = cluster.node(1);
    node.put_with_ttl("k", &1, HOUR).await?;
    let results = tokio::join!(biased; node.update("k", next), node.update("k", Option::take), node.update("k", next));
    assert_eq!(results, (Ok(2), Ok(Some(2)), Ok(1)));
    assert_eq!(node.ttl("k").await?, Ttl::Persistent);
    Ok(())
}

#[tokio::test]
async fn oversized_update_fails_alone_among_shared_updates() -> TestResult {
    let cluster = Cluster::<LastWriterWins<String>>::start_with(3, patient).await;
    let append = |length| {
        let text = "x".repeat(length);
        let append = move |it: &mut Option<String>| it.get_or_insert_default().push_str(&text);
        cluster.node(1).update("k", append)
    };
    let results = tokio::join!(biased; append(1), append(1), append(32 << 20), append(1));
    let (Ok(()), Ok(()), Err(Error::Request(error)), Ok(())) = results else {
        panic!("{results:?}");
    };
    assert!(matches!(error, RequestError::ValueTooLarge { .. }));
    assert_eq!(cluster.node(2).get("k").await?.as_deref(), Some("xxx"));
    Ok(())
}

#[tokio::test]
async fn followers_complete_once_if_the_leader_is_cancelled_after_its_change() -> TestResult {
    let cluster = Cluster::<GCounter>::start_with(3, patient).await;
    let update = || cluster.node(1).update_as("k", increment);
    let changed = tokio::sync::Notify::new();
    let leader = cluster.node(1).update_as("k", |counter, id| {
        changed.notify_one();
        increment(counter, id)
    });
    let cancelled = async {
        tokio::select! {
            biased;
            () = changed.notified() => {}
            result = leader => panic!("the leader was not cancelled: {result:?}"),
        }
    };
    let results = tokio::join!(biased; update(), cancelled, update(), update());
    assert_eq!(results, (Ok(1), (), Ok(3), Ok(4)));
    let counter = cluster.node(2).get("k").await?;
    assert_eq!(counter.map(|it| it.value()), Some(4));
    Ok(())
}
