//! Layout changes under faults, with the clients of every store and feature.

use replica::sim::{
    Campaign, Edit, Feature, Probes, Report, Schedule, Shipped, SimConfig, Simulation, Step,
    System, record_layout_seed, shrink,
};
use replica::{Command, Config, NodeId};

use crate::{is_full, sample};

/// The clients of a store, or those of a feature.
type Workload = (System, Option<Feature>);

fn workloads() -> impl Iterator<Item = Workload> {
    let systems = System::ALL.into_iter().filter(|s| *s != System::Gossip);
    let features = Feature::ALL.iter().map(|f| (System::default(), Some(*f)));
    systems.map(|system| (system, None)).chain(features)
}

fn record((system, feature): Workload, seed: u64, actions: usize) -> (Report, Schedule) {
    let campaign = Campaign {
        system,
        actions,
        ..Campaign::default()
    };
    let (report, schedule) = record_layout_seed(seed, &campaign, feature);
    assert!(report.violations.is_empty(), "{report}");
    (report, schedule)
}

fn run(workload: Workload, seed: u64) -> Report {
    record(workload, seed, Campaign::default().actions).0
}

fn run_shipped((system, feature): Workload, seed: u64, actions: usize) -> Report {
    let mut shipped = Shipped::new(Campaign {
        system,
        actions,
        ..Campaign::default()
    });
    shipped.feature = feature;
    shipped.layouts = true;
    let (report, _) = shipped.record_seed(seed);
    assert!(report.violations.is_empty(), "{report}");
    report
}

/// The sample has every third workload.
#[test]
fn one_seed_of_every_workload_passes_and_partitions_switch_under_requests() {
    let reports = workloads()
        .zip(1..)
        .step_by(sample(3, 1))
        .map(|(w, seed)| run_shipped(w, seed, sample(30, 80)));
    let switches = reports.map(|report| report.course.layouts.switches_with_requests);
    let switches: u64 = switches.sum();
    if is_full() {
        assert!(switches > 0);
    }
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn many_seeds_of_every_workload_pass_and_take_the_paths_of_layout_changes() {
    let seeds = std::env::var_os("LAYOUT_SEEDS").map(|n| n.to_string_lossy().parse());
    let seeds: u64 = seeds.unwrap_or(Ok(500)).expect("LAYOUT_SEEDS is a number");
    let mut probes = Probes::default();
    let mut succeeded = 0;
    let mut failed = 0;
    let workloads: Vec<Workload> = workloads().collect();
    let each = seeds / workloads.len() as u64;
    for (workload, first) in workloads.into_iter().zip((0..).map(|n| n * each)) {
        for seed in first..first + each {
            let report = run_shipped(workload, seed, Campaign::default().actions);
            probes.note(&report);
            succeeded += report.succeeded.0;
            failed += report.refused;
        }
    }
    assert!(succeeded > failed, "{succeeded} succeeded, {failed} failed");
    assert_eq!(probes.missing_of_layouts(), Vec::<&str>::new());
}

/// From this seed on, nodes batch writes and hedge reads.
#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn seeds_without_collected_pushes_pass_and_form_batches() {
    let seeds = (0..6).flat_map(|_| workloads()).zip(1_000_000..);
    let batched = seeds.map(|(workload, seed)| run(workload, seed).course.batched);
    assert!(batched.sum::<u64>() > 0);
}

#[test]
fn schedule_with_layout_changes_replays_shrinks_and_prints() {
    let removes = |report: &Report| report.course.layouts.nodes_removed > 0;
    // Every eleventh seed has no faults.
    let mut runs = (1..20).map(|n| record((System::Majority, None), 11 * n, 20));
    let (report, schedule) = runs.find(|run| removes(&run.0)).expect("a node leaves");
    assert_eq!(schedule.run().trace_hash, report.trace_hash, "{report}");
    assert!(report.to_string().contains("--system A --layouts --seeds"));

    let small = shrink(&schedule, 30, removes).expect("the replay removes it too");
    assert!(2 * small.steps.len() < schedule.steps.len(), "{small}");
    for part in ["{Edit, ", "schedule.layouts = true;", "edits: vec![Edit::"] {
        assert!(small.to_string().contains(part), "{small}");
    }
}

#[test]
fn amendment_that_a_later_plan_hides_is_not_planned_again() {
    run((System::Majority, None), 0);
}

#[test]
fn two_new_replicas_serve_the_requests_that_they_have_forwarded_to_each_other() {
    let workload = (System::Majority, Some(Feature::Atomic));
    run_shipped(workload, 10_153, Campaign::default().actions);
}

#[test]
fn rejoining_leaver_does_not_wait_for_an_owner_without_data() {
    run((System::Siblings, None), 643);
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn rejoining_owner_does_not_wait_for_a_leaver_without_data() {
    run((System::Majority, Some(Feature::Tables)), 521);
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn oracle_finds_a_write_that_a_sole_replica_has_trimmed_from_its_log() {
    run((System::Majority, Some(Feature::Atomic)), 14);
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn repeated_sloppy_write_below_the_horizon_may_have_an_unknown_outcome() {
    run((System::Timestamped, None), 1_001_209);
}

#[test]
fn wiped_sole_node_waits_across_restarts_until_its_loss_is_accepted_once() {
    let node = NodeId(1);
    let mut config = Config::new(node, 1);
    config.durable = true;
    let wait_ms = 2 * config.restart_patience_ms;
    let mut simulation = Simulation::shipped(SimConfig::new(config, 1));
    let serves = |simulation: &mut Simulation| {
        simulation.run_for(wait_ms);
        let read = simulation.request(node, Command::get("k".into()));
        simulation.wait(read).is_ok()
    };
    simulation.recover(node);
    assert!(!serves(&mut simulation));
    simulation.restart(node);
    assert!(!serves(&mut simulation));
    simulation.accept_loss(node);
    assert!(serves(&mut simulation));
    simulation.fail(node);
    simulation.recover_with(node).expect("the disk is intact");
    assert!(serves(&mut simulation));
}

/// The others may have moved its partitions, and would never fetch its writes.
#[test]
fn wiped_sole_replica_serves_only_once_a_member_has_reported_the_layout() {
    let [one, two, three] = [1, 2, 3].map(NodeId);
    let config = Config::new(one, 3).with_owners(1);
    let wait_ms = 2 * config.restart_patience_ms;
    let owner = config.placement().owners(config.partition)[0];
    let others: Vec<NodeId> = [one, two, three]
        .into_iter()
        .filter(|it| *it != owner)
        .collect();
    let mut simulation = Simulation::shipped(SimConfig::new(config, 1));
    let serves = |simulation: &mut Simulation| {
        simulation.run_for(wait_ms);
        let read = simulation.request(owner, Command::get("k".into()));
        simulation.wait(read).is_ok()
    };
    // The members' first reports must not be in flight when the node restarts.
    simulation.run_for(100);
    simulation.fail(owner);
    simulation.fail(others[0]);
    simulation.network.partition(&[owner], &others);
    simulation.recover(owner);
    assert!(!serves(&mut simulation));
    simulation.network.heal();
    assert!(serves(&mut simulation));
}

#[test]
fn sole_replica_of_the_layout_stores_no_partition_after_its_agreement_has_failed() {
    let [one, two, three] = [1, 2, 3].map(NodeId);
    let mut config = Config::new(one, 1);
    config.partitions = 2;
    config.audit_interval_ms = 1_000;
    config.restart_patience_ms = u64::MAX;
    config.durable = true;
    let mut schedule = Schedule::new(System::Linearizable, 1596, config);
    schedule.feature = Some(Feature::Atomic);
    schedule.layouts = true;
    schedule.shipped = true;
    let plan = |node, edit, name| Step::Plan {
        node,
        edits: vec![edit],
        name,
    };
    // The layout's batch comes first and fails. The mask would let the second batch through.
    let failure = Step::FailAdoption {
        node: two,
        committed: 0b1010,
    };
    schedule.steps = vec![
        (36, Step::Boot(two)),
        (54, plan(one, Edit::Replace(one, two), 1)),
        (55, Step::Apply { node: one, name: 1 }),
        (840, Step::Run { ms: 400 }),
        (987, Step::Boot(three)),
        (1021, plan(two, Edit::Add(three), 2)),
        (1022, Step::Apply { node: one, name: 2 }),
        (1090, Step::Run { ms: 5 }),
        (1367, failure),
        (1376, Step::Run { ms: 400 }),
    ];
    let report = schedule.run();
    assert!(report.violations.is_empty(), "{report}");
    assert!(report.disk_faults.failed_commits > 0, "{report}");
}
