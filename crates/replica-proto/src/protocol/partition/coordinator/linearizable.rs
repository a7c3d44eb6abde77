//! The second round of a linearizable read, which writes its result back before it replies.
//!
//! Otherwise a later read could miss the result, if only a minority holds it. A round of atomic
//! operations stores its event in the same way.

use crdt::ReplicaId;
use crdt::store::Listing;
use std::sync::Arc;

use super::state::{Coordinator, Job, Jobs, PendingReads, Purpose, WriteBack};
use super::verdicts::confirms;
use crate::api::{NodeId, Policy, node_of};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::context::Context;

impl<P: Policy> Coordinator<P> {
    /// Starts the write-back of a linearizable read whose query phase has ended.
    pub(super) fn linearize(&mut self, cx: &mut Context<P>, read: u64) {
        match self.reads.start_write_back(cx, read, &self.jobs) {
            Some(true) => self.send_write_back(cx, read),
            Some(false) => self.repeat_read_atomically(cx, read),
            None => {}
        }
    }

    /// Sends a write-back, and completes it at once if no confirmation is needed.
    pub(super) fn send_write_back(&mut self, cx: &mut Context<P>, read: u64) {
        if let Some(pending) = self.reads.get(read)
            && let Some(Purpose::WriteBack(back)) = &pending.purpose
        {
            back.send(cx, read, &pending.key);
            self.finish_write_back(cx, read);
        }
    }

    pub(crate) fn handle_written_back(&mut self, cx: &mut Context<P>, from: ReplicaId, read: u64) {
        let pending = self.reads.get_mut(read);
        if let Some(Purpose::WriteBack(back)) = pending.and_then(|p| p.purpose.as_mut()) {
            back.confirm(from);
            self.finish_write_back(cx, read);
        }
    }

    fn finish_write_back(&mut self, cx: &mut Context<P>, read: u64) {
        if self
            .reads
            .get(read)
            .is_some_and(|it| it.answered() >= it.needed)
            && let Some(pending) = self.reads.remove(read)
            && let Some(Purpose::WriteBack(back)) = pending.purpose
        {
            let Some((_, outcome)) = back.read else {
                self.jobs.complete_round(cx, &pending.key);
                return self.start_waiting_jobs(cx, &pending.key);
            };
            cx.counters.write_backs += 1;
            cx.reply(back.request, outcome);
        }
    }

    /// Turns a linearizable read that has met a fence into an atomic operation that changes
    /// nothing.
    pub(super) fn repeat_read_atomically(&mut self, cx: &mut Context<P>, read: u64) {
        if let Some(pending) = self.reads.remove(read)
            && let Some(Purpose::WriteBack(back)) = pending.purpose
            && let Some((reader, _)) = back.read
        {
            let job = Job::of_read(reader, pending.met, pending.timer);
            self.enqueue(cx, &pending.key, job);
        }
    }
}

impl<P: Policy> PendingReads<P> {
    /// Fixes the result of a linearizable read, and returns whether this node confirms it.
    fn start_write_back(&mut self, cx: &Context<P>, read: u64, jobs: &Jobs<P>) -> Option<bool> {
        let pending = self.get_mut(read)?;
        let Some(Purpose::Linearize(reader)) = pending.purpose.take() else {
            return None;
        };
        let outcome = reader.outcome(cx, &pending.key, pending.merged(), pending.met);
        // The causal context lets the listing say that the key is absent.
        let listing = Arc::new(cx.local.replica().list_known(pending.key.clone()));
        // This write-back must not overtake that of a round, because it would end the reservations.
        let round = jobs.round(&pending.key);
        let is_confirmed = confirms(cx, &listing) && round.is_none_or(|r| r.results.is_empty());
        let mut back = WriteBack::new(reader.request, listing);
        back.read = Some((reader, outcome));
        pending.purpose = Some(Purpose::WriteBack(Box::new(back)));
        pending.needed = cx.config.write_quorum as usize;
        pending.timer.resending.sent_ms = cx.now.elapsed_ms;
        Some(is_confirmed)
    }
}

/// Confirms a write-back that this replica has joined, unless a fence forbids that.
pub(crate) fn answer_write_back<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    read: u64,
    listing: &StoreListing<P::Cell>,
) {
    // Another node's write-back of the event does not spare its coordinator this confirmation.
    if let Listing::Key(written) = listing
        && let Some(fence) = cx.fences.of_key(written.key())
        && node_of(fence.owner) == from
        && let Some(time) = P::time_of(written.cell())
    {
        cx.fences.release(written.key(), time, fence.owner);
    }
    let answer = match listing {
        Listing::Key(written) if !confirms(cx, listing) => {
            cx.counters.fenced_writes += 1;
            let fence = cx.fences.bound(written.key());
            Message::Refused { read, fence }
        }
        _ => Message::WrittenBack { read },
    };
    cx.send(from, answer);
}
