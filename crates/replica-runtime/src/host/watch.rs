//! Logs corruption and clock skew that the protocol has detected.

use replica::NodeId;
use replica::protocol::Counters;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Keyspace;

/// The time between checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// The findings of the latest check.
#[derive(Debug)]
pub(super) struct Watch {
    node: NodeId,
    checked: Instant,
    counters: Counters,
    clocks: BTreeMap<NodeId, u64>,
    is_behind: bool,
}

impl Watch {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            checked: Instant::now(),
            counters: Counters::default(),
            clocks: BTreeMap::new(),
            is_behind: false,
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.checked.elapsed() >= INTERVAL
    }

    /// Returns whether this node's clock was too far ahead at the latest check.
    pub(super) fn is_clock_ahead(&self) -> bool {
        self.clocks.contains_key(&self.node)
    }

    /// Logs the findings that are new.
    pub(super) fn check(&mut self, keyspaces: &mut dyn Iterator<Item = &dyn Keyspace>) {
        self.checked = Instant::now();
        let mut counters = Counters::default();
        let mut ahead = BTreeMap::new();
        let mut behind_ms = None;
        for keyspace in keyspaces {
            behind_ms = behind_ms.or(keyspace.clock_behind_ms());
            counters = counters.plus(keyspace.counters());
            ahead.extend(keyspace.clocks_ahead());
        }
        self.log_damage(counters);
        self.log_clocks(ahead);
        if !std::mem::replace(&mut self.is_behind, behind_ms.is_some()) && self.is_behind {
            tracing::error!(node = %self.node, behind_ms, "this node's clock is behind most other nodes: rejecting writes");
        }
    }

    fn log_damage(&mut self, found: Counters) {
        let node = self.node;
        let audits = found
            .audits_failed
            .saturating_sub(self.counters.audits_failed);
        if audits > 0 {
            tracing::error!(%node, audits, "a peer with the same causal context has different data: this node or the peer is \
                 corrupt");
        }
        let partitions = found
            .damages_given_up
            .saturating_sub(self.counters.damages_given_up);
        if partitions > 0 {
            tracing::error!(%node, partitions, "this node's data was corrupt; fetching it again from the other replicas");
        }
        self.counters = found;
    }

    fn log_clocks(&mut self, ahead: BTreeMap<NodeId, u64>) {
        let node = self.node;
        for (of, ahead_ms) in &ahead {
            if self.clocks.contains_key(of) {
                continue;
            }
            if *of == node {
                tracing::error!(%node, ahead_ms, "this node's clock is ahead of most other nodes: rejecting writes that need a timestamp");
            } else {
                tracing::warn!(%node, peer = %of, ahead_ms, "a peer's clock is ahead of this node's clock: one of the two clocks is \
                         wrong");
            }
        }
        if self.clocks.contains_key(&node) && !ahead.contains_key(&node) {
            tracing::info!(%node, "this node's clock is correct again: accepting writes");
        }
        self.clocks = ahead;
    }
}
