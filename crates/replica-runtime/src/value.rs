//! The types that a node can replicate, and their encoding.

mod edits;
mod fields;
mod last_writer_wins;
mod lattice;
mod siblings;
mod table;

use replica::policies::expiring::{Condition, Expiry, KeyStep};
use replica::{Config, MultiValue};
use std::time::Duration;

pub use edits::Edits;
pub use last_writer_wins::LastWriterWins;
pub(crate) use siblings::write_after;
pub use siblings::{Siblings, Versions};
pub use table::{Batch, Page, Pages, Scan, SortKey, Table};

use crate::node::encoding::{decode, encode, encode_checked};

/// Makes `max_cell_bytes` hold unless the application has raised `max_value_bytes` above it. The
/// protocol lets every key grow to the larger of the two.
fn enforce_cell_limit(config: &mut Config) {
    if config.max_value_bytes > Config::new(config.node, config.nodes).max_value_bytes {
        return;
    }
    let one_value = config
        .max_cell_bytes
        .saturating_sub(MultiValue::SIBLING_BYTES);
    config.max_value_bytes = config.max_value_bytes.min(one_value);
}

/// Converts a time to live to milliseconds. Rounds up, because zero deletes the value.
fn ttl_ms(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

fn expire_after(ttl: Duration, condition: Condition) -> KeyStep {
    KeyStep::Expire(Expiry::AfterMs(ttl_ms(ttl)), condition)
}
