//! The reports that a retried write collects, and what they prove.

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot, Knows as _};
use smallvec::SmallVec;
use std::collections::BTreeSet;

use super::operations::{Operations, Record};
use super::requests::NewWrite;
use crate::api::{NodeId, OperationAnswer, OperationId, Policy, RequestError};
use crate::protocol::partition::context::Context;

/// A write that waits for the other replicas to report whether it was executed.
#[derive(Debug)]
pub(crate) struct Retry<W> {
    pub(crate) write: NewWrite<W>,
    /// The events that replicas have reported. There can be several, because one may be lost.
    found: SmallVec<[Dot; 1]>,
    /// The replicas that have reported the write as not executed since the view last changed.
    not_executed: BTreeSet<NodeId>,
}

/// What the earlier attempts of a retried write have done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resolution {
    Executed(Dot),
    NotExecuted,
}

impl<W> Retry<W> {
    pub(crate) fn new(write: NewWrite<W>) -> Self {
        Self {
            write,
            found: SmallVec::new(),
            not_executed: BTreeSet::new(),
        }
    }

    /// Returns the error for a retry that could not be resolved.
    pub(crate) fn failure(&self, replicas: u32) -> RequestError {
        RequestError::OutcomeUnknown {
            denied: self.not_executed.len() + 1,
            owners: replicas as usize,
        }
    }

    /// Forgets the "not executed" reports after a change of the view.
    ///
    /// Their sender may now be fenced, or may still have accepted writes from a fenced incarnation.
    pub(crate) fn forget_reports(&mut self) {
        self.not_executed.clear();
    }

    /// Records a replica's report. `is_current` says whether its view equalled this node's.
    pub(crate) fn note(&mut self, from: NodeId, answer: OperationAnswer, is_current: bool) {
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

impl Operations {
    /// Records that the operation `id` was executed as the event `dot`.
    pub(crate) fn record_event<P: Policy>(&mut self, cx: &Context<P>, id: OperationId, dot: Dot) {
        self.forget_other_lost_event(cx, id, dot);
        self.record(id, Record::Done(dot));
    }

    /// Imports the operations that a source of a recovery remembers, given oldest first.
    pub(crate) fn import_all<P: Policy>(
        &mut self,
        cx: &Context<P>,
        all: &[(OperationId, Option<Dot>)],
    ) {
        for (later, &(id, dot)) in all.iter().rev().enumerate() {
            if let Some(dot) = dot {
                self.forget_other_lost_event(cx, id, dot);
            }
            let record = dot.map_or(Record::NotExecuted, Record::Done);
            self.import(id, record, later);
        }
    }

    pub(crate) fn resolve<P: Policy>(
        &self,
        cx: &Context<P>,
        retry: &Retry<P::Write>,
    ) -> Option<Resolution> {
        let own = self.event_of(retry.write.operation_id()?);
        let mut found = own.into_iter().chain(retry.found.iter().copied());
        if let Some(dot) = found.find(|dot| has_arrived(cx, &retry.write.key, *dot)) {
            return Some(Resolution::Executed(dot));
        }
        if own.is_some_and(|dot| !is_lost(cx, dot)) {
            return None;
        }
        let all_agree = cx.peers().all().all(|n| retry.not_executed.contains(&n));
        (all_agree && self.is_authoritative()).then_some(Resolution::NotExecuted)
    }

    /// Returns the remembered event of an operation.
    ///
    /// If that event is permanently lost, the operation is marked as not executed instead.
    pub(crate) fn surviving_event<P: Policy>(
        &mut self,
        cx: &Context<P>,
        id: OperationId,
    ) -> Option<Dot> {
        let dot = self.event_of(id)?;
        if is_lost(cx, dot) {
            self.forget_event(id);
            return None;
        }
        Some(dot)
    }

    /// Makes room for `dot` if the operation is remembered with another event that is lost.
    fn forget_other_lost_event<P: Policy>(&mut self, cx: &Context<P>, id: OperationId, dot: Dot) {
        let held = self.event_of(id);
        if held.is_some_and(|held| held != dot && is_lost(cx, held)) {
            self.forget_event(id);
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

pub(crate) fn has_arrived<P: Policy>(cx: &Context<P>, key: &Bytes, dot: Dot) -> bool {
    cx.local.knowledge().of_key(key).knows(dot) && !is_lost(cx, dot)
}

#[cfg(test)]
mod tests {
    use super::super::timer::Timer;
    use super::*;
    use crate::api::{Config, Lww, LwwWrite, Operation};
    use crate::protocol::Now;
    use crdt::ReplicaId;
    use crdt::store::Closed;

    const ID: OperationId = OperationId::new(1);

    fn node() -> (Operations, Context<Lww>) {
        let cx = Context::new(Config::new(NodeId(1), 3), 1, Now::default());
        (Operations::new(cx.config.operation_memory, false), cx)
    }

    fn retry() -> Retry<LwwWrite> {
        let (_, cx) = node();
        let delete = LwwWrite {
            value: None,
            timestamp: None,
        };
        Retry::new(NewWrite {
            operation: Some(Operation {
                id: ID,
                is_retry: true,
            }),
            ..NewWrite::new(Bytes::new(), delete, Timer::new(&cx, None))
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
        let denied = 2;
        let owners = 3;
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
            let (mut operations, mut cx) = node();
            let mut closed = Closed::default();
            closed.record(lost.replica, &CausalContext::default());
            operations.record_event(&cx, ID, held);
            cx.local.merge_closed(&closed);
            let event = Dot::new(ReplicaId(3), 1);
            operations.record_event(&cx, ID, event);
            let expected = if is_replaced { event } else { held };
            assert_eq!(operations.event_of(ID), Some(expected));
        }
    }

    /// The node that issued the event may be silent and still have it.
    #[test]
    fn retry_waits_for_a_remembered_event_that_has_not_arrived() {
        let (mut operations, cx) = node();
        let mut retry = retry();
        for peer in [2, 3] {
            retry.note(NodeId(peer), OperationAnswer::NotHere, true);
        }
        let resolution = operations.resolve(&cx, &retry);
        assert_eq!(resolution, Some(Resolution::NotExecuted));
        operations.record_event(&cx, ID, Dot::new(ReplicaId(9), 1));
        assert_eq!(operations.resolve(&cx, &retry), None);
    }
}
