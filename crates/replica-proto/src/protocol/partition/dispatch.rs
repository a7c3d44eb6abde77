//! Routing messages and timer ticks to the parts of a partition, and their results to other parts.

mod requests;

use crdt::store::{Listing, OwnerView};
use crdt::{ReplicaId, Timestamp};
use std::sync::Arc;

use super::anti_entropy::{self, Corrupt};
use super::fetch::LARGE_BYTES;
use super::membership::{Admission, Role};
use super::{Partition, State};
use crate::api::identity::position_of;
use crate::api::{MAX_NODES, NodeId, Policy};
use crate::protocol::message::{Envelope, Message, StoreListing, bounded};

/// What a message says about its sender.
pub(super) struct Origin<'m> {
    pub(super) from: NodeId,
    /// The sender's replica ID.
    pub(super) sender: ReplicaId,
    pub(super) clock: Timestamp,
    pub(super) view: &'m Arc<OwnerView>,
    /// Whether the sender has stopped serving the previous epoch.
    pub(super) is_sealed: bool,
}

impl<P: Policy> Partition<P> {
    /// Merges the header of a message. Returns `false` if the message must be dropped.
    pub(super) fn admit(&mut self, from: NodeId, envelope: &Envelope<P::Cell>) -> bool {
        let cx = &mut self.cx;
        if cx.is_gossip() {
            // No node knows all members, so there is no view to merge and no sender to fence.
            cx.observe_clock(envelope.clock);
            // A gossip node with a random ID keeps its replica ID when it changes that node ID.
            let fits = |id| from.0 > MAX_NODES || position_of(id) == from.0;
            return envelope.from.is_some_and(fits);
        }
        if cx.members.role_of(from) == Some(Role::Learner) {
            // A learner only fetches data. Nothing that it knows reaches the replicas.
            return envelope.from.map(position_of) == Some(cx.members.position(from))
                && cx.members.has_role(Role::Owner)
                && matches!(
                    envelope.message,
                    Message::SyncRequest { .. } | Message::TransferRequest { .. }
                );
        }
        let mut listings = envelope.message.listings().iter();
        if !listings.all(|listing| cx.members.is_written_by_replicas(listing)) {
            return false;
        }
        let view = &envelope.view;
        let is_confirmed = self.lifecycle.is_confirmed();
        let admission = cx.members.merge_view(&cx.config, from, view, is_confirmed);
        if !self.apply_admission(admission) {
            return false;
        }
        let Some(sender) = envelope.from else {
            // A node without a replica ID can only say hello, or say that it is not reconciled. A
            // recovery needs that reply if an operator has accepted loss.
            return match envelope.message {
                Message::Hello { .. } => true,
                Message::HelloAnswer { reconciled, .. } => !reconciled,
                _ => false,
            };
        };
        let admission = self.cx.members.admit_sender(from, sender);
        if !self.apply_admission(admission) {
            return false;
        }
        self.cx.observe_clock(envelope.clock);
        true
    }

    /// Tells the other parts of a change of the view. Returns whether the message is accepted.
    pub(super) fn apply_admission(&mut self, admission: Admission) -> bool {
        if admission == Admission::ViewChanged {
            if let Some(recovery) = self.lifecycle.recovery_mut() {
                recovery.forget_fenced(&self.cx.members);
            }
            self.coordinator.forget_fenced(&mut self.cx);
            let own = self.incarnation();
            if own.is_some_and(|own| self.cx.members.is_fenced(own))
                || self.lifecycle.copied_id.was_fenced(&self.cx)
            {
                self.give_up_identity();
            }
        }
        admission != Admission::Rejected
    }

    /// Handles a message that has been admitted.
    pub(super) fn dispatch(&mut self, from: NodeId, envelope: Envelope<P::Cell>) {
        let cx = &mut self.cx;
        match envelope.message {
            Message::Hello { life, returning } => {
                self.lifecycle.answer_hello(cx, from, life, returning);
            }
            Message::HelloAnswer {
                life,
                reconciled,
                returning,
            } => {
                if life == cx.boot_id()
                    && let Some(recovery) = self.lifecycle.recovery_mut()
                {
                    if !reconciled && !returning && envelope.view == *cx.members.view() {
                        recovery.note_empty(from);
                    }
                    if recovery.note_hello(cx, from, reconciled, returning) {
                        self.advance_recovery();
                    }
                }
            }
            _ => self.dispatch_identified(from, envelope),
        }
    }

    /// Handles a message that only a node with a replica ID may send.
    fn dispatch_identified(&mut self, from: NodeId, envelope: Envelope<P::Cell>) {
        let Some(sender) = envelope.from else { return };
        let cx = &mut self.cx;
        let is_ready = self.lifecycle.is_ready();
        if envelope.message.is_pushed_write() && anti_entropy::lags(cx) {
            if !is_ready {
                // The write would get no reply anyway.
                return;
            }
            if !cx.fetcher.is_behind() && !cx.is_gossip() {
                cx.request_entries_unless_pending(from);
            }
        }
        let state = self.lifecycle.state();
        let clock = envelope.clock;
        let mut origin = Origin {
            from,
            sender,
            clock,
            view: &envelope.view,
            is_sealed: false,
        };
        match envelope.message {
            // Fetching a large value again would cost more than its exception.
            Message::Repair { listing } if anti_entropy::lags(cx) && !is_large::<P>(&listing) => {}
            Message::Repairs { .. } if anti_entropy::lags(cx) => {}
            Message::Repair { listing } => {
                self.join(&listing);
                self.note_pushed(from, &listing);
            }
            Message::Repairs { listings } => self.handle_pushes(from, bounded(&listings)),
            Message::Audit { .. } if !is_ready => {}
            Message::Probe { digest } => anti_entropy::answer_probe(cx, from, digest),
            Message::Audit { digest, checksum } => {
                let audits = &mut self.anti_entropy.audits;
                if let Err(Corrupt) = audits.compare(cx, sender, digest, checksum) {
                    cx.counters.damages_given_up += 1;
                    self.give_up_everything();
                }
            }
            Message::SyncRequest {
                life,
                knowledge,
                want_entries,
                room,
            } => self.handle_sync_request(&origin, life, &knowledge, want_entries.then_some(room)),
            Message::SyncAnswer(answer) => {
                // A node that may have lost its promises takes over those of its sources.
                if matches!(state, State::Recovering | State::Returning) {
                    cx.fences.raise_all(answer.fence.min(clock));
                }
                self.handle_sync_answer(&origin, &answer);
            }
            Message::Handover {
                answer,
                is_sealed,
                fences,
            } => {
                if matches!(
                    state,
                    State::Recovering | State::Returning | State::Entering
                ) {
                    cx.fences.raise_all(answer.fence.min(clock));
                    for fence in fences.iter().filter(|(_, ballot, _)| *ballot <= clock) {
                        cx.fences.take_over(fence);
                    }
                }
                origin.is_sealed = is_sealed;
                self.handle_sync_answer(&origin, &answer);
            }
            Message::TransferRequest { from: cut, room }
                if cx.local.incarnation().is_some() && !self.lifecycle.is_quarantined(cx) =>
            {
                self.send_chunks(from, &cut, room);
            }
            Message::TransferAnswer {
                from: cut,
                listings,
                next,
                ends,
                closed,
            } => self.handle_chunk(from, (cut, next), ends, &listings, &closed),
            message => self.dispatch_request(&origin, message),
        }
    }

    /// Joins a batch of pushes.
    fn handle_pushes(&mut self, from: NodeId, listings: &[StoreListing<P::Cell>]) {
        let counted = self.cx.counters.exceptions_left;
        let exceptions = self.cx.local.knowledge().exception_count();
        self.cx.local.prefetch(listings);
        self.cx.local.defer_tidying(true);
        for listing in listings {
            self.join(listing);
        }
        self.cx.local.defer_tidying(false);
        // A delta's context may include the writes of later deltas in the batch. Such an exception
        // ends when those are joined, so only the remaining ones count.
        let has_left_any = self.cx.local.knowledge().exception_count() > exceptions;
        self.cx.counters.exceptions_left = counted + u64::from(has_left_any);
        for listing in listings {
            self.note_pushed(from, listing);
        }
    }

    /// Handles a push that has been joined. It tells a leaver that an atomic operation has ended.
    fn note_pushed(&mut self, from: NodeId, listing: &StoreListing<P::Cell>) {
        if let (State::Leaving, Listing::Key(event)) = (self.state(), listing) {
            self.coordinator.pass_turn(&mut self.cx, event.key(), from);
        }
    }

    /// Runs the periodic work of one sync interval.
    pub(super) fn tick(&mut self) {
        self.switch.forget_old(&self.cx.config, self.cx.now);
        self.anti_entropy.index.tick(&self.cx);
        if !self.lifecycle.is_ready() {
            return self.tick_without_serving();
        }
        let cx = &mut self.cx;
        self.anti_entropy.tick(cx);
        if cx.is_gossip() {
            return self.forgetting.tick(cx);
        }
        self.coordinator.sweep(cx);
        (cx.fences).forget_outcomes(cx.now.elapsed_ms, cx.config.request_timeout_ms);
        // A leaver may still bring events of any previous incarnation.
        if cx.members.former().is_some() {
            return;
        }
        if cx.members.retire_previous_incarnations() {
            cx.counters.incarnations_retired += 1;
        }
        if let Some(writers) = cx.members.closable(cx.local.knowledge()) {
            cx.counters.incarnations_closed += cx.local.close(&writers);
            self.coordinator.abort_lost_sessions(cx);
        }
        self.gc.purge(cx);
    }

    fn tick_without_serving(&mut self) {
        let cx = &mut self.cx;
        if let Some(copying) = self.lifecycle.copying() {
            // The less a complete copy lags, the shorter is the pause at the switch.
            if copying.is_complete() {
                self.anti_entropy.hurry(&cx.config, cx.now, 0);
            }
            copying.tick(cx);
        } else if let Some(recovery) = self.lifecycle.recovery_mut() {
            if let Some(ticks) = recovery.tick_entering() {
                self.anti_entropy.hurry(&cx.config, cx.now, ticks);
            }
            self.advance_recovery();
        }
    }

    /// Resumes the exchange with a peer that has become reachable.
    ///
    /// The request carries the local causal context, so the peer also asks for what it lacks.
    pub(super) fn greet(&mut self, node: NodeId) {
        if self.lifecycle.recovery().is_some() {
            self.advance_recovery();
        } else if self.lifecycle.is_ready() {
            self.cx.request_many_entries(node);
        }
    }

    /// Goes on fetching after a source has timed out or has become unreachable.
    pub(super) fn replace_source(&mut self) {
        if let Some(recovery) = self.lifecycle.recovery_mut() {
            recovery.sources.request_data(&mut self.cx);
        }
        self.cx.send_next_request();
    }

    /// Joins a delta from a peer, and returns whether the causal context grew.
    pub(super) fn join(&mut self, listing: &StoreListing<P::Cell>) -> bool {
        self.join_and_visit(listing, |_| ())
    }

    pub(super) fn join_and_visit(
        &mut self,
        listing: &StoreListing<P::Cell>,
        visit: impl FnMut(&P::Cell),
    ) -> bool {
        // An unknown event with this node's replica ID means that its disk was rolled back or
        // cloned.
        if self.replica().check_identity(listing).is_err() {
            self.cx.local.defer_tidying(false);
            self.give_up_identity();
        }
        let cx = &mut self.cx;
        cx.local.join(listing, cx.now, &mut cx.counters, visit)
    }
}

fn is_large<P: Policy>(listing: &StoreListing<P::Cell>) -> bool {
    matches!(listing, Listing::Key(entry) if P::weight(entry.cell()) >= LARGE_BYTES)
}
