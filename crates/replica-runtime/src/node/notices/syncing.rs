//! Finds out when a gossip node has first caught up with its cluster.
//!
//! The node asks a suitable peer which events that has, and waits until it has them too. Unlike
//! equal digests, this comes true under constant writes.

use crdt::causal::CausalContext;
use replica::NodeId;

use super::gossip::Local;
use super::{Notice, Outbox};
use crate::cluster::members::Source;

/// The ticks between two requests for a peer's events.
const ASK_TICKS: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct Syncing {
    /// The peer that was asked, and the tick from which it is asked again.
    asked: Option<(NodeId, u64)>,
    /// That peer's reply.
    target: Option<CausalContext>,
}

impl Syncing {
    pub(super) fn handle_events(&mut self, from: NodeId, events: CausalContext) {
        if self.asked.is_some_and(|(peer, _)| peer == from) {
            self.target.get_or_insert(events);
        }
    }

    /// Starts again if the asked peer is gone, because it may have had the only copy of an event.
    pub(super) fn handle_closed(&mut self, peer: NodeId) {
        if self.asked.is_some_and(|(asked, _)| asked == peer) {
            *self = Self::default();
        }
    }

    /// Takes the next step, and returns whether the node has synced.
    pub(super) fn advance(
        &mut self,
        source: Source,
        tick: u64,
        local: &dyn Local,
        outbox: &Outbox,
    ) -> bool {
        if let Some(target) = &self.target {
            return local.events().includes(target);
        }
        match source {
            Source::Member(peer) if self.asked.is_none_or(|(_, due)| tick >= due) => {
                self.asked = Some((peer, tick + ASK_TICKS));
                outbox.send_understood(peer, &Notice::AskEvents);
                false
            }
            Source::Member(_) | Source::Unknown => false,
            Source::Released => !local.is_catching_up(),
            Source::Nobody => true,
        }
    }
}
