//! The rows of "The stores at scale": large gossip stores, their members, slow links and overload.

mod catch_up;
mod chitchat;
mod gossip;
pub mod job;
mod link;
mod members;
mod overload;

use crate::Fallible;
use crate::data::mix;
use crate::report::Report;

/// Runs the selected rows.
pub fn rows(report: &mut Report) -> Fallible<()> {
    gossip::rows(report)?;
    members::rows(report)?;
    members::writes::rows(report)?;
    catch_up::rows(report)?;
    overload::rows(report)
}

/// Returns `keys`, or a tenth of them with `--quick`.
const fn scaled(report: &Report, keys: u64) -> u64 {
    if report.options.quick {
        keys.div_ceil(10)
    } else {
        keys
    }
}

/// Returns the incompressible value of the key with this number.
fn value(number: u64, bytes: usize) -> Vec<u8> {
    let random = (number << 32..).flat_map(|index| mix(index).to_le_bytes());
    let mut value = Vec::with_capacity(bytes);
    value.extend(random.take(bytes));
    value
}
