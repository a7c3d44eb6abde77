//! Steps on strings and records, and the data that they store.

use bytes::Bytes;
use replica::NodeId;
use replica::policies::register::{DeadlineCondition, Expiry, Step};
use replica_runtime::disk::restore_snapshot;
use replicad::backend::NodeState;
use replicad::backend::verification::StoreVerdict;
use replicad::policies::{RecordReply, RecordStep};
use replicad::store::{ConflictPolicy, Operation, StepError, StepRequest, StepResults, Steps};
use std::time::Instant;

use super::cluster::{InProcessCluster, PATIENCE, until};
use super::key;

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

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_partition_forwards_steps_after_a_restart() {
    let mut cluster = InProcessCluster::bootstrapped(|options| {
        for config in [&mut options.configs.strings, &mut options.configs.types] {
            *config = config.clone().with_owners(1);
        }
    })
    .await;
    let outside = (1..=3).find(|node| !cluster.node(*node).backend().owns(&key("k")));
    let outside = outside.expect("only one node has the only partition");
    cluster.stop(outside).await;
    cluster.start(outside).await;
    cluster.until_up().await;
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
