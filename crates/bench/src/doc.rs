//! The command `doc`: a `Doc` beside yrs and loro, with one undo step for each edit.

mod latency;
mod records;
mod tasks;
mod traces;

use std::path::Path;

use crate::report::Report;
use crate::{Fallible, trace};

/// Runs the selected rows, including those of the traces in `folder`.
///
/// # Errors
/// If a trace is missing or invalid.
pub fn rows(report: &mut Report, folder: Option<&Path>) -> Fallible<()> {
    let traces = folder.map_or(Ok(Vec::new()), trace::read_all)?;

    for count in [1_000, 10_000] {
        records::rows(report, count);
    }
    latency::rows(report);
    for trace in traces.iter().filter(|trace| trace.agents == 1) {
        traces::rows(report, trace);
    }
    Ok(())
}
