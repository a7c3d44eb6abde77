//! Writes that have a name: a retry finds what became of them, and carries them out only if nothing did.
//!
//! An owner remembers the operations whose events it minted or was sent with a write, and those that it has
//! said it does not know. Nothing is carried out on the word of a quorum: the event of a write that was
//! never acknowledged may be with any one owner. So a retry begins the write only after every owner has said
//! that it does not know it, all of them while their view was this node's; having said so an owner does not
//! begin it either. Until then it is enough that one knows it.

use bytes::Bytes;
use crdt::{CausalContext, Dot, Knows as _};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Partition;
use super::pending_writes::Stand;
use super::writes::{Start, Waiting};
use crate::api::operation::OperationAnswer;
use crate::{NodeId, OperationId, Policy, RequestError, Verdict};

/// What an owner remembers of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Trace {
    /// Its event.
    Done(Dot),
    /// Another was told that it is not known here.
    Denied,
}

/// The operations that an owner remembers. Each is forgotten once so many others have come since.
#[derive(Debug)]
pub(super) struct Operations {
    limit: usize,
    /// What is remembered, and how many had come by then.
    by_id: BTreeMap<OperationId, (u64, Trace)>,
    /// The oldest first.
    order: BTreeSet<(u64, OperationId)>,
    /// How many have come, and one.
    next: u64,
    /// Since when this identity remembers, if it began by losing its data: what was before may be lost.
    since: Option<u64>,
}

impl Operations {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            by_id: BTreeMap::new(),
            order: BTreeSet::new(),
            next: 1,
            since: None,
        }
    }

    /// Whether any are remembered.
    pub(super) const fn is_kept(&self) -> bool {
        self.limit > 0
    }

    pub(super) fn trace(&self, id: OperationId) -> Option<Trace> {
        self.by_id.get(&id).map(|(_, trace)| *trace)
    }

    pub(super) fn event_of(&self, id: OperationId) -> Option<Dot> {
        match self.trace(id) {
            Some(Trace::Done(dot)) => Some(dot),
            _ => None,
        }
    }

    /// Whether what is not remembered here was not here. After a loss of data that is so again once as many
    /// operations have come as are remembered: any older one would be forgotten in any case.
    pub(super) fn vouches(&self) -> bool {
        self.since
            .is_none_or(|since| self.next - since >= self.limit as u64)
    }

    /// Since when this identity remembers.
    pub(super) const fn since(&self) -> Option<u64> {
        self.since
    }

    /// What was there before may be lost.
    pub(super) const fn begin_anew(&mut self) {
        self.since = Some(self.next);
    }

    /// All that are remembered, the oldest first.
    pub(super) fn all(&self) -> impl Iterator<Item = (OperationId, Trace)> + '_ {
        let ids = self.order.iter();
        ids.filter_map(|(_, id)| Some((*id, self.trace(*id)?)))
    }

    /// The place of an operation in the order, and what is remembered of it; as it is stored.
    pub(super) fn stored(&self, id: OperationId) -> Option<(u64, Trace)> {
        self.by_id.get(&id).copied()
    }

    /// Puts back what was stored.
    pub(super) fn restore(
        &mut self,
        stored: impl IntoIterator<Item = (OperationId, (u64, Trace))>,
        since: Option<u64>,
    ) {
        for (id, (place, trace)) in stored {
            self.by_id.insert(id, (place, trace));
            self.order.insert((place, id));
            self.next = self.next.max(place + 1);
        }
        self.since = since;
        self.next = self.next.max(since.unwrap_or(0));
    }

    /// Forgets an event that is lost for good: it was said, or is now to be said, that there is none.
    fn deny(&mut self, id: OperationId) {
        if let Some((_, held)) = self.by_id.get_mut(&id) {
            *held = Trace::Denied;
        }
    }

    /// Remembers what has come; returns the operations whose trace has changed, those forgotten among them. An
    /// operation has one event.
    fn note(&mut self, id: OperationId, trace: Trace) -> SmallVec<[OperationId; 2]> {
        self.put(self.next, id, trace)
    }

    /// The same of what has come to another owner, and after it so many others there. It takes the place of nothing that
    /// came here: of that nobody else may know.
    fn take_over(
        &mut self,
        id: OperationId,
        trace: Trace,
        later: usize,
    ) -> SmallVec<[OperationId; 2]> {
        self.put((self.next - 1).saturating_sub(later as u64), id, trace)
    }

    fn put(&mut self, place: u64, id: OperationId, trace: Trace) -> SmallVec<[OperationId; 2]> {
        let mut changed = SmallVec::new();
        if self.limit == 0 {
            return changed;
        }
        if let Some((_, held)) = self.by_id.get_mut(&id) {
            if matches!((*held, trace), (Trace::Denied, Trace::Done(_))) {
                *held = trace;
                changed.push(id);
            }
            return changed;
        }
        self.by_id.insert(id, (place, trace));
        self.order.insert((place, id));
        self.next = self.next.max(place + 1);
        changed.push(id);
        while let Some((place, oldest)) = self.order.first().copied()
            && self.next - place > self.limit as u64
        {
            self.order.pop_first();
            self.by_id.remove(&oldest);
            changed.push(oldest);
        }
        changed
    }
}

/// A write that others are asked about before it is carried out.
#[derive(Debug)]
pub(super) struct Retry<W> {
    pub(super) start: Start<W>,
    /// Its event, as owners have named it. One that another remembers may be lost for good, and not be the one.
    found: SmallVec<[Dot; 1]>,
    /// The owners that do not know it, and have said so since the view last changed.
    denied: BTreeSet<NodeId>,
}

impl<W> Retry<W> {
    pub(super) fn id(&self) -> Option<OperationId> {
        self.start.operation.map(|operation| operation.id)
    }

    /// The view has changed: what was said before may have been said by the dead, or by one that would still
    /// have listened to them.
    pub(super) fn ask_anew(&mut self) {
        self.denied.clear();
    }

    /// Takes note of an answer; `is_current` if its sender's view was this node's.
    pub(super) fn note(&mut self, from: NodeId, answer: OperationAnswer, is_current: bool) {
        match answer {
            OperationAnswer::Done(dot) if self.found.contains(&dot) => {}
            OperationAnswer::Done(dot) => self.found.push(dot),
            OperationAnswer::NotHere if is_current => {
                self.denied.insert(from);
            }
            OperationAnswer::NotHere | OperationAnswer::Forgotten => {}
        }
    }

    /// Why the retry has come to nothing.
    pub(super) fn failure(&self, owners: u32) -> RequestError {
        RequestError::OutcomeUnknown {
            denied: self.denied.len() + 1,
            owners: owners as usize,
        }
    }
}

impl<P: Policy> Partition<P> {
    pub(super) fn note_operation(&mut self, id: OperationId, dot: Dot) {
        self.forget_if_lost(id, dot);
        for id in self.operations.note(id, Trace::Done(dot)) {
            self.journal.note_operation(id);
        }
    }

    /// Makes room for the event of an operation, if another is remembered that is lost for good.
    fn forget_if_lost(&mut self, id: OperationId, dot: Dot) {
        if let Some(held) = self.operations.event_of(id)
            && held != dot
            && self.is_lost(held)
        {
            self.operations.deny(id);
        }
    }

    fn note_denied(&mut self, id: OperationId) {
        for id in self.operations.note(id, Trace::Denied) {
            self.journal.note_operation(id);
        }
    }

    /// Whether an event is lost for good: its writer is closed, and nobody has it. Names travel without their events
    /// (`take_operations`), so an owner may remember one that never came to anybody who lived on.
    fn is_lost(&self, dot: Dot) -> bool {
        let event: CausalContext = std::iter::once(dot).collect();
        !self.lost_of(&event).is_empty()
    }

    /// Whether an event has come here.
    fn has_come(&self, key: &Bytes, dot: Dot) -> bool {
        self.replica.knowledge().of_key(key).knows(dot) && !self.is_lost(dot)
    }

    /// The event that is remembered of an operation, unless it is lost for good. Then there is none: this node
    /// remembers that, and will not begin the operation without asking the others.
    fn event_of(&mut self, id: OperationId) -> Option<Dot> {
        let dot = self.operations.event_of(id)?;
        if self.is_lost(dot) {
            self.operations.deny(id);
            self.journal.note_operation(id);
            return None;
        }
        Some(dot)
    }

    /// Takes over what a source of a recovery remembers, the oldest first.
    pub(super) fn take_operations(&mut self, all: &[(OperationId, Option<Dot>)]) {
        for (later, (id, dot)) in all.iter().rev().enumerate() {
            let trace = dot.map_or(Trace::Denied, Trace::Done);
            if let Some(dot) = dot {
                self.forget_if_lost(*id, *dot);
            }
            for id in self.operations.take_over(*id, trace, later) {
                self.journal.note_operation(id);
            }
        }
    }

    /// The latest that are remembered here, for a node that recovers.
    pub(super) fn operations_to_show(&self) -> Vec<(OperationId, Option<Dot>)> {
        let over = self
            .operations
            .order
            .len()
            .saturating_sub(self.config.operation_memory);
        let latest = self.operations.all().skip(over);
        let latest = latest.map(|(id, trace)| match trace {
            Trace::Done(dot) => (id, Some(dot)),
            Trace::Denied => (id, None),
        });
        latest.collect()
    }

    /// Whether a write must not be minted now: it was carried out, or the others have to be asked first. Then
    /// this has been seen to.
    pub(super) fn is_done_or_asked_about(&mut self, start: &Start<P::Write>) -> bool {
        let Some(operation) = start.operation else {
            return false;
        };
        let event = self.event_of(operation.id);
        if let Some(dot) = event.filter(|dot| self.has_come(&start.key, *dot)) {
            self.complete_operation(start, dot);
            return true;
        }
        let is_unheard_of = self.operations.trace(operation.id).is_none();
        if event.is_none() && (start.is_cleared || (is_unheard_of && !operation.is_retry)) {
            return false;
        }
        self.note_denied(operation.id);
        self.counters.operations_asked_about += 1;
        self.ask_about(Box::new(Retry {
            start: Start {
                asked_behind: Some(self.replica.own_counter()),
                ..start.clone()
            },
            found: SmallVec::new(),
            denied: BTreeSet::new(),
        }));
        true
    }

    /// What to say of an operation that another owner is about to begin. Nothing, if this node is about to
    /// begin it itself and comes first; if it does not, it gives way.
    pub(super) fn answer_about(
        &mut self,
        from: NodeId,
        id: OperationId,
    ) -> Option<OperationAnswer> {
        if let Some(dot) = self.event_of(id) {
            return Some(OperationAnswer::Done(dot));
        }
        if self.is_asking_about(id) {
            if self.config.node < from {
                return None;
            }
            self.give_way(id);
        }
        self.note_denied(id);
        Some(match self.operations.vouches() {
            true => OperationAnswer::NotHere,
            false => OperationAnswer::Forgotten,
        })
    }

    /// Whether a retry can go on, with which event; `Some(None)` if it is to be carried out.
    pub(super) fn settled(&self, retry: &Retry<P::Write>) -> Option<Option<Dot>> {
        let id = retry.id()?;
        let own = self.operations.event_of(id);
        let mut found = own.into_iter().chain(retry.found.iter().copied());
        if let Some(dot) = found.find(|dot| self.has_come(&retry.start.key, *dot)) {
            return Some(Some(dot));
        }
        if own.is_some_and(|dot| !self.is_lost(dot)) {
            return None;
        }
        let all_deny = self.peers.all().all(|peer| retry.denied.contains(&peer));
        (all_deny && self.operations.vouches()).then_some(None)
    }

    /// Sees to it that as many owners know the event of an operation as its level asks for, and answers with
    /// it. Nothing is minted, also if something else has won over the event by now: whoever asks for the
    /// write again cannot tell whether that came before or after it.
    pub(super) fn complete_operation(&mut self, start: &Start<P::Write>, dot: Dot) {
        self.counters.operations_found += 1;
        let needed = self.owners_needed(start.level, self.config.write_quorum);
        if let Err(error) = self.check_reachable(needed) {
            return self.reply(start.request, Err(error));
        }
        if let Some(operation) = start.operation {
            self.note_operation(operation.id, dot);
        }
        let cell = self.replica.map().get(&start.key);
        let stand = match P::verdict(cell, dot) {
            // Or a later event of its writer. Who waits here has nothing minted again, so both count.
            Verdict::Holds(_) => Stand::Held,
            Verdict::Lost(_) => Stand::Lost,
        };
        let timestamp = cell.and_then(P::time_of).unwrap_or_default();
        let waiting = Waiting {
            dot,
            timestamp,
            needed,
            stand,
            is_placed: self.is_placed(start),
        };
        let listing = Arc::new(self.replica.list_known(start.key.clone()));
        self.wait_for_event(start, waiting, &listing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::partition::due::Due;
    use crate::protocol::partition::pace::Pace;
    use crate::{Config, Level, LwwWrite, Met, Now, Operation, RequestId};
    use crdt::{Closed, ReplicaId, Timestamp};

    const fn id(id: u128) -> OperationId {
        OperationId::new(id)
    }

    const fn done(counter: u64) -> Trace {
        Trace::Done(Dot::new(ReplicaId(1), counter))
    }

    #[test]
    fn who_has_lost_its_data_vouches_once_it_has_seen_as_many_new_names_as_it_remembers() {
        let mut operations = Operations::new(2);
        for n in 1..=3 {
            operations.note(id(n), done(1));
        }
        assert!(operations.vouches());
        operations.begin_anew();
        assert_eq!(operations.since(), Some(4));
        for (n, vouches) in [(3, false), (4, false), (5, true), (6, true)] {
            operations.note(id(n), done(1));
            assert_eq!(operations.vouches(), vouches, "{n}");
        }
        // A restart changes nothing of that.
        let mut restored = Operations::new(2);
        restored.restore([(id(4), (4, done(1)))], operations.since());
        assert!(!restored.vouches());
        restored.restore([(id(5), (5, done(1)))], operations.since());
        assert!(restored.vouches());
        let mut empty = Operations::new(2);
        empty.restore([], Some(4));
        assert!(!empty.vouches());
    }

    #[test]
    fn what_is_taken_over_takes_the_place_of_nothing_that_came_here() {
        let mut operations = Operations::new(2);
        for n in [8, 9, 1] {
            operations.note(id(n), done(1));
        }
        operations.begin_anew();
        for (n, later) in [(2, 0), (3, 1), (4, 0), (5, 2)] {
            operations.take_over(id(n), done(1), later);
        }
        let left = |operations: &Operations| operations.by_id.keys().copied().collect::<Vec<_>>();
        assert_eq!(left(&operations), [1, 2, 3, 4, 9].map(id), "5 is too old");
        assert!(!operations.vouches(), "nothing has come");
        operations.note(id(6), done(1));
        assert_eq!(left(&operations), [1, 2, 4, 6].map(id));
        operations.note(id(7), done(1));
        assert_eq!(left(&operations), [6, 7].map(id));
        assert!(operations.vouches());
    }

    #[test]
    fn an_operation_has_one_event_unless_that_is_lost() {
        let mut operations = Operations::new(2);
        assert_eq!(operations.note(id(1), done(1))[..], [id(1)]);
        assert!(operations.note(id(1), done(2)).is_empty());
        assert!(operations.note(id(1), Trace::Denied).is_empty());
        assert_eq!(operations.trace(id(1)), Some(done(1)));
        operations.deny(id(1));
        assert_eq!(operations.trace(id(1)), Some(Trace::Denied));
        assert_eq!(operations.note(id(1), done(2))[..], [id(1)]);
        assert_eq!(operations.trace(id(1)), Some(done(2)));
    }

    fn retry<W>(write: W) -> Retry<W> {
        let config = Config::new(NodeId(1), 3);
        let start = Start {
            request: RequestId(1),
            operation: None,
            is_cleared: false,
            key: Bytes::new(),
            write,
            context: None,
            level: Level::Quorum,
            met: Met::default(),
            above: Timestamp::default(),
            asked_behind: None,
            due: Due::new(0, &config, Pace::default(), None),
        };
        Retry {
            start,
            found: SmallVec::new(),
            denied: BTreeSet::new(),
        }
    }

    #[test]
    fn a_denial_under_another_view_is_none() {
        let mut retry = retry(());
        retry.note(NodeId(2), OperationAnswer::NotHere, false);
        retry.note(NodeId(2), OperationAnswer::Forgotten, true);
        assert!(retry.denied.is_empty());
        retry.note(NodeId(2), OperationAnswer::NotHere, true);
        assert!(retry.denied.contains(&NodeId(2)));
        let (denied, owners) = (2, 3);
        let unknown = RequestError::OutcomeUnknown { denied, owners };
        assert_eq!(retry.failure(3), unknown, "it does not know it either");
        let event = Dot::new(ReplicaId(1), 1);
        for _ in 0..2 {
            retry.note(NodeId(3), OperationAnswer::Done(event), false);
        }
        assert_eq!(retry.found[..], [event], "once");
    }

    fn partition() -> Partition {
        Partition::bootstrap(Config::new(NodeId(1), 3), 1, Now::default()).expect("valid")
    }

    #[test]
    fn an_event_takes_the_place_of_one_that_is_lost_and_of_no_other() {
        let [lives, dead] = [1, 2].map(|number| Dot::new(ReplicaId(number), 1));
        for (held, is_replaced) in [(lives, false), (dead, true)] {
            let mut partition = partition();
            let mut closed = Closed::default();
            closed.record(dead.replica, &CausalContext::default());
            partition.note_operation(id(1), held);
            partition.replica.note_closed(&closed);
            let event = Dot::new(ReplicaId(3), 1);
            partition.note_operation(id(1), event);
            let expected = if is_replaced { event } else { held };
            assert_eq!(partition.operations.event_of(id(1)), Some(expected));
        }
    }

    /// Whoever minted it may be silent, and still have it.
    #[test]
    fn a_retry_waits_for_an_event_that_is_remembered_and_has_not_come() {
        let mut partition = partition();
        let delete = LwwWrite {
            value: None,
            timestamp: None,
        };
        let mut retry = retry(delete);
        retry.start.operation = Some(Operation {
            id: id(1),
            is_retry: true,
        });
        for peer in [2, 3] {
            retry.note(NodeId(peer), OperationAnswer::NotHere, true);
        }
        assert_eq!(partition.settled(&retry), Some(None), "nobody knows of one");
        partition.note_operation(id(1), Dot::new(ReplicaId(9), 1));
        assert_eq!(partition.settled(&retry), None);
    }
}
