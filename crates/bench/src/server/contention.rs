//! Many clients that write one key through all nodes. Error replies are a figure of these rows.
//!
//! The nodes fsync each write.

use std::path::Path;
use std::time::Duration;

use super::control::ask;
use super::load::{Outcome, run};
use super::systems::{Setup, System};
use super::throughput::{VALUE, small_requests};
use super::wire::{Work, prefixed_key};
use crate::Fallible;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

const PREFIX: &str = "hot";
const INCR: Work = Work::Command("INCR", PREFIX, &[]);
const SET: Work = Work::Command("SET", PREFIX, &["0"]);
/// Only the first request stores its value, as with a lock that is never released.
const SET_NX: Work = Work::Command("SET", "lck", &[VALUE, "NX"]);
const LEASE: Work = Work::Command("SET", "lck", &[VALUE, "NX", "PX", "20"]);

pub fn rows(report: &mut Report, program: &Path) {
    let time = Duration::from_secs(if report.options.quick { 2 } else { 10 });
    for (name, work) in [
        ("INCR of one string, 50 clients", Some(INCR)),
        ("SET NX of one held key, 50 clients", Some(SET_NX)),
        ("SET NX PX 20 of one key, 50 clients", Some(LEASE)),
        ("SET and INCR of one string, 25 clients each", None),
    ] {
        let name = format!("contention: {name}");
        if report.wants(&name) {
            match measure(program, &name, work, time) {
                Ok(rows) => rows.iter().for_each(|row| report.add(row)),
                Err(error) => eprintln!("left out: {name}: {error}"),
            }
        }
    }
}

/// Runs `work` with one client and with 50, or without `work`, `SET` and `INCR` at the same time.
fn measure(program: &Path, name: &str, work: Option<Work>, time: Duration) -> Fallible<Vec<Row>> {
    let system = System::ours(program, Setup::ON_DISK)?;
    let address = system.addresses[0];
    let key = prefixed_key(PREFIX, 0);
    let reply = ask(address, &["SET", &key, "0"])?;
    if reply != "+OK\r\n" {
        return Err(format!("SET replied {reply:?}").into());
    }
    let send = |work, clients| {
        let mut load = small_requests(work, clients, 1);
        load.keys = 1;
        load.warm_up = time / 4;
        load.counted = time;
        run(&system.addresses, system.wire, &load, || ())
    };
    let Some(work) = work else {
        return std::thread::scope(|scope| {
            let sets = scope.spawn(|| send(SET, 25));
            let increments = rate_and_errors(&format!("{name}: INCR"), &send(INCR, 25)?);
            let sets = sets.join().expect("the load generator does not panic")?;
            Ok([rate_and_errors(&format!("{name}: SET"), &sets), increments].concat())
        });
    };
    let one = send(work, 1)?;
    let many = send(work, 50)?;
    let successes: u64 = many.all_successes.iter().sum();
    if work == INCR {
        // An increment that failed may have taken effect.
        let least = one.all_successes[0] + successes;
        let expected = least..=least + one.all_errors + many.all_errors;
        let reply = ask(address, &["GET", &key])?;
        let value = reply.lines().nth(1).and_then(|line| line.parse().ok());
        assert!(
            value.is_some_and(|value: u64| expected.contains(&value)),
            "the final value is {reply:?}, expected {expected:?}"
        );
    }
    if let Some(error) = &one.first_error {
        eprintln!("{name}: {} errors with one client: {error}", one.all_errors);
    }
    let [rate, errors] = rate_and_errors(name, &many);
    let rate = rate
        .with(Side::System("ours, one client".into()), success_rate(&one))
        .target(Target::AtLeastBest(15.0));
    let smallest = many.all_successes.iter().copied().min().unwrap_or(0);
    let share = Row::new(format!("{name}: smallest share of a node"), Unit::Share)
        .with(
            Side::Ours,
            100.0 * smallest as f64 / successes.max(1) as f64,
        )
        .target(Target::AtLeast(20.0));
    Ok(vec![rate, errors, share])
}

fn success_rate(outcome: &Outcome) -> f64 {
    (outcome.operations - outcome.errors) as f64 / outcome.seconds
}

fn rate_and_errors(name: &str, outcome: &Outcome) -> [Row; 2] {
    if let Some(error) = &outcome.first_error {
        eprintln!("{name}: first error: {error}");
    }
    [
        Row::new(format!("{name}: operations per second"), Unit::PerSecond)
            .with(Side::Ours, success_rate(outcome)),
        Row::new(format!("{name}: errors"), Unit::Count)
            .with(Side::Ours, outcome.all_errors as f64)
            .target(Target::AtMost(0.0)),
    ]
}
