//! Finds out when a gossip node has first caught up with its cluster.
//!
//! The node asks suitable peers which events they have, and waits until it has those of one. Unlike
//! equal digests, this comes true under constant writes.

use crdt::causal::CausalContext;
use replica::NodeId;
use replica_proto::members::Source;
use std::collections::BTreeMap;

use super::gossip::Local;
use super::{Notice, Outbox};
use crate::system::random;

/// The ticks between two requests for a peer's events.
const ASK_TICKS: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct Syncing {
    /// The first reply of each asked peer. One peer is not enough, because it may have the only
    /// copy of an event and a disk that has failed.
    targets: BTreeMap<NodeId, Option<CausalContext>>,
    /// The tick of the next request.
    due: u64,
}

impl Syncing {
    pub(super) fn handle_events(&mut self, from: NodeId, events: CausalContext) {
        if let Some(target) = self.targets.get_mut(&from) {
            target.get_or_insert(events);
        }
    }

    pub(super) fn handle_closed(&mut self, peer: NodeId) {
        self.targets.remove(&peer);
    }

    /// Takes the next step, and returns whether the node has synced.
    pub(super) fn advance(
        &mut self,
        source: Source,
        tick: u64,
        local: &dyn Local,
        outbox: &Outbox,
    ) -> bool {
        match source {
            Source::Nobody => return true,
            Source::Members(mut peers) if tick >= self.due => {
                peers.retain(|peer| self.targets.get(peer).is_none_or(Option::is_none));
                if let Some(&peer) = peers.get(random() as usize % peers.len().max(1)) {
                    self.due = tick + ASK_TICKS;
                    self.targets.insert(peer, None);
                    outbox.send(peer, &Notice::AskEvents);
                }
            }
            _ => {}
        }
        let events = local.events();
        let mut targets = self.targets.values().flatten();
        targets.any(|target| events.includes(target))
    }
}
