//! The path of a message over a link and through a node of limited capacity.

use super::{Queued, Simulated, Simulation};
use crate::sim::capacity::{Bottleneck, Capacity};
use replica_proto::api::NodeId;
use replica_proto::protocol::MessageOf;

/// After how long a node first hears that a message is arriving, and how often it does afterwards.
const FIRST_REPORT_MS: u64 = 20;
const REPORT_INTERVAL_MS: u64 = 50;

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
            let until_ms = passage_ms.end + latency_ms;
            self.queue_at(until_ms, arrival);

            let report_ms = passage_ms.start + latency_ms + FIRST_REPORT_MS;
            if capacity.reports_progress && report_ms < until_ms {
                self.queue_at(report_ms, Queued::Receive { from, to, until_ms });
            }
        }
    }

    /// Tells `to` that a message is arriving, now and regularly until `until_ms`.
    pub(super) fn report_progress(&mut self, from: NodeId, to: NodeId, until_ms: u64) {
        if !self.is_paused(to) {
            self.input(to, |node, now| node.handle_receiving(from, now));
        }
        let next_ms = self.now_ms + REPORT_INTERVAL_MS;
        if next_ms < until_ms {
            self.queue_at(next_ms, Queued::Receive { from, to, until_ms });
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
