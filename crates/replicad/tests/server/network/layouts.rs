//! Nodes that join, and clusters that grow and shrink while they serve.

use replica::layout::{ApplyError, Change};
use replica::{Level, NodeId};
use replica_runtime::cluster::JoinError;
use replicad::backend::verification::Verdict;
use replicad::backend::{AdminError, Backend, Membership};
use replicad::metrics::Watched as _;
use replicad::node::NetworkOptions;
use replicad::policies::{RecordReply, RecordStep};
use replicad::store::{Operation, StoreRequest};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

use super::cluster::{InProcessCluster, PATIENCE, until};
use super::steps::record;
use super::{counter, key, put, values};

const KEYS: u32 = 12;

fn four_partitions(options: &mut NetworkOptions) {
    for config in [&mut options.configs.strings, &mut options.configs.types] {
        config.partitions = 4;
        config.request_timeout_ms = PATIENCE.as_millis() as u64;
    }
}

/// Starts a new cluster that has strings, sets and deleted keys.
async fn filled(mut cluster: InProcessCluster) -> InProcessCluster {
    for node in 1..=cluster.founders {
        cluster.start_with(node, true).await;
    }
    cluster.until_up().await;
    for n in 0..KEYS {
        let name = format!("k{n}");
        let gone = format!("gone{n}");
        cluster.ask(1, &name, put(&name)).await.expect("a quorum");
        record(&cluster, 1, &name, RecordStep::SetAdd(vec![key("m")])).await;
        cluster.ask(1, &gone, put("v")).await.expect("a quorum");
        let deleted = cluster.ask(1, &gone, Operation::delete()).await;
        deleted.expect("a quorum");
    }
    cluster
}

async fn check_data(cluster: &InProcessCluster, node: u32) {
    for n in 0..KEYS {
        let name = format!("k{n}");
        let gone = format!("gone{n}");
        let read = cluster.ask(node, &name, Operation::Get).await;
        assert_eq!(values(read.expect("a quorum")), [key(&name)]);
        let members = record(cluster, node, &name, RecordStep::SetLen).await;
        assert_eq!(members, RecordReply::Count(1), "{name}");
        let read = cluster.ask(node, &gone, Operation::Get).await;
        assert!(values(read.expect("a quorum")).is_empty(), "{gone}");
    }
}

/// Applies a change through `node`, and waits until all running nodes know that it is complete.
async fn change(cluster: &InProcessCluster, node: u32, change: Change) {
    let backend = cluster.node(node).backend();
    let deadline = Instant::now() + PATIENCE;
    until(deadline, || {
        let plan = backend.plan_layout(change.clone());
        !matches!(plan, Err(AdminError::NoAddress { .. }))
    })
    .await;
    let plan = backend.plan_layout(change).expect("a safe change");
    let version = backend.apply_layout(plan).await.expect("an agreement");
    for running in cluster.running() {
        let backend = running.backend();
        let is_complete = || {
            let layout = backend.layout();
            layout.is_ok_and(|layout| layout.version() >= version && !layout.is_changing())
        };
        while !is_complete() {
            let status = backend.layout_status().await;
            assert!(Instant::now() < deadline, "{}: {status:?}", running.id());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// A client that writes, reads and scans through one node, and panics if a request fails.
struct Load {
    is_done: Arc<AtomicBool>,
    task: JoinHandle<i64>,
}

impl Load {
    fn start(backend: Arc<dyn Backend>) -> Self {
        let is_done = Arc::new(AtomicBool::new(false));
        let stops = Arc::clone(&is_done);
        let task = tokio::spawn(async move {
            let mut rounds = 0;
            while rounds == 0 || !stops.load(Relaxed) {
                let name = key(&format!("load{}", rounds % 8));
                let value = rounds.to_string();
                let ask = async |operation| {
                    let answer = backend.submit(StoreRequest::new(name.clone(), operation), None);
                    answer.await.expect("it runs").expect("no request fails")
                };
                ask(put(&value)).await;
                assert_eq!(values(ask(Operation::Get).await), [value]);
                ask(Operation::Increment { by: 1 }).await;
                backend.scan(None, 4).await.expect("no scan fails");
                rounds += 1;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            rounds
        });
        Self { is_done, task }
    }

    /// Stops the client, and checks through `node` that each of its increments counted once.
    async fn finish(self, cluster: &InProcessCluster, node: u32) {
        self.is_done.store(true, Relaxed);
        let rounds = self.task.await.expect("the client succeeds");
        let mut sum = 0;
        for n in 0..8 {
            let name = format!("load{n}");
            let read = cluster.ask(node, &name, Operation::Look).await;
            sum += counter(read.expect("a quorum")).unwrap_or(0);
        }
        assert_eq!(sum, rounds);
    }
}

async fn membership(cluster: &InProcessCluster, node: u32) -> Option<Membership> {
    let status = cluster.node(node).backend().status().await;
    let nodes = status.expect("a status").nodes;
    let own = nodes.iter().find(|status| status.node == NodeId(node));
    own.expect("its own row").membership
}

async fn until_verified(cluster: &InProcessCluster, node: u32) {
    let backend = cluster.node(node).backend();
    let deadline = Instant::now() + PATIENCE;
    loop {
        let report = backend.verify(false).await.expect("a report");
        if report.outcome == Verdict::Equal {
            return;
        }
        assert!(Instant::now() < deadline, "{report:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_grows_to_three_under_load_and_a_wiped_member_rejoins() {
    let mut cluster = filled(InProcessCluster::of(1, four_partitions)).await;
    let load = Load::start(cluster.node(1).backend());
    for node in [2, 3] {
        cluster.join(node, 1).await.expect("an invitation");
    }
    cluster.until_up().await;
    assert_eq!(membership(&cluster, 2).await, Some(Membership::NotAdded));
    assert!(!cluster.node(2).backend().owns(&key("k0")));
    check_data(&cluster, 2).await;

    let growth = Change::new().add(2).add(3).replication_factor(3);
    change(&cluster, 1, growth).await;
    load.finish(&cluster, 3).await;
    let backend = cluster.node(3).backend();
    let info = backend.info();
    assert_eq!((info.nodes, info.write_quorum, info.read_quorum), (3, 2, 2));
    assert!(backend.owns_everything());
    assert_eq!(membership(&cluster, 3).await, Some(Membership::Member));
    until_verified(&cluster, 3).await;

    cluster.stop(2).await;
    cluster.remove_everything(2);
    cluster.join(2, 3).await.expect("an invitation");
    cluster.until_up().await;
    until_verified(&cluster, 2).await;

    // The first node is gone, and the others restart from their directories alone.
    for node in 1..=3 {
        cluster.stop(node).await;
    }
    cluster.start(2).await;
    cluster.start(3).await;
    until(Instant::now() + PATIENCE, || {
        cluster.running().all(|node| node.readiness().is_ok())
    })
    .await;
    check_data(&cluster, 2).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_grow_to_four_and_shrink_under_load() {
    let mut cluster = filled(InProcessCluster::of(3, four_partitions)).await;
    let first = cluster.node(1).backend();
    let unknown = first.plan_layout(Change::new().add(4));
    assert_eq!(unknown, Err(AdminError::NoAddress { node: NodeId(4) }));
    let stale = first.plan_layout(Change::new().weight(1, 200));
    let load = Load::start(Arc::clone(&first));

    cluster.join(4, 2).await.expect("an invitation");
    change(&cluster, 2, Change::new().add(4)).await;
    let refused = first.apply_layout(stale.expect("a plan")).await;
    let is_stale = matches!(refused, Err(AdminError::Apply(ApplyError::Stale { .. })));
    assert!(is_stale, "{refused:?}");
    for name in (0..KEYS).map(|n| key(&format!("k{n}"))) {
        let owners = cluster.running().filter(|it| it.backend().owns(&name));
        let owners: BTreeSet<_> = owners.map(|node| node.id()).collect();
        assert_eq!(owners.len(), 3);
        for space in first.explain(name).await.expect("it runs") {
            assert_eq!(BTreeSet::from_iter(space.owners), owners);
        }
    }
    assert!(!cluster.running().all(|it| it.backend().owns_everything()));

    change(&cluster, 4, Change::new().remove(1)).await;
    load.finish(&cluster, 1).await;
    let note = membership(&cluster, 1).await;
    assert_eq!(note, Some(Membership::Removed));
    assert!(cluster.node(1).readiness().is_err());
    assert_eq!(first.key_count(), Ok(0));
    cluster.stop(1).await;
    cluster.remove_everything(1);
    let refused = cluster.join(1, 2).await;
    assert!(matches!(refused, Err(JoinError::Removed(_))), "{refused:?}");

    // An original node keeps its original options, except for its own address.
    cluster.stop(2).await;
    cluster.renumber(2);
    cluster.start(2).await;
    cluster.until_up().await;
    let all = cluster.ask_at(4, "k0", put("k0"), Level::All).await;
    all.expect("node 4 reaches node 2");
    check_data(&cluster, 2).await;
    until_verified(&cluster, 4).await;
    let status = cluster.node(2).backend().status().await.expect("a status");
    let nodes: Vec<u32> = status.nodes.iter().map(|it| it.node.0).collect();
    assert_eq!(nodes, [2, 3, 4]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_with_its_own_valid_certificate_joins_under_tls() {
    let mut cluster = InProcessCluster::of(2, four_partitions);
    cluster.certify(1, "cluster", 1);
    cluster.certify(2, "cluster", 2);
    let mut cluster = filled(cluster).await;
    assert!(cluster.join(3, 1).await.is_err(), "no certificate");
    cluster.certify(3, "other", 3);
    assert!(cluster.join(3, 1).await.is_err(), "another authority");
    cluster.certify(3, "cluster", 4);
    assert!(cluster.join(3, 1).await.is_err(), "another node's");
    let unknown = cluster.node(1).backend().plan_layout(Change::new().add(3));
    assert_eq!(unknown, Err(AdminError::NoAddress { node: NodeId(3) }));

    cluster.certify(3, "cluster", 3);
    cluster.join(3, 1).await.expect("an invitation");
    change(&cluster, 1, Change::new().add(3).replication_factor(3)).await;
    cluster.stop(1).await;
    check_data(&cluster, 3).await;
    cluster.stop_all().await;
}
