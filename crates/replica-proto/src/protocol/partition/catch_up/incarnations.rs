//! What an exchange shows about lost data.
//!
//! A node that loses its data takes a new replica ID, and its previous *incarnation* is *fenced*:
//! it writes no more. Once every replica has all its surviving events, it is *retired*, and then
//! *closed*. A closed writer's other events are lost for good, so a disk that holds one of them is
//! too old.

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::store::{Closed, Knowledge};
use std::collections::BTreeSet;

use crate::api::Policy;
use crate::protocol::message::SyncAnswer;
use crate::protocol::partition::dispatch::Origin;
use crate::protocol::partition::lifecycle::old_disks;
use crate::protocol::partition::{Partition, anti_entropy};

impl<P: Policy> Partition<P> {
    /// Compares a reply with this node's own history, and discards data that the cluster has
    /// declared lost. Returns `false` if the node has had to take a new replica ID at once.
    pub(super) fn check_history(
        &mut self,
        origin: &Origin<'_>,
        answer: &SyncAnswer<P::Cell>,
    ) -> bool {
        if self.lacks_own_events_of(&answer.knowledge) {
            self.give_up_identity();
            return false;
        }
        anti_entropy::note_base(&mut self.cx, origin.sender, answer.knowledge.base());
        self.merge_closed(&answer.closed);
        if self.lifecycle.may_have_old_disk(&self.cx) {
            self.discard_old_disk(&old_disks::possibly_closed(&self.cx, answer));
        }
        if !self.cx.is_gossip() {
            let peers = &mut self.cx.members.peers;
            peers.note_retired(origin.from, origin.sender, &answer.retired);
        }
        true
    }

    /// Returns whether `remote` has an event of this node that the local data lacks.
    pub(super) fn lacks_own_events_of(&self, remote: &Knowledge<Bytes>) -> bool {
        self.cx.local.lacks_own_events_of(remote)
            || self.lifecycle.copied_id.lacks_events_of(remote)
    }

    /// Adds the live events of fenced incarnations to the base causal context.
    ///
    /// Complete replies then report these events to the replicas that close the incarnations. A
    /// fenced incarnation sends nothing more, and any event of it that a peer still reports is in
    /// that peer's base.
    ///
    /// This waits during a full state transfer. The base would be full of gaps, and the transfer
    /// completes it anyway.
    pub(super) fn add_fenced_events_to_base(&mut self) {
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

    /// Closes the writers that another replica has closed, if all their surviving events are here.
    ///
    /// Otherwise only a full state transfer would bring this node level with that replica.
    pub(super) fn close_writers_that_others_closed(&mut self) {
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

    /// Merges a peer's record of closed writers. A record with an unfenced writer is invalid.
    pub(super) fn merge_closed(&mut self, closed: &Closed) {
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
