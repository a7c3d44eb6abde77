//! Stopping a node that is busy, whose disk hangs, or whose runtime ends first.

use replica_runtime::disk::{StoreSettings, SyncPolicy};
use replica_runtime::stores::Gossip;
use replica_runtime::{Builder, Error, Node, NodeState};
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use tokio::runtime::{self, Runtime};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::node::{HOUR, LIMIT, TestResult, Text, patient, text, until};

fn alone(directory: &Path, policy: SyncPolicy) -> Builder {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let settings = StoreSettings {
        policy,
        reserve_bytes: 0,
        ..StoreSettings::DEFAULT
    };
    Node::builder(1)
        .listener(listener)
        .data_dir(directory)
        .store_settings(settings)
}

async fn start(builder: Builder) -> Node<Text> {
    let node = builder.start().await.expect("the directory is free");
    node.ready().await.expect("it serves");
    node
}

async fn put(node: &Node<Text>) {
    until(async || node.put("k", &text("v")).await.is_ok()).await;
}

/// Blocks the thread that owns the node's store, until the returned sender is dropped.
async fn hang(node: &Node<Text>) -> mpsc::Sender<()> {
    let (resume, resumed) = mpsc::channel();
    let (begin, begun) = oneshot::channel();
    let node = node.clone();
    let block = move |_: &_| {
        begin.send(()).expect("the test waits");
        let _dropped = resumed.recv_timeout(2 * LIMIT);
    };
    tokio::spawn(async move { node.inspect(block).await });
    begun.await.expect("the node runs");
    resume
}

async fn shut_down_while_hung(policy: SyncPolicy) -> TestResult {
    let directory = tempfile::tempdir()?;
    let builder = || alone(directory.path(), policy);
    let node = start(builder()).await;
    put(&node).await;
    let resume = hang(&node).await;
    timeout(LIMIT, node.shutdown()).await?.ok();
    assert_eq!(node.status().state, NodeState::Stopped);
    assert!(matches!(node.get("k").await, Err(Error::Stopped)));
    let refusal = builder().start::<Text>().await.expect_err("it may write");
    assert!(refusal.to_string().contains("in use"), "{refusal}");

    drop(resume);
    let mut next = None;
    until(async || {
        next = builder().start::<Text>().await.ok();
        next.is_some()
    })
    .await;
    let next = next.expect("it has started");
    next.ready().await?;
    assert_eq!(next.get("k").await?, Some(text("v")));
    next.shutdown().await.ok();
    Ok(())
}

#[tokio::test]
async fn shutdown_of_a_hung_node_returns_and_the_lock_stays_until_the_hang_ends() -> TestResult {
    let (always, interval) = tokio::join!(
        shut_down_while_hung(SyncPolicy::Always),
        shut_down_while_hung(SyncPolicy::Interval(HOUR)),
    );
    always.and(interval)
}

fn runtime(is_threaded: bool) -> Runtime {
    let mut builder = if is_threaded {
        runtime::Builder::new_multi_thread()
    } else {
        runtime::Builder::new_current_thread()
    };
    builder.enable_all().build().expect("a runtime")
}

#[test]
fn end_of_the_runtime_stops_the_node_and_unlocks_its_directory() -> TestResult {
    let interval = SyncPolicy::Interval(Duration::from_millis(10));
    for policy in [SyncPolicy::Always, SyncPolicy::None, interval] {
        for is_threaded in [false, true] {
            let directory = tempfile::tempdir()?;
            let builder = || patient(1, alone(directory.path(), policy));
            let first = runtime(is_threaded);
            let kept = first.block_on(start(builder()));
            first.block_on(put(&kept));
            let mut changes = kept.subscribe_local("other");
            drop(first);
            assert_eq!(kept.status().state, NodeState::Stopped, "{policy:?}");
            runtime(false).block_on(async {
                let next = start(builder()).await;
                // Such a store runs on the runtime's threads, and may not have synced the write yet.
                let may_be_lost = is_threaded && policy == interval;
                let value = next.get("k").await?;
                assert!(
                    value == Some(text("v")) || (may_be_lost && value.is_none()),
                    "{policy:?}"
                );
                assert!(timeout(LIMIT, changes.recv()).await?.is_none());
                timeout(LIMIT, kept.shutdown()).await?.ok();
                next.shutdown().await.ok();
                TestResult::Ok(())
            })?;
        }
    }
    Ok(())
}

#[test]
fn end_of_the_runtime_unlocks_the_directory_of_a_node_without_a_cluster() -> TestResult {
    let directory = tempfile::tempdir()?;
    let silent_peer = TcpListener::bind("127.0.0.1:0")?;
    let peers = [(2, silent_peer.local_addr()?.to_string())];
    let builder = || alone(directory.path(), SyncPolicy::Always).peers(peers.clone());
    let kept = runtime(false).block_on(builder().start::<Text>())?;
    runtime(false).block_on(builder().start::<Text>())?;
    assert_eq!(kept.status().state, NodeState::Stopped);
    Ok(())
}

/// Makes a burst of writes that need no second replica, shuts the writer down and ends its runtime.
fn assert_peer_gets_the_last_writes(builders: impl Fn([TcpListener; 2]) -> [Builder; 2]) {
    let runtime = Runtime::new().expect("a runtime");
    for (keys, bytes) in [(2, 500_000), (10, 10_000), (10, 100_000), (500, 64)] {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
        let [peer, writer] = builders(listeners);
        let peer = runtime
            .block_on(patient(1, peer).start::<Gossip>())
            .expect("it starts");
        let write = async {
            let writer = patient(2, writer).start::<Gossip>().await?;
            writer.put("first", "v").await?;
            until(async || peer.status().keys == 1).await;
            for key in 0..keys {
                writer.put(key.to_string(), vec![7; bytes]).await?;
            }
            writer.shutdown().await.ok();
            TestResult::Ok(())
        };
        let own = runtime::Builder::new_current_thread().enable_all().build();
        own.expect("a runtime").block_on(write).expect("it writes");
        runtime.block_on(until(async || peer.status().keys == keys + 1));
    }
}

#[test]
fn shutdown_hands_the_last_writes_to_fixed_peers() {
    assert_peer_gets_the_last_writes(|listeners| {
        let address = |id: u32| listeners[id as usize - 1].local_addr().expect("bound");
        let peers = [1, 2].map(|id| (id, address(id)));
        let [one, other] = listeners;
        [(1, one), (2, other)]
            .map(|(id, own)| Node::builder(id).in_memory().peers(peers).listener(own))
    });
}

#[test]
fn shutdown_hands_the_last_writes_to_gossip_members() {
    assert_peer_gets_the_last_writes(|listeners| {
        let seed = listeners[0].local_addr().expect("bound");
        listeners.map(|own| Node::gossip([seed]).listener(own))
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_during_a_shutdown_say_that_the_node_has_stopped() {
    let directory = tempfile::tempdir().expect("a directory");
    for _ in 0..5 {
        let node = start(alone(directory.path(), SyncPolicy::Always)).await;
        put(&node).await;
        let writer = tokio::spawn({
            let node = node.clone();
            async move {
                loop {
                    match node.put("k", &text("v")).await {
                        Err(error) if !error.may_take_effect() => break error,
                        _ => {}
                    }
                }
            }
        });
        node.shutdown().await.ok();
        assert_eq!(writer.await.expect("no panic"), Error::Stopped);
    }
}
