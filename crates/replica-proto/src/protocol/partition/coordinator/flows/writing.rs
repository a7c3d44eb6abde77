//! Writes and retries, from the request to the replicas' verdicts.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::{ReplicaId, Timestamp};

use super::super::attempt::{EventStatus, Objection};
use super::super::expiry::removes_expired;
use super::super::operations::Record;
use super::super::pending_reads::Purpose;
use super::super::pending_writes::Completed;
use super::super::reissuing::is_unseen;
use super::super::requests::{Job, NewWrite};
use super::super::responder::{ANY_FENCE, EARLIER_FENCE};
use super::super::retries::{Resolution, Retry, has_arrived};
use super::super::sessions;
use super::super::writes::{Writes, reply_written};
use super::Coordinator;
use crate::api::{Floor, Level, NodeId, OperationAnswer, OperationId, Policy, RequestError};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Role;

impl<P: Policy> Coordinator<P> {
    /// Starts a client's write, after a query phase if the local state does not suffice.
    ///
    /// The query phase either [orders](Writes::needs_query_phase) the write, or fetches events that
    /// the client has seen. Without those events, the write would become their sibling.
    pub(in super::super) fn prepare_write(
        &mut self,
        cx: &mut Context<P>,
        mut write: NewWrite<P::Write>,
        mut floor: Floor,
    ) {
        // A context replaces only events that are here. At level `One`, a write waits for other
        // replicas only if its session requires that.
        if let Some(read) = &write.context
            && !P::BY_TIME
            && write.level != Level::One
        {
            crdt::Lattice::join(&mut floor.context, read);
        }
        let queries = Writes::<P>::needs_query_phase(&write)
            || (write.level != Level::One && removes_expired(cx, &write.key));
        let waits = !P::BY_TIME
            && !floor.context.is_empty()
            && !sessions::is_satisfied(cx, &write.key, &floor);
        if !queries && !waits {
            return self.start_write(cx, &write);
        }
        if let Err(error) = sessions::check_nothing_lost(cx, &floor) {
            return cx.reply(write.request, Err(error));
        }
        cx.counters.session_waits += u64::from(waits);
        let needed = if queries {
            cx.config.read_quorum as usize
        } else {
            1
        };
        let key = write.key.clone();
        let met = write.met;
        let timer = write.timer;
        write.queried_after = Some(cx.local.replica().own_counter());
        let purpose = Purpose::Write(Box::new(write));
        self.query(cx, purpose, key, needed, (floor, met), timer);
    }

    /// Starts a write, unless its idempotency key shows that it may have been executed.
    pub(super) fn start_write(&mut self, cx: &mut Context<P>, write: &NewWrite<P::Write>) {
        if !self.intercept_retry(cx, write) {
            self.writes.start(cx, write);
        }
    }

    /// Handles a replica's acknowledgement of `dot`. `held` is `dot` or a later event of its
    /// writer.
    ///
    /// The replica may have received the later event from other peers, who do not pass on
    /// idempotency keys. A write with such a key therefore waits for its own acknowledgement.
    pub(crate) fn handle_acknowledged(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        held: Dot,
    ) {
        if held == dot || !self.writes.pending.has_operation_between(dot, held) {
            self.note_status(cx, from, held, EventStatus::Held);
        }
        if held != dot {
            self.note_status(cx, from, dot, EventStatus::Replaced);
        }
    }

    /// Handles a replica's report that `dot` has lost to a write with a timestamp up to `time`.
    ///
    /// The report counts for the writes that may lose. Of the others, the latest is reissued with a
    /// timestamp above `time`.
    pub(crate) fn handle_superseded(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        time: Timestamp,
    ) {
        if let Some((_, attempt)) = self.writes.pending.attempt_mut(dot) {
            attempt.lost_to = attempt.lost_to.max(Some(time));
        }
        self.note_status(cx, from, dot, EventStatus::Lost);
    }

    /// Handles a replica's report that `dot` may be below its `fence`.
    pub(crate) fn handle_fenced(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        (fence, time): (Timestamp, Timestamp),
    ) {
        let Some((key, attempt)) = self.writes.pending.attempt_mut(dot) else {
            return;
        };
        if attempt.time > fence {
            return self.handle_superseded(cx, from, dot, time);
        }
        attempt.lost_to = attempt.lost_to.max(Some(time));
        let objection = match fence {
            ANY_FENCE => Objection::Doubt,
            EARLIER_FENCE => Objection::Excluded,
            _ => Objection::Skipped,
        };
        attempt.object(from, objection);
        let completed = self.writes.pending.take_completed(key.clone(), dot);
        self.reply_completed(cx, completed);
        self.review_writes(cx, &key, dot.replica);
    }

    fn note_status(&mut self, cx: &mut Context<P>, from: ReplicaId, dot: Dot, status: EventStatus) {
        // A leaver counts itself, but is in no write quorum.
        let is_leaver = cx.members.has_role(Role::Leaver);
        let intersecting = cx.config.owners_that_meet_writes() + usize::from(is_leaver);
        let completed = self
            .writes
            .pending
            .note_status((from, status), dot, intersecting);
        let contested = completed.as_ref().filter(|it| it.is_contested);
        let contested = contested.map(|it| it.key.clone());
        self.reply_completed(cx, completed);
        if let Some(key) = contested {
            self.review_writes(cx, &key, dot.replica);
        }
    }

    pub(super) fn reply_completed(
        &mut self,
        cx: &mut Context<P>,
        completed: Option<Completed<P::Write>>,
    ) {
        let Some(mut completed) = completed else {
            return;
        };
        for (request, acknowledged) in completed.requests.iter_mut().zip(completed.counts) {
            request.took_effect &= !(request.has_no_effect_if_lost && completed.has_lost);
            request.timer.record_completion(cx);
            let held = cx.local.time_of(&completed.key).max(request.timestamp);
            reply_written(cx, &completed.key, request, held, acknowledged);
        }
        self.advance(cx, &completed.key);
    }

    /// Decides on the writes that wait for the newest event of `writer`, if a replica has not
    /// confirmed that event.
    ///
    /// A write that has to win is reissued, and an operation that has read the key is repeated
    /// atomically. Any other write fails once too few replicas remain.
    pub(super) fn review_writes(&mut self, cx: &mut Context<P>, key: &Bytes, writer: ReplicaId) {
        let newest = self.writes.pending.newest_of(key, writer);
        let Some((dot, Some(time))) = newest.map(|attempt| (attempt.dot, attempt.lost_to)) else {
            return;
        };
        if P::OFFERS_ATOMIC {
            // A replica remembers a ballot only for as long as a write can be pending.
            self.writes.fail_expired(cx, key);
        }
        if self.writes.reissue(cx, dot, time) {
            return self.advance(cx, key);
        }
        let may_repeat = |attempt: &_| is_unseen(cx, key, attempt, false);
        let stopped = self
            .writes
            .pending
            .take_fenced(dot, cx.reachable_replicas(), may_repeat);
        for request in stopped.into_iter().rev() {
            match request.fallback {
                Some(job) => self.jobs.push_front(key, *job),
                None => cx.reply(request.id, Err(RequestError::Preempted)),
            }
        }
        if self.writes.is_in_doubt(cx, key) {
            self.look_up_atomically(cx, key);
        }
        self.advance(cx, key);
    }

    /// Replaces the pending writes of `key` with atomic operations that look for their events. A
    /// write succeeds if its event is still the latest. Otherwise its outcome is unknown.
    fn look_up_atomically(&mut self, cx: &mut Context<P>, key: &Bytes) {
        for (request, _) in self.writes.pending.remove(key, |_| true).into_iter().rev() {
            match request.operation {
                // A round would not tell the replicas of the idempotency key.
                Some(_) => cx.reply(request.id, Err(RequestError::Preempted)),
                None => self.jobs.push_front(key, Job::of_doubted(request)),
            }
        }
    }

    /// Handles a write that must not be issued now, and returns whether `write` is one.
    ///
    /// Such a write was already executed, or the other replicas must be asked first.
    fn intercept_retry(&mut self, cx: &mut Context<P>, write: &NewWrite<P::Write>) -> bool {
        let Some(operation) = write.operation else {
            return false;
        };
        let event = self.writes.operations.surviving_event(cx, operation.id);
        if let Some(dot) = event.filter(|dot| has_arrived(cx, &write.key, *dot)) {
            self.writes.complete_executed(cx, write, dot);
            return true;
        }
        let is_first_attempt =
            self.writes.operations.get(operation.id).is_none() && !operation.is_retry;
        if event.is_none() && (write.is_cleared || is_first_attempt) {
            return false;
        }
        self.writes
            .operations
            .record(operation.id, Record::NotExecuted);
        cx.counters.operations_asked_about += 1;
        let retry = Retry::new(NewWrite {
            queried_after: Some(cx.local.replica().own_counter()),
            ..write.clone()
        });
        let purpose = Purpose::Retry(Box::new(retry));
        let session = (Floor::default(), write.met);
        self.query(cx, purpose, write.key.clone(), 1, session, write.timer);
        true
    }

    /// Returns this node's report on an operation that the replica `from` is about to execute.
    ///
    /// If this node is about to execute the same operation, the lower node ID goes first. This node
    /// then either reports nothing or aborts its own attempt.
    pub(super) fn report_operation(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        id: OperationId,
    ) -> Option<OperationAnswer> {
        if let Some(dot) = self.writes.operations.surviving_event(cx, id) {
            return Some(OperationAnswer::Done(dot));
        }
        let own_attempts = self.reads.select(|read| read.operation() == Some(id));
        if !own_attempts.is_empty() && cx.config.node < from {
            return None;
        }
        self.abort_reads(cx, &own_attempts);
        self.writes.operations.record(id, Record::NotExecuted);
        Some(if self.writes.operations.is_authoritative() {
            OperationAnswer::NotHere
        } else {
            OperationAnswer::Forgotten
        })
    }

    /// Completes or executes a retried write, if the reports show which is right.
    pub(super) fn finish_retry(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(Purpose::Retry(retry)) = self.reads.purpose(read) else {
            return;
        };
        let Some(resolution) = self.writes.operations.resolve(cx, retry) else {
            return;
        };
        let Some(Purpose::Retry(retry)) = self.reads.remove(read).and_then(|p| p.purpose) else {
            return;
        };
        let mut write = retry.write;
        match resolution {
            Resolution::Executed(dot) => self.writes.complete_executed(cx, &write, dot),
            Resolution::NotExecuted => {
                cx.counters.operations_begun += 1;
                write.is_cleared = true;
                self.start_write(cx, &write);
            }
        }
    }
}
