//! Conditions under which a running node rejects writes.

use std::fmt;

use super::NodeStatus;

/// Separates the impairments from the rest of [`NodeStatus::context`]. The status is also a message
/// between nodes, so it cannot gain a field.
const MARKER: &str = "; rejects writes: ";

/// A condition under which a running node rejects writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Impairment {
    /// Free disk space is below `storage.reserve_bytes`.
    DiskFull,
    /// The node's clock is more than `store.drift_bound_ms` ahead of most other nodes' clocks.
    ClockAhead,
    /// A disk operation has outlasted `timeouts.request_ms`. Reads fail too.
    DiskStalled,
}

impl Impairment {
    const ALL: [Self; 3] = [Self::DiskFull, Self::ClockAhead, Self::DiskStalled];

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

impl NodeStatus {
    /// Returns the conditions under which the node is rejecting writes.
    pub fn impairments(&self) -> Vec<Impairment> {
        let names = self.context.split_once(MARKER).unwrap_or_default().1;
        let is_named = |each: &Impairment| names.split(',').any(|name| name == each.as_str());
        Impairment::ALL.into_iter().filter(is_named).collect()
    }

    /// Returns the causal context, without the impairments.
    pub(crate) fn causal_context(&self) -> &str {
        self.context.split(MARKER).next().unwrap_or_default()
    }

    /// Adds the node's impairments to its status.
    pub(crate) fn with_impairments(mut self, impairments: &[Impairment]) -> Self {
        if !impairments.is_empty() {
            self.context += MARKER;
            self.context += &Impairment::list(impairments);
        }
        self
    }
}
