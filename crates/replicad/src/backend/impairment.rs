//! Conditions under which a running node rejects writes.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A condition under which a running node rejects writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Impairment {
    /// Free disk space is below `storage.reserve_bytes`.
    DiskFull,
    /// The node's clock is more than `store.drift_bound_ms` ahead of most other nodes' clocks.
    ClockAhead,
    /// A disk operation has outlasted `timeouts.request_ms`. Reads fail too.
    DiskStalled,
}

impl Impairment {
    /// Returns the name of the condition in `INFO` and `replicad status`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::DiskFull => "disk_full",
            Self::ClockAhead => "clock_ahead",
            Self::DiskStalled => "disk_stalled",
        }
    }

    /// Joins the names of the conditions with commas.
    pub(crate) fn list(impairments: &[Self]) -> String {
        let names: Vec<_> = impairments.iter().map(|each| each.as_str()).collect();
        names.join(",")
    }
}

impl fmt::Display for Impairment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DiskFull => "its disk is nearly full",
            Self::ClockAhead => "its clock is ahead of most other nodes",
            Self::DiskStalled => "its disk does not respond",
        })
    }
}
