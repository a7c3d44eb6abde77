//! The rows of "Calls": `get` and `put` of the five stores, through the calls that the guides teach.
//!
//! Each subject holds 100,000 keys, each with its own value, and is called in another random order.
//!
//! The calls go through a node that is a replica of the keys. The first pass only warms up. The
//! gossip and causal stores share the bytes of a value, and the other stores copy them.

mod in_process;
pub mod instructions;
mod lww_map;
mod pushes;
mod runtime;
mod subjects;

use std::sync::Arc;

use crate::Fallible;
use crate::data::{element, mix};
use crate::measure::Sample;
use crate::report::Report;

const KEYS: usize = 100_000;

/// Keys of 16 bytes with their values of 64, in the order of the calls.
type Entries = Arc<[(String, String)]>;

/// Runs the selected rows.
pub fn rows(report: &mut Report) -> Fallible<()> {
    instructions::rows(report)?;
    in_process::rows(report);
    runtime::rows(report)?;
    pushes::rows(report)?;
    lww_map::rows(report);
    Ok(())
}

/// Returns entries whose keys are `is_wanted`, after it has passed them to `load` in another order.
fn entries(is_wanted: impl Fn(&str) -> bool, mut load: impl FnMut(&str, &str)) -> Entries {
    let key = |number| format!("{:016x}", element(number));
    let entry = |number| (key(number), format!("{number:064}"));
    let wanted = (0..).filter(|number| is_wanted(&key(*number)));
    let mut numbers: Vec<usize> = wanted.take(KEYS).collect();
    for (key, value) in numbers.iter().copied().map(entry) {
        load(&key, &value);
    }
    numbers.sort_by_key(|number| mix(!element(*number)));
    numbers.into_iter().map(entry).collect()
}

/// Returns the sample of `calls` calls, of which `succeeded` have had the expected result.
fn sample(time: std::time::Duration, calls: usize, succeeded: usize) -> Sample {
    assert_eq!(succeeded, calls, "the calls with the expected result");
    Sample {
        nanos: time.as_nanos() as f64 / calls as f64,
        fingerprint: 0,
    }
}
