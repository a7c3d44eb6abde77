//! What a node does for a device that renews a channel, or that returns after a restore.

use crdt::document::cluster::internal::{CONNECTION, Entry, ToDevice, ToNode};
use crdt_client::SyncError;
use replica_runtime::disk::restore_snapshot;
use replica_runtime::sync::Access;
use replica_runtime::testing::Cluster;
use replica_runtime::{Documents, Node};
use std::collections::BTreeMap;
use std::fs;
use std::future::ready;
use std::path::Path;
use std::time::Duration;
use tokio::sync::watch;

use crate::support::*;

type Replicas = BTreeMap<u64, u64>;

#[tokio::test]
async fn replaced_channel_keeps_its_presence_and_a_closed_one_does_not() {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| it.open_documents = 1));
    let mut watcher = RawSocket::open(&endpoint).await;
    let mut raw = RawSocket::open(&endpoint).await;
    raw.send(1, &ToNode::Presence(entry(1, Some("old")))).await;
    assert_eq!(presence(&mut watcher).await, entry(1, Some("old")));
    raw.send(2, &open_request(NAME, "write")).await;
    assert_matches!(raw.receive().await, (2, ToDevice::Opened { .. }));
    raw.send(2, &ToNode::Change(1, delta(1, "!"))).await;
    assert_matches!(watcher.receive().await.1, ToDevice::Change(_));
    raw.send(2, &ToNode::Presence(entry(2, Some("new")))).await;
    assert_eq!(presence(&mut watcher).await, entry(2, Some("new")));
    raw.send(2, &ToNode::Close).await;
    assert_eq!(presence(&mut watcher).await, entry(2, None));
}

#[tokio::test]
async fn expired_channel_gets_no_data_and_loses_its_presence_later() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let (grant, granted) = watch::channel(Access::Write);
    let guarded = node.sync_server(move |_| ready(*granted.borrow()));
    let guarded = guarded.limits(|it| it.reauthorise = Duration::from_millis(20));
    let mut watcher = RawSocket::open(&serve(node)).await;
    let mut raw = RawSocket::open(&Endpoint::start(guarded.documents::<Note>(""))).await;
    raw.send(1, &ToNode::Presence(entry(1, Some("here")))).await;
    assert_eq!(presence(&mut watcher).await, entry(1, Some("here")));
    grant.send(Access::Denied)?;
    assert_eq!(raw.receive().await, (1, ToDevice::Expired));
    raw.send(1, &ToNode::Change(1, delta(1, "?"))).await;
    write(node, NAME, "!").await?;
    assert_matches!(watcher.receive().await.1, ToDevice::Change(_));
    assert_eq!(presence(&mut watcher).await, entry(1, None));
    raw.send(2, &open_request(NAME, "")).await;
    let denied = (2, ToDevice::Closed(SyncError::Denied));
    assert_eq!(raw.receive().await, denied);
    assert_eq!(read(node, NAME).await?, page("!"));
    Ok(())
}

#[tokio::test]
async fn replicas_are_equal_on_all_nodes_survive_a_restart_and_change_in_a_restore() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let directory = |id: u32| data.path().join(id.to_string());
    let saved = |kind: &str, id: u32| backup.path().join(format!("{kind}-{id}"));
    let mut cluster = durable_cluster(data.path()).await;
    let original = agreed_replicas(&cluster).await;
    for id in 1..=3 {
        cluster.node(id).snapshot(&saved("snapshot", id)).await?;
    }

    restart(&mut cluster, |id| copy(&directory(id), &saved("copy", id))).await?;
    assert_eq!(agreed_replicas(&cluster).await, original);

    restart(&mut cluster, |id| copy(&saved("copy", id), &directory(id))).await?;
    let copied = agreed_replicas(&cluster).await;
    assert_mostly_changed(&original, &copied);

    restart(&mut cluster, |id| {
        fs::remove_dir_all(directory(id))?;
        restore_snapshot(&saved("snapshot", id), &directory(id), None)?;
        Ok(())
    })
    .await?;
    for node in cluster.nodes() {
        node.accept_data_loss().bounded().await?;
    }
    let restored = agreed_replicas(&cluster).await;
    assert_mostly_changed(&original, &restored);
    assert_mostly_changed(&copied, &restored);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn replicas_go_to_a_device_without_documents_and_again_when_they_change() -> TestResult {
    let mut cluster = cluster(3).await;
    let before = agreed_replicas(&cluster).await;
    let server = server(cluster.node(1)).limits(|it| it.heartbeat = Duration::from_secs(1));
    let mut raw = RawSocket::connect(&Endpoint::start(server)).await;
    assert_matches!(
        raw.receive_unfiltered().bounded().await.1,
        ToDevice::Protocol2
    );
    assert_matches!(
        raw.receive_unfiltered().bounded().await.1,
        ToDevice::Ping { .. }
    );
    assert_matches!(
        raw.receive_unfiltered().bounded().await.1,
        ToDevice::Replicas(_)
    );
    raw.send(1, &open_request(NAME, "read")).await;
    // This node has no directory, so it gets a new incarnation.
    cluster.restart(3).await;
    let listening = async {
        loop {
            raw.send(CONNECTION, &ToNode::Pong).await;
            if let (_, ToDevice::Replicas(pairs)) = raw.receive_unfiltered().await {
                return Replicas::from_iter(pairs);
            }
        }
    };
    let after = listening.bounded().await;
    assert!((1..=before.len() / 3).contains(&count_changed(&before, &after)));
    Ok(())
}

/// Returns the replicas that a node has listed when it opens a device's first document.
async fn replicas(node: &Node<Documents>) -> Replicas {
    let mut raw = RawSocket::connect(&serve(node)).await;
    raw.send(1, &open_request(NAME, "read")).await;
    let mut latest = None;
    loop {
        raw.send(CONNECTION, &ToNode::Pong).await;
        match raw.receive_unfiltered().bounded().await.1 {
            ToDevice::Replicas(pairs) => latest = Some(pairs),
            ToDevice::Opened { .. } => return latest.unwrap_or_default().into_iter().collect(),
            _ => {}
        }
    }
}

/// Waits until all three nodes serve and list the same replicas.
async fn agreed_replicas(cluster: &Cluster<Documents>) -> Replicas {
    let polling = async {
        loop {
            let mut lists = Vec::new();
            for node in cluster.nodes() {
                node.ready().await.unwrap();
                lists.push(replicas(node).await);
            }
            lists.dedup();
            if lists.len() == 1 && !lists[0].is_empty() && lists[0].len() % 3 == 0 {
                return lists.remove(0);
            }
        }
    };
    polling.bounded().await
}

/// Stops all nodes, calls `between` for each, and starts them.
async fn restart(
    cluster: &mut Cluster<Documents>,
    between: impl Fn(u32) -> TestResult,
) -> TestResult {
    for id in 1..=3 {
        cluster.stop(id).await;
        between(id)?;
    }
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> TestResult {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir(to)?;
    for file in fs::read_dir(from)? {
        let file = file?;
        fs::copy(file.path(), to.join(file.file_name()))?;
    }
    Ok(())
}

fn count_changed(before: &Replicas, after: &Replicas) -> usize {
    assert!(before.keys().eq(after.keys()));
    before.iter().filter(|(key, it)| after[key] != **it).count()
}

#[track_caller]
fn assert_mostly_changed(before: &Replicas, after: &Replicas) {
    let changed = count_changed(before, after);
    assert!(2 * changed > before.len(), "{changed} of {}", before.len());
}

async fn presence(watcher: &mut RawSocket) -> Entry {
    match watcher.receive().await {
        (_, ToDevice::Presence(entry)) => entry,
        other => panic!("{other:?} is no presence"),
    }
}

fn entry(version: u64, value: Option<&'static str>) -> Entry {
    Entry {
        handle: 7,
        version,
        value: value.map(Into::into),
    }
}
