//! B5: directed schedules of sloppy quorums and hinted handoff.

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::{OperationId, PartitionId};
use replica::sim::{SimConfig, Simulation};
use replica::{ClockKind, Command, Config, Level, NodeId, Outcome, Request, RequestError};

const KEY: Bytes = Bytes::from_static(b"k");

/// Five durable nodes. `a`, `b` and `c` are the replicas of every key, and `W` is 2.
struct World {
    sim: Simulation,
    a: NodeId,
    b: NodeId,
    c: NodeId,
    others: [NodeId; 2],
}

impl World {
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::new(NodeId(1), 5).with_owners(3);
        config.clock = ClockKind::Caller;
        config.durable = true;
        change(&mut config);
        let owners = config.placement().owners(PartitionId(0));
        let others = (1..=5).map(NodeId).filter(|node| !owners.contains(node));
        Self {
            others: others.collect::<Vec<_>>().try_into().expect("two others"),
            sim: Simulation::shipped(SimConfig::new(config, 1)),
            a: owners[0],
            b: owners[1],
            c: owners[2],
        }
    }

    /// Cuts these nodes off from all others, without telling any node.
    fn isolate(&mut self, nodes: &[NodeId]) {
        self.sim.network = replica::sim::Network::default();
        for node in nodes {
            for other in self.sim.node_ids().filter(|other| other != node) {
                self.sim.network.cut(*node, other);
                self.sim.network.cut(other, *node);
            }
        }
    }

    /// Tells all other nodes that these are unreachable.
    fn report_unreachable(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            for other in self.sim.node_ids().filter(|other| !nodes.contains(other)) {
                self.sim.hint(other, *node, false);
            }
        }
    }

    fn ask(&mut self, node: NodeId, request: Request) -> Result<Outcome, RequestError> {
        let ticket = self.sim.ask(node, request);
        self.sim.wait(ticket)
    }

    fn get(&mut self, node: NodeId) -> Option<Bytes> {
        let read = self.ask(node, Request::new(Command::get(KEY), Level::Sloppy));
        read.expect("a sloppy read succeeds").value().cloned()
    }

    fn hints(&self) -> usize {
        let nodes = self.others.iter().filter_map(|node| self.sim.node(*node));
        nodes.map(|node| node.stand_in().hint_count()).sum()
    }

    /// Heals the network, and checks what every replica holds once the hints are gone.
    fn ends_with(&mut self, value: Option<&'static str>) {
        assert!(self.sim.settle(60_000));
        assert_eq!(self.hints(), 0);
        let held = self.sim.held(&KEY);
        assert_eq!(held.len(), 3);
        for (node, cell) in held {
            assert_eq!(cell.value().cloned(), value.map(Bytes::from), "{node}");
        }
        assert_eq!(self.sim.violations(), Vec::<String>::new());
    }
}

fn put(value: &'static str, time: u64, level: Level) -> Request {
    Request::new(Command::put(KEY, value.into()).at(Timestamp(time)), level)
}

#[test]
fn silent_replicas_are_replaced_through_any_node() {
    let mut w = World::new();
    w.isolate(&[w.a, w.b]);
    // The forwarding node tries the two silent replicas first.
    w.ask(w.others[0], put("v", 1, Level::Sloppy))
        .expect("acknowledged");
    assert!(w.hints() > 0);
    w.report_unreachable(&[w.a, w.b]);
    assert_eq!(w.get(w.c), Some("v".into()));
    assert_eq!(w.get(w.others[1]), Some("v".into()));
    w.ends_with(Some("v"));
}

/// B3.
#[test]
fn read_fails_instead_of_missing_a_write_at_two_silent_replicas() {
    let mut w = World::new();
    w.isolate(&[w.c]);
    w.ask(w.a, put("v", 1, Level::Sloppy))
        .expect("acknowledged");
    w.isolate(&[w.a, w.b]);
    let read = w.ask(w.c, Request::new(Command::get(KEY), Level::Sloppy));
    assert!(
        matches!(read, Err(RequestError::Deadline { .. })),
        "{read:?}"
    );
    w.isolate(&[w.a]);
    assert_eq!(w.get(w.c), Some("v".into()));
}

#[test]
fn stand_in_does_not_count_for_a_quorum_write_that_waits_for_the_same_event() {
    let mut w = World::new();
    w.isolate(&[w.b, w.c]);
    let strict = w.sim.ask(w.a, put("strict", 1, Level::Quorum));
    w.ask(w.a, put("sloppy", 2, Level::Sloppy))
        .expect("acknowledged");
    let failed = w.sim.wait(strict);
    assert!(
        matches!(failed, Err(RequestError::Deadline { answered: 1, .. })),
        "{failed:?}"
    );
}

#[test]
fn handoff_after_the_purge_does_not_bring_back_the_deleted_value() {
    let mut w = World::new();
    w.isolate(&[w.b, w.c]);
    w.ask(w.a, put("v", 10, Level::Sloppy))
        .expect("acknowledged");
    w.isolate(&w.others.clone());
    let delete = Command::delete(KEY).at(Timestamp(20));
    w.ask(w.b, Request::new(delete, Level::All))
        .expect("acknowledged");
    for node in [w.a, w.b, w.c] {
        w.sim.raise_horizon(node, Timestamp(20));
    }
    w.sim.run_for(10_000);
    assert_eq!(w.sim.counters().tombstones_purged, 3);
    assert!(w.hints() > 0, "the stand-ins still hold the old value");
    w.ends_with(None);
}

#[test]
fn hint_survives_the_loss_and_sealing_of_its_coordinator() {
    let mut w = World::new();
    w.isolate(&[w.b, w.c]);
    w.ask(w.a, put("v", 10, Level::Sloppy))
        .expect("acknowledged");
    w.sim.fail(w.a);
    w.isolate(&w.others.clone());
    w.sim.recover(w.a);
    w.sim.run_for(20_000);
    assert!(w.sim.counters().incarnations_retired > 0);
    assert!(w.sim.held(&KEY).iter().all(|(_, c)| c.value().is_none()));
    w.ends_with(Some("v"));
}

#[test]
fn read_finds_a_write_that_only_a_stand_in_can_supply() {
    // No handoff is due during this test.
    let mut w = World::with(|config| config.sync_interval_ms = 3_600_000);
    w.isolate(&[w.b, w.c]);
    w.ask(w.a, put("new", 2, Level::Sloppy))
        .expect("acknowledged");
    w.ask(w.a, put("old", 1, Level::Sloppy))
        .expect("acknowledged");
    w.isolate(&[w.a]);
    assert_eq!(w.get(w.b), Some("new".into()));
}

#[test]
fn stand_in_without_a_hint_does_not_hide_the_value_of_a_replica() {
    let mut w = World::new();
    w.ask(w.a, put("v", 1, Level::All)).expect("acknowledged");
    w.isolate(&[w.b, w.c]);
    w.report_unreachable(&[w.b, w.c]);
    assert_eq!(w.get(w.a), Some("v".into()));
}

#[test]
fn full_stand_ins_do_not_acknowledge() {
    let mut w = World::with(|config| config.max_pending = 1);
    w.isolate(&[w.b, w.c]);
    let mut write = |key: &'static str| {
        let put = Command::put(key.into(), "v".into()).at(Timestamp(1));
        w.ask(w.a, Request::new(put, Level::Sloppy))
    };
    // Each of the two stand-ins has room for one key.
    write("first").expect("acknowledged");
    write("second").expect("acknowledged");
    let refused = write("third");
    assert!(
        matches!(refused, Err(RequestError::Deadline { .. })),
        "{refused:?}"
    );
}

#[test]
fn level_is_refused_with_an_idempotency_key_or_with_timestamps_from_nodes() {
    let mut w = World::new();
    let named = put("v", 1, Level::Sloppy).named(OperationId::new(1));
    assert_eq!(w.ask(w.a, named), Err(RequestError::SloppyNotOffered));
    let mut w = World::with(|config| config.clock = ClockKind::Lamport);
    let get = Request::new(Command::get(KEY), Level::Sloppy);
    assert_eq!(w.ask(w.a, get), Err(RequestError::SloppyNotOffered));
}
