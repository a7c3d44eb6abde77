//! Builds the delta for one key of a map replica.

use alloc::sync::Arc;
use core::fmt::Debug;
use core::hash::Hash;
use smallvec::SmallVec;

use crate::causal::{CausalContext, Cell, Dot, Knows as _};
use crate::store::knowledge::Known;
use crate::store::listing::{Claim, KeyListing, Listing};
use crate::store::map_replica::MapReplica;
use crate::store::map_replica::forgetting::only_live;

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Returns a delta with the current state of `key`, for read repair and write-back.
    pub fn list_key(&self, key: K) -> Listing<K, C> {
        self.listing(key, [])
    }

    /// Returns a delta with the current state of `key` and its full causal context.
    ///
    /// Unlike [`list_key`](Self::list_key), this includes the context even if the cell can be
    /// merged without one. Use it when a reader needs to know which writes this replica has seen,
    /// in addition to the current value.
    pub fn list_known(&self, key: K) -> Listing<K, C> {
        let cell = self.map.get(&key).cloned().unwrap_or_default();
        let claim = self.claim(self.events_of_key(&key), &cell, &[]);
        let listing = KeyListing::new(key, cell, claim, []);
        Listing::Key(listing.expect("a listing of a valid map is valid"))
    }

    /// Returns a delta with the current state of `key` that also tells the receiver to record the
    /// write `dot` as seen.
    ///
    /// Use this to retransmit a write whose original delta may have been lost.
    ///
    /// Returns `None` if `dot` is not in this replica's causal context for `key`, or if the event
    /// log has a different key for `dot`. Sending the dot in those cases would make the receiver
    /// mark the write as seen, and never apply it.
    pub fn list_written(&self, key: K, dot: Dot) -> Option<Listing<K, C>> {
        let is_of_key = self.log.key(dot).is_none_or(|named| *named == key);
        let is_held = is_of_key && self.knowledge().of_key(&key).knows(dot);
        is_held.then(|| self.listing(key, [dot]))
    }

    /// Builds the delta for `key`, with its full causal context if the cell needs one.
    fn listing(&self, key: K, covered: impl IntoIterator<Item = Dot>) -> Listing<K, C> {
        let cell = self.map.get(&key).cloned().unwrap_or_default();
        self.list(key, cell, covered, |known| self.events_of(known))
    }

    /// Builds the delta for `key` from its current `cell`. Calls `claim` only if the cell needs a
    /// causal context to be merged.
    pub(super) fn list(
        &self,
        key: K,
        cell: C,
        covered: impl IntoIterator<Item = Dot>,
        claim: impl FnOnce(Known<'_>) -> CausalContext,
    ) -> Listing<K, C> {
        let covered: SmallVec<[Dot; 1]> = covered.into_iter().collect();
        let claim = if self.proves_itself(&cell, &covered) {
            Claim::Itself
        } else {
            self.claim(claim(self.knowledge().of_key(&key)), &cell, &covered)
        };
        let listing = KeyListing::new(key, cell, claim, covered);
        Listing::Key(listing.expect("a listing of a valid map is valid"))
    }

    /// Returns whether a delta with `cell` that covers these events needs no causal context.
    pub(super) fn proves_itself(&self, cell: &C, covered: &[Dot]) -> bool {
        C::PROVES_ITSELF && !cell.is_bottom() && (!self.forgets() || only_live(cell, covered))
    }

    /// Returns the causal context to send with `cell`. If any writer is closed, this adds the live
    /// and covered dots, because a peer's record of the surviving events may wrongly omit them.
    fn claim(&self, mut known: CausalContext, cell: &C, covered: &[Dot]) -> Claim {
        if !self.closed.is_empty() {
            known.extend(cell.dot_ranges());
            known.extend(covered.iter().copied());
        }
        Claim::Context(Arc::new(known))
    }
}
