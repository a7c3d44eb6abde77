//! The end of a rolling upgrade, and the data that only an upgraded cluster has.

use bytes::Bytes;
use replica::NodeId;
use replica::policies::register::{DeadlineCondition, Expiry, Step};
use replicad::backend::NodeState;
use replicad::backend::verification::StoreVerdict;
use replicad::policies::{MAX_SET_BYTES, RecordReply, RecordStep};
use replicad::storage::restore_snapshot;
use replicad::store::{
    ConflictPolicy, Operation, StepError, StepRequest, StepResults, Steps, StoreAnswer,
};
use std::time::Instant;

use super::cluster::{InProcessCluster, PATIENCE, until};
use super::{add, key};

async fn steps(
    cluster: &InProcessCluster,
    node: u32,
    name: &str,
    steps: Steps,
) -> Result<StepResults, StepError> {
    let answer = cluster
        .node(node)
        .backend()
        .submit_steps(StepRequest::new(key(name), steps));
    Ok(answer.await?.results)
}

pub(crate) async fn record(
    cluster: &InProcessCluster,
    node: u32,
    name: &str,
    step: RecordStep,
) -> RecordReply {
    match steps(cluster, node, name, Steps::Record(vec![step])).await {
        Ok(StepResults::Record(mut results)) => results.remove(0).expect("the step succeeds"),
        other => panic!("not executed: {other:?}"),
    }
}

/// Waits until `node` reports these old and unseen nodes.
async fn until_held_back(cluster: &InProcessCluster, node: u32, old: &[u32], unseen: &[u32]) {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    until(Instant::now() + PATIENCE, || {
        let reason = cluster.node(node).backend().check_upgraded();
        let reason = reason.expect_err("the upgrade is not complete");
        ids(&reason.old) == old && ids(&reason.unseen) == unseen
    })
    .await;
}

async fn restart(cluster: &mut InProcessCluster, node: u32, is_old: bool) {
    cluster.stop(node).await;
    cluster.set_old(node, is_old);
    cluster.start(node).await;
    cluster.until_up().await;
}

/// Starts a cluster in which nodes 2 and 3 offer only the wire versions of 0.1.0.
pub(crate) async fn mixed() -> InProcessCluster {
    let mut cluster = InProcessCluster::new(|_| ());
    for node in 1..=3 {
        cluster.set_old(node, node > 1);
        cluster.start_with(node, true).await;
    }
    cluster.until_up().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_completes_only_while_every_node_is_connected_and_new() {
    let mut cluster = mixed().await;
    until_held_back(&cluster, 1, &[2, 3], &[]).await;
    let refused = steps(&cluster, 1, "s", Steps::Record(vec![RecordStep::SetLen])).await;
    let reason = refused.expect_err("old nodes remain").to_string();
    assert!(reason.contains("node 3 must be upgraded"), "{reason}");
    let status = cluster.node(1).backend().status().await.expect("a status");
    assert!(status.nodes[0].is_upgrade_pending());
    let half = |fill: &str| add(&[&fill.repeat(MAX_SET_BYTES / 2)]);
    let took_effect = |answer| {
        matches!(
            answer,
            Ok(StoreAnswer::Written {
                took_effect: true,
                ..
            })
        )
    };
    assert!(took_effect(cluster.ask(2, "s", half("a")).await));
    assert!(!took_effect(cluster.ask(1, "s", half("b")).await));

    // Node 1 sees both peers with the new version, but not at the same time.
    restart(&mut cluster, 2, false).await;
    cluster.stop(2).await;
    until_held_back(&cluster, 1, &[3], &[2]).await;
    cluster.stop(3).await;
    cluster.set_old(3, false);
    cluster.start(3).await;
    until_held_back(&cluster, 1, &[], &[2]).await;
    cluster.set_old(2, true);
    cluster.start(2).await;
    until_held_back(&cluster, 1, &[2], &[]).await;

    restart(&mut cluster, 2, false).await;
    let is_upgraded = |node| cluster.node(node).backend().is_upgraded();
    until(Instant::now() + PATIENCE, || (1..=3).all(is_upgraded)).await;
    assert!(took_effect(cluster.ask(1, "s", half("b")).await));
    assert_eq!(
        record(&cluster, 3, "s", RecordStep::SetLen).await,
        RecordReply::Count(2)
    );
    let status = cluster.node(1).backend().status().await.expect("a status");
    assert!(!status.nodes.iter().any(|node| node.is_upgrade_pending()));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgraded_cluster_stays_upgraded_and_keeps_an_old_node_out() {
    let mut cluster = InProcessCluster::bootstrapped(|_| ()).await;
    assert!((1..=3).all(|node| cluster.node(node).backend().is_upgraded()));
    for node in 1..=3 {
        cluster.stop(node).await;
    }
    let is_running =
        |cluster: &InProcessCluster, node| cluster.node(node).state() != NodeState::Waiting;
    // Node 1 learns it from its store, and the wiped node 2 from node 1.
    cluster.remove_everything(2);
    for node in [1, 2] {
        cluster.start(node).await;
        until(Instant::now() + PATIENCE, || is_running(&cluster, node)).await;
        assert!(cluster.node(node).backend().is_upgraded(), "node {node}");
    }
    let reason = cluster.refusal_of_old(3, 1).await;
    assert!(reason.contains("the cluster has been upgraded"), "{reason}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_partition_is_upgraded_and_forwards_steps() {
    let mut cluster = InProcessCluster::bootstrapped(|options| {
        for config in [&mut options.configs.strings, &mut options.configs.types] {
            *config = config.clone().with_owners(1);
        }
    })
    .await;
    let outside = (1..=3).find(|node| !cluster.node(*node).backend().owns(&key("k")));
    let outside = outside.expect("only one node has the only partition");
    restart(&mut cluster, outside, false).await;
    let sum = record(&cluster, outside, "k", RecordStep::CounterAdd(2)).await;
    assert_eq!(sum, RecordReply::Integer(2));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sibling_store_refuses_steps_on_strings_but_has_hashes() {
    let cluster = InProcessCluster::bootstrapped(|options| {
        options.conflict = ConflictPolicy::Siblings;
        options.configs.strings.clock = replica::ClockKind::Lamport;
    })
    .await;
    let refused = steps(&cluster, 1, "k", Steps::String(vec![Step::Get])).await;
    assert_eq!(refused, Err(StepError::Siblings));
    let set = RecordStep::HashSet(vec![(key("f"), key("v"))]);
    assert_eq!(record(&cluster, 1, "k", set).await, RecordReply::Count(1));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_carries_deltas_hashes_and_deadlines() {
    const DEADLINE_MS: u64 = 4_000_000_000_000;
    let mut cluster = InProcessCluster::bootstrapped(|options| {
        for config in [&mut options.configs.strings, &mut options.configs.types] {
            *config = config.clone().with_owners(1);
        }
    })
    .await;
    // The only replica has no peer from which it could fetch what the snapshot lacks.
    let node = (1..=3).find(|node| cluster.node(*node).backend().owns(&key("h")));
    let node = node.expect("a replica");
    let expiry = Expiry::At(DEADLINE_MS);
    let field = |n: u32| (Bytes::from(n.to_string()), key("value"));
    record(
        &cluster,
        node,
        "h",
        RecordStep::HashSet((0..500).map(field).collect()),
    )
    .await;
    for n in 500..505 {
        record(&cluster, node, "h", RecordStep::HashSet(vec![field(n)])).await;
    }
    record(&cluster, node, "h", RecordStep::HashDelete(vec![key("7")])).await;
    let condition = DeadlineCondition::Always;
    record(
        &cluster,
        node,
        "h",
        RecordStep::SetDeadline { expiry, condition },
    )
    .await;
    let put = Steps::String(vec![Step::put("v", expiry)]);
    steps(&cluster, node, "s", put).await.expect("written");
    let backend = cluster.node(node).backend();
    let verified = backend.verify(true).await.expect("a report");
    assert!(
        verified
            .nodes
            .iter()
            .all(|node| node.store == StoreVerdict::Sound)
    );
    let directory = tempfile::tempdir().expect("a directory");
    let copy = directory.path().join("copy");
    backend.snapshot(copy.clone()).await.expect("a snapshot");
    cluster
        .ask(node, "h", Operation::Drop)
        .await
        .expect("deleted");

    cluster.stop(node).await;
    cluster.remove_everything(node);
    restore_snapshot(&copy, &cluster.data_dir(node), None).expect("restored");
    cluster.start(node).await;
    let state = || cluster.node(node).state();
    until(Instant::now() + PATIENCE, || state() != NodeState::Waiting).await;
    let _unless_up = cluster
        .node(node)
        .backend()
        .recover(NodeId(node), true)
        .await;
    cluster.until_up().await;
    assert_eq!(
        record(&cluster, node, "h", RecordStep::HashLen).await,
        RecordReply::Count(504)
    );
    let described = record(&cluster, node, "h", RecordStep::Describe).await;
    assert!(matches!(described, RecordReply::Summary(it) if it.deadline_ms == Some(DEADLINE_MS)));
    let read = steps(&cluster, node, "s", Steps::String(vec![Step::Get])).await;
    assert!(matches!(read, Ok(StepResults::String(it)) if it[0].deadline_ms == Some(DEADLINE_MS)));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_stores_every_key_scans_without_its_old_peers() {
    let cluster = mixed().await;
    until_held_back(&cluster, 1, &[2, 3], &[]).await;
    cluster.ask(1, "s", add(&["m"])).await.expect("a quorum");
    let page = cluster
        .node(1)
        .backend()
        .scan_cluster(None, 10, replica::Level::Quorum);
    assert_eq!(page.await.expect("a page").keys[0].0, "s");
}
