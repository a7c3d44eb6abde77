//! Operations that queue for their key, from the queue to a read, a write or an atomic round.
//!
//! The waiting operations share a round, including a read between two of them. An operation whose
//! session depends on missing writes gets its own, because those may never arrive.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::DotStore as _;
use crdt::store::Listing;
use std::sync::Arc;

use super::executions::{Next, meets_fence, next_step};
use super::sessions;
use super::state::{
    Coordinator, Job, NewWrite, PendingRead, PendingReads, Purpose, Reader, WriteBack,
};
use crate::api::{Mode, NodeId, Policy, node_of};
use crate::protocol::message::StoreListing;
use crate::protocol::partition::ballot_log::Ballot;
use crate::protocol::partition::context::Context;

impl<P: Policy> Coordinator<P> {
    /// Adds an operation to the queue of `key`, and starts it if it is the first.
    pub(super) fn enqueue(&mut self, cx: &mut Context<P>, key: &Bytes, job: Job<P::Write>) {
        self.jobs.push_back(key, job);
        self.start_waiting_jobs(cx, key);
    }

    /// Starts the operations of `key` in order, until one of them has to wait.
    pub(super) fn start_waiting_jobs(&mut self, cx: &mut Context<P>, key: &Bytes) {
        while let Some(queue) = self.jobs.get_mut(key) {
            if queue.round.is_some() {
                return;
            }
            queue.escalate_if(|job| meets_fence(cx, key, job));
            let Some(job) = self.jobs.job(key, 0) else {
                return self.jobs.remove_if_idle(key, cx.now.elapsed_ms);
            };
            match next_step(cx, &self.writes, key, job) {
                Next::Start => self.start_job(cx, key, 0, P::BY_TIME),
                Next::Fail(error) => self.jobs.fail(cx, key, 0, error),
                Next::Query(needed) => {
                    if let Some((purpose, session, timer)) = self.jobs.open_round(cx, key) {
                        self.query(cx, purpose, key.clone(), needed, session, timer);
                    }
                    return;
                }
                // A write that completes wakes the queue. A write that fails does not.
                Next::Wait => return self.jobs.wake_at(cx.now.elapsed_ms + cx.config.resend_ms),
            }
        }
    }

    /// Starts all queued overwrites of `key`, ahead of its other operations.
    pub(crate) fn start_queued_overwrites(&mut self, cx: &mut Context<P>, key: &Bytes) {
        while let Some((index, queue)) = self.jobs.queued_overwrite(key).zip(self.jobs.get(key)) {
            match sessions::check_nothing_lost(cx, &queue.jobs()[index].floor) {
                Ok(()) => self.start_job(cx, key, index, false),
                Err(error) => self.jobs.fail(cx, key, index, error),
            }
        }
    }

    /// Takes the operation at `index` out of its queue, and starts it as a read or a write.
    fn start_job(&mut self, cx: &mut Context<P>, key: &Bytes, index: usize, is_stored: bool) {
        let Some((job, _)) = self.jobs.remove(key, index) else {
            return;
        };
        let request = job.request;
        let level = job.met.level;
        match job.write {
            Some(write) if job.mode != Mode::Read => {
                let write = NewWrite {
                    request,
                    level,
                    mode: Some(job.mode),
                    is_stored: is_stored && job.mode == Mode::AfterRead,
                    met: job.met,
                    above: job.floor.time,
                    ..NewWrite::new(key.clone(), write, job.timer)
                };
                self.start_write(cx, &write);
            }
            query => {
                let query = query.map(Box::new);
                let reader = Reader { request, query };
                self.start_read(cx, reader, key.clone(), level, job.floor, job.timer);
            }
        }
    }

    /// Executes the operations of a round without a ballot, whose query has completed. See
    /// [`NewWrite::is_stored`].
    pub(super) fn execute_after_read(&mut self, cx: &mut Context<P>, key: &Bytes, is_stored: bool) {
        let round = self.jobs.get_mut(key).and_then(|queue| queue.round.take());
        for _ in 0..round.map_or(0, |round| round.size) {
            let first = self.jobs.job(key, 0);
            if first.is_none_or(|job| meets_fence(cx, key, job))
                || self.writes.has_losing_write(cx, key)
            {
                break;
            }
            // An earlier operation of the round may have changed the state that was read.
            let is_unchanged = P::BY_TIME || self.writes.pending.requests(key).next().is_none();
            self.start_job(cx, key, 0, is_stored && is_unchanged);
        }
        self.start_waiting_jobs(cx, key);
    }

    /// Executes the operations of a round whose ballot a quorum has promised, and writes the result
    /// back.
    pub(super) fn execute_atomically(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.reads.get(read) else {
            return;
        };
        let Some(Purpose::Ballot(first, ballot)) = pending.purpose else {
            return;
        };
        let key = pending.key.clone();
        let needed = pending.needed;
        let mut timer = pending.timer;
        timer.resending.sent_ms = cx.now.elapsed_ms;
        let is_latest = cx.local.cell(&key).and_then(P::time_of) < Some(ballot);
        let event = (ballot, Some(cx.local.id()));
        if !is_latest || !cx.fences.confirms(&key, event, true) {
            return self.restart_round(cx, read);
        }
        // A promise from before the entry existed does not show that the entry wins over the writes
        // that were complete by then. Such an entry may have to be reissued.
        let live = cx.local.live_digest(&key);
        if live != pending.queried_digest && live != 0 && pending.holders_of(live) < needed {
            return self.reads.prepare_again(cx, read, live);
        }
        self.reads.remove(read);
        let Some(listing) = self.jobs.issue_event(cx, &key, ballot) else {
            return;
        };
        // A new number keeps late refusals of the ballot apart from refusals of the event.
        let purpose = Purpose::WriteBack(Box::new(WriteBack::new(first, Arc::clone(&listing))));
        let (read, _) = self
            .reads
            .insert(PendingRead::new(purpose, key, needed, timer));
        self.send_write_back(cx, read);
        self.note_issued(cx, &listing);
    }

    /// Abandons the round that `read` belongs to. Another starts after a pause.
    pub(super) fn restart_round(&mut self, cx: &mut Context<P>, read: u64) {
        if let Some(pending) = self.reads.remove(read) {
            self.jobs.abandon_round(cx, &pending.key);
        }
    }

    /// Handles a replica's refusal of a ballot or of a write-back.
    pub(crate) fn handle_refused(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        read: u64,
        fence: Timestamp,
    ) {
        let Some(pending) = self.reads.get_mut(read) else {
            return;
        };
        match &pending.purpose {
            Some(Purpose::WriteBack(back)) if back.read.is_some() => {
                return self.repeat_read_atomically(cx, read);
            }
            Some(Purpose::WriteBack(_) | Purpose::Ballot(..)) => {}
            _ => return,
        }
        if let Some(queue) = self.jobs.get_mut(&pending.key) {
            queue.fence = queue.fence.max(fence);
        }
        pending.refusals.insert(from);
        let possible = cx
            .peers()
            .reachable()
            .filter(|peer| !pending.refusals.contains(peer));
        if possible.count() + 1 < pending.needed {
            self.restart_round(cx, read);
        }
    }

    /// Records the outcome of a ballot if `listing` is the write-back of its event.
    pub(crate) fn note_issued(&mut self, cx: &mut Context<P>, listing: &StoreListing<P::Cell>) {
        // The write-back of a read covers no event.
        if let Listing::Key(written) = listing
            && let Some((event, time)) =
                written.cell().dots().next().zip(P::time_of(written.cell()))
            && written.covered().contains(&event)
        {
            let key = written.key();
            let covered = written.covered();
            let ballot = (key.clone(), time, event.replica);
            let waiting = cx.fences.log.issue(ballot, event, covered);
            self.jobs.answer_waiting(cx, key, waiting);
            self.review_writes(cx, key, cx.local.id());
            self.pass_turn(cx, key, node_of(event.replica));
        }
    }

    /// Records that another coordinator will issue no event at `ballot`.
    pub(crate) fn note_withdrawn(&mut self, cx: &mut Context<P>, ballot: &Ballot) {
        let waiting = cx.fences.log.withdraw(ballot);
        self.jobs.answer_waiting(cx, &ballot.0, waiting);
        self.jobs
            .yield_if_overtaken(cx, &ballot.0, (ballot.1, node_of(ballot.2)));
        self.review_writes(cx, &ballot.0, cx.local.id());
    }

    /// Ends the waits for `key`, which the write-back of `from` has freed.
    pub(crate) fn pass_turn(&mut self, cx: &mut Context<P>, key: &Bytes, from: NodeId) {
        self.jobs.yielding.end(key, from);
        if let Some(queue) = self.jobs.get_mut(key).filter(|_| from != cx.config.node) {
            let turn_ms = cx.response_time.turn_ms(&cx.config);
            queue.turns.end_other(from, cx.now.elapsed_ms, turn_ms);
            queue.paused_until_ms = 0;
            queue.refusals = 0;
            self.start_waiting_jobs(cx, key);
        }
    }
}

impl<P: Policy> PendingReads<P> {
    /// Collects the promises for a ballot again, now that the key has the digest `live`.
    fn prepare_again(&mut self, cx: &mut Context<P>, read: u64, live: u128) {
        if let Some(mut pending) = self.remove(read) {
            pending.replies.clear();
            pending.refusals.clear();
            pending.queried_digest = live;
            let (_, query) = self.insert(pending);
            cx.send_to_peers(&query);
        }
    }
}
