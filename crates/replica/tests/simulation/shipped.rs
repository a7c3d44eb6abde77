//! The stores on nodes that run as they are deployed.

use replica::sim::{Campaign, Probes, Report, System, run_seed};
use std::ops::Range;

use super::{record_shipped, sampled_campaign};

fn run(system: System, seed: u64) -> Report {
    let (report, _) = record_shipped(seed, &sampled_campaign(system));
    assert!(report.violations.is_empty(), "{report}");
    report
}

/// Paths that these seeds need not take, because some store needs thousands of seeds for them.
const TOO_RARE: [&str; 5] = [
    "audits failed",
    "damages given up",
    "lost tails",
    "names forgotten",
    "old disks given up",
];

/// Checks that the seeds break no guarantee and prove something, and returns their probes.
fn run_seeds(system: System, seeds: Range<u64>) -> Probes {
    let mut probes = Probes::default();
    let mut succeeded = 0;
    let mut batched = 0;
    for report in seeds.clone().map(|seed| run(system, seed)) {
        assert_eq!(report.unjudged, 0, "{report}");
        probes.note(&report);
        succeeded += report.succeeded.0;
        batched += report.course.batched;
    }
    // A single seed may have few successes and no batch.
    if seeds.end - seeds.start == 1 {
        return probes;
    }
    assert!(succeeded > 10 * seeds.count(), "{system:?}: {succeeded}");
    // Gossip nodes send no single writes.
    assert_eq!(batched > 0, system != System::Gossip, "{system:?}");
    probes
}

#[test]
fn first_seeds_of_every_store_pass_and_form_batches() {
    for system in System::ALL {
        run_seeds(system, 0..8);
    }
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn many_seeds_of_every_store_pass_and_take_its_paths() {
    for system in System::ALL {
        let end = match system {
            // A gossip seed has many more nodes, and takes as long as eight others.
            System::Gossip => 20,
            // Few of their seeds lose or roll back a disk during a request.
            System::Timestamped => 250,
            System::Causal | System::Linearizable => 500,
            _ => 150,
        };
        let mut missing = run_seeds(system, 0..end).missing(system);
        missing.retain(|path| !TOO_RARE.contains(path));
        assert!(missing.is_empty(), "{system:?} has not reached {missing:?}");
    }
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
    let plain = run_seed(1, &campaign).to_string();
    assert!(plain.contains(" -- --plain --system A --seeds 1..2"));
}

/// The seed loses three messages in ten, so some requests for entries back off for seconds.
#[test]
fn gossip_node_that_has_caught_up_does_not_wait_for_a_lost_reply() {
    let campaign = Campaign {
        system: System::Gossip,
        ..Campaign::default()
    };
    let (report, schedule) = record_shipped(442, &campaign);
    assert!(schedule.is_some_and(|it| it.network.loss >= 0.3));
    assert!(report.violations.is_empty(), "{report}");
}

#[test]
fn named_write_may_stay_unknown_if_a_clock_refuses_its_forwarded_retries() {
    let campaign = Campaign {
        system: System::Causal,
        ..Campaign::default()
    };
    let (report, _) = record_shipped(3153, &campaign);
    assert!(
        report.counters.times_ahead > 0 && report.named.undecided > 0,
        "{report}"
    );
    assert!(report.violations.is_empty(), "{report}");
}
