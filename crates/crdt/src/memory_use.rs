//! Estimates of memory use.

use core::fmt::Debug;
use core::hash::Hash;
use smallvec::{Array, SmallVec};

use crate::causal::{Causal, CausalContext, DotRange, DotStore, ReplicaId};
use crate::clock::Timestamp;
use crate::store::{CausalMap, Cell, MapReplica};

/// Entry counts and an estimate of the heap memory of a CRDT.
///
/// The `memory_use` methods of [`Causal`], [`CausalMap`], [`MapReplica`],
/// [`LwwMap`](crate::LwwMap), [`LwwSet`](crate::LwwSet), [`TwoPhaseSet`](crate::TwoPhaseSet),
/// [`GSet`](crate::GSet), [`MapOf`](crate::MapOf) and [`DeltaBuffer`](crate::DeltaBuffer) return
/// this type. The crate cannot know how much heap memory your keys and values own, so each method
/// takes a closure that supplies that number.
///
/// The estimate counts each tree entry at its size plus one third, to allow for partly filled
/// nodes. It excludes allocator overhead. Memory that several snapshots share is counted in full
/// for each snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemoryUse {
    /// The number of keys or elements that are visible to readers. For a [`Causal`] state, the
    /// number of live events that are not counted in `tombstones`.
    pub live: usize,
    /// The number of removed keys or elements that are still stored.
    ///
    /// For a [`Causal`] state and for the values of a [`CausalMap`], this is the number of live
    /// events that are invisible to readers: tombstones, remove markers, and the adds that those
    /// markers override.
    pub tombstones: usize,
    /// The number of dot ranges in all causal contexts, including the additional contexts that a
    /// [`CausalMap`] keeps for individual key ranges.
    pub ranges: usize,
    /// The number of entries in the event log of a [`MapReplica`], or the number of deltas that a
    /// [`DeltaBuffer`](crate::DeltaBuffer) retains.
    pub log: usize,
    /// The estimated heap memory in bytes.
    pub bytes: usize,
}

/// The size of `count` entries of a tree.
pub(crate) const fn tree_bytes<T>(count: usize) -> usize {
    let bytes = count.saturating_mul(size_of::<T>());
    bytes.saturating_add(bytes / 3)
}

/// What a vector that may be inline holds on the heap.
pub(crate) fn spilled_bytes<A: Array>(vector: &SmallVec<A>) -> usize {
    match vector.spilled() {
        true => vector.capacity() * size_of::<A::Item>(),
        false => 0,
    }
}

fn context_bytes(ranges: usize) -> usize {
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
        let (store, ranges) = (self.store(), self.context().range_count());
        let count = |run: DotRange| usize::try_from(run.last - run.first).unwrap_or(usize::MAX);
        let counts = store.dot_ranges().map(|run| count(run).saturating_add(1));
        let (events, tombstones) = (counts.fold(0, usize::saturating_add), store.mark_count());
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

/// What a map keeps for each key beside the key and its cell: the place in the table of hashes, and that in
/// the order of keys.
const PLACES: usize = 30;

impl<K: Ord + Clone + Debug + Hash, C: Cell> CausalMap<K, C> {
    /// Counts the keys and tombstones of this map and estimates its memory use.
    ///
    /// `heap` must return the number of heap bytes that a key and its values own. Takes time linear
    /// in the number of keys and of key ranges that have an additional causal context.
    pub fn memory_use(&self, heap: impl Fn(&K, &C) -> usize) -> MemoryUse {
        let exceptions = self.knowledge().exceptions();
        let beyond: usize = exceptions.map(|(_, context)| context.range_count()).sum();
        let ranges = self.knowledge().base().range_count() + beyond;
        let entry = size_of::<(K, C)>() + PLACES;
        let mut used = MemoryUse {
            ranges,
            bytes: tree_bytes::<(K, CausalContext, ReplicaId)>(self.knowledge().exception_count())
                .saturating_add(context_bytes(ranges)),
            ..MemoryUse::default()
        };
        for (key, cell) in self.entries() {
            used.live += usize::from(cell.is_visible());
            used.tombstones += cell.mark_count();
            let parts = [entry, cell.heap_bytes(), heap(key, cell)];
            used.bytes = parts.into_iter().fold(used.bytes, usize::saturating_add);
        }
        used
    }
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Counts the keys, tombstones and log entries of this replica and estimates its memory use.
    ///
    /// `heap` must return the number of heap bytes that a key and its values own. The event log and
    /// the tombstone index store copies of keys; the estimate excludes the heap memory that those
    /// copies own. Takes time linear in the number of keys and of key ranges that have an
    /// additional causal context.
    ///
    /// ```
    /// use crdt::{MapReplica, MvCell, ReplicaId};
    ///
    /// let mut replica: MapReplica<u64, MvCell<u64>> = MapReplica::new(ReplicaId(1));
    /// for key in 0..100 {
    ///     let _written = replica.write(key, |cell, dot| cell.write(dot, 7));
    /// }
    /// let used = replica.memory_use(|_, _| 0);
    /// assert_eq!((used.live, used.log, used.ranges), (100, 100, 1));
    /// assert!(used.bytes > 100 * 24, "a key, a value and a dot for each");
    /// ```
    pub fn memory_use(&self, heap: impl Fn(&K, &C) -> usize) -> MemoryUse {
        let (map, log) = (self.map().memory_use(heap), self.log().len());
        let beside = [
            tree_bytes::<(u64, K)>(log),
            tree_bytes::<(Timestamp, K)>(self.tombstone_count()),
        ];
        MemoryUse {
            log,
            bytes: beside.into_iter().fold(map.bytes, usize::saturating_add),
            ..map
        }
    }
}

#[cfg(test)]
mod tests;
