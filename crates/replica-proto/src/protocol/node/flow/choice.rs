//! Which replica gets a forwarded request, judged by its progress.
//!
//! Heartbeats do not show a slow disk or link, so the node compares the delays of the replicas'
//! replies and acknowledgements. A small mark passes even a slow link quickly, so a replica also
//! reports how long others wait for it. The choice precedes the first transmission, so no write
//! executes twice.
//!
//! The first write after a pause takes one more round trip, and writes that were forwarded before a
//! delay showed can time out. A skipped replica is used again once it acknowledges other messages
//! or reconnects, or the others become slow.

use super::{Charge, Flow, Size};
use crate::api::NodeId;

impl Flow {
    /// Returns the first of `replicas` that is not much slower than the fastest. Staying with one
    /// replica keeps the writes of a key at one coordinator.
    pub(crate) fn choose(&self, replicas: &[NodeId], size: Size, now_ms: u64) -> Option<NodeId> {
        let rule = self.links.rule;
        let judge = |node: NodeId| {
            let link = self.links.get(node);
            let response_ms = link.map_or(0, |it| it.response_ms(size, now_ms));
            let is_slow = link.is_some_and(|it| it.slowness.at(now_ms).is_some());
            (
                response_ms.max(self.windows.silence_ms(node, now_ms)),
                is_slow,
            )
        };
        let (fastest_ms, is_fastest_slow) = replicas.iter().map(|node| judge(*node)).min()?;
        let margin_ms = (2 * fastest_ms).min(rule.span_ms / 2).max(rule.resend_ms);
        // A replica that reports itself as slow gets no margin, because that delay is not random.
        replicas.iter().copied().find(|node| {
            let (ms, is_slow) = judge(*node);
            ms <= fastest_ms + margin_ms && (is_fastest_slow || !is_slow)
        })
    }

    /// Frees the room of a forwarded request at its replica.
    pub(crate) fn end_stay(&mut self, charge: Charge, is_success: bool, now_ms: u64) {
        self.windows.free(charge, is_success, now_ms);
        let lane = self.links.touch(charge.node).lane(charge.size);
        lane.response_ms = now_ms.saturating_sub(charge.since_ms);
    }

    /// Returns how long the latest reply or acknowledgement of the replica with `charge` took.
    pub(crate) fn usual_ms(&mut self, charge: Charge) -> u64 {
        self.links.touch(charge.node).lane(charge.size).response_ms
    }

    /// Forgets the measured delays of `node`, so that it can be chosen again after a pause.
    pub(crate) fn forget_delays(&mut self, node: NodeId) {
        let link = self.links.touch(node);
        link.slowness.until_ms = 0;
        for size in Size::ALL {
            link.lane(size).response_ms = 0;
        }
    }
}
