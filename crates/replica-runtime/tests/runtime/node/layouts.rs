//! Growing, shrinking and repairing a cluster.

use replica::layout::{ApplyError, PlanError};
use replica_runtime::crdt::PnCounter;
use replica_runtime::disk::{NodeDir, RestoreError, StoreOwner, restore_snapshot};
use replica_runtime::net::{Frame, Handler, Transport};
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Change, LayoutError, Node, NodeId, NodeState};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex};
use tokio::task::JoinHandle;

use crate::node::{LIMIT, TestResult, Text, on_disk, patient, text, until};

const KEYS: u32 = 8;

/// Passes frames directly to the handlers of the other nodes, once the host has listed them.
struct Bus {
    node: NodeId,
    network: Network,
}

/// The handler of each running node, and the nodes that it has listed.
type Network = Arc<Mutex<BTreeMap<NodeId, (Arc<dyn Handler>, Vec<NodeId>)>>>;

impl Transport for Bus {
    fn is_secure(&self) -> bool {
        true
    }

    fn send(&self, to: NodeId, frame: Frame) {
        let found = self.network.lock().expect("not poisoned").get(&to).cloned();
        if let Some((handler, _)) = found {
            handler.message(self.node, frame.into_bytes());
        }
    }

    fn set_peers(&self, peers: &[(NodeId, Option<String>)]) {
        let mut network = self.network.lock().expect("not poisoned");
        let (_, listed) = network.get_mut(&self.node).expect("the node runs");
        *listed = peers.iter().map(|(node, _)| *node).collect();
    }
}

fn on_bus(id: u32, network: &Network) -> Builder {
    let node = NodeId(id);
    let network = Arc::clone(network);
    let builder = patient(id, Node::builder(id).in_memory()).partitions(4);
    builder.transport([], move |handler| {
        let mut running = network.lock().expect("not poisoned");
        for (peer, (other, _)) in running.iter() {
            other.reachable(node, true);
            handler.reachable(*peer, true);
        }
        running.insert(node, (handler, Vec::new()));
        drop(running);
        Ok(Bus { node, network })
    })
}

/// Increments counters through several nodes, and panics if a request fails.
#[derive(Default)]
struct Load {
    acknowledged: Arc<AtomicU32>,
    is_done: Arc<AtomicBool>,
    writers: Vec<JoinHandle<()>>,
}

impl Load {
    fn add(&mut self, node: Node<PnCounter>) {
        let count = Arc::clone(&self.acknowledged);
        let is_done = Arc::clone(&self.is_done);
        self.writers.push(tokio::spawn(async move {
            for key in (0..KEYS).cycle().take_while(|_| !is_done.load(Relaxed)) {
                let write = node.update_as(key.to_string(), |it, me| it.increment(me, 1));
                write.await.expect("no request fails").expect("no overflow");
                count.fetch_add(1, Relaxed);
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        }));
    }

    async fn progress(&self) {
        let target = self.acknowledged.load(Relaxed) + 2 * KEYS;
        let has_failed = || self.writers.iter().any(JoinHandle::is_finished);
        until(async || self.acknowledged.load(Relaxed) >= target || has_failed()).await;
    }

    async fn finish(self) -> u32 {
        self.is_done.store(true, Relaxed);
        for writer in self.writers {
            writer.await.expect("no request fails");
        }
        self.acknowledged.load(Relaxed)
    }
}

#[tokio::test]
async fn status_of_a_new_node_shows_the_partitions_that_it_copies() -> TestResult {
    let network = Network::default();
    let seed = on_bus(1, &network).start::<PnCounter>().await?;
    seed.ready().await?;
    for key in 0..KEYS * 4 {
        seed.update_as(format!("{key:020000}"), |counter, me| {
            counter.increment(me, 1)
        })
        .await??;
    }
    let builder = on_bus(2, &network).invitation(seed.invite(2)?);
    let new = builder.start::<PnCounter>().await?;

    // At this rate, three of the four partitions wait for minutes.
    let change = Change::new()
        .add(2)
        .replication_factor(2)
        .copy_bytes_per_second(1_024);
    seed.apply_plan(seed.plan(change).await?).await?;
    until(async || new.status().keys > 0 && new.status().state == NodeState::Up).await;
    let status = new.status();
    assert!(
        status.is_catching_up && status.fetched_new_bytes > 0,
        "{status:?}"
    );
    Ok(())
}

#[tokio::test]
async fn cluster_goes_from_1_to_3_to_5_to_4_nodes_with_no_failed_or_lost_write() -> TestResult {
    let network = Network::default();
    let mut load = Load::default();
    let mut nodes = vec![on_bus(1, &network).start::<PnCounter>().await?];
    nodes[0].ready().await?;
    load.add(nodes[0].clone());
    let steps = [
        (2..4, Change::new().add(2).add(3).replication_factor(3)),
        (4..6, Change::new().add(4).add(5)),
        (6..6, Change::new().remove(1)),
    ];
    for (new, change) in steps {
        let seed = nodes.last().expect("a node").clone();
        for id in new {
            let node = on_bus(id, &network).invitation(seed.invite(id)?).start();
            nodes.push(node.await?);
            load.add(nodes[id as usize - 1].clone());
        }
        load.progress().await;
        seed.apply_plan(seed.plan(change).await?).await?;
        let layout = tokio::time::timeout(LIMIT, seed.settled()).await??;
        until(async || {
            nodes
                .iter()
                .all(|it| it.layout() == Some(Arc::clone(&layout)))
        })
        .await;
    }
    load.progress().await;
    let acknowledged = load.finish().await;

    let listed = || network.lock().expect("not poisoned")[&NodeId(2)].1.clone();
    until(async || listed() == [3, 4, 5].map(NodeId)).await;
    let removed = nodes[0].status();
    assert_eq!((removed.state, removed.keys), (NodeState::Up, 0));
    nodes[0].shutdown().await.ok();
    let mut sum = 0;
    for key in 0..KEYS {
        sum += nodes[4]
            .get(key.to_string())
            .await?
            .map_or(0, |it| it.value());
    }
    assert_eq!(sum, acknowledged.into());
    let copies = || nodes[1..].iter().map(|it| it.status().keys).sum::<usize>();
    until(async || copies() == 3 * KEYS as usize).await;
    assert_eq!(nodes[4].layout_status().await?.percent, 100);
    Ok(())
}

#[tokio::test]
async fn clusters_of_one_and_two_nodes_keep_their_data_across_a_restart() -> TestResult {
    for nodes in [1, 2] {
        let directory = tempfile::tempdir()?;
        let mut cluster = Cluster::<Text>::start_with(nodes, on_disk(directory.path())).await;
        cluster.node(1).put("k", &text("v")).await?;
        for id in 1..=nodes {
            cluster.stop(id).await;
        }
        for id in 1..=nodes {
            cluster.restart(id).await;
        }
        assert_eq!(cluster.node(nodes).get("k").await?, Some(text("v")));
        cluster.node(nodes).put("k", &text("w")).await?;
        cluster.shutdown().await;
    }
    Ok(())
}

#[tokio::test]
async fn dead_node_is_replaced_and_its_id_is_not_reused() -> TestResult {
    let mut cluster = Cluster::<Text>::start_with(3, patient).await;
    cluster.node(1).put("k", &text("v")).await?;
    let new = cluster.join().await;
    cluster.stop(2).await;
    cluster.change(Change::new().dead(2).add(new)).await?;
    assert_eq!(cluster.node(new).local_keys("").await?, ["k"]);
    let peers = || {
        cluster
            .node(1)
            .status()
            .peers
            .into_iter()
            .map(|it| it.node.0)
    };
    until(async || peers().eq([3, new])).await;
    let again = cluster.builder(2).start::<Text>().await;
    let removed = replica_runtime::JoinError::Removed(NodeId(2));
    assert_eq!(crate::node::join_error(again), removed);
    Ok(())
}

#[tokio::test]
async fn only_founding_node_recovers_after_it_has_lost_its_data() -> TestResult {
    let configure = |id, builder| patient(id, builder).partitions(2);
    let mut cluster = Cluster::<Text>::start_with(1, configure).await;
    let second = cluster.join().await;
    let third = cluster.join().await;
    cluster
        .change(Change::new().add(second).add(third).replication_factor(3))
        .await?;
    cluster.node(1).put("k", &text("v")).await?;
    cluster.restart(1).await;
    assert_eq!(cluster.node(1).get("k").await?, Some(text("v")));
    assert_eq!(
        cluster.node(1).status().cluster,
        cluster.node(second).status().cluster
    );
    Ok(())
}

#[tokio::test]
async fn bad_plans_are_refused_and_change_nothing() -> TestResult {
    let mut cluster = Cluster::<Text>::start(1).await;
    let second = cluster.join().await;
    let node = cluster.node(1).clone();
    let unknown = node.plan(Change::new().remove(7)).await;
    assert!(
        matches!(
            unknown,
            Err(LayoutError::Plan(PlanError::UnknownNode { .. }))
        ),
        "{unknown:?}"
    );
    let stale = node.plan(Change::new().add(second)).await?;
    let addresses: Vec<_> = stale
        .layout()
        .members()
        .map(|(_, it)| it.address.clone())
        .collect();
    assert_eq!(
        addresses,
        [1, second].map(|id| Some(cluster.address(id).to_string()))
    );
    cluster.change(Change::new().zone(1, "a")).await?;
    let before = node.layout();
    let refused = node.apply_plan(stale.clone()).await;
    assert!(
        matches!(refused, Err(LayoutError::Apply(ApplyError::Stale { .. }))),
        "{refused:?}"
    );
    assert_eq!(node.layout(), before);
    cluster.shutdown().await;
    assert_eq!(node.apply_plan(stale).await, Err(LayoutError::NotRunning));
    Ok(())
}

#[tokio::test]
async fn plan_needs_the_address_of_a_new_node_and_a_cluster_without_gossip() -> TestResult {
    let hasty = |_, builder: Builder| builder.configure(|it| it.request_timeout_ms = 500);
    let cluster = Cluster::<Text>::start_with(1, hasty).await;
    let absent = cluster.node(1).plan(Change::new().add(2)).await;
    assert_eq!(absent.err(), Some(LayoutError::NoAddress(NodeId(2))));
    let gossip = Cluster::<Text>::start_with(1, |_, builder| builder.gossip(1)).await;
    let fixed = gossip.change(Change::new()).await;
    assert_eq!(fixed, Err(LayoutError::Apply(ApplyError::Fixed)));
    Ok(())
}

#[tokio::test]
async fn snapshot_is_checked_against_its_layout_and_not_against_layout_0() -> TestResult {
    let root = tempfile::tempdir()?;
    let on_disk = on_disk(root.path());
    let configure = move |id, builder| on_disk(id, builder).partitions(2);
    let mut cluster = Cluster::<Text>::start_with(2, configure).await;
    let third = cluster.join().await;
    cluster.change(Change::new().add(third)).await?;
    let layout = cluster.node(1).settled().await?;
    let terms = cluster.node(1).invite(9)?.terms;
    cluster.shutdown().await;
    for made_of in [1, 2, third].map(NodeId) {
        let snapshot = root.path().join(format!("snapshot-{}", made_of.0));
        let dir = NodeDir::open(&root.path().join(made_of.0.to_string()), made_of)?;
        let opened = dir.open_store(|options| replica_runtime::disk::StoreOptions {
            terms: Some(terms),
            ..options
        })?;
        let owner = opened.store.reader().snapshot(&snapshot)?.manifest.owner;
        for node in [1, 2, third].map(NodeId) {
            let target = root.path().join(format!("{}-for-{}", made_of.0, node.0));
            let restored = restore_snapshot(&snapshot, &target, Some(StoreOwner { node, ..owner }));
            let mut owners = layout.partitions().map(|id| layout.owners(id));
            if node == made_of || owners.all(|it| it.contains(&node) && it.contains(&made_of)) {
                restored?;
                let is_invited = NodeDir::open(&target, node)?.invitation().is_some();
                assert_eq!(is_invited, node.0 == third);
            } else {
                assert!(
                    matches!(restored, Err(RestoreError::OtherKeys { .. })),
                    "{restored:?}"
                );
                assert!(!target.exists());
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn joined_node_plans_and_applies_the_addition_of_another_joined_node() -> TestResult {
    let mut cluster = Cluster::<Text>::start_with(1, patient).await;
    let second = cluster.join().await;
    let third = cluster.join().await;
    let node = cluster.node(second);
    let plan = node.plan(Change::new().add(second).add(third)).await?;
    node.apply_plan(plan).await?;
    let layout = node.settled().await?;
    let addresses = layout.members().map(|(_, it)| it.address.clone());
    assert!(addresses.eq([1, second, third].map(|id| Some(cluster.address(id).to_string()))));
    Ok(())
}
