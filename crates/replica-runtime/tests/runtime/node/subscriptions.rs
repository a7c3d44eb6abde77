//! Subscriptions to keys that other nodes replicate.

use replica_runtime::net::{Frame, Handler, Transport};
use replica_runtime::testing::Cluster;
use replica_runtime::{Bytes, Change, Node, NodeId, Subscription, SubscriptionError};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use crate::node::{LIMIT, TestResult, Text, on_disk, patient, text, until_reaches};

async fn next(subscription: &mut Subscription) -> Result<Bytes, SubscriptionError> {
    let item = tokio::time::timeout(LIMIT, subscription.recv()).await;
    item.expect("an item arrives").expect("the node runs")
}

/// Puts 40 keys through `node`, and checks that each subscription reports all with no error.
async fn check_coverage(node: &Node<Text>, subscriptions: &mut [Subscription]) -> TestResult {
    let keys: BTreeSet<Bytes> = (0..40).map(|key| format!("k{key}").into()).collect();
    for key in &keys {
        node.put(key, &text("v")).await?;
    }
    for subscription in subscriptions {
        let mut reported = BTreeSet::new();
        while reported != keys {
            reported.insert(next(subscription).await?);
        }
    }
    Ok(())
}

#[tokio::test]
async fn subscriptions_from_before_and_after_a_cluster_grows_report_all_keys() -> TestResult {
    let mut cluster = Cluster::<Text>::start_with(1, patient).await;
    let mut subscriptions = vec![cluster.node(1).subscribe("k")];
    let member = cluster.join().await;
    let guest = cluster.join().await;
    cluster.change(Change::new().add(member)).await?;
    subscriptions.extend([member, guest].map(|id| cluster.node(id).subscribe("k")));
    check_coverage(cluster.node(1), &mut subscriptions).await
}

#[tokio::test]
async fn subscription_reports_the_outage_and_the_restart_of_a_sole_replica() -> TestResult {
    let root = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::start_with(1, on_disk(root.path())).await;
    let guest = cluster.join().await;
    let mut all = cluster.node(guest).subscribe("");
    let mut local = cluster.node(guest).subscribe_local("");
    cluster.node(1).put("first", &text("v")).await?;
    assert_eq!(next(&mut all).await?, "first");
    cluster.stop(1).await;
    let mut item = next(&mut all).await;
    let unreachable = Err(SubscriptionError::Unreachable(NodeId(1)));
    assert_eq!(item, unreachable);
    cluster.restart(1).await;
    while item == unreachable {
        item = next(&mut all).await;
    }
    assert_eq!(item, Err(SubscriptionError::Missed(NodeId(1))));
    check_coverage(cluster.node(1), &mut [all]).await?;
    cluster.shutdown().await;
    assert_eq!(local.recv().await, None);
    Ok(())
}

#[tokio::test]
async fn subscription_reports_a_restart_only_once_no_other_replica_covers_it() -> TestResult {
    let root = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::start_with(2, on_disk(root.path())).await;
    let guest = cluster.join().await;
    let mut all = [cluster.node(guest).subscribe("k")];
    cluster.restart(1).await;
    cluster.node(1).ready().await?;
    until_reaches(cluster.node(guest), 2).await;
    check_coverage(cluster.node(1), &mut all).await?;
    cluster.stop(2).await;
    while next(&mut all[0]).await != Err(SubscriptionError::Missed(NodeId(1))) {}
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn subscription_reports_that_its_node_has_left_a_replica_set() -> TestResult {
    let cluster = Cluster::<Text>::start_with(2, |id, it| patient(id, it).partitions(1)).await;
    let mut all = cluster.node(2).subscribe("");
    cluster
        .change(Change::new().remove(2).replication_factor(1))
        .await?;
    assert_eq!(
        next(&mut all).await,
        Err(SubscriptionError::Missed(NodeId(2)))
    );
    check_coverage(cluster.node(1), &mut [all]).await
}

/// Connects nodes 1 and 2. It drops some notices, and repeats others.
#[derive(Default)]
struct Link {
    handlers: [OnceLock<Arc<dyn Handler>>; 2],
    notices: AtomicUsize,
    /// Until this is set, every notice is lost.
    carries_notices: AtomicBool,
}

/// The first byte of a notice.
const NOTICE: u8 = 0x73;

struct End(NodeId, Arc<Link>);

impl Transport for End {
    fn is_secure(&self) -> bool {
        true
    }

    fn send(&self, to: NodeId, frame: Frame) {
        let Self(from, link) = self;
        let frame = frame.into_bytes();
        let mut copies = 1;
        if frame[0] == NOTICE {
            copies = [1, 2, 1, 1, 1, 1, 0][link.notices.fetch_add(1, Relaxed) % 7];
            if !link.carries_notices.load(Relaxed) {
                copies = 0;
            }
        }
        if let Some(handler) = link.handlers[to.0 as usize - 1].get() {
            (0..copies).for_each(|_| handler.message(*from, frame.clone()));
        }
    }
}

#[tokio::test]
async fn subscription_reports_a_silent_peer_and_loses_no_key_on_a_lossy_transport() -> TestResult {
    let link = Arc::<Link>::default();
    let mut nodes = Vec::new();
    for id in [1, 2] {
        let link = Arc::clone(&link);
        let builder = patient(id, Node::builder(id).in_memory()).replication_factor(1);
        let builder = builder.transport([1, 2], move |handler| {
            handler.reachable(NodeId(3 - id), true);
            link.handlers[id as usize - 1].get_or_init(|| handler);
            Ok(End(NodeId(id), link))
        });
        nodes.push(builder.start::<Text>().await?);
    }
    for node in &nodes {
        node.get("other").await?;
    }
    let mut all = nodes[0].subscribe("k");
    assert_eq!(
        next(&mut all).await,
        Err(SubscriptionError::Unreachable(NodeId(2)))
    );
    link.carries_notices.store(true, Relaxed);
    check_coverage(&nodes[1], &mut [all]).await
}
