//! The mixed workload: plain and conditional writes, deletes, expiry, type changes, transactions and
//! layout changes meet on three keys, with one node slow.
//!
//! A seed determines a run. `cargo test` runs 20 seeds, or the range in `MIXED_SEEDS`.
//!
//! In each *round*, one client sends a sequence of requests, several clients race, or three compete
//! for a lock. The checker searches for an order in which a single Redis server would give the same
//! replies. The server runs without sockets, pipelines or disks.
//!
//! A cluster starts with three nodes. Messages take 1 to 3 ms, and those of one node 2 to 100 ms
//! more. In half of the runs, an operator adds, replaces and removes nodes and changes `K`. Clients
//! use two keys at `Quorum` and one string at `Linearizable`, each request through a random node.
//!
//! A round ends with a transaction that reads the key's value and deadline, from which the next
//! round starts. A write with an unknown outcome counts as still running, and the clients then move
//! to a new key, as they do after a violation. A write with any other error must have no effect. A
//! deadline that passes during a transaction, before its first write of data, counts as a
//! concurrent delete. If concurrent commands write several types, the writes of one type must stay.
//!
//! Every request must get a reply, and every layout change must end. A campaign of at least 20
//! seeds also fails if 1 % of the requests get an error, or if the layout never changes.
//!
//! A violation prints its round and the previous one. `7308..7317 5> DEL a = [Number(1)]` is a
//! request through node 5, from 7,308 ms to 7,317 ms, and its reply.

mod check;
#[cfg(test)]
mod check_tests;
mod clients;
mod cluster;
mod history;
mod model;
mod script;
mod search;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use replica::Level;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

pub use check::Rule;
use clients::Clients;
use cluster::Cluster;
pub use cluster::{Outputs, Request, Subject};
pub use history::{Failure, Response};
pub use model::{Command, Reply};

const KEYS: [(&str, Level); 3] = [
    ("a", Level::Quorum),
    ("b", Level::Quorum),
    ("c", Level::Linearizable),
];

/// The number of rounds, on all keys together, after which no further round starts.
const ROUNDS: usize = 45;

/// A round that has broken a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The seed of the run.
    pub seed: u64,
    /// The rule that the round has broken.
    pub rule: Rule,
    /// The requests and replies of the round and of the one before it.
    pub history: String,
}

/// The results of some runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// The violations, in the order of their seeds.
    pub violations: Vec<Violation>,
    /// The number of commands and transactions.
    pub requests: usize,
    /// How many requests got each error other than `WRONGTYPE`.
    pub failures: BTreeMap<String, usize>,
    /// The number of layouts that followed the first ones.
    pub layouts: u32,
}

/// Runs the workload once for each seed.
pub fn run<S: Subject>(seeds: Range<u64>) -> Report {
    let mut report = Report::default();
    for seed in seeds {
        let run = std::panic::AssertUnwindSafe(|| run_seed::<S>(seed, &mut report));
        let has_ended = std::panic::catch_unwind(run).is_ok();
        assert!(has_ended, "MIXED_SEEDS={seed}..{} panics", seed + 1);
    }
    report
}

/// Runs the seeds in `MIXED_SEEDS`, or else `seeds`, and prints the report.
///
/// # Panics
/// Panics on a violation, or if the runs prove too little.
pub fn campaign<S: Subject>(seeds: Range<u64>) -> Report {
    let seeds = std::env::var("MIXED_SEEDS").map_or(seeds, |text| {
        let range = text.split_once("..");
        let range = range.and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
        range
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| panic!("the seeds {text:?} are not FROM..TO, with FROM below TO"))
    });
    let report = run::<S>(seeds.clone());
    println!("seeds {seeds:?}: {report}");
    assert_eq!(report.violations.len(), 0, "rounds that break a rule");
    if seeds.count() >= 20 {
        assert!(
            100 * report.failures.values().sum::<usize>() < report.requests,
            "too many requests fail"
        );
        assert!(report.layouts > 0, "the layout never changes");
    }
    report
}

fn run_seed<S: Subject>(seed: u64, report: &mut Report) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut fork = || ChaCha8Rng::seed_from_u64(rng.random());
    let mut cluster = Cluster::<S>::new(fork());
    let keys = KEYS.map(|(key, level)| (Clients::new(key, level, fork(), &cluster), String::new()));
    let mut keys = Vec::from(keys);
    let mut rounds = 0;
    while !keys.is_empty() {
        cluster.tick();
        keys.retain_mut(|(clients, previous)| {
            let Some(round) = clients.poll(&mut cluster) else {
                return true;
            };
            rounds += 1;
            report.requests += round.calls.len();
            for failure in round
                .calls
                .iter()
                .filter_map(|it| it.response.as_ref().err())
            {
                *report.failures.entry(failure.message.clone()).or_default() += 1;
            }
            let broken = check::broken_rule(round)
                .or_else(|| check::has_no_linearization(round).then_some(Rule::Linearizable));
            report.violations.extend(broken.map(|rule| Violation {
                seed,
                rule,
                history: format!("{previous}{round}"),
            }));
            *previous = round.to_string();
            clients.next_round(broken.is_none(), cluster.now_ms);
            rounds < ROUNDS
        });
    }
    cluster.finish();
    report.layouts += cluster.layout().version();
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            requests,
            failures,
            layouts,
            ..
        } = self;
        writeln!(f, "{requests} requests, {layouts} new layouts")?;
        for (message, count) in failures {
            writeln!(f, "{count} times: {message}")?;
        }
        for Violation {
            seed,
            rule,
            history,
        } in &self.violations
        {
            write!(
                f,
                "\n{rule:?}: SEEDS={seed}..{} .ci/full mixed\n{history}",
                seed + 1
            )?;
        }
        Ok(())
    }
}
