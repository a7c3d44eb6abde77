//! Common write commands on random keys, beside our own `SET`.
//!
//! Each round has a new cluster and far fewer requests than keys. At least 85 % of the requests
//! therefore create a key or, for `DEL`, remove one.

use std::path::Path;
use std::time::Duration;

use super::load::run;
use super::systems::{Setup, System};
use super::throughput::{VALUE, small_requests};
use super::wire::Work::{self, Command};
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

/// Each command with the rate to reach, as a multiple of the rate of `SET`.
const COMMANDS: [(&str, Work, f64); 6] = [
    ("SET EX", Command("SET", "exp", &[VALUE, "EX", "3600"]), 0.8),
    ("INCR", Command("INCR", "cnt", &[]), 0.8),
    ("HSET", Command("HSET", "hsh", &["field", VALUE]), 0.8),
    ("SADD", Command("SADD", "set", &[VALUE]), 0.8),
    ("DEL", Command("DEL", "del", &[]), 0.8),
    ("SET NX", Command("SET", "new", &[VALUE, "NX"]), 0.6),
];

pub fn rows(report: &mut Report, program: &Path) {
    for (command, work, target) in COMMANDS {
        let name = format!("commands: {command}, on disk, 64 connections: operations per second");
        if !report.wants(&name) {
            continue;
        }
        match measure(program, work, report.options.quick) {
            Ok([rate, set]) => report.add(
                &Row::new(name, Unit::PerSecond)
                    .with(Side::Ours, rate)
                    .with(Side::System("ours, SET".into()), set)
                    .target(Target::AtLeastBest(target)),
            ),
            Err(error) => eprintln!("left out: {name}: {error}"),
        }
    }
}

/// Returns the median rates of `work` and of `SET`.
fn measure(program: &Path, work: Work, quick: bool) -> Result<[f64; 2], String> {
    let (rounds, requests) = if quick { (1, 6_400) } else { (3, 32_000) };
    let mut rates = Vec::new();
    let mut sets = Vec::new();
    for _ in 0..rounds {
        let system = System::ours(program, Setup::ON_DISK)?;
        let rate = |work| {
            let mut load = small_requests(work, 64, 1);
            load.requests = Some(requests);
            load.counted = Duration::from_secs(300);
            let outcome = run(&system.addresses, system.wire, &load, || ())?;
            outcome.checked().map(|outcome| outcome.per_second())
        };
        // Every run draws the same key numbers, so this warm-up writes the keys that `DEL` removes.
        rate(Command("SET", "del", &[VALUE]))?;
        sets.push(rate(Command("SET", "key", &[VALUE]))?);
        rates.push(rate(work)?);
    }
    Ok([median(&mut rates), median(&mut sets)])
}
