//! What a node notices of itself and of others, and says in its log.

use replica::NodeId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::spaces::Spaces;
use crate::policies::StringPolicy;

/// How often it looks.
const INTERVAL: Duration = Duration::from_secs(1);

/// What was noticed so far.
#[derive(Debug)]
pub(super) struct Watch {
    looked: Instant,
    /// What [`Spaces::damage_found`] last said.
    damage: (u64, u64),
    /// What [`Spaces::clocks_ahead`] last said.
    clocks: BTreeMap<NodeId, u64>,
}

impl Watch {
    pub(super) fn new() -> Self {
        Self {
            looked: Instant::now(),
            damage: (0, 0),
            clocks: BTreeMap::new(),
        }
    }

    /// Whether it is time to look again.
    pub(super) fn is_due(&mut self) -> bool {
        let is_due = self.looked.elapsed() >= INTERVAL;
        if is_due {
            self.looked = Instant::now();
        }
        is_due
    }

    /// Returns whether the clock of `node` was too far ahead at the latest check.
    pub(super) fn is_clock_ahead(&self, node: NodeId) -> bool {
        self.clocks.contains_key(&node)
    }

    /// Says what is new.
    pub(super) fn look<S: StringPolicy>(&mut self, spaces: &Spaces<S>) {
        let node = spaces.node();
        self.look_for_damage(node, spaces.damage_found());
        self.look_at_clocks(node, spaces.clocks_ahead());
    }

    fn look_for_damage(&mut self, node: NodeId, found: (u64, u64)) {
        let (failed, given_up) = self.damage;
        if found.0 > failed {
            let audits = found.0 - failed;
            tracing::error!(%node, audits, "a peer with the same causal context has different data: this node or the peer is \
                 corrupt");
        }
        if found.1 > given_up {
            let partitions = found.1 - given_up;
            tracing::error!(%node, partitions, "this node's data was corrupt; fetching it again from the other replicas");
        }
        self.damage = found;
    }

    fn look_at_clocks(&mut self, node: NodeId, ahead: BTreeMap<NodeId, u64>) {
        for (of, ahead_ms) in &ahead {
            if self.clocks.contains_key(of) {
                continue;
            }
            match *of == node {
                true => {
                    tracing::error!(%node, ahead_ms, "this node's clock is ahead of most other nodes: rejecting writes of \
                         strings");
                }
                false => {
                    tracing::warn!(%node, peer = %of, ahead_ms, "a peer's clock is ahead of this node's clock: one of the two clocks is \
                         wrong");
                }
            }
        }
        if self.clocks.contains_key(&node) && !ahead.contains_key(&node) {
            tracing::info!(%node, "this node's clock is correct again: accepting writes");
        }
        self.clocks = ahead;
    }
}
