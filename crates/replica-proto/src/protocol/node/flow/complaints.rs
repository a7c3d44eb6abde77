//! How slow a node is in the eyes of its peers.

use std::collections::BTreeMap;

use super::room::Rule;
use crate::api::NodeId;

/// The spans for which a report counts.
const VALID_SPANS: u64 = 2;

/// The peers that have recently reported a long queue towards this node.
#[derive(Debug, Default)]
pub(super) struct Complaints {
    /// When each report arrived, and the delay in it.
    reports: BTreeMap<NodeId, (u64, u64)>,
}

impl Complaints {
    pub(super) fn note(&mut self, from: NodeId, delay_ms: u64, now_ms: u64) {
        self.reports.insert(from, (now_ms, delay_ms));
    }

    /// Returns the longest delay that two peers have reported. One is not enough, because a node
    /// with a slow disk finds all others slow.
    pub(super) fn delay_ms(&mut self, rule: Rule, now_ms: u64) -> Option<u64> {
        self.reports
            .retain(|_, (at_ms, _)| now_ms <= *at_ms + VALID_SPANS * rule.span_ms);
        let mut delays_ms: Vec<u64> = self.reports.values().map(|(_, ms)| *ms).collect();
        delays_ms.sort_unstable();
        delays_ms.into_iter().nth_back(1)
    }
}
