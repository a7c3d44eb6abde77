//! The stores on nodes that run as they are deployed.

use replica::sim::{Campaign, Report, System, run_seed};
use std::ops::Range;

use super::record_shipped;

fn run(system: System, seed: u64) -> Report {
    let campaign = Campaign {
        system,
        ..Campaign::default()
    };
    let (report, _) = record_shipped(seed, &campaign);
    assert!(report.violations.is_empty(), "{report}");
    report
}

fn run_every_store(seeds: Range<u64>) {
    for system in System::ALL {
        let reports: Vec<Report> = seeds.clone().map(|seed| run(system, seed)).collect();
        let succeeded: usize = reports.iter().map(|report| report.succeeded.0).sum();
        assert!(
            succeeded > 10 * reports.len(),
            "{system:?}: {succeeded} succeeded"
        );
        // Gossip nodes send no single writes.
        let has_batches = reports.iter().any(|report| report.course.batched > 0);
        assert_eq!(has_batches, system != System::Gossip, "{system:?}");
    }
}

#[test]
fn first_seeds_of_every_store_pass_and_form_batches() {
    run_every_store(0..4);
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn many_seeds_of_every_store_pass() {
    run_every_store(4..150);
}

#[test]
fn report_and_schedule_name_their_mode() {
    let campaign = Campaign {
        actions: 10,
        ..Campaign::default()
    };
    let (report, schedule) = record_shipped(1, &campaign);
    let schedule = schedule.expect("a run of single steps").to_string();
    assert!(schedule.contains("schedule.shipped = true;"), "{schedule}");
    assert!(report.to_string().contains(" -- --system A --seeds 1..2"));
    let legacy = run_seed(1, &campaign).to_string();
    assert!(legacy.contains(" -- --legacy --system A --seeds 1..2"));
}
