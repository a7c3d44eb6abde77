//! The limits of simulated links and nodes, and the queues that form at them.

use std::collections::BTreeMap;
use std::ops::Range;

use replica_proto::api::NodeId;

/// The rates at which simulated links carry bytes and nodes process them.
///
/// Each direction between two nodes is a link. A message waits for the earlier messages on its
/// link, crosses the [`Network`](super::Network), and then waits for its receiver.
///
/// ```
/// use replica::sim::{Capacity, SimConfig, Simulation};
/// use replica::{Command, Config, NodeId};
///
/// let mut simulation = Simulation::shipped(SimConfig::new(Config::new(NodeId(1), 3), 7));
/// simulation.set_capacity(Some(Capacity::new(250_000))); // 2 Mbit/s
/// let put = simulation.request(NodeId(1), Command::put("key".into(), vec![0; 250_000].into()));
/// assert!(simulation.wait(put).is_ok());
/// assert!(simulation.now_ms() >= 1_000);
/// ```
#[doc(alias = "bandwidth")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capacity {
    /// The rate of each link. Zero counts as one.
    pub link_bytes_per_second: u64,
    /// The rate at which a node processes the messages of all its links. Zero counts as one.
    pub node_bytes_per_second: u64,
    /// A link or a node drops new messages while more than this many bytes wait for it.
    pub queue_bytes: u64,
    /// Whether a node [hears of a message that arrives
    /// slowly](replica_proto::protocol::Node::handle_receiving), as it does over TCP. The default
    /// is `true`.
    pub reports_progress: bool,
}

impl Capacity {
    /// Returns links of the given rate, with queues of 64 MiB and nodes that process 100 MB/s.
    pub const fn new(link_bytes_per_second: u64) -> Self {
        Self {
            link_bytes_per_second,
            node_bytes_per_second: 100_000_000,
            queue_bytes: 64 << 20,
            reports_progress: true,
        }
    }
}

/// A place at which messages wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Bottleneck {
    Link { from: NodeId, to: NodeId },
    Node(NodeId),
}

/// The first-in, first-out queue of each link and node.
#[derive(Debug, Default)]
pub(super) struct Queues {
    /// When each queue is empty again, in microseconds: a small message takes less than 1 ms.
    empty_at_us: BTreeMap<Bottleneck, u64>,
}

impl Queues {
    /// Queues a message. Returns the milliseconds during which its bytes pass, or `None` if the
    /// queue is full.
    pub(super) fn push(
        &mut self,
        capacity: Capacity,
        place: Bottleneck,
        bytes: u64,
        now_ms: u64,
    ) -> Option<Range<u64>> {
        let rate = match place {
            Bottleneck::Link { .. } => capacity.link_bytes_per_second,
            Bottleneck::Node(_) => capacity.node_bytes_per_second,
        };
        let duration_us = |bytes: u64| bytes.saturating_mul(1_000_000) / rate.max(1);

        let now_us = now_ms * 1_000;
        let empty_at_us = self.empty_at_us.entry(place).or_default();
        let start_us = now_us.max(*empty_at_us);
        if start_us - now_us > duration_us(capacity.queue_bytes) {
            return None;
        }
        *empty_at_us = start_us + duration_us(bytes);
        Some(start_us / 1_000..*empty_at_us / 1_000)
    }

    /// Returns the time until all queues are empty, if no message is added.
    pub(super) fn backlog_ms(&self, now_ms: u64) -> u64 {
        let last_us = self.empty_at_us.values().max();
        last_us.map_or(0, |us| us.div_ceil(1_000).saturating_sub(now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_pass_in_turn_and_a_full_queue_drops_them() {
        let mut capacity = Capacity::new(1_000);
        capacity.node_bytes_per_second = 2_000;
        capacity.queue_bytes = 150;
        let [from, to] = [1, 2].map(NodeId);
        let link = Bottleneck::Link { from, to };
        let mut queues = Queues::default();
        let mut push = |place, now_ms| queues.push(capacity, place, 100, now_ms);

        assert_eq!(push(link, 0), Some(0..100));
        assert_eq!(push(link, 0), Some(100..200));
        assert_eq!(push(link, 0), None);
        assert_eq!(push(link, 50), Some(200..300));
        assert_eq!(push(Bottleneck::Node(to), 50), Some(50..100));
        assert_eq!(queues.backlog_ms(60), 240);
    }
}
