//! What the simulated network does to messages.

use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::collections::BTreeSet;

use replica_proto::api::NodeId;

/// How many times the greatest latency a straggler takes at most.
const STRAGGLES: u64 = 20;

/// A simulated network that can lose, duplicate, delay and reorder messages. Each link can also be
/// blocked in one or both directions.
#[derive(Debug, Clone, PartialEq)]
pub struct Network {
    /// The probability that a message is lost.
    pub loss: f64,
    /// The probability that a message is delivered twice.
    pub duplication: f64,
    /// The minimum latency, in milliseconds.
    pub min_latency_ms: u64,
    /// The maximum normal latency, in milliseconds. Messages are reordered because their latencies
    /// vary between the minimum and this value.
    pub max_latency_ms: u64,
    /// The probability that a message is unusually slow and takes up to 20 times `max_latency_ms`.
    pub straggler: f64,
    /// The blocked links, as pairs of sender and receiver. The network drops every message sent on
    /// these links.
    pub cut: BTreeSet<(NodeId, NodeId)>,
}

impl Default for Network {
    /// Returns a reliable network with a latency of 1 to 5 ms.
    fn default() -> Self {
        Self {
            loss: 0.0,
            duplication: 0.0,
            min_latency_ms: 1,
            max_latency_ms: 5,
            straggler: 0.0,
            cut: BTreeSet::new(),
        }
    }
}

impl Network {
    /// Blocks all messages from the node `from` to the node `to`. The opposite direction is
    /// unaffected.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Creates a network partition: blocks all messages between the groups `one` and `other`, in
    /// both directions.
    pub fn partition(&mut self, one: &[NodeId], other: &[NodeId]) {
        for a in one {
            for b in other {
                self.cut(*a, *b);
                self.cut(*b, *a);
            }
        }
    }

    /// Unblocks all links. Loss, duplication and latency settings are unaffected.
    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Returns `true` if messages from the node `from` to the node `to` are blocked.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cut.contains(&(from, to))
    }

    /// After how many milliseconds copies of a message arrive; none if it is lost.
    pub(super) fn arrivals(&self, from: NodeId, to: NodeId, rng: &mut ChaCha8Rng) -> Vec<u64> {
        if self.is_cut(from, to) || rng.random_bool(self.loss) {
            return Vec::new();
        }
        let mut arrivals = vec![self.latency(rng)];
        if rng.random_bool(self.duplication) {
            arrivals.push(self.latency(rng) + self.latency(rng));
        }
        arrivals
    }

    /// A time after which all that is on its way has arrived.
    pub(super) const fn longest_ms(&self) -> u64 {
        2 * STRAGGLES * self.max_latency_ms + 1
    }

    fn latency(&self, rng: &mut ChaCha8Rng) -> u64 {
        let latency = rng.random_range(self.min_latency_ms..=self.max_latency_ms);
        if rng.random_bool(self.straggler) {
            latency * rng.random_range(2..=STRAGGLES)
        } else {
            latency
        }
    }
}
