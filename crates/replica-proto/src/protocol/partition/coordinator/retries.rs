//! Writes with an idempotency key. A retry executes the write only if no earlier attempt did.
//!
//! A replica remembers the operations whose events it issued or received in a write, and those that
//! it has reported as not executed. A quorum cannot prove that a write was not executed, because
//! the event of an unacknowledged write may be at any single replica. So a retry executes the write
//! only after every replica has reported it as not executed, each under this node's current view. A
//! replica that has made this report does not execute the write either. One replica that knows the
//! event is enough to complete the retry.

use crdt::Timestamp;
use crdt::causal::{Dot, DotStore as _};

use super::limits::{check_reachable, replicas_needed};
use super::state::{
    Attempt, Coordinator, EventStatus, NewWrite, PendingWrite, Purpose, Record, Resolution, Retry,
    Writes, has_arrived,
};
use super::verdicts::confirms_cell;
use super::write::reply_written;
use crate::api::{Floor, NodeId, OperationAnswer, OperationId, Policy, RequestError, Verdict};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::Update;

impl<P: Policy> Coordinator<P> {
    /// Handles a write that must not be issued now, and returns whether `write` is one.
    ///
    /// Such a write was already executed, or the other replicas must be asked first.
    pub(super) fn intercept_retry(
        &mut self,
        cx: &mut Context<P>,
        write: &NewWrite<P::Write>,
    ) -> bool {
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

impl<P: Policy> Writes<P> {
    /// Completes a write that was already executed as `dot`, once enough replicas know that event.
    ///
    /// Nothing is issued, even if another write has won over the event since. A client that retries
    /// cannot tell whether the other write came before or after its own.
    fn complete_executed(&mut self, cx: &mut Context<P>, write: &NewWrite<P::Write>, dot: Dot) {
        cx.counters.operations_found += 1;
        let needed = replicas_needed(&cx.config, write.level, cx.config.write_quorum);
        if let Err(error) = check_reachable(cx, needed) {
            return cx.reply(write.request, Err(error));
        }
        if let Some(id) = write.operation_id() {
            self.operations.record_event(cx, id, dot);
        }
        let cell = cx.local.cell(&write.key);
        let is_confirmed =
            |cell: &P::Cell| cell.is_live(dot) && confirms_cell(cx, &write.key, cell);
        let has_fence = needed > 1 && cx.fences.bound(&write.key) > Timestamp::default();
        if has_fence && !cell.is_some_and(is_confirmed) {
            return cx.reply(write.request, Err(RequestError::Preempted));
        }
        let status = match P::verdict(cell, dot) {
            // This includes a later event of the same writer. Nothing is reissued, so both count.
            Verdict::Holds(_) => EventStatus::Held,
            Verdict::Lost(_) => EventStatus::Lost,
        };
        let is_ordered = Self::is_ordered(&cx.config, write);
        let request = PendingWrite {
            id: write.request,
            dot,
            first_counter: None,
            timestamp: cell.and_then(P::time_of).unwrap_or_default(),
            needed,
            took_effect: is_ordered || status != EventStatus::Lost,
            reissue: None,
            has_no_effect_if_lost: P::BY_TIME && !is_ordered,
            operation: write.operation_id(),
            executed: None,
            fallback: None,
            met: write.met,
            timer: write.timer,
        };
        if needed == 1 {
            return reply_written(cx, &write.key, &request, request.timestamp, 1);
        }
        let attempt = Attempt::new(dot, (cx.local.id(), status), None);
        self.pending.insert(&write.key, request, attempt);
        let update = Update::whole(cx.local.replica().list_known(write.key.clone()));
        self.send_pending(cx, dot, &update);
    }
}
