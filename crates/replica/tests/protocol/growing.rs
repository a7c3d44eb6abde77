//! Layout changes of the in-process cluster, through its public interface.

use replica::api::{Gossip, PartitionId};
use replica::crdt::Timestamp;
use replica::driver::{RecoverError, SubscriptionError};
use replica::layout::{ApplyError, Change, PlanError, WaitReason};
use replica::{
    Bytes, CausalStore, ClockKind, Cluster, ClusterBuilder, Command, Config, Level, MajorityStore,
    NodeId, Request, RequestError, TimestampedStore,
};
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

type Checked = Result<(), Box<dyn Error>>;

const SOON: Duration = Duration::from_secs(60);

fn builder(nodes: u32, replication_factor: u32, partitions: u32) -> ClusterBuilder {
    Cluster::builder(nodes).configure(|config| {
        *config = Config {
            partitions,
            resend_ms: 50,
            sync_interval_ms: 50,
            request_timeout_ms: 30_000,
            ..config.clone().with_owners(replication_factor)
        };
    })
}

fn change(cluster: &Cluster, change: &Change) -> Checked {
    cluster.apply(&cluster.plan(change)?)?;
    let waited = cluster.wait_for_layout(SOON);
    Ok(waited.map_err(|_| format!("{:?}", cluster.layout_status()))?)
}

fn keys() -> impl Iterator<Item = String> {
    (0..24).map(|number| format!("key {number}"))
}

/// Returns a store in which each of the [`keys`] is its own value.
fn filled(builder: ClusterBuilder) -> Result<MajorityStore, Box<dyn Error>> {
    let store = MajorityStore::from(builder.build()?);
    keys().try_for_each(|key| store.node(1).insert(&key, &key))?;
    Ok(store)
}

fn check_keys(store: &MajorityStore, node: u32) -> Checked {
    for key in keys() {
        assert_eq!(store.node(node).get(&key)?, Some(key));
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "the cluster runs in real time")]
fn pause() {
    std::thread::sleep(Duration::from_millis(2));
}

#[track_caller]
fn eventually(is_so: impl Fn() -> bool) {
    let mut tries = (0..30_000).inspect(|_| pause());
    assert!(tries.any(|_| is_so()), "the condition never held");
}

#[test]
fn cluster_goes_from_one_to_three_to_five_to_four_nodes_without_a_failed_request() -> Checked {
    let store = filled(builder(1, 1, 4))?;
    let cluster = store.cluster();
    let nodes = AtomicU32::new(1);
    let is_done = AtomicBool::new(false);
    let write = |writer: u32| {
        for round in (0_u32..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let node = |offset| store.node((round + offset) % nodes.load(Ordering::Relaxed) + 1);
            let key = format!("{writer} {}", round % 7);
            let value = round.to_string();
            assert_eq!(node(0).insert(&key, &value), Ok(()));
            assert_eq!(node(1).get(&key), Ok(Some(value)));
            pause();
        }
    };
    let changes = [
        (Change::new().add(2).add(3).replication_factor(3), 3),
        (Change::new().add(4).add(5), 5),
        (Change::new().remove(1), 5),
    ];
    std::thread::scope(|threads| {
        for writer in 0..3 {
            threads.spawn(move || write(writer));
        }
        let changed = changes.iter().try_for_each(|(change, started)| -> Checked {
            cluster.apply(&cluster.plan(change)?)?;
            nodes.store(*started, Ordering::Relaxed);
            Ok(cluster.wait_for_layout(SOON)?)
        });
        is_done.store(true, Ordering::Relaxed);
        changed
    })?;
    cluster.wait_until_settled(SOON)?;
    let partitions = |node| cluster.statuses(NodeId(node)).map(|all| all.len());
    assert_eq!([1, 2, 3, 4, 5].map(partitions), [0, 3, 3, 3, 3].map(Some));
    let members: Vec<u32> = cluster.nodes().map(|node| node.id().0).collect();
    assert_eq!((members, cluster.node_count()), (vec![2, 3, 4, 5], 4));
    (1..=5).try_for_each(|node| check_keys(&store, node))
}

#[test]
fn clusters_of_one_and_two_nodes_serve_and_recover() -> Checked {
    check_keys(&filled(builder(1, 1, 1))?, 1)?;
    let store = filled(builder(2, 2, 1))?;
    store.fail(2);
    assert!(store.node(1).insert("k", "v").is_err());
    store.recover(2)?;
    store.wait_until_up(2, SOON)?;
    change(
        store.cluster(),
        &Change::new().remove(1).replication_factor(1),
    )?;
    check_keys(&store, 2)
}

#[test]
fn removing_a_dead_node_lets_the_others_purge_tombstones() -> Checked {
    let store = filled(builder(4, 4, 1))?;
    let cluster = store.cluster();
    let tombstones = |node| cluster.status(NodeId(node)).map(|status| status.tombstones);
    store.fail(4);
    keys().try_for_each(|key| store.node(1).delete(&key))?;
    cluster.wait_until_settled(SOON)?;
    assert_eq!(tombstones(1), Some(keys().count()));
    change(cluster, &Change::new().dead(4).replication_factor(3))?;
    eventually(|| [1, 2, 3].map(tombstones) == [Some(0); 3]);
    assert_eq!(store.node(2).get("key 1")?, None);
    Ok(())
}

#[test]
fn refused_plans_change_nothing_and_start_no_node() -> Checked {
    let store = filled(builder(3, 3, 2))?;
    let cluster = store.cluster();
    let refused = cluster.plan(&Change::new().remove(3));
    assert!(matches!(refused, Err(PlanError::TooFewNodes { .. })));
    let foreign = builder(3, 3, 4).build()?.plan(&Change::new().add(4))?;
    assert_eq!(cluster.apply(&foreign), Err(ApplyError::Mismatch));
    assert_eq!((cluster.layout().version(), cluster.node_count()), (0, 3));
    let stale = cluster.plan(&Change::new().add(4))?;
    change(cluster, &Change::new().read_quorum(3))?;
    let layout = cluster.layout();
    assert!(matches!(
        cluster.apply(&stale),
        Err(ApplyError::Stale { .. })
    ));
    assert_eq!((cluster.layout(), cluster.node_count()), (layout, 3));
    check_keys(&store, 1)
}

#[test]
fn gossip_cluster_refuses_plans() -> Checked {
    let fanout = 1;
    let peers = Vec::new();
    let gossips = |config: &mut Config| config.gossip = Some(Gossip { fanout, peers });
    let cluster = Cluster::builder(3).configure(gossips).build()?;
    let plan = cluster.plan(&Change::new().add(4))?;
    assert_eq!(cluster.apply(&plan), Err(ApplyError::Fixed));
    assert!(!cluster.layout_status().is_changing);
    Ok(())
}

#[test]
fn added_node_fails_and_recovers_by_the_new_quorums() -> Checked {
    let store = filled(builder(1, 1, 2))?;
    let cluster = store.cluster();
    change(cluster, &Change::new().add(2).add(7).replication_factor(3))?;
    for node in [7, 1] {
        store.fail(node);
        check_keys(&store, 2)?;
        store.recover(node)?;
        store.wait_until_up(node, SOON)?;
        assert_eq!(cluster.node(NodeId(node)).local_keys("")?.len(), 24);
    }
    change(cluster, &Change::new().replace(2, 3))?;
    store.fail(1);
    store.fail(7);
    let refused = store.recover(7);
    assert!(matches!(
        refused,
        Err(RecoverError::TooFewSources { needed: 2, .. })
    ));
    Ok(())
}

/// Starts to replace node 3 by node 4, at a rate at which the copy takes minutes.
fn slow_replacement() -> Result<MajorityStore, Box<dyn Error>> {
    let store = filled(builder(3, 3, 1).configure(|config| config.chunk_keys = 4))?;
    let slowly = Change::new().replace(3, 4).copy_bytes_per_second(1);
    store.cluster().apply(&store.cluster().plan(&slowly)?)?;
    Ok(store)
}

fn waits(cluster: &Cluster) -> Vec<(u32, WaitReason)> {
    let waits = cluster.layout_status().waits.into_iter();
    let of_keys = waits.filter(|wait| wait.partition != PartitionId::LAYOUT);
    of_keys.map(|wait| (wait.node.0, wait.reason)).collect()
}

#[test]
fn change_waits_for_a_newcomer_that_has_failed_or_is_cut_off() -> Checked {
    let store = slow_replacement()?;
    let cluster = store.cluster();
    store.fail(4);
    assert!(matches!(
        waits(cluster)[..],
        [(4, WaitReason::Silent { .. })]
    ));
    store.partition(&[4], &[1, 2, 3]);
    store.recover(4)?;
    cluster.apply(&cluster.plan(&Change::new().copy_bytes_per_second(1 << 30))?)?;
    check_keys(&store, 3)?;
    assert_eq!(waits(cluster), [(4, WaitReason::Copying)]);
    store.heal();
    cluster.wait_for_layout(SOON)?;
    assert_eq!(cluster.node(NodeId(4)).local_keys("")?.len(), 24);
    Ok(())
}

#[test]
fn rate_limit_delays_a_copy_and_cancelling_keeps_the_old_replicas() -> Checked {
    let store = slow_replacement()?;
    let cluster = store.cluster();
    let owners = cluster.layout().owners(PartitionId(0));
    assert!(cluster.wait_for_layout(Duration::from_millis(400)).is_err());
    assert!(cluster.node(NodeId(4)).local_keys("")?.is_empty());
    change(cluster, &Change::cancel())?;
    assert_eq!(cluster.layout().owners(PartitionId(0)), owners);
    assert_eq!(cluster.node_count(), 4);
    check_keys(&store, 4)
}

#[test]
fn leaver_that_fails_during_a_change_is_declared_dead() -> Checked {
    let store = slow_replacement()?;
    store.fail(3);
    change(
        store.cluster(),
        &Change::new().dead(3).copy_bytes_per_second(1 << 30),
    )?;
    assert!(store.cluster().layout().removed().eq([NodeId(3)]));
    store.fail(1);
    check_keys(&store, 4)
}

#[test]
fn node_that_was_down_during_a_change_recovers_into_the_new_layout() -> Checked {
    let store = filled(builder(3, 3, 2))?;
    let cluster = store.cluster();
    store.fail(2);
    change(cluster, &Change::new().replace(3, 4))?;
    store.recover(2)?;
    store.wait_until_up(2, SOON)?;
    store.fail(1);
    check_keys(&store, 2)
}

#[test]
fn subscription_reports_the_keys_that_its_node_receives_and_then_its_failure() -> Checked {
    let store = filled(builder(3, 1, 6))?;
    let cluster = store.cluster();
    let node = cluster.node(NodeId(1));
    let mut subscription = node.subscribe("key");
    let mut missing: BTreeSet<Bytes> = keys().map(Bytes::from).collect();
    missing.retain(|key| node.read_local(key) == Ok(None));
    assert!(!missing.is_empty());
    change(cluster, &Change::new().replication_factor(3))?;
    while !missing.is_empty() {
        missing.remove(&subscription.next(SOON)?.ok_or("a key was not reported")?);
    }
    change(cluster, &Change::new().replace(1, 4))?;
    while subscription.try_next()?.is_some() {}
    store.fail(1);
    let failed = SubscriptionError::NodeFailed(NodeId(1));
    assert_eq!(subscription.try_next(), Err(failed));
    let read = node.execute(Request::new(Command::get("k".into()), Level::One));
    assert_eq!(read, Err(RequestError::NodeFailed(NodeId(1))));
    Ok(())
}

#[test]
fn session_reads_its_writes_while_all_replicas_are_replaced() -> Checked {
    let store = CausalStore::from(builder(3, 3, 2).build()?);
    let cluster = store.cluster();
    let mut session = store.session();
    session.put(&store.node(1), "k", "first")?;
    cluster.apply(&cluster.plan(&Change::new().replace(1, 4).replace(2, 5).replace(3, 6))?)?;
    let mut expected = Bytes::from("first");
    for round in 0..30_000 {
        let is_last = !cluster.layout().is_changing();
        assert_eq!(
            session.get(&store.node(round % 6 + 1), "k")?,
            Some(expected)
        );
        if is_last {
            return Ok(());
        }
        expected = round.to_string().into();
        session.put(&store.node(round % 5 + 1), "k", expected.clone())?;
        pause();
    }
    Err("the change never settled".into())
}

#[test]
fn timestamped_store_keeps_its_sloppy_quorums_and_its_horizon() -> Checked {
    let builder = builder(3, 3, 1).configure(|config| config.clock = ClockKind::Caller);
    let store = TimestampedStore::try_from(builder.build()?)?;
    let cluster = store.cluster();
    store.node(1).try_put("k", "old", 20)?;
    cluster.raise_horizon(Timestamp(10));
    change(cluster, &Change::new().replace(1, 4).add(5).weight(5, 1))?;
    assert!(store.node(4).try_put("other", "late", 5).is_err());
    cluster.fail(NodeId(2));
    cluster.fail(NodeId(3));
    store.node(4).try_put("k", "new", 30)?;
    assert_eq!(store.node(5).get("k")?.as_deref(), Some("new"));
    Ok(())
}

#[test]
fn change_completes_under_latency_and_message_loss() -> Checked {
    let latency = Duration::ZERO..=Duration::from_millis(2);
    let store = filled(builder(3, 3, 2).latency(latency, 7))?;
    store.cluster().set_loss(0.1)?;
    change(store.cluster(), &Change::new().add(4).add(5).remove(1))?;
    check_keys(&store, 5)
}
