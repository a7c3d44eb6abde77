//! Estimates the memory use of a map and its replica.

use core::fmt::Debug;
use core::hash::Hash;

use super::{CausalMap, MapReplica};
use crate::causal::memory_use::context_bytes;
use crate::causal::{CausalContext, Cell, ReplicaId};
use crate::clock::Timestamp;
use crate::memory_use::{MemoryUse, tree_bytes};

/// The bytes that each key takes in the hash table and in the ordered index.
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
    /// use crdt::store::MapReplica;
    /// use crdt::{MvCell, ReplicaId};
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
        let map = self.map().memory_use(heap);
        let log = self.log().len();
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
