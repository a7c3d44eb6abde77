//! Handling the requests and replies of anti-entropy and of full state transfers.

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::causal::{CausalContext, DotStore as _, Knows as _};
use crdt::store::{Closed, Cut, Knowledge, Listing};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::Origin;
use crate::api::{NodeId, Policy, node_of};
use crate::protocol::message::{Extent, Message, StoreListing, SyncAnswer};
use crate::protocol::partition::fetch::Received;
use crate::protocol::partition::lifecycle::old_disks;
use crate::protocol::partition::membership::{Copied, Role};
use crate::protocol::partition::{Partition, State, anti_entropy};

/// What each copied key counts against a learner's rate limit besides its key and value, in bytes.
/// Small keys cost more to store than their size suggests.
const BYTES_PER_KEY: usize = 128;

impl<P: Policy> Partition<P> {
    /// Sends a peer what it lacks, and asks in turn if the peer has events that are missing here.
    pub(super) fn handle_sync_request(
        &mut self,
        origin: &Origin<'_>,
        boot_id: u64,
        remote: &Knowledge<Bytes>,
        want_entries: bool,
    ) {
        let Origin { from, sender, .. } = *origin;
        if self.lacks_own_events_of(remote) {
            self.give_up_identity();
        }
        anti_entropy::note_base(&mut self.cx, sender, remote.base());
        if self.incarnation().is_none() || (want_entries && self.lifecycle.is_quarantined(&self.cx))
        {
            return;
        }
        let is_learner = self.cx.members.role_of(from) == Some(Role::Learner);
        let (listings, extent) = if want_entries {
            self.entries_for(sender, remote, is_learner)
        } else {
            (Vec::new(), Extent::KnowledgeOnly)
        };
        if extent == Extent::Complete && listings.is_empty() && self.state() == State::Leaving {
            self.switch
                .note_handed_over(from, self.cx.local.replica().own_counter());
        }
        let cx = &mut self.cx;
        let is_ready = self.lifecycle.is_ready();
        let mut promises = None;
        if extent == Extent::Complete && is_ready && !cx.is_gossip() {
            promises = Some(self.gc.promise(cx));
        }
        let operations = &self.coordinator.writes.operations;
        let answer = SyncAnswer {
            to: sender,
            life: boot_id,
            reconciled: is_ready,
            returning: self.lifecycle.has_data_without_serving(),
            // A gossip peer has no use for the causal context.
            knowledge: if cx.is_gossip() {
                Arc::default()
            } else {
                Arc::new(cx.local.knowledge().clone())
            },
            listings,
            extent,
            promises,
            retired: cx.members.retired().clone(),
            closed: Arc::clone(cx.local.replica().closed()),
            operations: if want_entries {
                Vec::new()
            } else {
                operations.latest(cx.config.operation_memory)
            },
            unix_ms: cx.local.clock().unix_ms(cx.now).unwrap_or_default(),
        };
        let message = self.message_for(answer);
        let cx = &mut self.cx;
        cx.send(from, message);
        let is_exchange = want_entries || cx.is_gossip();
        if is_ready && is_exchange && !is_learner && !cx.local.knowledge().includes(remote) {
            cx.request_entries_of(from, remote);
        }
    }

    /// Returns the entries of the reply to a peer with the causal context `remote`.
    fn entries_for(
        &mut self,
        sender: ReplicaId,
        remote: &Knowledge<Bytes>,
        is_learner: bool,
    ) -> (Vec<StoreListing<P::Cell>>, Extent) {
        self.add_fenced_events_to_base();
        let cx = &mut self.cx;
        let index = &mut self.anti_entropy.index;
        // A learner is sent no writes, and would fall further behind in another transfer.
        if is_learner {
            return anti_entropy::missing_entries(
                cx,
                index,
                remote,
                &CausalContext::default(),
                false,
            );
        }

        // A former learner may discard its copy until it has served. Versions up to 0.1.3 still
        // join the replies to their earlier requests then.
        let keeps_data =
            cx.members.epoch() == 0 || cx.peers().has_completed(node_of(sender), sender);
        let queued = self.anti_entropy.recent.omitted(cx);
        anti_entropy::missing_entries(cx, index, remote, &queued, keeps_data)
    }

    /// Returns whether `remote` has an event of this node that the local data lacks.
    fn lacks_own_events_of(&self, remote: &Knowledge<Bytes>) -> bool {
        self.cx.local.lacks_own_events_of(remote)
            || self.lifecycle.copied_id.lacks_events_of(remote)
    }

    /// Adds what the requester needs besides `answer`, as far as all nodes understand it.
    fn message_for(&self, answer: SyncAnswer<P::Cell>) -> Message<P::Cell> {
        let cx = &self.cx;
        if cx.members.epoch() > 0 && answer.extent == Extent::KnowledgeOnly {
            let (fence, fences) = cx.fences.hand_over();
            return Message::Handover {
                answer: Box::new(answer),
                is_sealed: self.lifecycle.is_sealed(),
                fence,
                fences,
            };
        }
        if cx.local.is_upgraded() && (P::EXPIRES || P::OFFERS_ATOMIC) {
            Message::ExtendedSyncAnswer {
                answer: Box::new(answer),
                unix_ms: cx.now.unix_ms,
                fence: cx.fences.highest(),
            }
        } else {
            Message::SyncAnswer(answer)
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
            Some(recovery) => recovery.sources.needs_chunks(cx),
            None => cx.fetcher.is_transferring(),
        };
        if !is_transferring && cx.members.take_newly_fenced() {
            let is_fenced = |writer| cx.members.is_fenced(writer);
            cx.local.add_live_events_to_base(is_fenced);
        }
    }

    /// Merges an anti-entropy reply.
    pub(super) fn handle_sync_answer(&mut self, origin: &Origin<'_>, answer: &SyncAnswer<P::Cell>) {
        let Origin { from, sender, .. } = *origin;
        let cx = &mut self.cx;
        if !cx.is_addressee(answer) {
            return;
        }
        if let Some(clock) = cx.clock_of(from) {
            clock.note_reply(answer.unix_ms.max(origin.unix_ms));
        }
        if self.lacks_own_events_of(&answer.knowledge) {
            return self.give_up_identity();
        }
        let cx = &mut self.cx;
        anti_entropy::note_base(cx, sender, answer.knowledge.base());
        self.merge_closed(&answer.closed);
        if self.lifecycle.may_have_old_disk(&self.cx) {
            self.discard_old_disk(&old_disks::possibly_closed(&self.cx, answer));
        }
        if !self.cx.is_gossip() {
            let peers = &mut self.cx.members.peers;
            peers.note_retired(from, sender, &answer.retired);
        }
        let needs_transfer = self.anti_entropy.note_extent(&self.cx, from, answer);
        // The reply may contain deltas that build on data that this node has just discarded.
        if !self.cx.is_addressee(answer) {
            return;
        }
        let received = self.join_fetched(&answer.listings);
        // The reply may have revealed that this node has lost events of its own. A reply to the old
        // replica ID proves nothing for the next one.
        if self.cx.is_addressee(answer) {
            let has_more = answer.extent != Extent::KnowledgeOnly
                && self.cx.note_entries(from, answer.extent, received);
            self.note_merged(origin, answer);
            if !has_more {
                self.follow_up(from, answer, needs_transfer);
            }
            self.fetch_next();
        }
    }

    /// Joins the deltas of a reply, and measures how much of them was new.
    fn join_fetched(&mut self, listings: &[StoreListing<P::Cell>]) -> Received {
        let mut received = Received::default();
        self.cx.local.defer_tidying(true);
        for listing in listings {
            // A key range may be new only in part, which shows only before the join.
            if let Listing::Interval(range) = listing {
                for (key, cell) in range.cells() {
                    let known = self.cx.local.knowledge().of_key(key);
                    let is_new = cell.dots().any(|dot| !known.knows(dot));
                    received.add(anti_entropy::weight::<P>(key, cell), is_new);
                }
            }
            let has_grown = self.join(listing);
            received.has_grown |= has_grown;
            if let Listing::Key(entry) = listing {
                received.add(
                    anti_entropy::weight::<P>(entry.key(), entry.cell()),
                    has_grown,
                );
            }
        }
        self.cx.local.defer_tidying(false);
        received
    }

    /// Sends the next request after a reply. If the reply ends a recovery, the requests that the
    /// recovery has queued are dropped first.
    fn fetch_next(&mut self) {
        self.check_reconciled();
        self.cx.send_next_request();
    }

    /// Records what a merged reply proves.
    fn note_merged(&mut self, origin: &Origin<'_>, answer: &SyncAnswer<P::Cell>) {
        let is_rebuilt = self
            .lifecycle
            .recovery()
            .is_some_and(|recovery| recovery.has_only_fetched_data(&self.cx));
        if is_rebuilt || matches!(self.state(), State::Copying | State::Entering) {
            self.close_writers_that_others_closed();
        }
        let cx = &mut self.cx;
        let Origin { from, sender, .. } = *origin;
        if let Some(promises) = &answer.promises {
            self.gc.merge(promises);
        }
        // A rejoining peer may know less than it did before its restart.
        if answer.extent == Extent::Complete && !answer.returning && !cx.is_gossip() {
            cx.members.peers.note_complete(from, sender, origin.view);
        }
        if P::EXPIRES && answer.extent == Extent::Complete && answer.reconciled {
            let copied = Copied {
                base: answer.knowledge.base().clone(),
                unix_ms: origin.unix_ms.min(cx.now.unix_ms),
            };
            cx.members.peers.note_copied(from, sender, copied);
        }
        if let Some(recovery) = self.lifecycle.recovery_mut() {
            recovery.note_peer_state(from, answer.reconciled || answer.returning);
            if recovery.note_source(cx, sender, answer, (origin.clock, origin.is_sealed)) {
                self.coordinator
                    .writes
                    .operations
                    .import_all(cx, &answer.operations);
            }
        }
    }

    /// Decides what follows a merged reply whose source is not asked for a further part.
    fn follow_up(&mut self, from: NodeId, answer: &SyncAnswer<P::Cell>, needs_transfer: bool) {
        let cx = &mut self.cx;
        if let Some(recovery) = self.lifecycle.recovery() {
            recovery.follow_up(cx, from, answer.extent);
        } else if let Some(copying) = self.lifecycle.copying_mut() {
            match answer.extent {
                Extent::Complete if answer.reconciled => {
                    copying.note_complete(cx);
                    self.anti_entropy.hurry(&cx.config, cx.now, 0);
                }
                _ if needs_transfer => copying.note_truncated(cx),
                _ => {}
            }
        } else if needs_transfer {
            cx.transfer_from(&[from]);
        } else if !cx.fetcher.is_behind() && cx.local.knowledge().exception_count() == 0 {
            // The logs have supplied the rest of a transfer that lost its source.
            cx.fetcher.end_transfer();
        }
    }

    /// Closes the writers that another replica has closed, if all their surviving events are here.
    ///
    /// Otherwise only a full state transfer would bring this node level with that replica.
    fn close_writers_that_others_closed(&mut self) {
        let replica = self.cx.local.replica();
        let base = replica.knowledge().base();
        let closed = replica.closed();
        let missing = closed.left().difference(base);
        let is_due =
            |id: &ReplicaId| !base.includes_prefix(*id, u64::MAX) && missing.last_counter(*id) == 0;
        let writers: BTreeSet<ReplicaId> = closed.writers().filter(is_due).collect();
        if !writers.is_empty() {
            self.cx.local.close(&writers);
        }
    }

    /// Joins a chunk of a full state transfer, and requests the next one.
    ///
    /// A chunk is valid on its own, so one from an earlier transfer is joined too.
    pub(super) fn handle_chunk(
        &mut self,
        from: NodeId,
        cut: Cut<Bytes>,
        listings: &[StoreListing<P::Cell>],
        next: Option<Cut<Bytes>>,
        closed: &Closed,
    ) {
        self.merge_closed(closed);
        self.cx.counters.transfer_chunks += listings.len() as u64;
        let received = self.join_fetched(listings);

        let is_last = next.is_none();
        if self.cx.note_chunk(from, cut, next, received) {
            if let Some(copying) = self.lifecycle.copying_mut() {
                let keys: usize = listings.iter().map(key_count).sum();
                copying.note_chunk(&mut self.cx, from, received.bytes() + keys * BYTES_PER_KEY);
            }
            // The writes since the first chunk are still missing.
            if is_last && let Some(recovery) = self.lifecycle.recovery() {
                recovery.sources.request_entries(&mut self.cx);
            } else if is_last {
                self.cx.request_entries(from);
            }
        }
        self.fetch_next();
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

fn key_count<C: crdt::causal::Cell>(listing: &StoreListing<C>) -> usize {
    match listing {
        Listing::Key(_) => 1,
        Listing::Interval(range) => range.cells().len(),
    }
}
