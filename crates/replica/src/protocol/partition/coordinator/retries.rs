//! Writes with an idempotency key. A retry executes the write only if no earlier attempt did.
//!
//! A replica remembers the operations whose events it issued or received in a write, and those that
//! it has reported as not executed. A quorum cannot prove that a write was not executed, because
//! the event of an unacknowledged write may be at any single replica. So a retry executes the write
//! only after every replica has reported it as not executed, each under this node's current view. A
//! replica that has made this report does not execute the write either. One replica that knows the
//! event is enough to complete the retry.

use bytes::Bytes;
use crdt::{CausalContext, Dot, Knows as _};
use smallvec::SmallVec;
use std::collections::BTreeSet;

use super::operations::Record;
use super::pending_reads::Purpose;
use super::{Context, Coordinator, NewWrite};
use crate::{Floor, NodeId, OperationAnswer, OperationId, Policy, RequestError};

/// A write that waits for the other replicas to report whether it was executed.
#[derive(Debug)]
pub(super) struct Retry<W> {
    pub(super) write: NewWrite<W>,
    /// The events that replicas have reported. There can be several, because one may be lost.
    found: SmallVec<[Dot; 1]>,
    /// The replicas that have reported the write as not executed since the view last changed.
    not_executed: BTreeSet<NodeId>,
}

/// What the earlier attempts of a retried write have done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resolution {
    Executed(Dot),
    NotExecuted,
}

impl<W> Retry<W> {
    fn new(write: NewWrite<W>) -> Self {
        Self {
            write,
            found: SmallVec::new(),
            not_executed: BTreeSet::new(),
        }
    }

    pub(super) fn id(&self) -> Option<OperationId> {
        self.write.operation_id()
    }

    /// Returns the error for a retry that could not be resolved.
    pub(super) fn failure(&self, replicas: u32) -> RequestError {
        RequestError::OutcomeUnknown {
            denied: self.not_executed.len() + 1,
            owners: replicas as usize,
        }
    }

    /// Forgets the "not executed" reports after a change of the view.
    ///
    /// Their sender may now be fenced, or may still have accepted writes from a fenced incarnation.
    pub(super) fn forget_reports(&mut self) {
        self.not_executed.clear();
    }

    /// Records a replica's report. `is_current` says whether its view equalled this node's.
    pub(super) fn note(&mut self, from: NodeId, answer: OperationAnswer, is_current: bool) {
        match answer {
            OperationAnswer::Done(dot) if self.found.contains(&dot) => {}
            OperationAnswer::Done(dot) => self.found.push(dot),
            OperationAnswer::NotHere if is_current => {
                self.not_executed.insert(from);
            }
            OperationAnswer::NotHere | OperationAnswer::Forgotten => {}
        }
    }
}

impl<P: Policy> Coordinator<P> {
    /// Records that the operation `id` was executed as the event `dot`.
    pub(crate) fn record_operation(&mut self, cx: &Context<P>, id: OperationId, dot: Dot) {
        self.forget_other_lost_event(cx, id, dot);
        self.operations.record(id, Record::Done(dot));
    }

    /// Imports the operations that a source of a recovery remembers, given oldest first.
    pub(crate) fn import_operations(
        &mut self,
        cx: &Context<P>,
        all: &[(OperationId, Option<Dot>)],
    ) {
        for (later, &(id, dot)) in all.iter().rev().enumerate() {
            if let Some(dot) = dot {
                self.forget_other_lost_event(cx, id, dot);
            }
            let record = dot.map_or(Record::NotExecuted, Record::Done);
            self.operations.import(id, record, later);
        }
    }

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
        let event = self.surviving_event(cx, operation.id);
        if let Some(dot) = event.filter(|dot| has_arrived(cx, &write.key, *dot)) {
            self.complete_executed(cx, write, dot);
            return true;
        }
        let is_first_attempt = self.operations.get(operation.id).is_none() && !operation.is_retry;
        if event.is_none() && (write.is_cleared || is_first_attempt) {
            return false;
        }
        self.operations.record(operation.id, Record::NotExecuted);
        cx.counters.operations_asked_about += 1;
        let retry = Retry::new(NewWrite {
            queried_after: Some(cx.local.replica().own_counter()),
            ..write.clone()
        });
        let (purpose, key) = (Purpose::Retry(Box::new(retry)), write.key.clone());
        let session = (Floor::default(), write.met);
        self.query(cx, purpose, key, 1, session, write.timer);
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
        if let Some(dot) = self.surviving_event(cx, id) {
            return Some(OperationAnswer::Done(dot));
        }
        let own_attempts = self.reads.select(|read| read.operation() == Some(id));
        if !own_attempts.is_empty() && cx.config.node < from {
            return None;
        }
        self.abort_reads(cx, &own_attempts);
        self.operations.record(id, Record::NotExecuted);
        Some(match self.operations.is_authoritative() {
            true => OperationAnswer::NotHere,
            false => OperationAnswer::Forgotten,
        })
    }

    /// Completes or executes a retried write, if the reports show which is right.
    pub(super) fn finish_retry(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(Purpose::Retry(retry)) = self.reads.purpose(read) else {
            return;
        };
        let Some(resolution) = self.resolve(cx, retry) else {
            return;
        };
        let Some(Purpose::Retry(retry)) = self.reads.remove(read).and_then(|p| p.purpose) else {
            return;
        };
        let mut write = retry.write;
        match resolution {
            Resolution::Executed(dot) => self.complete_executed(cx, &write, dot),
            Resolution::NotExecuted => {
                cx.counters.operations_begun += 1;
                write.is_cleared = true;
                self.start_write(cx, &write);
            }
        }
    }

    fn resolve(&self, cx: &Context<P>, retry: &Retry<P::Write>) -> Option<Resolution> {
        let own = self.operations.event_of(retry.id()?);
        let mut found = own.into_iter().chain(retry.found.iter().copied());
        if let Some(dot) = found.find(|dot| has_arrived(cx, &retry.write.key, *dot)) {
            return Some(Resolution::Executed(dot));
        }
        if own.is_some_and(|dot| !is_lost(cx, dot)) {
            return None;
        }
        let all_agree = cx.peers().all().all(|n| retry.not_executed.contains(&n));
        (all_agree && self.operations.is_authoritative()).then_some(Resolution::NotExecuted)
    }

    /// Returns the remembered event of an operation.
    ///
    /// If that event is permanently lost, the operation is marked as not executed instead.
    fn surviving_event(&mut self, cx: &Context<P>, id: OperationId) -> Option<Dot> {
        let dot = self.operations.event_of(id)?;
        if is_lost(cx, dot) {
            self.operations.forget_event(id);
            return None;
        }
        Some(dot)
    }

    /// Makes room for `dot` if the operation is remembered with another event that is lost.
    fn forget_other_lost_event(&mut self, cx: &Context<P>, id: OperationId, dot: Dot) {
        let held = self.operations.event_of(id);
        if held.is_some_and(|held| held != dot && is_lost(cx, held)) {
            self.operations.forget_event(id);
        }
    }
}

/// Returns whether an event is permanently lost.
///
/// A recovery imports operations without their events. So a replica may remember an event that no
/// surviving replica ever received.
fn is_lost<P: Policy>(cx: &Context<P>, dot: Dot) -> bool {
    let event: CausalContext = std::iter::once(dot).collect();
    !cx.lost_of(&event).is_empty()
}

fn has_arrived<P: Policy>(cx: &Context<P>, key: &Bytes, dot: Dot) -> bool {
    cx.local.knowledge().of_key(key).knows(dot) && !is_lost(cx, dot)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Lww, LwwWrite, Now, Operation};
    use crdt::{Closed, ReplicaId};

    const ID: OperationId = OperationId::new(1);

    fn node() -> (Coordinator<Lww>, Context<Lww>) {
        let cx = Context::new(Config::new(NodeId(1), 3), 1, Now::default());
        (Coordinator::new(&cx.config, 1), cx)
    }

    fn retry() -> Retry<LwwWrite> {
        let (coordinator, cx) = node();
        let delete = LwwWrite {
            value: None,
            timestamp: None,
        };
        Retry::new(NewWrite {
            operation: Some(Operation {
                id: ID,
                is_retry: true,
            }),
            ..NewWrite::unawaited(Bytes::new(), delete, coordinator.start_timer(&cx, None))
        })
    }

    #[test]
    fn not_executed_report_counts_only_under_the_current_view() {
        let mut retry = retry();
        retry.note(NodeId(2), OperationAnswer::NotHere, false);
        retry.note(NodeId(2), OperationAnswer::Forgotten, true);
        assert!(retry.not_executed.is_empty());
        retry.note(NodeId(2), OperationAnswer::NotHere, true);
        assert!(retry.not_executed.contains(&NodeId(2)));
        let (denied, owners) = (2, 3);
        let unknown = RequestError::OutcomeUnknown { denied, owners };
        assert_eq!(retry.failure(3), unknown, "this node counts too");
        let event = Dot::new(ReplicaId(1), 1);
        for _ in 0..2 {
            retry.note(NodeId(3), OperationAnswer::Done(event), false);
        }
        assert_eq!(retry.found[..], [event], "once");
    }

    #[test]
    fn new_event_replaces_a_remembered_event_only_if_that_is_lost() {
        let [surviving, lost] = [1, 2].map(|number| Dot::new(ReplicaId(number), 1));
        for (held, is_replaced) in [(surviving, false), (lost, true)] {
            let (mut coordinator, mut cx) = node();
            let mut closed = Closed::default();
            closed.record(lost.replica, &CausalContext::default());
            coordinator.record_operation(&cx, ID, held);
            cx.local.merge_closed(&closed);
            let event = Dot::new(ReplicaId(3), 1);
            coordinator.record_operation(&cx, ID, event);
            let expected = if is_replaced { event } else { held };
            assert_eq!(coordinator.operations.event_of(ID), Some(expected));
        }
    }

    /// The node that issued the event may be silent and still have it.
    #[test]
    fn retry_waits_for_a_remembered_event_that_has_not_arrived() {
        let (mut coordinator, cx) = node();
        let mut retry = retry();
        for peer in [2, 3] {
            retry.note(NodeId(peer), OperationAnswer::NotHere, true);
        }
        let resolution = coordinator.resolve(&cx, &retry);
        assert_eq!(resolution, Some(Resolution::NotExecuted));
        coordinator.record_operation(&cx, ID, Dot::new(ReplicaId(9), 1));
        assert_eq!(coordinator.resolve(&cx, &retry), None);
    }
}
