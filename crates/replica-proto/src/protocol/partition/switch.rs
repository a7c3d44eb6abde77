//! The short-lived state of a switch to a new epoch.

use std::collections::BTreeSet;

use crate::api::{Config, NodeId};
use crate::protocol::Now;
use crate::protocol::message::Envelope;

/// The most messages that wait for an epoch. Their senders retransmit any others.
const MAX_EARLY: usize = 1_024;

/// A message that has arrived before this node could handle it.
#[derive(Debug)]
pub(super) struct Early<C> {
    pub(super) epoch: u32,
    pub(super) from: NodeId,
    pub(super) envelope: Envelope<C>,
    pub(super) arrived_ms: u64,
}

/// The messages that wait for a new epoch, and the progress of a leaver's handover.
#[derive(Debug, Default)]
pub(super) struct Switch<C> {
    /// The replicas switch at slightly different times. Keeping these messages for a moment spares
    /// the requests behind them a retransmission timeout.
    early: Vec<Early<C>>,
    /// When the first request in flight times out. Only used while the node enters an epoch.
    pub(super) deadline_ms: Option<u64>,
    /// The replicas that had all events of this leaver when its own counter was `handed_counter`.
    handed_to: BTreeSet<NodeId>,
    handed_counter: u64,
}

impl<C> Switch<C> {
    /// Returns the replicas that have all events of a leaver whose own counter is `counter`.
    pub(super) fn handed_to(&self, counter: u64) -> Vec<NodeId> {
        let nodes = self.handed_to.iter().copied();
        nodes.filter(|_| counter == self.handed_counter).collect()
    }

    pub(super) fn note_handed_over(&mut self, node: NodeId, counter: u64) {
        if std::mem::replace(&mut self.handed_counter, counter) != counter {
            self.handed_to.clear();
        }
        self.handed_to.insert(node);
    }

    pub(super) fn keep(&mut self, message: Early<C>) {
        if self.early.len() < MAX_EARLY {
            self.early.push(message);
        }
    }

    pub(super) fn take_early(&mut self) -> Vec<Early<C>> {
        std::mem::take(&mut self.early)
    }

    /// Drops the messages whose requests have timed out. A busy coordinator retransmits rarely, so
    /// no earlier limit would do.
    pub(super) fn forget_old(&mut self, config: &Config, now: Now) {
        self.early
            .retain(|message| now.elapsed_ms < message.arrived_ms + config.request_timeout_ms);
    }
}
