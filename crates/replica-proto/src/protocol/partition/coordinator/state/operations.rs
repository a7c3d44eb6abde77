//! The table of the idempotency keys (operation IDs) that a replica remembers.

use crdt::causal::Dot;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use crate::api::OperationId;

/// What a replica remembers of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Record {
    /// The operation was executed as this event.
    Done(Dot),
    /// This replica has reported the operation as not executed. It will not execute the operation
    /// without asking the other replicas.
    NotExecuted,
}

/// The stored form of an operation: its position in the order of arrival, and its record.
pub(crate) type StoredOperation = (u64, Record);

/// The most recent operations. Each is forgotten once `limit` others have arrived after it.
#[derive(Debug)]
pub(crate) struct Operations {
    limit: usize,
    by_id: BTreeMap<OperationId, StoredOperation>,
    /// The positions and IDs, oldest first.
    order: BTreeSet<(u64, OperationId)>,
    /// The position of the next operation. Starts at 1.
    next: u64,
    /// The value of `next` at the node's last loss of data. Earlier operations may be missing.
    since: Option<u64>,
    /// The operations that changed since the last batch. `None` if the node is not durable.
    unsaved: Option<BTreeSet<OperationId>>,
}

impl Operations {
    pub(crate) fn new(limit: usize, is_durable: bool) -> Self {
        Self {
            limit,
            by_id: BTreeMap::new(),
            order: BTreeSet::new(),
            next: 1,
            since: None,
            unsaved: is_durable.then(BTreeSet::new),
        }
    }

    pub(crate) const fn is_enabled(&self) -> bool {
        self.limit > 0
    }

    pub(crate) fn get(&self, id: OperationId) -> Option<Record> {
        self.stored(id).map(|(_, record)| record)
    }

    pub(crate) fn event_of(&self, id: OperationId) -> Option<Dot> {
        match self.get(id) {
            Some(Record::Done(dot)) => Some(dot),
            _ => None,
        }
    }

    /// Returns whether a missing record proves that the operation did not arrive here.
    ///
    /// After a loss of data, that holds again once `limit` operations have arrived, because any
    /// older one would be forgotten anyway.
    pub(crate) fn is_authoritative(&self) -> bool {
        self.since
            .is_none_or(|since| self.next - since >= self.limit as u64)
    }

    pub(crate) const fn since(&self) -> Option<u64> {
        self.since
    }

    pub(crate) fn stored(&self, id: OperationId) -> Option<StoredOperation> {
        self.by_id.get(&id).copied()
    }

    /// Returns the `count` latest operations with their events, oldest first.
    pub(crate) fn latest(&self, count: usize) -> Vec<(OperationId, Option<Dot>)> {
        let skipped = self.order.len().saturating_sub(count);
        let latest = self.order.iter().skip(skipped);
        latest.map(|(_, id)| (*id, self.event_of(*id))).collect()
    }

    /// Records that the node has lost its data, so the operations until now may be missing.
    pub(crate) const fn note_data_loss(&mut self) {
        self.since = Some(self.next);
    }

    pub(crate) fn restore(
        &mut self,
        stored: impl IntoIterator<Item = (OperationId, StoredOperation)>,
        since: Option<u64>,
    ) {
        for (id, (position, record)) in stored {
            self.insert(position, id, record);
        }
        self.since = since;
        self.next = self.next.max(since.unwrap_or(0));
    }

    /// Takes the operations that were added, changed or forgotten since the previous call.
    pub(crate) fn take_unsaved(&mut self) -> BTreeSet<OperationId> {
        self.unsaved
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// Records an operation that has arrived at this node.
    pub(crate) fn record(&mut self, id: OperationId, record: Record) {
        self.put(self.next, id, record);
    }

    /// Records an operation from another replica, where `later` others have arrived after it.
    ///
    /// This never evicts an operation that arrived here, because no other replica may know that
    /// one.
    pub(crate) fn import(&mut self, id: OperationId, record: Record, later: usize) {
        self.put((self.next - 1).saturating_sub(later as u64), id, record);
    }

    /// Marks an operation as not executed, because its event is permanently lost.
    pub(crate) fn forget_event(&mut self, id: OperationId) {
        if let Some((_, record)) = self.by_id.get_mut(&id) {
            *record = Record::NotExecuted;
            self.note_unsaved(id);
        }
    }

    /// Adds a record. An operation has one event, so only `NotExecuted` is ever replaced.
    fn put(&mut self, position: u64, id: OperationId, record: Record) {
        if !self.is_enabled() {
            return;
        }
        if let Some((_, held)) = self.by_id.get_mut(&id) {
            if matches!((*held, record), (Record::NotExecuted, Record::Done(_))) {
                *held = record;
                self.note_unsaved(id);
            }
            return;
        }
        self.insert(position, id, record);
        self.note_unsaved(id);
        while let Some((position, oldest)) = self.order.first().copied()
            && self.next - position > self.limit as u64
        {
            self.order.pop_first();
            self.by_id.remove(&oldest);
            self.note_unsaved(oldest);
        }
    }

    fn insert(&mut self, position: u64, id: OperationId, record: Record) {
        self.by_id.insert(id, (position, record));
        self.order.insert((position, id));
        self.next = self.next.max(position + 1);
    }

    fn note_unsaved(&mut self, id: OperationId) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.insert(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::ReplicaId;

    const fn id(id: u128) -> OperationId {
        OperationId::new(id)
    }

    const fn done(counter: u64) -> Record {
        Record::Done(Dot::new(ReplicaId(1), counter))
    }

    #[test]
    fn table_is_authoritative_after_a_data_loss_once_it_is_full_of_new_operations() {
        let mut operations = Operations::new(2, false);
        for n in 1..=3 {
            operations.record(id(n), done(1));
        }
        assert!(operations.is_authoritative());
        operations.note_data_loss();
        assert_eq!(operations.since(), Some(4));
        for (n, expected) in [(3, false), (4, false), (5, true), (6, true)] {
            operations.record(id(n), done(1));
            assert_eq!(operations.is_authoritative(), expected, "{n}");
        }
        // The same holds across a restart.
        let mut restored = Operations::new(2, false);
        restored.restore([(id(4), (4, done(1)))], operations.since());
        assert!(!restored.is_authoritative());
        restored.restore([(id(5), (5, done(1)))], operations.since());
        assert!(restored.is_authoritative());
        let mut empty = Operations::new(2, false);
        empty.restore([], Some(4));
        assert!(!empty.is_authoritative());
    }

    #[test]
    fn imported_operations_evict_no_operation_that_arrived_here() {
        let mut operations = Operations::new(2, false);
        for n in [8, 9, 1] {
            operations.record(id(n), done(1));
        }
        operations.note_data_loss();
        for (n, later) in [(2, 0), (3, 1), (4, 0), (5, 2)] {
            operations.import(id(n), done(1), later);
        }
        let left = |operations: &Operations| operations.by_id.keys().copied().collect::<Vec<_>>();
        assert_eq!(left(&operations), [1, 2, 3, 4, 9].map(id), "5 is too old");
        assert!(!operations.is_authoritative(), "nothing has arrived");
        operations.record(id(6), done(1));
        assert_eq!(left(&operations), [1, 2, 4, 6].map(id));
        operations.record(id(7), done(1));
        assert_eq!(left(&operations), [6, 7].map(id));
        assert!(operations.is_authoritative());
    }

    #[test]
    fn operation_keeps_its_first_event_unless_that_is_lost() {
        let mut operations = Operations::new(2, true);
        operations.record(id(1), done(1));
        assert_eq!(operations.take_unsaved(), [id(1)].into());
        operations.record(id(1), done(2));
        operations.record(id(1), Record::NotExecuted);
        assert!(operations.take_unsaved().is_empty());
        assert_eq!(operations.get(id(1)), Some(done(1)));
        operations.forget_event(id(1));
        assert_eq!(operations.get(id(1)), Some(Record::NotExecuted));
        assert_eq!(operations.take_unsaved(), [id(1)].into());
        operations.record(id(1), done(2));
        assert_eq!(operations.take_unsaved(), [id(1)].into());
        assert_eq!(operations.get(id(1)), Some(done(2)));
    }
}
