//! Atomic operations, expiry, deltas and tables under faults.

use replica::sim::{Campaign, Feature, Probes, Report, Shipped};
use std::ops::Range;

use crate::sample;

fn run(feature: Feature, seed: u64) -> Report {
    let (report, _) = feature.record_seed(seed, &Campaign::default());
    assert!(report.violations.is_empty(), "{report}");
    report
}

/// Checks that the seeds break no guarantee and prove something, and returns their probes.
fn run_seeds(feature: Feature, seeds: Range<u64>) -> Probes {
    let mut probes = Probes::default();
    let mut succeeded = 0;
    let mut failed = 0;
    let mut unjudged = 0;
    let mut shipped = Shipped::new(Campaign::default());
    shipped.feature = Some(feature);
    for (report, _) in seeds.clone().map(|seed| shipped.record_seed(seed)) {
        assert!(report.violations.is_empty(), "{report}");
        probes.note(&report);
        succeeded += report.succeeded.0;
        failed += report.refused;
        unjudged += report.unjudged;
    }
    if seeds.end - seeds.start > 1 {
        assert!(succeeded > failed, "{succeeded} succeeded, {failed} failed");
    }
    assert!(50 * unjudged <= seeds.count(), "{unjudged} keys undecided");
    probes
}

#[test]
fn first_seeds_of_every_feature_pass() {
    for feature in Feature::ALL {
        run_seeds(*feature, sample(1..2, 1..9));
    }
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn many_seeds_of_every_feature_pass_and_take_its_paths() {
    for feature in Feature::ALL {
        let missing = run_seeds(*feature, 0..200).missing_of(*feature);
        assert!(missing.is_empty(), "{feature} has not reached {missing:?}");
    }
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn seeds_of_every_feature_pass_with_default_options() {
    for feature in Feature::ALL {
        for seed in 0..60 {
            run(*feature, seed);
        }
    }
}

#[test]
fn schedule_of_a_feature_replays_and_names_the_feature() {
    let campaign = Campaign {
        actions: sample(10, 40),
        ..Campaign::default()
    };
    for feature in Feature::ALL {
        let (report, schedule) = feature.record_seed(3, &campaign);
        assert_eq!(schedule.run().trace_hash, report.trace_hash, "{report}");
        let command = format!("--feature {feature} --seeds 3..4");
        assert!(report.to_string().contains(&command), "{report}");
        let line = format!("feature = Some(replica::sim::Feature::{feature:?});");
        assert!(schedule.to_string().contains(&line), "{schedule}");
    }
}

/// Runs a seed without faults, in which every request must therefore succeed.
fn run_contended(feature: Feature, seed: u64) {
    let (report, schedule) = feature.record_seed(seed, &Campaign::default());
    assert!(schedule.is_free_of_faults(), "{schedule}");
    assert!(report.counters.ballots_refused > 0, "{report}");
    assert!(report.violations.is_empty(), "{report}");
}

#[test]
fn later_plain_write_does_not_end_the_reservation_of_a_ballot() {
    run_contended(Feature::Atomic, 33);
}

#[test]
fn read_through_the_coordinator_does_not_end_the_reservation_of_its_ballot() {
    run_contended(Feature::Atomic, 22);
}

#[test]
fn coordinators_do_not_wait_for_each_others_abandoned_ballots() {
    run_contended(Feature::Atomic, 363);
}

#[test]
fn oracle_learns_the_key_of_an_event_that_was_trimmed_at_once() {
    let report = run(Feature::Deltas, 363);
    assert!(report.counters.truncated_answers > 0, "{report}");
    assert!(report.counters.deltas_sent > 0, "{report}");
}

#[test]
fn tombstone_beyond_the_drift_bound_is_collected_after_a_later_write() {
    let report = run(Feature::Expiry, 518);
    assert!(report.counters.times_ahead > 0, "{report}");
    assert!(report.counters.tombstones_purged > 0, "{report}");
}

#[test]
fn forwarded_operation_of_a_crashed_node_ends_before_the_keys_are_removed() {
    let report = run(Feature::Atomic, 1448);
    assert!(report.setting.contains("7 nodes, K 5"), "{report}");
    assert!(
        report.course.pauses > 0 && report.counters.incarnations > 0,
        "{report}"
    );
}

#[test]
fn replaced_machine_that_issued_a_removal_recovers_before_another_loses_its_data() {
    let report = run(Feature::Tables, 1994);
    assert!(report.counters.fenced_messages > 0, "{report}");
    assert!(report.counters.names_given_up > 0, "{report}");
}
