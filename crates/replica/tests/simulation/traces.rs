//! Recorded trace hashes. A trace hash covers every message and reply of a run, with its time.
//!
//! A refactoring must leave the hashes unchanged. After an intended change of behaviour, record them
//! again with `UPDATE_TRACES=1 tests/full chosen_seeds`.

use replica::sim::{Campaign, System, run_seed};

fn path(system: System) -> String {
    let name = format!("{system:?}").to_lowercase();
    let directory = env!("CARGO_MANIFEST_DIR");
    format!("{directory}/tests/simulation/traces/{name}.txt")
}

fn recorded(system: System) -> Vec<(u64, u128)> {
    let text = std::fs::read_to_string(path(system)).expect("the file is readable");
    let parse = |line: &str| {
        let (seed, hash) = line.split_once(' ')?;
        Some((seed.parse().ok()?, u128::from_str_radix(hash, 16).ok()?))
    };
    text.lines()
        .map(|line| parse(line).expect("a seed and a hash"))
        .collect()
}

/// Compares the hashes of all chosen seeds with the recorded ones.
pub(crate) fn compare(system: System, hashes: &[(u64, u128)]) {
    if std::env::var_os("UPDATE_TRACES").is_some() {
        let line = |(seed, hash): &(u64, u128)| format!("{seed} {hash:032x}\n");
        let text: String = hashes.iter().map(line).collect();
        std::fs::write(path(system), text).expect("the file is writable");
    }
    let recorded = recorded(system);
    for (now, recorded) in hashes.iter().zip(&recorded) {
        assert_eq!(now, recorded, "{system:?}: this seed now runs differently");
    }
    assert_eq!(hashes.len(), recorded.len(), "number of seeds");
}

#[test]
fn first_recorded_seeds_pass_and_keep_their_traces() {
    for system in System::ALL {
        let campaign = Campaign {
            system,
            ..Campaign::default()
        };
        for &(seed, hash) in &recorded(system)[..super::sample(1, 4)] {
            let report = run_seed(seed, &campaign);
            assert!(report.violations.is_empty(), "{report}");
            assert_eq!(report.trace_hash, hash, "the run has changed: {report}");
        }
    }
}
