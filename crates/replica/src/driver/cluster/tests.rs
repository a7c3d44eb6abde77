//! What needs a look behind the public interface.

use bytes::Bytes;
use std::collections::BTreeSet;

use super::engine::Work;
use super::latency::Latency;
use super::waiting::{Place, Waiting};
use super::writes::Peers;
use super::*;
use crate::api::{PartitionId, RequestId};
use crate::{Command, Guarantees, Level, Outcome, Request, RequestError, Session};

fn put(key: &'static str, value: &'static str) -> Command {
    let bytes = |text: &'static str| Bytes::from_static(text.as_bytes());
    Command::put(bytes(key), bytes(value))
}

fn cluster(nodes: u32) -> Cluster {
    Cluster::new(nodes).expect("a valid configuration")
}

/// A6: a node whose lock is held all the time holds up nobody; what it missed waits for it.
#[test]
fn a_busy_node_is_not_waited_for_and_gets_its_messages_later() {
    let cluster = cluster(3);
    let engine = &cluster.inner.engine;
    let busy = engine.shard(NodeId(3), PartitionId(0)).expect("an owner");
    let guard = busy.enter();
    for (node, key) in [(1, "a"), (2, "b"), (1, "c")] {
        let done = cluster
            .node(NodeId(node))
            .execute(Request::new(put(key, "x"), Level::Quorum));
        let acknowledged = |o: &Outcome| {
            matches!(
                o,
                Outcome::Written {
                    acknowledged: 2,
                    ..
                }
            )
        };
        assert!(done.as_ref().is_ok_and(acknowledged), "{done:?}");
        let get = Command::get(key.into());
        assert!(
            cluster
                .node(NodeId(2))
                .execute(Request::new(get, Level::Quorum))
                .is_ok()
        );
    }
    assert!(
        guard
            .partition
            .as_ref()
            .is_some_and(|p| p.replica().map().entry_count() == 0)
    );
    let mut work = Work::default();
    engine.release(busy, guard, &mut work);
    engine.run(&mut work);
    for key in ["a", "b", "c"] {
        let held = cluster.node(NodeId(3)).read_local(key.as_bytes());
        assert_eq!(held, Ok(Some("x".into())));
    }
}

#[test]
fn a_panic_fails_the_node_it_happened_in_and_no_other() {
    let cluster = cluster(3);
    let one = cluster.node(NodeId(1));
    let three = cluster.node(NodeId(3));
    assert!(
        three
            .execute(Request::new(put("a", "x"), Level::Quorum))
            .is_ok()
    );
    std::thread::scope(|scope| {
        let panics = scope.spawn(|| {
            let shard = cluster.inner.engine.shard(NodeId(3), PartitionId(0));
            let _guard = shard.expect("an owner").enter();
            std::panic::resume_unwind(Box::new("a planted panic"));
        });
        assert!(panics.join().is_err());
    });
    let failed = Err(RequestError::NodeFailed(NodeId(3)));
    assert_eq!(
        three.execute(Request::new(put("b", "x"), Level::Quorum)),
        failed
    );
    assert!(
        one.execute(Request::new(put("b", "y"), Level::Quorum))
            .is_ok()
    );
    assert_eq!(cluster.recover(NodeId(3)), Ok(()));
    let up = cluster.wait_until_up(NodeId(3), Duration::from_secs(20));
    assert_eq!(up, Ok(()));
    assert_eq!(three.read_local(b"b"), Ok(Some("y".into())));
}

/// The keys of a partition that a panic has spared were waiting for the subscriber, who has heard of the failure.
#[test]
fn after_a_panic_in_one_partition_the_keys_of_all_are_told_again() {
    let cluster = Cluster::builder(3).configure(|config| config.partitions = 4);
    let cluster = cluster.build().expect("a valid configuration");
    let mut subscription = cluster.node(NodeId(3)).subscribe("");
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let placement = cluster.placement();
    let partitions = keys.map(|key| placement.partition_of(key.as_bytes()));
    assert!(partitions.iter().any(|other| *other != partitions[0]));
    for key in keys {
        let put = Request::new(put(key, "x"), Level::All);
        assert!(cluster.node(NodeId(1)).execute(put).is_ok());
    }
    std::thread::scope(|scope| {
        let panics = scope.spawn(|| {
            let shard = cluster.inner.engine.shard(NodeId(3), partitions[0]);
            let _guard = shard.expect("an owner").enter();
            std::panic::resume_unwind(Box::new("a planted panic"));
        });
        assert!(panics.join().is_err());
    });
    assert_eq!(cluster.recover(NodeId(3)), Ok(()));
    let soon = Duration::from_secs(20);
    let failed = SubscriptionError::NodeFailed(NodeId(3));
    assert_eq!(subscription.next(soon), Err(failed));
    let mut missing = BTreeSet::from(keys.map(Bytes::from));
    while !missing.is_empty() {
        let told = subscription.next(soon).expect("it keeps up");
        let told = told.unwrap_or_else(|| panic!("{missing:?} are never told"));
        missing.remove(&told);
    }
}

/// Node 1 is cut off, and only it has the write that the session has made: node 3 waits for it.
#[test]
fn a_read_that_waits_for_one_write_is_answered_when_its_node_is_taken_down() {
    let cluster = cluster(3);
    for other in [NodeId(2), NodeId(3)] {
        cluster.cut(NodeId(1), other);
        cluster.cut(other, NodeId(1));
    }
    let mut session = Session::new(cluster.placement(), Guarantees::default());
    let written = session.request(put("a", "x"), Level::One);
    let written = cluster.node(NodeId(1)).execute(written).expect("it is up");
    session.note(b"a", &written).expect("a small token");
    let engine = &cluster.inner.engine;
    let shard = engine
        .shard(NodeId(3), PartitionId(0))
        .expect("it owns all keys");
    let id = RequestId(u64::MAX);
    let read = Command::get("a".into());
    let mut state = shard.enter();
    if let Some(partition) = &mut state.partition {
        partition.handle_request(id, session.request(read, Level::One), engine.now());
    }
    let mut work = Work::default();
    engine.release(shard, state, &mut work);
    engine.run(&mut work);
    let Place::Waits(place) = shard.waiting.register(id) else {
        panic!("it cannot be answered yet");
    };
    cluster.fail(NodeId(3));
    let answer = shard.waiting.wait(&place, Duration::ZERO);
    assert!(matches!(answer, Some(Err(_))), "{answer:?}");
}

/// Readers do not look into the inbox when they are done.
#[test]
fn a_message_left_while_somebody_reads_is_taken_back_by_who_left_it() {
    let cluster = cluster(3);
    let engine = &cluster.inner.engine;
    let [from, to] = [1, 3].map(|node| engine.shard(NodeId(node), PartitionId(0)));
    let from = from.expect("an owner");
    let to = to.expect("an owner");
    let mut state = from.enter();
    let partition = state.partition.as_mut().expect("it is up");
    let put = Request::new(put("a", "x"), Level::Quorum);
    partition.handle_request(RequestId(1), put, engine.now());
    let outputs = partition.take_ready().outputs.into_iter();
    let mut sent = outputs.filter_map(|output| match output {
        crate::protocol::Output::Send { envelope, .. } => Some(envelope),
        _ => None,
    });
    let delivery = shard::Delivery {
        from: from.node,
        to: to.node,
        partition: PartitionId(0),
        epoch: 0,
        envelope: sent.next().expect("others are asked"),
        has_travelled: false,
    };
    let reader = to.look();
    assert_eq!(to.leave(delivery).len(), 1);
    drop(reader);
}

#[test]
fn a_partition_whose_owners_have_all_failed_keeps_nobody_waiting() {
    let builder = Cluster::builder(4).configure(|config| *config = config.clone().with_owners(3));
    let cluster = builder.build().expect("a valid configuration");
    let engine = &cluster.inner.engine;
    assert!(engine.is_settled());
    for owner in cluster.placement().owners(PartitionId(0)) {
        cluster.fail(owner);
    }
    assert!(engine.is_settled());
}

#[test]
fn an_answer_and_its_waiter_may_come_in_either_order() {
    let waiting = Waiting::<crate::api::StoredCell>::default();
    let answer = || Err(RequestError::NodeFailed(NodeId(1)));
    waiting.answer(RequestId(1), answer());
    assert!(matches!(
        waiting.register(RequestId(1)),
        Place::Answered(Err(_))
    ));
    let Place::Waits(place) = waiting.register(RequestId(2)) else {
        panic!("there is no answer yet");
    };
    std::thread::scope(|scope| {
        scope.spawn(|| waiting.answer(RequestId(2), answer()));
        let answered = waiting.wait(&place, Duration::from_secs(20));
        assert_eq!(answered, Some(answer()));
    });
}

#[test]
fn the_answer_to_a_waiter_that_has_given_up_is_dropped() {
    let waiting = Waiting::<crate::api::StoredCell>::default();
    let Place::Waits(place) = waiting.register(RequestId(1)) else {
        panic!("there is no answer yet");
    };
    assert_eq!(waiting.wait(&place, Duration::ZERO), None);
    waiting.answer(RequestId(1), Err(RequestError::TimestampNeeded));
    assert!(matches!(waiting.register(RequestId(1)), Place::Waits(_)));
}

#[test]
fn cluster_with_an_invalid_configuration_fails_to_start() {
    let few = Cluster::new(0).map(|_| ());
    assert!(matches!(few, Err(ClusterError::Config(_))));
    let many = Cluster::new(u32::MAX).map(|_| ());
    assert!(matches!(many, Err(ClusterError::Config(_))));
    let durable = Cluster::builder(3).configure(|config| config.durable = true);
    assert_eq!(durable.build().map(|_| ()), Err(ClusterError::Durable));
}

#[test]
fn handles_outlive_the_cluster_they_came_from() {
    let node = cluster(3).node(NodeId(2));
    assert!(
        node.execute(Request::new(put("a", "x"), Level::Quorum))
            .is_ok()
    );
}

#[test]
fn a_message_that_takes_longer_is_overtaken() {
    let range = Duration::ZERO..=Duration::from_millis(50);
    let latency = Latency::new(range, 3).expect("a range");
    let drawn: Vec<Duration> = (0..20).map(|_| latency.draw()).collect();
    assert!(!drawn.is_sorted(), "{drawn:?}");
    assert!(drawn.iter().all(|d| *d <= Duration::from_millis(50)));
}

/// A cluster with one partition, its three owners, and the node that owns nothing.
fn with_a_bystander() -> (Cluster, Vec<NodeId>, NodeHandle) {
    let builder = Cluster::builder(4).configure(|config| *config = config.clone().with_owners(3));
    let cluster = builder.build().expect("a valid configuration");
    let owners = cluster.placement().owners(PartitionId(0));
    let bystander = cluster.nodes().find(|node| !owners.contains(&node.id()));
    (cluster, owners, bystander.expect("one of four"))
}

#[test]
fn a_session_is_forwarded_to_the_owner_that_has_what_it_has_seen() {
    let (cluster, owners, bystander) = with_a_bystander();
    cluster.partition(&owners[..1], &owners[1..]);
    let written = cluster
        .node(owners[1])
        .execute(Request::new(put("k", "v"), Level::One));
    let seen = written.expect("it is up").seen().clone();
    let read = bystander.execute(Request::new(Command::get("k".into()), Level::One).after(seen));
    assert!(read.is_ok(), "{read:?}");
}

#[test]
fn a_node_that_forwards_does_not_say_that_it_has_failed_because_owners_have() {
    let (cluster, owners, bystander) = with_a_bystander();
    owners[1..].iter().for_each(|owner| cluster.fail(*owner));
    let refused = bystander.execute(Request::new(put("k", "v"), Level::Quorum));
    assert!(
        matches!(refused, Err(RequestError::NoMajority { .. })),
        "{refused:?}"
    );
}

#[test]
fn a_node_that_owns_nothing_shows_that_it_has_failed() {
    let (cluster, _, bystander) = with_a_bystander();
    let serves = || {
        [
            cluster.statuses(bystander.id()).is_some(),
            bystander.cell_local(b"k").is_ok(),
            bystander.snapshot().is_ok(),
        ]
    };
    assert_eq!(serves(), [true; 3]);
    cluster.fail(bystander.id());
    assert_eq!(serves(), [false; 3]);
}

#[test]
fn a_node_that_gossips_is_recovered_however_few_it_has_heard_of() {
    let fanout = 1;
    let peers = vec![NodeId(1), NodeId(2)];
    let builder = Cluster::builder(9)
        .configure(|config| config.gossip = Some(crate::api::Gossip { fanout, peers }));
    let cluster = builder.build().expect("a valid configuration");
    cluster.fail(NodeId(9));
    assert_eq!(cluster.recover(NodeId(9)), Ok(()));
}

#[test]
fn local_reads_hide_an_expired_value_before_it_is_removed() -> Result<(), RequestError> {
    use replica_proto::policies::register::{Expiry, Register, Step};
    // Without anti-entropy, no replica removes the value.
    let builder = Cluster::builder(3).configure(|config| config.sync_interval_ms = 3_600_000);
    let cluster = builder.build_for::<Register>().expect("it is valid");
    let node = cluster.node(NodeId(1));
    let put = |key, ttl_ms| node.run(key, [Step::put("v", Expiry::After(ttl_ms))], Level::All);
    assert!(put("k1", 1)?[0].applied && put("k2", 3_600_000)?[0].applied);
    put("other", 3_600_000)?;
    while node.run("k1", [Step::Exists], Level::One)?[0].applied {}
    assert_eq!(node.snapshot()?[0].visible().count(), 3);
    assert_eq!(node.cell_local(b"k1")?, None);
    assert!(node.cell_local(b"k2")?.is_some());
    assert_eq!(node.local_keys("k")?, ["k2"]);
    Ok(())
}

#[test]
fn expiring_set_replies_to_its_steps_and_disappears_from_local_reads() -> Result<(), RequestError> {
    use replica_proto::policies::expiring::{
        Condition, ExpiringValue, Expiry, KeyStep, Reply, Step, Ttl,
    };

    #[derive(Debug, Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
    struct Add(u8);

    impl crate::CausalWrite for Add {
        type Store = crdt::AddWinsSet<u8>;

        fn apply(&self, set: &mut crdt::Edit<'_, Self::Store>) -> bool {
            set.add(self.0);
            true
        }

        fn size(&self) -> usize {
            1
        }
    }

    let cluster = Cluster::builder(3).build_for::<ExpiringValue<Add>>();
    let node = cluster.expect("it is valid").node(NodeId(1));
    let replies = node.run("k", [Step::Apply(Add(1)), Step::Ttl], Level::Quorum)?;
    assert_eq!(replies, [Reply::Changed(true), Reply::Ttl(Ttl::Persistent)]);
    assert_eq!(node.local_keys("")?, ["k"]);
    let expire = KeyStep::Expire(Expiry::AfterMs(1), Condition::Always);
    node.run("k", [Step::Key(expire)], Level::Quorum)?;
    while node.run("k", [Step::Ttl], Level::One)? != [Reply::Ttl(Ttl::Missing)] {}
    assert!(
        node.cell_local(b"k")?
            .is_none_or(|shard| shard.store.is_empty())
    );
    assert!(node.local_keys("")?.is_empty());
    Ok(())
}

#[test]
fn read_of_all_finds_a_write_that_one_peer_has_made_since_the_replicas_agreed() {
    for nodes in [2, 3, 5] {
        let cluster = cluster(nodes);
        let node = cluster.node(NodeId(1));
        let get = || node.get(b"key", Level::All, <[u8]>::to_vec);
        let written = node.execute(Request::new(put("key", "old"), Level::All));
        assert!(written.is_ok(), "{written:?}");
        for _ in 0..3 {
            assert_eq!(get(), Ok(Some(b"old".to_vec())));
        }

        write_without_sending(&cluster, NodeId(nodes), put("key", "new"));
        assert_eq!(get(), Ok(Some(b"new".to_vec())));
    }
}

/// Makes a write that stays on one node until another asks for it.
fn write_without_sending(cluster: &Cluster, node: NodeId, command: Command) {
    let engine = &cluster.inner.engine;
    let shard = engine.shard(node, PartitionId(0)).expect("a replica");
    let mut state = shard.enter();
    let partition = state.partition.as_mut().expect("a running node");
    partition.handle_request(
        RequestId(u64::MAX),
        Request::new(command, Level::One),
        engine.now(),
    );
    drop(partition.take_ready());
}

#[test]
fn write_wins_over_a_quorum_write_that_its_coordinator_has_missed() {
    for nodes in [3, 4, 5] {
        let cluster = cluster(nodes);
        let write = |node, value, level| {
            let request = Request::new(put("key", value), level);
            let written = cluster.node(NodeId(node)).execute(request);
            assert_eq!(written.map(|it| it.met().level), Ok(level));
        };
        write(1, "first", Level::All);
        // Nobody is notified of a cut, so node 1 does not catch up as soon as it heals.
        (2..=nodes).for_each(|id| cluster.cut(NodeId(id), NodeId(1)));
        for _ in 0..5 {
            write(2, "later by its clock", Level::Quorum);
        }
        let stale = cluster
            .node(NodeId(1))
            .get(b"key", Level::One, <[u8]>::to_vec);
        assert_eq!(stale, Ok(Some(b"first".to_vec())));
        cluster.heal();

        write(1, "last", Level::All);
        for node in (1..=nodes).map(|id| cluster.node(NodeId(id))) {
            let read = node.get(b"key", Level::One, <[u8]>::to_vec);
            assert_eq!(read, Ok(Some(b"last".to_vec())), "{node:?}");
        }
    }
}

#[test]
fn quorum_write_among_equal_replicas_reaches_all_under_their_locks() {
    let cluster = cluster(5);
    let engine = &cluster.inner.engine;
    let shard = engine.shard(NodeId(1), PartitionId(0)).expect("a replica");
    let request = Request::new(put("key", "value"), Level::Quorum);
    // The replicas must first meet, and the background thread may hold one of the locks.
    let outcome = (0..100).find_map(|_| {
        let greeting = Request::new(put("other", "value"), Level::All);
        cluster
            .node(NodeId(1))
            .execute(greeting)
            .expect("no faults");
        let mut state = shard.enter();
        let own = state.partition.as_ref().expect("a running node");
        let mut peers = Peers::new();
        let mut work = Work::default();
        let is_equal = engine.lock_equal_peers(own, &request, &mut peers);
        let id = RequestId(u64::MAX);
        is_equal.then(|| {
            engine.write_to_all(
                shard,
                &mut state,
                &mut peers,
                id,
                request.clone(),
                &mut work,
            )
        })
    });
    assert!(
        matches!(
            outcome,
            Some(Ok(Outcome::Written {
                acknowledged: 3,
                took_effect: true,
                ..
            }))
        ),
        "{outcome:?}"
    );
    for node in 1..=5 {
        let read = cluster
            .node(NodeId(node))
            .get(b"key", Level::One, <[u8]>::to_vec);
        assert_eq!(read, Ok(Some(b"value".to_vec())), "node {node}");
    }
}
