//! Whom a node listens to: what travels beside each message, and the dead.

use crdt::{CausalContext, Claim, DotStore as _, Lattice as _, Listing};
use crdt::{OwnerView, ReplicaId, Timestamp};
use std::cmp::Ordering;
use std::sync::Arc;

use super::{Partition, Phase};
use crate::protocol::message::{Envelope, Message, StoreListing};
use crate::{NodeId, Policy};

/// The lives of a node that others are believed to have heard of. Later ones it has to name itself: otherwise one
/// message could use up all the names that it will ever have.
const TOLD_BY_OTHERS: u16 = 0x7fff;

/// Most lives of a node, on average over the owners. They travel with every message.
const MAX_LIVES: usize = 1_024;

impl<P: Policy> Partition<P> {
    /// Merges what travels beside a message; false if the sender is fenced, or says what cannot be true.
    pub(super) fn admit(&mut self, from: NodeId, envelope: &Envelope<P::Cell>) -> bool {
        if self.config.gossip.is_some() {
            // Nobody knows all members, so there is no view to merge, and nobody to be fenced.
            self.observe(envelope.clock);
            return envelope.from.is_some_and(|id| crate::node_of(id) == from);
        }
        let listings = envelope.message.listings();
        if !listings.iter().all(|listing| self.is_of_owners(listing)) {
            return false;
        }
        if !self.includes_view(&envelope.view) {
            if !self.may_be_true(from, &envelope.view) {
                return false;
            }
            Arc::make_mut(&mut self.view).join(&envelope.view);
            self.view_changed();
        }
        let Some(sender) = envelope.from else {
            // Where an operator accepts loss, those without an identity are heard too, as unreconciled.
            return matches!(
                envelope.message,
                Message::Hello { .. }
                    | Message::HelloAnswer {
                        reconciled: false,
                        ..
                    }
            );
        };
        if crate::node_of(sender) != from || self.view.is_fenced(from.0, sender) {
            return false;
        }
        if self.view.current(from.0) != Some(sender) {
            Arc::make_mut(&mut self.view).record(from.0, sender);
            self.view_changed();
        }
        self.observe(envelope.clock);
        true
    }

    /// Takes over the clock of a peer, unless it lies beyond the drift bound.
    fn observe(&mut self, clock: Timestamp) {
        let is_ahead = self.clock.observe(clock, self.now).is_err();
        self.counters.times_ahead += u64::from(is_ahead);
    }

    pub(super) fn is_owner(&self, node: NodeId) -> bool {
        node == self.config.node || self.peers.contains(node)
    }

    /// Whether all events that a listing names are of owners. Nobody else writes, and a writer that is no owner would never be
    /// closed: it would stay in what every node knows, and in every token.
    fn is_of_owners(&self, listing: &StoreListing<P::Cell>) -> bool {
        let may_write = |writer| self.is_owner(crate::node_of(writer));
        let all_may = |known: &CausalContext| known.ranges().all(|run| may_write(run.replica));
        match listing {
            Listing::Interval(listing) => all_may(listing.known()),
            Listing::Key(listing) => match listing.claim() {
                Claim::Context(known) => all_may(known),
                Claim::Itself => {
                    let mut named = listing
                        .covered()
                        .iter()
                        .copied()
                        .chain(listing.cell().dots());
                    named.all(|dot| may_write(dot.replica))
                }
            },
        }
    }

    /// Whether a view that came from a node can be one: what is joined to the own view stays there, and goes to all.
    fn may_be_true(&self, from: NodeId, view: &OwnerView) -> bool {
        let may_have_lived = |(position, id): (u32, ReplicaId)| {
            let (node, own) = (NodeId(position), self.config.node);
            let is_said_by_itself = node == from || (node == own && !self.is_confirmed);
            crate::node_of(id) == node
                && self.is_owner(node)
                && (crate::incarnation_number(id) <= TOLD_BY_OTHERS
                    || is_said_by_itself
                    || self.view.current(position) >= Some(id))
        };
        view.incarnations().count() <= MAX_LIVES * self.config.replication_factor as usize
            && view.incarnations().all(may_have_lived)
    }

    /// Whether a view names no incarnation that is not known of here. Of two equal views the nodes of one
    /// process keep one, the same for all: then the next comparison sees that without looking inside.
    fn includes_view(&mut self, view: &Arc<OwnerView>) -> bool {
        if Arc::ptr_eq(&self.view, view) || Arc::ptr_eq(&self.included, view) {
            return true;
        }
        let order = self.view.partial_cmp(view);
        if order == Some(Ordering::Equal) && Arc::as_ptr(view) < Arc::as_ptr(&self.view) {
            self.view = Arc::clone(view);
        }
        let includes = order.is_some_and(Ordering::is_ge);
        if includes {
            // Views only grow: it will stay so.
            self.included = Arc::clone(view);
        }
        includes
    }

    /// Brings what is held of the dead into the base, from where complete answers tell of it to those who close them.
    /// Nothing more comes from the dead, and what others still tell of them is in the base of those.
    ///
    /// Not in the middle of a transfer: the base would be full of gaps, and follows by itself at the end.
    pub(super) fn take_stock_of_the_dead(&mut self) {
        let is_transferring = match &self.phase {
            Phase::Recovering(recovery) => recovery.is_transferring(),
            _ => self.awaits_chunk(),
        };
        if !self.is_stock_due || is_transferring {
            return;
        }
        self.is_stock_due = false;
        let view = &self.view;
        let is_dead = |writer| view.is_fenced(crate::node_of(writer).0, writer);
        for (dot, key) in self.replica.base_live_of(is_dead) {
            self.journal.note_event(dot, key);
        }
        self.journal.note_meta();
        self.digest = None;
    }

    /// The view has learnt of an incarnation: what the dead one said no longer counts.
    fn view_changed(&mut self) {
        self.is_stock_due = true;
        self.journal.note_meta();
        self.forget_stable();
        self.peers.forget_dead(&self.view);
        if let Phase::Recovering(recovery) = &mut self.phase {
            recovery.forget_dead(&self.view);
        }
        self.counters.acknowledgements_dropped +=
            self.writes.drop_dead(&self.view) + self.reads.drop_dead(&self.view);
        let own = self.replica.id();
        if own != ReplicaId(0) && self.view.is_fenced(self.config.node.0, own) {
            self.give_up_identity();
        }
    }
}
