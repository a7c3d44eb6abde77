//! Routing messages and timer ticks to the parts of a partition, and their results to other parts.

mod upgraded;

use bytes::Bytes;
use crdt::{Closed, Cut, Dot, DotStore as _, Knowledge, Listing, OwnerView, ReplicaId, Timestamp};
use std::sync::Arc;

use super::Partition;
use super::anti_entropy::{self, Corrupt};
use super::coordinator::{self, Query};
use super::lifecycle::old_disks;
use super::membership::{Admission, Copied};
use crate::protocol::message::{Envelope, Extent, Message, StoreListing, SyncAnswer};
use crate::{NodeId, OperationId, Policy};

impl<P: Policy> Partition<P> {
    /// Merges the header of a message. Returns `false` if the message must be dropped.
    pub(super) fn admit(&mut self, from: NodeId, envelope: &Envelope<P::Cell>) -> bool {
        let cx = &mut self.cx;
        if cx.is_gossip() {
            // No node knows all members, so there is no view to merge and no sender to fence.
            cx.observe_clock(envelope.clock);
            return envelope.from.is_some_and(|id| crate::node_of(id) == from);
        }
        let mut listings = envelope.message.listings().iter();
        if !listings.all(|listing| cx.members.is_written_by_replicas(listing)) {
            return false;
        }
        let (view, is_confirmed) = (&envelope.view, self.lifecycle.is_confirmed());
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
    fn apply_admission(&mut self, admission: Admission) -> bool {
        if admission == Admission::ViewChanged {
            if let Some(recovery) = self.lifecycle.recovery_mut() {
                recovery.forget_fenced(&self.cx.members);
            }
            self.coordinator.forget_fenced(&mut self.cx);
            let own = self.incarnation();
            if own.is_some_and(|own| self.cx.members.is_fenced(own)) {
                self.give_up_identity();
            }
        }
        admission != Admission::Rejected
    }

    /// Handles a message that has been admitted.
    pub(super) fn dispatch(&mut self, from: NodeId, envelope: Envelope<P::Cell>) {
        let (cx, is_ready) = (&mut self.cx, self.lifecycle.is_ready());
        match (envelope.message, envelope.from) {
            (Message::Hello { life, returning }, _) => {
                self.lifecycle.answer_hello(cx, from, life, returning);
            }
            (
                Message::HelloAnswer {
                    life,
                    reconciled,
                    returning,
                },
                _,
            ) => {
                if life == cx.boot_id()
                    && let Some(recovery) = self.lifecycle.recovery_mut()
                    && recovery.note_hello(cx, from, reconciled, returning)
                {
                    self.advance_recovery();
                }
            }
            (_, None) | (Message::Hint(_), _) => {}
            (
                Message::Write {
                    dot,
                    listing,
                    operations,
                },
                _,
            ) => self.handle_write(from, dot, &listing, &operations),
            (Message::Repair { listing }, _) => {
                self.join(&listing);
            }
            (Message::Acknowledged { dot, held }, Some(id)) => {
                self.coordinator.handle_acknowledged(cx, id, dot, held);
            }
            (Message::Superseded { dot, time }, Some(id)) => {
                self.coordinator.handle_superseded(cx, id, dot, time);
            }
            (Message::Read { .. } | Message::Audit { .. }, _) if !is_ready => {}
            (message, Some(id)) if message.needs_upgrade() => {
                self.dispatch_upgraded(id, message, envelope.clock, &envelope.view);
            }
            (
                Message::Read {
                    read,
                    key,
                    held,
                    with_knowledge,
                    operation,
                },
                _,
            ) => {
                let query = Query {
                    read,
                    key,
                    held,
                    with_knowledge,
                    operation,
                    known: None,
                };
                self.coordinator.answer_read(cx, from, query);
            }
            (
                Message::ReadAnswer {
                    read,
                    listing,
                    operation,
                },
                _,
            ) => {
                let operation = operation.map(|a| (a, envelope.view == *cx.members.view()));
                let (listing, coordinator) = (listing.as_deref(), &mut self.coordinator);
                if coordinator.note_read_reply(cx, from, read, listing, operation) {
                    if let Some(listing) = listing {
                        self.join(listing);
                    }
                    self.coordinator.continue_read(&mut self.cx, read);
                }
            }
            (Message::WriteBack { read, listing }, _) => {
                self.join(&listing);
                if self.lifecycle.is_ready() {
                    coordinator::answer_write_back(&mut self.cx, from, read, &listing);
                }
            }
            (Message::WrittenBack { read }, Some(id)) => {
                self.coordinator.handle_written_back(cx, id, read);
            }
            (Message::Probe { digest }, _) => anti_entropy::answer_probe(cx, from, digest),
            (Message::Audit { digest, checksum }, Some(id)) => {
                if let Err(Corrupt) = self.anti_entropy.handle_audit(cx, id, digest, checksum) {
                    cx.counters.damages_given_up += 1;
                    self.give_up_everything();
                }
            }
            (
                Message::SyncRequest {
                    life,
                    knowledge,
                    want_entries,
                },
                Some(id),
            ) => self.handle_sync_request(id, life, &knowledge, want_entries),
            (Message::SyncAnswer(answer), Some(id)) => {
                self.handle_sync_answer(id, &answer, envelope.clock, &envelope.view, 0);
            }
            (Message::TransferRequest { from: cut }, _)
                if cx.local.incarnation().is_some() && !self.lifecycle.is_quarantined(cx) =>
            {
                anti_entropy::send_chunk(cx, from, cut);
            }
            (
                Message::TransferAnswer {
                    from: cut,
                    listings,
                    next,
                    closed,
                },
                _,
            ) => self.handle_chunk(from, &cut, &listings, next, &closed),
            _ => {}
        }
    }

    /// Runs the periodic work of one sync interval.
    pub(super) fn tick(&mut self) {
        if !self.lifecycle.is_ready() {
            return self.advance_recovery();
        }
        let cx = &mut self.cx;
        self.anti_entropy.tick(cx);
        self.coordinator.sweep(cx);
        if cx.is_gossip() {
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

    /// Resumes the exchange with a peer that has become reachable.
    ///
    /// The request carries the local causal context, so the peer also asks for what it lacks.
    pub(super) fn greet(&mut self, node: NodeId) {
        self.cx.members.peers_mut().reset_backoff(node);
        if let Some(recovery) = self.lifecycle.recovery_mut() {
            recovery.reset_backoff();
            self.advance_recovery();
        } else if self.lifecycle.is_ready() {
            self.cx.request_entries(node);
        }
    }

    /// Joins a delta from a peer, and returns whether the causal context grew.
    fn join(&mut self, listing: &StoreListing<P::Cell>) -> bool {
        self.join_and_visit(listing, |_| ())
    }

    fn join_and_visit(
        &mut self,
        listing: &StoreListing<P::Cell>,
        visit: impl FnMut(&P::Cell),
    ) -> bool {
        // An unknown event with this node's replica ID means that its disk was rolled back or
        // cloned.
        if self.replica().check_identity(listing).is_err() {
            self.give_up_identity();
        }
        let cx = &mut self.cx;
        cx.local.join(listing, cx.now, &mut cx.counters, visit)
    }

    /// Joins another coordinator's write. A serving node replies whether the write took effect.
    fn handle_write(
        &mut self,
        from: NodeId,
        dot: Dot,
        listing: &StoreListing<P::Cell>,
        operations: &[(OperationId, Dot)],
    ) {
        let mut verdict = None;
        self.join_and_visit(listing, |cell| {
            verdict = Some(P::verdict((!cell.is_bottom()).then_some(cell), dot));
        });
        for (id, dot) in operations {
            self.coordinator.record_operation(&self.cx, *id, *dot);
        }
        if let (Listing::Key(listing), Some(verdict)) = (listing, verdict)
            && self.lifecycle.is_ready()
        {
            coordinator::answer_write(&mut self.cx, from, dot, listing, verdict);
        }
    }

    /// Sends a peer what it lacks, and asks in turn if the peer has events that are missing here.
    fn handle_sync_request(
        &mut self,
        sender: ReplicaId,
        boot_id: u64,
        remote: &Knowledge<Bytes>,
        want_entries: bool,
    ) {
        if self.cx.local.lacks_own_events_of(remote) {
            self.give_up_identity();
        }
        anti_entropy::note_base(&mut self.cx, sender, remote.base());
        if self.incarnation().is_none() || (want_entries && self.lifecycle.is_quarantined(&self.cx))
        {
            return;
        }
        let (listings, extent) = if want_entries {
            self.add_fenced_events_to_base();
            anti_entropy::missing_entries(&mut self.cx, remote)
        } else {
            (Vec::new(), Extent::KnowledgeOnly)
        };
        let (cx, is_ready) = (&mut self.cx, self.lifecycle.is_ready());
        let promises = extent == Extent::Complete && is_ready && !cx.is_gossip();
        let operations = self.coordinator.operations();
        let answer = SyncAnswer {
            to: sender,
            life: boot_id,
            reconciled: is_ready,
            returning: self.lifecycle.is_returning(),
            // A gossip peer has no use for the causal context.
            knowledge: match cx.is_gossip() {
                true => Arc::default(),
                false => Arc::new(cx.local.knowledge().clone()),
            },
            listings,
            extent,
            promises: promises.then(|| self.gc.promise(cx)),
            retired: cx.members.retired().clone(),
            closed: Arc::clone(cx.local.replica().closed()),
            operations: match want_entries {
                true => Vec::new(),
                false => operations.latest(cx.config.operation_memory),
            },
            unix_ms: cx.local.clock().unix_ms(cx.now).unwrap_or_default(),
        };
        let from = crate::node_of(sender);
        let (unix_ms, fence) = (cx.now.unix_ms, cx.fences.highest());
        let message = match cx.local.is_upgraded() && (P::EXPIRES || P::OFFERS_ATOMIC) {
            true => Message::ExtendedSyncAnswer {
                answer: Box::new(answer),
                unix_ms,
                fence,
            },
            false => Message::SyncAnswer(answer),
        };
        cx.send(from, message);
        if is_ready && want_entries && !cx.local.knowledge().includes(remote) {
            cx.request_entries_unless_pending(from);
        }
    }

    /// Adds the live events of fenced incarnations to the base causal context.
    ///
    /// Complete replies then report these events to the replicas that close the incarnations. A
    /// fenced incarnation sends nothing more, and any event of it that a peer still reports is in
    /// that peer's base.
    ///
    /// This waits during a full state transfer. The base would be full of gaps, and the transfer
    /// completes it anyway.
    fn add_fenced_events_to_base(&mut self) {
        let cx = &mut self.cx;
        let is_transferring = match self.lifecycle.recovery() {
            Some(recovery) => recovery.is_transferring(),
            None => self.anti_entropy.is_transferring(cx),
        };
        if !is_transferring && cx.members.take_newly_fenced() {
            let is_fenced = |writer| cx.members.is_fenced(writer);
            cx.local.add_live_events_to_base(is_fenced);
        }
    }

    /// Merges an anti-entropy reply. `clock` and `view` are from the header of its message.
    /// `unix_ms` is the sender's wall-clock time, or zero if that is unknown.
    fn handle_sync_answer(
        &mut self,
        sender: ReplicaId,
        answer: &SyncAnswer<P::Cell>,
        clock: Timestamp,
        view: &Arc<OwnerView>,
        unix_ms: u64,
    ) {
        let (cx, from) = (&mut self.cx, crate::node_of(sender));
        if answer.to != cx.local.id() || answer.life != cx.boot_id() {
            return;
        }
        if let Some(clock) = cx.members.peers_mut().clock_mut(from) {
            clock.note_reply(answer.unix_ms);
        }
        if cx.local.lacks_own_events_of(&answer.knowledge) {
            return self.give_up_identity();
        }
        if answer.extent != Extent::KnowledgeOnly {
            cx.members.peers_mut().reset_backoff(from);
        }
        anti_entropy::note_base(cx, sender, answer.knowledge.base());
        self.merge_closed(&answer.closed);
        if self.lifecycle.is_quarantined(&self.cx) {
            self.discard_old_disk(&old_disks::possibly_closed(&self.cx, answer));
        }
        let peers = self.cx.members.peers_mut();
        peers.note_retired(from, sender, &answer.retired);
        let needs_transfer = self.anti_entropy.note_extent(&self.cx, from, answer.extent);
        // The reply may contain deltas that build on data that this node has just discarded.
        if answer.to != self.cx.local.id() {
            return;
        }
        let mut grew = false;
        for listing in &answer.listings {
            grew |= self.join(listing);
        }
        // The reply may have revealed that this node has lost events of its own. A reply to the old
        // replica ID proves nothing for the next one.
        let cx = &mut self.cx;
        if answer.to != cx.local.id() {
            return;
        }
        if let Some(promises) = &answer.promises {
            self.gc.merge(promises);
        }
        // A rejoining peer may know less than it did before its restart.
        if answer.extent == Extent::Complete && !answer.returning {
            cx.members.peers_mut().note_complete(from, sender, view);
        }
        if P::EXPIRES && answer.extent == Extent::Complete && answer.reconciled {
            let (base, unix_ms) = (answer.knowledge.base().clone(), unix_ms.min(cx.now.unix_ms));
            cx.members
                .peers_mut()
                .note_copied(from, sender, Copied { base, unix_ms });
        }
        if let Some(recovery) = self.lifecycle.recovery_mut() {
            recovery.note_peer_state(from, answer.reconciled || answer.returning);
            if recovery.note_source(cx, sender, answer, clock) {
                self.coordinator.import_operations(cx, &answer.operations);
            }
        }
        // A partial reply with nothing new is a duplicate, or was overtaken. If each copy caused
        // another request, the copies would multiply with every part.
        if answer.extent == Extent::Part && grew {
            cx.request_entries(from);
        } else if let Some(recovery) = self.lifecycle.recovery_mut() {
            recovery.follow_up(cx, from, answer.extent);
        } else if needs_transfer {
            self.anti_entropy.start_transfer(cx, from);
        }
    }

    /// Joins a chunk of a full state transfer, and requests the next one.
    ///
    /// A chunk is valid on its own, so one from an earlier transfer is joined too.
    fn handle_chunk(
        &mut self,
        from: NodeId,
        cut: &Cut<Bytes>,
        listings: &[StoreListing<P::Cell>],
        next: Option<Cut<Bytes>>,
        closed: &Closed,
    ) {
        self.merge_closed(closed);
        for listing in listings {
            self.cx.counters.transfer_chunks += 1;
            self.join(listing);
        }
        let Some(recovery) = self.lifecycle.recovery_mut() else {
            let cx = &mut self.cx;
            return self.anti_entropy.continue_transfer(cx, from, cut, next);
        };
        if recovery.note_chunk(cut, next) {
            self.advance_recovery();
        }
    }

    /// Merges a peer's record of closed writers. A record with an unfenced writer is invalid.
    fn merge_closed(&mut self, closed: &Closed) {
        if !closed.writers().all(|id| self.cx.members.is_fenced(id)) {
            return;
        }
        self.discard_old_disk(closed);
        if self.cx.local.merge_closed(closed) {
            self.coordinator.abort_lost_sessions(&mut self.cx);
        }
    }

    /// Discards all local data if it contains an event that `closed` declares lost.
    fn discard_old_disk(&mut self, closed: &Closed) {
        if old_disks::holds_lost_events(&self.cx, closed) {
            self.cx.counters.old_disks_given_up += 1;
            self.give_up_everything();
        }
    }
}
