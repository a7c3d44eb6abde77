//! Joins the delta for one key or key range into a causal map.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::{CausalMap, MAX_NAMED, is_kept};
use crate::causal::{Cell, Change, Knows};
use crate::clock::Timestamp;
use crate::store::change::Joined;
use crate::store::cut::Interval;
use crate::store::listing::{Claim, IntervalListing, KeyListing, Listing};

/// The result of a join for one key.
pub(crate) struct Seen<'a, K, C> {
    pub(crate) key: &'a K,
    /// How the cell changed, or `None` if it did not.
    pub(crate) change: Option<Change>,
    /// The timestamp of the key's tombstone before the join, if it had one.
    pub(crate) tombstone: Option<Timestamp>,
    /// The cell after the join. It is empty if the key has no entry.
    pub(crate) cell: &'a C,
}

impl<K: Clone, C> Seen<'_, K, C> {
    /// Returns the key and its change, or `None` if the cell is unchanged.
    pub(crate) fn changed(&self) -> Option<(K, Change)> {
        Some((self.key.clone(), self.change?))
    }
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> CausalMap<K, C> {
    /// Joins a delta, and calls `see` for each listed key and each local key that a range delta
    /// omits. The `changed` field of the result stays empty.
    pub(crate) fn join_and_see(
        &mut self,
        listing: &Listing<K, C>,
        see: impl FnMut(Seen<'_, K, C>),
    ) -> Joined<K> {
        match listing {
            Listing::Key(listing) => self.join_key(listing, see),
            Listing::Interval(listing) => self.join_interval(listing, see),
        }
    }

    fn join_key(
        &mut self,
        listing: &KeyListing<K, C>,
        see: impl FnMut(Seen<'_, K, C>),
    ) -> Joined<K> {
        let key = listing.key();
        let mut joined = Joined::default();
        self.join_cell(key, listing.cell(), listing, true, see);
        // An event affects only one key, so this key's events can enter the base context.
        let count = listing.cell().dot_ranges().fold(0, |sum: u64, run| {
            sum.saturating_add(run.last - run.first + 1)
        });
        let live = (count <= MAX_NAMED).then(|| listing.cell().dots());
        let of_key = listing.covered().iter().copied();
        let dots = of_key.chain(live.into_iter().flatten());
        self.knowledge
            .insert_all(dots, |dot| joined.based.push((dot, key.clone())));
        joined.knowledge_grew = !joined.based.is_empty();
        if let Claim::Context(known) = listing.claim() {
            joined.knowledge_grew |= self.knowledge.join_within(&Interval::of_key(key), known);
        }
        joined
    }

    fn join_interval(
        &mut self,
        listing: &IntervalListing<K, C>,
        mut see: impl FnMut(Seen<'_, K, C>),
    ) -> Joined<K> {
        let mut joined = Joined::default();
        let (is_held, held_only) = self.compare_keys(listing);
        let absent = C::default();
        let listed = listing.cells().iter().map(|(key, cell)| (key, cell));
        let unlisted = held_only.iter().map(|key| (key, &absent));
        let is_held = is_held.into_iter().chain(held_only.iter().map(|_| true));
        for ((key, cell), is_held) in listed.chain(unlisted).zip(is_held) {
            let known = &**listing.known();
            self.join_cell(key, cell, known, is_held, &mut see);
        }
        joined.knowledge_grew = self
            .knowledge
            .join_within(listing.interval(), listing.known());
        joined
    }

    /// Returns whether this map has each listed key, and the local keys in the range that are not
    /// listed. One pass over both avoids lookups of absent keys.
    fn compare_keys(&self, listing: &IntervalListing<K, C>) -> (Vec<bool>, Vec<K>) {
        let mut held = self
            .within(listing.interval())
            .map(|(key, _)| key)
            .peekable();
        let mut held_only = Vec::new();
        let mut is_held = Vec::with_capacity(listing.cells().len());
        for (key, _) in listing.cells() {
            while let Some(before) = held.next_if(|held| *held < key) {
                held_only.push(before.clone());
            }
            is_held.push(held.next_if_eq(&key).is_some());
        }
        held_only.extend(held.cloned());
        (is_held, held_only)
    }

    /// Joins one cell, given the sender's causal context `known` for the key. The caller must
    /// update the map's context. If `may_be_held` is `false`, the key must be absent and is not
    /// looked up.
    pub(super) fn join_cell(
        &mut self,
        key: &K,
        theirs: &C,
        known: &impl Knows,
        may_be_held: bool,
        mut see: impl FnMut(Seen<'_, K, C>),
    ) {
        let mine = self.knowledge.of_key(key);
        let visible = &mut self.visible;
        let join = |cell: &mut C| {
            let before = cell.sibling_count();
            let tombstone = cell.tombstone();
            let mut change = None;
            if cell.join(&mine, theirs, known) {
                let now = cell.sibling_count();
                *visible = *visible + usize::from(now > 0) - usize::from(before > 0);
                change = Some(Change::between(before, now));
            }
            see(Seen {
                key,
                change,
                tombstone,
                cell,
            });
        };
        self.entries.alter(key, may_be_held, join, is_kept);
    }
}
