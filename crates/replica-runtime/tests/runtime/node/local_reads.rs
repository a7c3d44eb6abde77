//! Reads that one node completes alone, beside commits that have not ended.

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use replica::storage::{MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch};
use replica_runtime::crdt::GSet;
use replica_runtime::stores::{Causal, Gossip, Majority, Timestamped};
use replica_runtime::testing::Cluster;
use replica_runtime::{Call, Error, Level, Node, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Wake, Waker};
use std::thread;
use std::time::Duration;

use super::{TestResult, patient, until};

/// Holds back the commits of values.
#[derive(Debug, Default)]
struct Gate {
    is_closed: AtomicBool,
    has_waiter: AtomicBool,
    /// The commits that may pass although the gate is closed.
    passes: AtomicUsize,
    fails: AtomicBool,
}

#[derive(Debug)]
struct Gated(MemoryStorage, Arc<Gate>);

impl Storage for Gated {
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError> {
        let gate = &self.1;
        // A change to a large value has no cell, but it has an event.
        let is_write = |(table, _, row): &(_, _, Option<_>)| *table != Table::Meta && row.is_some();
        if batch.changes.iter().any(is_write) {
            let take_pass = || {
                gate.passes
                    .fetch_update(SeqCst, SeqCst, |it| it.checked_sub(1))
            };
            while gate.is_closed.load(SeqCst) && take_pass().is_err() {
                gate.has_waiter.store(true, SeqCst);
                thread::sleep(Duration::from_millis(1));
            }
            if gate.fails.load(SeqCst) {
                return Err(StorageError::new("commit", "the disk is broken"));
            }
        }
        self.0.commit(batch)
    }

    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError> {
        self.0.scan(table, visit)
    }
}

/// One node, whose commits a test can hold back.
struct Held<V: Value> {
    node: Node<V>,
    gate: Arc<Gate>,
    _cluster: Cluster<V>,
}

impl<V: Value> Held<V> {
    async fn start() -> Self {
        let gate = Arc::<Gate>::default();
        let shared = Arc::clone(&gate);
        let cluster = Cluster::start_with(1, move |id, builder| {
            let storage = Gated(MemoryStorage::default(), Arc::clone(&shared));
            patient(id, builder).partitions(1).storage(storage)
        });
        let cluster = cluster.await;
        Self {
            node: cluster.node(1).clone(),
            gate,
            _cluster: cluster,
        }
    }

    /// Starts `writes`, and returns once the node waits for the disk.
    async fn hold<T: Send + 'static>(&self, writes: impl IntoIterator<Item = Call<'static, T>>) {
        self.gate.has_waiter.store(false, SeqCst);
        self.gate.is_closed.store(true, SeqCst);
        tokio::spawn(join_all(writes.into_iter().map(IntoFuture::into_future)));
        until(async || self.gate.has_waiter.load(SeqCst)).await;
    }

    fn release(&self) {
        self.gate.is_closed.store(false, SeqCst);
    }
}

impl<V: Value> Drop for Held<V> {
    fn drop(&mut self) {
        self.release();
    }
}

/// Returns the result of a call that needs no waiting.
fn at_once<'a, T: 'a>(call: Call<'a, T>) -> Option<Result<T, Error>> {
    call.into_future().now_or_never()
}

fn found(value: &'static str) -> Option<Result<Option<Bytes>, Error>> {
    Some(Ok(Some(value.into())))
}

#[tokio::test]
async fn read_waits_for_the_commit_of_its_own_key_only() -> TestResult {
    let held = Held::<Gossip>::start().await;
    let node = &held.node;
    for key in ["a", "b"] {
        node.put(key, "old").await?;
    }
    // Each key is the one that waits in turn, so the node must forget the earlier commit.
    for (written, other, kept) in [("a", "b", "old"), ("b", "a", "new")] {
        held.hold([node.put(written, "new")]).await;
        assert_eq!(at_once(node.get(other)), found(kept));
        assert_eq!(at_once(node.get("absent")), Some(Ok(None)));
        let mut read = node.get(written).into_future();
        assert_eq!((&mut read).now_or_never(), None);
        held.release();
        assert_eq!(read.await?, Some("new".into()));
    }
    Ok(())
}

#[tokio::test]
async fn read_returns_no_write_of_a_batch_whose_commit_fails() {
    for writes in [1, 63, 64, 65, 1_000] {
        let held = Held::<Gossip>::start().await;
        let node = &held.node;
        let keys = || (0..writes).map(|number| format!("key {number}"));
        // The writes queue up behind this commit, and so form one batch.
        held.hold([node.put("first", "v")]).await;
        let puts = join_all(keys().map(|key| node.put(key, "v").into_future()));
        let mut puts = std::pin::pin!(tokio::task::unconstrained(puts));
        assert!((&mut puts).now_or_never().is_none());
        held.gate.passes.store(1, SeqCst);
        until(async || held.gate.passes.load(SeqCst) == 0).await;
        held.gate.has_waiter.store(false, SeqCst);
        until(async || held.gate.has_waiter.load(SeqCst)).await;

        let reads = join_all(keys().map(|key| node.get(key).into_future()));
        let mut reads = std::pin::pin!(tokio::task::unconstrained(reads));
        assert!((&mut reads).now_or_never().is_none());
        held.gate.fails.store(true, SeqCst);
        held.release();
        for read in reads.await {
            assert!(
                !matches!(read, Ok(Some(_))),
                "one of {writes} writes was read"
            );
        }
    }
}

#[tokio::test]
async fn read_waits_for_the_commit_of_a_change_to_a_large_value() -> TestResult {
    let held = Held::<GSet<u64>>::start().await;
    let node = &held.node;
    let add = |numbers: std::ops::Range<u64>| {
        node.update("set", |set| {
            numbers.for_each(|number| _ = set.insert(number));
        })
    };
    add(0..5_000).await?;
    add(5_000..5_001).await?;
    held.hold([add(5_001..5_002)]).await;
    let mut read = node.get("set").into_future();
    assert!((&mut read).now_or_never().is_none());
    held.release();
    assert_eq!(read.await?.map(|set| set.len()), Some(5_002));
    Ok(())
}

#[tokio::test]
async fn read_after_a_notification_finds_the_change() -> TestResult {
    let held = Held::<Gossip>::start().await;
    let node = &held.node;
    node.put("k", "old").await?;
    let mut changes = node.subscribe_local("");
    held.hold([node.put("k", "new")]).await;
    assert_eq!(changes.recv().await, Some(Ok("k".into())));
    let mut read = node.get("k").into_future();
    assert_eq!((&mut read).now_or_never(), None);
    held.release();
    assert_eq!(read.await?, Some("new".into()));
    Ok(())
}

#[tokio::test]
async fn session_records_no_uncommitted_write() -> TestResult {
    let held = Held::<Causal>::start().await;
    let node = &held.node;
    node.put("a", "v").await?;
    let mut before = node.session();
    node.get("a").session(&mut before).await?;

    held.hold([node.put("b", "v")]).await;
    let mut session = node.session();
    assert_eq!(at_once(node.get("a").session(&mut session)), found("v"));
    assert_eq!(session.token(), before.token());
    // An absent key makes the session depend on all that the replica has.
    for key in ["b", "absent"] {
        assert_eq!(at_once(node.get(key).session(&mut session)), None);
        assert_eq!(session.token(), before.token());
    }
    Ok(())
}

#[tokio::test]
async fn read_happens_when_it_is_awaited() -> TestResult {
    let cluster = Cluster::<Gossip>::start_with(1, patient).await;
    let node = cluster.node(1);
    let key = "k".repeat(300);
    let unawaited = node.get(&key);
    let unpolled = node.get(&key).into_future();
    node.put(&key, "v").await?;
    assert_eq!(unawaited.await?, Some("v".into()));
    assert_eq!(unpolled.await?, Some("v".into()));
    Ok(())
}

#[tokio::test]
async fn read_optimised_get_is_local_and_lets_other_tasks_run() -> TestResult {
    let cluster = Cluster::<Timestamped>::start_with(3, |id, builder| {
        patient(id, builder)
            .replication_factor(3)
            .configure(|config| {
                config.write_quorum = 3;
                config.read_quorum = 1;
            })
    })
    .await;
    cluster.node(1).put("k", "old", 1).await?;
    tokio::task::yield_now().await;
    for node in cluster.nodes() {
        assert_eq!(at_once(node.get("k")), Some(Ok(Some("old".into()))));
        assert_eq!(at_once(node.get("k").level(Level::All)), None);
    }

    // This runtime has one thread, which the writer and all nodes need too.
    let writer = tokio::spawn(cluster.node(1).put("k", "new", 2).into_future());
    let mut reads = 0;
    while cluster.node(2).get("k").await?.as_deref() != Some("new") {
        reads += 1;
        assert!(reads < 5_000_000, "the writer does not get to run");
    }
    Ok(writer.await??)
}

#[tokio::test]
async fn loop_of_local_reads_lets_other_tasks_run() -> TestResult {
    // This runtime has one thread, which the writer and all nodes need too.
    let cluster = Cluster::<Gossip>::start_with(3, patient).await;
    let node = cluster.node(2).clone();
    let reader = tokio::spawn(async move {
        for _ in 0..5_000_000 {
            if node.get("k").await != Ok(None) {
                return true;
            }
        }
        false
    });
    cluster.node(1).put("k", "v").await?;
    assert!(reader.await?, "the writer does not get to run");
    Ok(())
}

#[tokio::test]
async fn task_can_block_on_any_number_of_local_reads() -> TestResult {
    let cluster = Cluster::<Gossip>::start_with(1, patient).await;
    let node = cluster.node(1);
    node.put("k", "v").await?;
    // Another executor polls again only if the read wakes it without tokio's help.
    let woken = Arc::new(Woken(AtomicBool::new(false)));
    let waker = Waker::from(Arc::clone(&woken));
    for _ in 0..5_000 {
        let mut read = node.get("k").into_future();
        while read
            .poll_unpin(&mut Context::from_waker(&waker))
            .is_pending()
        {
            assert!(woken.0.swap(false, SeqCst), "the executor would hang");
        }
    }
    Ok(())
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

#[tokio::test]
async fn blocking_read_waits_for_the_commit_of_its_own_key_only() -> TestResult {
    let held = Held::<Gossip>::start().await;
    let node = &held.node;
    node.put("a", "old").await?;
    for fails in [false, true] {
        let value = format!("fails: {fails}");
        held.hold([node.put("b", value.clone())]).await;
        assert_eq!(node.get("a").wait(), Ok(Some("old".into())));
        // The disk is still held when this read has used up its time.
        assert!(node.get("b").timeout(Duration::ZERO).wait().is_err());

        let read = node.get("b");
        let reader = thread::spawn(|| read.wait());
        held.gate.fails.store(fails, SeqCst);
        held.release();
        until(async || reader.is_finished()).await;
        let read = reader.join().expect("no panic");
        assert_eq!(read.ok(), (!fails).then_some(Some(value.into())));
    }
    Ok(())
}

#[test]
fn code_that_is_not_async_makes_any_call_until_the_runtime_ends() -> TestResult {
    let runtime = tokio::runtime::Runtime::new()?;
    let cluster = runtime.block_on(Cluster::<Majority>::start_with(3, patient));
    let mut session = cluster.node(1).session();
    cluster
        .node(1)
        .insert("k", "v")
        .session(&mut session)
        .wait()?;
    assert_eq!(cluster.node(2).get("k").wait()?.as_deref(), Some("v"));
    drop(runtime);
    for level in [Level::One, Level::Quorum] {
        assert_eq!(
            cluster.node(1).get("k").level(level).wait(),
            Err(Error::Stopped)
        );
    }
    Ok(())
}
