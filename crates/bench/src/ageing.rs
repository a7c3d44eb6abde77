//! The command `ageing`: the cost of documents with a long history, beside yrs and loro.
//!
//! The time of an edit includes undo, patches and autosave, but not the writer's sync message.
//! Every saved file can still merge with old replicas. yrs moves a card by removing it and
//! inserting a copy. To reconnect, `Doc` sends a sketch, whereas the peers log removals and need
//! only a version vector.

mod growth;
mod plot;
mod sessions;
mod workload;

use cpu_time::ThreadTime;
use std::path::Path;

use crate::Fallible;
use crate::report::Report;
use crate::row::{Row, Side};

/// The libraries, in the order of every array of three results.
const SIDES: [Side; 3] = [Side::Ours, Side::Peer("yrs", ""), Side::Peer("loro", "")];

/// Runs the selected rows. If a row of the note runs, writes its plot to `directory`.
pub fn rows(report: &mut Report, directory: &Path) -> Fallible<()> {
    let note = sessions::rows(report);
    growth::rows(report);
    match note {
        Some(lives) => plot::write(&lives, directory, report.options.quick),
        None => Ok(()),
    }
}

/// Returns `full`, or a tenth of it in a quick run.
const fn scaled(report: &Report, full: usize) -> usize {
    if report.options.quick {
        full / 10
    } else {
        full
    }
}

/// Adds the selected ones of `rows`, which share one measurement. `measure` returns a figure for
/// each library and row, and runs only if a row is selected.
fn add_rows<const N: usize>(
    report: &mut Report,
    rows: [Row; N],
    measure: impl FnOnce() -> [[f64; N]; 3],
) {
    if !rows.iter().any(|row| report.wants(&row.name)) {
        return;
    }
    let results = measure();
    for (index, mut row) in rows.into_iter().enumerate() {
        for (side, figures) in SIDES.into_iter().zip(&results) {
            row.put(side, figures[index]);
        }
        if report.wants(&row.name) {
            report.add(&row);
        }
    }
}

/// Returns the processor time of `work` in microseconds. Dropping its result is not timed.
fn micros<R>(work: impl FnOnce() -> R) -> f64 {
    let start = ThreadTime::now();
    let _result = std::hint::black_box(work());
    start.elapsed().as_secs_f64() * 1e6
}
