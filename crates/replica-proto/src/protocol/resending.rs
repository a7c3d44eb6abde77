//! When a request's messages are retransmitted, and to which peers.

use smallvec::SmallVec;

use crate::api::{Config, NodeId};

/// The rate of the slowest link on which a large value is not retransmitted early: 2 Mbit/s.
const SLOW_BYTES_PER_MS: usize = 250;

/// Returns how long `bytes` bytes take on a slow link.
pub(crate) const fn transit_ms(bytes: usize) -> u64 {
    (bytes / SLOW_BYTES_PER_MS) as u64
}

/// The start of a request, and its retransmission timer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Resending {
    pub(crate) started_ms: u64,
    /// When the messages of the request's current phase were first sent.
    pub(crate) sent_ms: u64,
    timeout_ms: u64,
    pub(crate) due_ms: u64,
    /// The part of the timeout that doubles, and the part for the request's size.
    interval_ms: u64,
    transit_ms: u64,
}

impl Resending {
    pub(crate) const fn new(now_ms: u64, timeout_ms: u64, interval_ms: u64) -> Self {
        Self {
            started_ms: now_ms,
            sent_ms: now_ms,
            timeout_ms,
            due_ms: now_ms.saturating_add(interval_ms),
            interval_ms,
            transit_ms: 0,
        }
    }

    /// Records that the request writes `bytes` bytes.
    pub(crate) fn with_size(mut self, bytes: usize) -> Self {
        // The cap leaves time for two retransmissions on a network that loses messages.
        self.transit_ms = transit_ms(bytes).min(self.timeout_ms / 3);
        self.due_ms = self.due_ms.saturating_add(self.transit_ms);
        self
    }

    /// Returns whether a retransmission is due. If so, doubles the interval until the next one.
    pub(crate) const fn take_due(&mut self, now_ms: u64) -> bool {
        if now_ms < self.due_ms {
            return false;
        }
        self.interval_ms = self.interval_ms.saturating_mul(2);
        self.due_ms = now_ms
            .saturating_add(self.interval_ms)
            .saturating_add(self.transit_ms);
        true
    }

    /// Postpones the retransmission until `until_ms`, but never beyond half of the timeout.
    pub(crate) fn postpone(&mut self, until_ms: u64) {
        let latest_ms = self.started_ms + self.timeout_ms / 2;
        self.due_ms = self.due_ms.max(latest_ms.min(until_ms));
    }

    /// Postpones the retransmission of a read, because its reply may be arriving.
    pub(crate) fn await_reply(&mut self, config: &Config, now_ms: u64) {
        self.postpone(now_ms + config.resend_ms);
    }
}

/// What the acknowledgements of a peer say about a message to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// The message has arrived or is lost, or the peer acknowledges nothing. A copy may help.
    Unknown,
    /// The message is on its way, and a copy would only queue behind it.
    InFlight,
    /// The message is on its way to a peer that has stalled, or is much slower than the others.
    Lagging,
}

/// The peers that have yet to acknowledge messages.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unacknowledged {
    /// Each peer, with the time from which its messages are in this state.
    peers: SmallVec<[(NodeId, u64, Delivery); 2]>,
}

impl Unacknowledged {
    pub(crate) fn insert(&mut self, peer: NodeId, since_ms: u64, delivery: Delivery) {
        self.peers.push((peer, since_ms, delivery));
    }

    /// Returns the state of a message that was sent to `peer` at `sent_ms`.
    pub(crate) fn delivery(&self, peer: NodeId, sent_ms: u64) -> Delivery {
        match self.peers.iter().find(|(node, ..)| *node == peer) {
            Some(&(_, since_ms, delivery)) if sent_ms >= since_ms => delivery,
            _ => Delivery::Unknown,
        }
    }
}
