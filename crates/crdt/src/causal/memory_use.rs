//! Estimates the memory use of a causal state.

use super::{Causal, DotRange, DotStore};
use crate::memory_use::MemoryUse;

pub(crate) fn context_bytes(ranges: usize) -> usize {
    ranges.saturating_mul(size_of::<DotRange>())
}

impl<S: DotStore> Causal<S> {
    /// Counts the events of this state and estimates its memory use, in time linear in the size of
    /// the store.
    ///
    /// `heap` must return the total number of heap bytes that the store's keys, elements and values
    /// own.
    ///
    /// ```
    /// use crdt::{CausalReplica, ObjectId, RemoveWinsSet, ReplicaId};
    ///
    /// let mut guests = CausalReplica::<RemoveWinsSet<String>>::new(ObjectId(1), ReplicaId(1));
    /// let _delta = guests.change(|set| set.extend(["eve", "bob"].map(String::from)));
    /// let _delta = guests.change(|set| set.remove("eve".into()));
    /// let used = guests.state().memory_use(|set| set.iter().map(String::capacity).sum());
    /// assert_eq!((used.live, used.tombstones, used.ranges), (1, 1, 1));
    /// ```
    pub fn memory_use(&self, heap: impl FnOnce(&S) -> usize) -> MemoryUse {
        let store = self.store();
        let ranges = self.context().range_count();
        let count = |run: DotRange| usize::try_from(run.last - run.first).unwrap_or(usize::MAX);
        let counts = store.dot_ranges().map(|run| count(run).saturating_add(1));
        let events = counts.fold(0, usize::saturating_add);
        let tombstones = store.mark_count();
        let parts = [store.heap_bytes(), heap(store), context_bytes(ranges)];
        MemoryUse {
            live: events.saturating_sub(tombstones),
            tombstones,
            ranges,
            log: 0,
            bytes: parts.into_iter().fold(0, usize::saturating_add),
        }
    }
}
