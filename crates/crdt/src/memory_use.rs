//! Estimates of memory use.

use smallvec::{Array, SmallVec};

/// Entry counts and an estimate of the heap memory of a CRDT.
///
/// The `memory_use` methods of [`Causal`], [`CausalMap`], [`MapReplica`],
/// [`LwwMap`](crate::LwwMap), [`LwwSet`](crate::set::LwwSet),
/// [`TwoPhaseSet`](crate::set::TwoPhaseSet), [`GSet`](crate::GSet),
/// [`MapOf`](crate::lattice::MapOf) and [`DeltaBuffer`](crate::delta::DeltaBuffer) return this
/// type. The crate cannot know how much heap memory your keys and values own, so each method takes
/// a closure that supplies that number.
///
/// The estimate counts each tree entry at its size plus one third, to allow for partly filled
/// nodes. It excludes allocator overhead. Memory that several snapshots share is counted in full
/// for each snapshot.
///
/// [`Causal`]: crate::Causal
/// [`CausalMap`]: crate::store::CausalMap
/// [`MapReplica`]: crate::store::MapReplica
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemoryUse {
    /// The number of keys or elements that are visible to readers. For a `Causal` state, the
    /// number of live events that are not counted in `tombstones`.
    pub live: usize,
    /// The number of removed keys or elements that are still stored.
    ///
    /// For a `Causal` state and for the values of a `CausalMap`, this is the number of live
    /// events that are invisible to readers: tombstones, remove markers, and the adds that those
    /// markers override.
    pub tombstones: usize,
    /// The number of dot ranges in all causal contexts, including the additional contexts that a
    /// `CausalMap` keeps for individual key ranges.
    pub ranges: usize,
    /// The number of entries in the event log of a `MapReplica`, or the number of deltas that a
    /// [`DeltaBuffer`](crate::delta::DeltaBuffer) retains.
    pub log: usize,
    /// The estimated heap memory in bytes.
    pub bytes: usize,
}

/// The size of `count` entries of a tree.
pub(crate) const fn tree_bytes<T>(count: usize) -> usize {
    let bytes = count.saturating_mul(size_of::<T>());
    bytes.saturating_add(bytes / 3)
}

/// Returns the heap bytes of `vector`, which are 0 while it is inline.
pub(crate) fn spilled_bytes<A: Array>(vector: &SmallVec<A>) -> usize {
    if vector.spilled() {
        vector.capacity() * size_of::<A::Item>()
    } else {
        0
    }
}

#[cfg(test)]
mod tests;
