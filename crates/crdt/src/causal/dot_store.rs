//! The trait for the data of a causal type.

use core::fmt::Debug;
use core::hash::Hash;

use crate::causal::search::Search;
use crate::causal::{CausalContext, Dot, DotRange, Knows, NewJoin, Stable};

/// The data of a causal CRDT: a set of live events, each identified by a dot, with their payloads.
///
/// A store is always joined together with the causal contexts of both replicas. If one replica has
/// seen an event but no longer stores it, the event is obsolete, and the join drops it (invariant
/// I2). Removals therefore propagate without tombstones. A dot occurs at most once in a store.
///
/// [`Causal`](crate::Causal) pairs a store with its context to form a complete CRDT. A
/// [`Cell`](crate::causal::Cell) is a store that can be the value of one key in a
/// [`CausalMap`](crate::store::CausalMap).
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.
pub trait DotStore: Clone + Debug + Default + Eq + Hash {
    /// Whether the store discards an event that loses to a concurrent event, as a last-writer-wins
    /// register does.
    ///
    /// In such a store, only a greater event may replace the winner. If the winner were simply
    /// removed, a losing event could reappear on some replicas but not on others. Removing a key
    /// with such a value from a [`DotMap`](crate::map::DotMap) is therefore a compile-time error.
    /// [`RunningTotalCounter`](crate::counter::RunningTotalCounter) sets the constant too, because
    /// its events must also never be removed without a replacement.
    ///
    /// A store that wraps another store must forward this constant.
    const FORGETS_LOSERS: bool = false;

    /// Returns `true` if the store has no live events.
    #[doc(alias = "is_empty")]
    fn is_bottom(&self) -> bool;

    /// Iterates over the live dots. Equal stores yield their dots in the same order.
    fn dots(&self) -> impl Iterator<Item = Dot> + '_;

    /// Iterates over the live dots as ranges, which avoids enumerating long runs of events.
    ///
    /// An implementation may choose any order and grouping, but equal stores must yield the same
    /// ranges in the same order.
    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.dots().map(DotRange::from)
    }

    /// Returns `true` if the store contains the event identified by `dot`.
    fn is_live(&self, dot: Dot) -> bool {
        self.dots().any(|d| d == dot)
    }

    /// Returns the dots in `events` that are live in this store.
    ///
    /// The default implementation scans all live events. Override it if the store can look up a few
    /// dots faster. A store that wraps another store should forward this call.
    fn live_of(&self, events: &CausalContext) -> CausalContext {
        look_for(events, self)
    }

    /// Passes the live dots that are in `among` to `search`, or all live dots if `among` is `None`.
    #[doc(hidden)]
    fn search_dots(&self, among: Option<&CausalContext>, search: &mut Search) {
        match among {
            Some(events) => search.scan(None, self.live_of(events).ranges()),
            None => search.scan(None, self.dot_ranges()),
        }
    }

    /// Joins `other` into this store. Returns `true` if the live events changed.
    ///
    /// `mine` is the causal context of this store, and `theirs` is the causal context of `other`.
    /// The join keeps a live event if the other side also stores it or has not seen it.
    ///
    /// Correct replicas never give one dot two different payloads. If that happens, the join may
    /// keep either payload; [`conflict`](Self::conflict) detects the case.
    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool;

    /// Joins the places at which `other` has events. All of those events are new to this store.
    /// Passes the events that this removes to `removed`.
    #[doc(hidden)]
    fn join_new(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        join.join(self, other, removed);
    }

    /// Returns a store with only the live events whose dots are not in the causal context `known`.
    #[must_use = "this returns a new store and does not modify the original"]
    fn unknown_to(&self, known: &impl Knows) -> Self;

    /// Returns the same events under other dots: `offset` is added to each replica ID, with
    /// wrapping. Counters and payloads stay.
    ///
    /// An older app undoes the removal of a field with `#[crdt(added)]` in this way. Implement it
    /// if your own store is a part of such a field. The default returns an empty store, and newer
    /// apps then refuse the data of such an undo. `laws::check_upgrade` finds that.
    #[must_use = "this returns a new store and does not modify the original"]
    fn reissued(&self, offset: u64) -> Self {
        let _ = offset;
        Self::default()
    }

    /// Returns the dots of the events in `other` that lose to an event in this store under the
    /// type's own conflict resolution, such as last-writer-wins.
    ///
    /// A delta can omit these dots, because joining the winning event removes them anyway. The
    /// default returns no dots, which is correct for stores that keep all concurrent events. A
    /// store that wraps another store should forward this call.
    fn losers_in(&self, other: &Self) -> CausalContext {
        let _ = other;
        CausalContext::default()
    }

    /// Returns a dot that is live in both stores but has different payloads or locations (such as
    /// map keys), if there is one.
    ///
    /// Such a dot means that two writers share a replica ID. The search visits every event of both
    /// stores.
    fn conflict(&self, other: &Self) -> Option<Dot>;

    /// Garbage-collects tombstones that every replica has seen, and returns the dots of the dropped
    /// events.
    ///
    /// A tombstone is dropped together with the events that it overrides, and only if all of them
    /// are in `stable`. [`Stability`](crate::causal::Stability) explains why this is safe. The
    /// default does nothing, because most stores have no tombstones.
    #[must_use = "the returned dots must be added to the delta of the purge"]
    fn purge(&mut self, stable: &Stable) -> CausalContext {
        let _ = stable;
        CausalContext::default()
    }

    /// Returns the number of live events that are invisible to readers: tombstones, remove markers,
    /// and the adds that those markers override.
    ///
    /// The default returns 0, which is correct for most stores. A store that wraps another store
    /// should forward this call. Takes at most linear time in the size of the store.
    #[doc(alias = "tombstone count")]
    fn mark_count(&self) -> usize {
        0
    }

    /// Estimates the heap memory of this store in bytes, including its indices.
    ///
    /// The estimate excludes heap memory owned by the keys, elements and values themselves. The
    /// default counts one [`DotRange`] per run of live events. Takes at most linear time in the
    /// size of the store.
    fn heap_bytes(&self) -> usize {
        self.dot_ranges().count() * size_of::<DotRange>()
    }

    /// Returns a hash of [`dot_ranges`](Self::dot_ranges), if the store maintains one
    /// incrementally.
    ///
    /// A join of two states with equal causal contexts and equal hashes returns immediately. This
    /// pays off only for large stores, so the default returns `None`. A store that wraps a
    /// [`DotMap`](crate::map::DotMap) should return the map's hash.
    ///
    /// The hash must change with the live dots: undo and patches skip a value whose hash has not.
    fn live_digest(&self) -> Option<u128> {
        None
    }
}

/// Returns the part of `events` that is live in `store`, by scanning the store.
pub(crate) fn look_for(events: &CausalContext, store: &impl DotStore) -> CausalContext {
    if events.is_empty() {
        return CausalContext::default();
    }
    let live = store.dot_ranges().filter(|run| events.knows_any(*run));
    events.intersection(&live.collect())
}

/// Returns a 128-bit hash of the live dots of `store`.
///
/// The hash is the wrapping sum of the hashes of the store's dot ranges, so it does not depend on
/// the order of changes. If the store does not maintain the hash itself, computing it takes time
/// linear in the number of ranges.
///
/// Two different sets of dots from correct replicas collide with a probability of about 2^-128. The
/// hash does not protect against forged states, but a peer that forges a collision only causes its
/// own changes to be ignored, or to be missing from patches.
#[doc(alias = "checksum")]
pub fn live_digest(store: &impl DotStore) -> u128 {
    store.live_digest().unwrap_or_else(|| count_digest(store))
}

/// Computes [`live_digest`] from all live dots of `store`.
#[inline]
pub(crate) fn count_digest(store: &impl DotStore) -> u128 {
    let digests = store.dot_ranges().map(digest_of_range);
    digests.fold(0, u128::wrapping_add)
}

#[inline]
pub(crate) fn digest_of_range(range: DotRange) -> u128 {
    // Applies the finaliser of MurmurHash3 (Appleby) several times with different inputs, so that
    // no linear relation between the fields of a range survives.
    const fn mix(mut x: u64) -> u64 {
        x ^= x >> 33;
        x = x.wrapping_mul(0xff51_afd7_ed55_8ccd);
        x ^= x >> 33;
        x = x.wrapping_mul(0xc4ce_b9fe_1a85_ec53);
        x ^ (x >> 33)
    }
    let replica = mix(range.replica.0 ^ 0x9e37_79b9_7f4a_7c15);
    let first = mix(replica.wrapping_add(range.first));
    let high = mix(first ^ range.last);
    let low = mix(first ^ range.last.rotate_left(17) ^ 0x9e37_79b9_7f4a_7c15);
    (u128::from(high) << 64) | u128::from(low)
}

/// The error returned when two states use the same dot for different events, which means that two
/// writers share a replica ID.
///
/// Neither state was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "dot {dot} identifies two different events, so two writers share a replica ID; \
     give each writer its own ID"
)]
pub struct DotConflict {
    /// The dot that identifies two different events.
    pub dot: Dot,
}
