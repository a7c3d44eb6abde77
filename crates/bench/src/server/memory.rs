//! Resident memory per key beside Redis, and the memory that remains after all keys are deleted.

use std::path::Path;
use std::time::Duration;

use super::control::ask;
use super::load::fill;
use super::systems::{Setup, System};
use super::throughput::VALUE_BYTES;
use super::wire::key;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

const PER_KEY: &str = "memory per key in each process";
const AFTER_DELETES: &str = "memory after all keys are deleted";
const KEYS_PER_DEL: u64 = 1_000;

pub fn rows(report: &mut Report, program: &Path) {
    if (report.wants(PER_KEY) || report.wants(AFTER_DELETES))
        && let Err(error) = measure(report, program)
    {
        eprintln!("left out: memory: {error}");
    }
}

fn measure(report: &mut Report, program: &Path) -> Result<(), String> {
    let (keys, wait) = if report.options.quick {
        (100_000, Duration::from_secs(5))
    } else {
        (1_000_000, Duration::from_secs(60))
    };
    let ours = System::ours(program, Setup::IN_MEMORY)?;
    let empty = ours.resident_bytes();
    let row = |name| Row::new(name, Unit::Bytes).target(Target::AtMostTimesBest(1.3));
    let mut at_once = row(format!("{PER_KEY}, {keys} keys"));
    let mut settled = row(format!("{PER_KEY}, {keys} keys, {:?} later", wait / 4));
    let redis = System::redis();
    let mut filled = Vec::new();
    for system in [&ours].into_iter().chain(&redis) {
        let before = system.resident_bytes();
        let per_key = move || (system.resident_bytes() - before) / keys as f64;
        fill(system.addresses[0], 0..keys, VALUE_BYTES)?;
        at_once.put(system.side.clone(), per_key());
        filled.push((system.side.clone(), per_key));
    }
    // Both allocators return freed memory over ten seconds.
    std::thread::sleep(wait / 4);
    for (side, per_key) in filled {
        settled.put(side, per_key());
    }
    report.add(&at_once);
    report.add(&settled);

    for first in (0..keys).step_by(KEYS_PER_DEL as usize) {
        let names: Vec<String> = (first..first + KEYS_PER_DEL).map(key).collect();
        let mut words = vec!["DEL"];
        words.extend(names.iter().map(String::as_str));
        let reply = ask(ours.addresses[0], &words).map_err(|error| error.to_string())?;
        if reply != format!(":{KEYS_PER_DEL}\r\n") {
            return Err(format!("DEL replied {reply:?}"));
        }
    }
    std::thread::sleep(wait);
    let row = Row::new(format!("{AFTER_DELETES}, {wait:?} later"), Unit::Bytes)
        .with(Side::Ours, ours.resident_bytes())
        .with(Side::Floor("an empty node"), empty)
        .target(Target::AtMostTimesFloor(2.0));
    report.add(&row);
    Ok(())
}
