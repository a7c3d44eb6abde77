//! What seeds have found, reduced to a few steps.

use replica::sim::{Capacity, Schedule, Step, System};
use replica::storage::CommitFault;
use replica::{Config, NodeId};

fn schedule(seed: u64, node: Config, steps: Vec<(u64, Step)>) -> Schedule {
    let mut schedule = Schedule::new(System::Majority, seed, node);
    schedule.mixes = true;
    schedule.steps = steps;
    schedule
}

fn write(node: u32, key: &'static str, value: Option<&'static str>) -> Step {
    Step::Write {
        node: NodeId(node),
        key: key.into(),
        value: value.map(Into::into),
    }
}

/// Three nodes. A write at level `All` waits for a node that is down, and a later one of the same node at `Quorum`
/// is acknowledged.
fn waits_for_a_node_that_is_down() -> Schedule {
    let mut node = Config::new(NodeId(1), 3);
    node.audit_interval_ms = 1000;
    node.restart_patience_ms = u64::MAX;
    let mut schedule = schedule(
        1041,
        node,
        vec![
            (402, write(2, "d", Some("v4"))),
            (766, write(3, "d", Some("v2"))),
            (1020, Step::Fail(NodeId(1))),
            (1069, write(2, "d", Some("same"))),
            (1090, Step::Recover(NodeId(1))),
            (1189, write(3, "c", Some("same"))),
            (1224, Step::Run { ms: 5 }),
            (1381, write(3, "d", Some("v4"))),
        ],
    );
    schedule.network.loss = 0.05;
    schedule
}

/// The same with five nodes and messages that come late.
fn waits_for_late_messages() -> Schedule {
    let mut node = Config::new(NodeId(1), 5);
    node.audit_interval_ms = 1000;
    node.restart_patience_ms = u64::MAX;
    let one = |node, value: &'static str| Step::WriteOne {
        node: NodeId(node),
        key: "a".into(),
        value: Some(value.into()),
    };
    let read = Step::Read {
        node: NodeId(1),
        key: "a".into(),
    };
    let mut schedule = schedule(
        210,
        node,
        vec![
            (4522, write(4, "a", None)),
            (7624, one(2, "v2")),
            (10888, write(4, "a", Some("same"))),
            (10935, Step::Run { ms: 40 }),
            (11072, write(2, "a", Some("v2"))),
            (11111, Step::Run { ms: 40 }),
            (11500, read),
        ],
    );
    schedule.network.straggler = 0.1;
    schedule
}

/// Found that what was acknowledged was minted again, above what was acknowledged since, for an earlier write of the
/// same node that waits for more owners.
#[test]
fn a_write_that_was_acknowledged_is_not_minted_again() {
    for schedule in [waits_for_a_node_that_is_down(), waits_for_late_messages()] {
        let report = schedule.run();
        assert!(report.violations.is_empty(), "{report}");
    }
}

/// Found that the disk of a life that nobody had heard of brought back a value whose tombstone was forgotten.
#[test]
fn seed_487_of_sessions_finds_a_disk_that_was_given_up() {
    let mut node = Config::new(NodeId(1), 3);
    node.sync_interval_ms = 50;
    node.audit_interval_ms = 1000;
    node.durable = true;
    node.restart_patience_ms = u64::MAX;
    let mut schedule = Schedule::new(System::Causal, 487, node);
    schedule.network.loss = 0.3;
    let from = NodeId(2);
    let to = NodeId(1);
    let one = vec![to, from];
    let other = vec![NodeId(3)];
    schedule.steps = vec![
        (19, Step::Cut { from, to }),
        (145, Step::Part { one, other }),
        (161, write(2, "a", Some("v1"))),
        (210, write(1, "a", None)),
        (229, Step::Image(from)),
        (229, Step::Fail(from)),
        (229, Step::Recover(from)),
        (231, Step::Heal),
        (231, Step::Run { ms: 40 }),
        (1009, Step::RollBack(from)),
    ];
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
    assert_eq!(report.counters.old_disks_given_up, 1);
}

/// Found a fault of the simulator: it damaged a disk while an owner still asked about the key, for a client that had its answer.
#[test]
fn seed_1458_of_sessions_damages_a_disk_only_when_nobody_asks_for_the_key() {
    let mut node = Config::new(NodeId(1), 5);
    node.replication_factor = 3;
    node.partitions = 4;
    node.write_quorum = 2;
    node.read_quorum = 2;
    node.audit_interval_ms = 1000;
    node.restart_patience_ms = 1000;
    node.durable = true;
    node.chunk_keys = 1;
    let mut schedule = Schedule::new(System::Causal, 1458, node);
    schedule.network.loss = 0.05;
    schedule.network.duplication = 0.2;
    schedule.network.straggler = 0.1;
    schedule.mixes = true;
    schedule.steps = vec![
        (114, write(4, "a", Some("v4"))),
        (343, Step::Fail(NodeId(3))),
        (2033, Step::Run { ms: 40 }),
        (
            2339,
            Step::WriteOne {
                node: NodeId(1),
                key: "a".into(),
                value: Some("same".into()),
            },
        ),
        (2527, Step::Fail(NodeId(1))),
        (
            2538,
            Step::Read {
                node: NodeId(4),
                key: "a".into(),
            },
        ),
        (2713, Step::Run { ms: 5 }),
        (2737, Step::Restart(NodeId(1))),
        (
            2828,
            Step::WriteNamed {
                node: NodeId(5),
                key: "a".into(),
                value: Some("n35".into()),
                name: 35,
            },
        ),
        (3600, Step::Restart(NodeId(3))),
        (3672, Step::Run { ms: 40 }),
        (
            6675,
            Step::Damage {
                node: NodeId(3),
                key: "a".into(),
            },
        ),
    ];
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
    assert_eq!(report.counters.damages_given_up, 1);
}

#[test]
fn node_recovers_from_sources_that_have_sealed_different_incarnations() {
    let mut node = Config::new(NodeId(1), 3);
    node.resend_ms = 20;
    node.sync_interval_ms = 300;
    node.audit_interval_ms = 1000;
    node.restart_patience_ms = u64::MAX;
    node.chunk_keys = 1;
    node.max_log_events = 2;
    node.durable = true;
    node.clock = replica::ClockKind::Hybrid { drift_bound_ms: 50 };
    let mut schedule = Schedule::new(System::Linearizable, 1000859, node);
    schedule.steps = vec![
        (13, Step::Image(NodeId(2))),
        (20, write(3, "a", Some("v1"))),
        (670, write(2, "c", Some("v5"))),
        (
            751,
            Step::Skew {
                node: NodeId(2),
                ms: 5202,
            },
        ),
        (
            6584,
            Step::Damage {
                node: NodeId(2),
                key: "c".into(),
            },
        ),
        (6962, Step::Image(NodeId(3))),
        (6968, Step::Run { ms: 400 }),
        (7243, write(1, "b", Some("v6"))),
        (7320, write(3, "d", Some("v2"))),
        (7455, write(3, "c", Some("same"))),
        (7906, Step::RollBack(NodeId(3))),
        (8016, write(1, "b", None)),
        (8095, Step::RollBack(NodeId(2))),
        (9129, Step::RollBack(NodeId(2))),
    ];
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
}

#[test]
fn replaced_node_that_all_peers_take_for_unreachable_notices_once_they_contact_it() {
    let replaced = NodeId(1);
    let peers = [NodeId(2), NodeId(3)];
    let mut config = Config::new(replaced, 3);
    config.clock = replica::ClockKind::Caller;
    let mut schedule = Schedule::new(System::Timestamped, 898, config);
    schedule.shipped = true;
    let hint = |node| Step::Hint {
        node,
        other: replaced,
        reachable: false,
    };
    schedule.steps.extend(peers.map(|peer| (2_900, hint(peer))));
    schedule.steps.push((
        5_700,
        Step::StandIn {
            node: replaced,
            ms: 900,
        },
    ));
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
}

#[test]
fn oracle_knows_the_keys_of_a_failed_commit_that_the_log_has_dropped() {
    let node = NodeId(1);
    let fault = CommitFault::Whole;
    let mut config = Config::new(node, 3);
    config.max_log_events = 2;
    config.durable = true;
    config.audit_interval_ms = 1_000;
    config.restart_patience_ms = u64::MAX;
    let mut schedule = Schedule::new(System::Siblings, 763, config);
    schedule.feature = Some(replica::sim::Feature::Expiry);
    schedule.shipped = true;
    schedule.steps = vec![
        (9_181, Step::FailCommit { node, fault }),
        (9_193, write(1, "a", Some("v1"))),
    ];
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
}

#[test]
fn no_machine_is_destroyed_while_a_node_without_a_disk_waits_for_it() {
    let node = NodeId(1);
    let mut config = Config::new(node, 3);
    config.audit_interval_ms = 1_000;
    config.restart_patience_ms = u64::MAX;
    let mut schedule = Schedule::new(System::Majority, 974, config);
    schedule.layouts = true;
    schedule.shipped = true;
    schedule.steps = vec![
        (303, Step::StandIn { node, ms: 1_325 }),
        (7_485, Step::Destroy(NodeId(2))),
    ];
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
}

/// The writes wait for room on the link, and then start in one step, which trims the short log.
#[test]
fn oracle_follows_writes_that_leave_the_log_in_the_step_that_issues_them() {
    let mut node = Config::new(NodeId(1), 3);
    node.audit_interval_ms = 1000;
    node.restart_patience_ms = u64::MAX;
    node.chunk_bytes = 32_768;
    node.max_log_events = 2;
    node.durable = true;
    let mut capacity = Capacity::new(16_000);
    capacity.node_bytes_per_second = 64_000;
    capacity.queue_bytes = 65_536;
    capacity.reports_progress = true;
    let mut schedule = Schedule::new(System::Majority, 475, node);
    schedule.capacity = Some(capacity);
    schedule.shipped = true;
    let read = |node| Step::Read {
        node: NodeId(node),
        key: "a".into(),
    };
    let node = NodeId(3);
    let write_at_one = Step::WriteOne {
        node,
        key: "a".into(),
        value: Some("v4".into()),
    };
    let fault = CommitFault::Whole;
    schedule.steps = vec![
        (2734, write(1, "a", Some("v1"))),
        (2760, read(2)),
        (2777, Step::Run { ms: 5 }),
        (3095, read(1)),
        (3184, Step::Run { ms: 5 }),
        (3433, write(3, "a", Some("v5"))),
        (3511, write(3, "a", Some("same"))),
        (3627, write(3, "a", Some("v0"))),
        (3671, write(3, "a", None)),
        (3677, write_at_one),
        (3700, Step::FailCommit { node, fault }),
        (3709, Step::Run { ms: 40 }),
    ];
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
}
