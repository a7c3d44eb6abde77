//! The path of a message over a link and through a node of limited capacity.

use super::{Queued, Simulated, Simulation};
use crate::api::NodeId;
use crate::protocol::MessageOf;
use crate::sim::capacity::{Bottleneck, Capacity};

impl<P: Simulated> Simulation<P> {
    /// Queues a message of `bytes` bytes at its link. A lost message occupies the link too.
    pub(super) fn queue_at_link(
        &mut self,
        capacity: Capacity,
        (from, to): (NodeId, NodeId),
        message: MessageOf<P>,
        bytes: u64,
    ) {
        if self.network.is_cut(from, to) {
            return;
        }
        let link = Bottleneck::Link { from, to };
        let Some(passage_ms) = self.queues.push(capacity, link, bytes, self.now_ms) else {
            return;
        };
        let envelope = message.envelope();
        if envelope.is_some_and(|(_, envelope)| !envelope.message.listings().is_empty()) {
            *self.entry_bytes.entry(to).or_default() += bytes;
        }

        let latencies = self.network.arrivals(from, to, &mut self.rng);
        let copies = std::iter::repeat_n(Box::new(message), latencies.len());
        for (message, latency_ms) in copies.zip(latencies) {
            let arrival = Queued::Arrive {
                from,
                to,
                message,
                bytes,
            };
            self.queue_at(passage_ms.end + latency_ms, arrival);
        }
    }

    /// Queues the `delivery` of a message of `bytes` bytes at its receiver.
    pub(super) fn queue_at_node(&mut self, node: NodeId, delivery: Queued<P>, bytes: u64) {
        let Some(capacity) = self.capacity else {
            return self.queue_at(self.now_ms, delivery);
        };
        let place = Bottleneck::Node(node);
        if let Some(passage_ms) = self.queues.push(capacity, place, bytes, self.now_ms) {
            self.queue_at(passage_ms.end, delivery);
        }
    }
}
