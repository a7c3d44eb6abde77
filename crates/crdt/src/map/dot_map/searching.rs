//! Finding the keys that hold given events, by a scan or through an index.

use alloc::collections::BTreeSet;
use core::fmt::Debug;
use core::hash::Hash;
use either::Either;

use super::DotMap;
use crate::causal::edit::Touched;
use crate::collections::sorted_map::SortedMap;
use crate::map::key_index::KeyIndex;
use crate::{CausalContext, DotStore, Knows};

/// Below this number of keys asking each of them is as fast as the index.
pub(super) const INDEX_FROM: usize = 32;

impl<K: Ord + Clone + Debug + Hash, S: DotStore> DotMap<K, S> {
    /// Iterates over the entries that may have a live event in `events`, in ascending order. For a
    /// few events in a large map, it visits no others.
    pub(crate) fn touched(&self, events: &CausalContext) -> impl Iterator<Item = (&K, &S)> {
        if self.is_small(events) {
            self.keys_by_dot.get_or_make(|| index(&self.entries));
        }
        match self.indexed_entries(events) {
            Some(entries) => Either::Left(entries),
            None => Either::Right((self.iter()).filter(|(_, it)| !it.live_of(events).is_empty())),
        }
    }

    /// Notes in the index what became of events under `key`.
    pub(super) fn note_keys(&mut self, key: &K, touched: &[Touched]) {
        let Some(index) = self.keys_by_dot.get_mut() else {
            return;
        };
        for Touched { range, is_live } in touched.iter().copied() {
            match is_live {
                true => index.insert(range, key.clone()),
                false => index.remove(range),
            }
        }
        if index.is_worn() {
            self.keys_by_dot.forget();
        }
    }

    /// Notes in the index what a delta made obsolete and what it brought.
    pub(super) fn note_delta(&mut self, mine: &impl Knows, other: &Self, theirs: &CausalContext) {
        let Some(index) = self.keys_by_dot.get_mut() else {
            return;
        };
        let obsolete = theirs.difference(&other.dot_ranges().collect());
        obsolete.ranges().for_each(|range| index.remove(range));
        for (key, value) in other {
            let news = mine.unknown_of(&value.dot_ranges().collect());
            news.ranges()
                .for_each(|range| index.insert(range, key.clone()));
        }
        if index.is_worn() {
            self.keys_by_dot.forget();
        }
    }

    /// Whether looking for each of `events` is faster than looking at each key.
    pub(super) fn is_small(&self, events: &CausalContext) -> bool {
        self.len() >= INDEX_FROM && events.event_count() < self.len() as u64 / 4
    }

    /// Returns `true` if the values are of a type that is built to be large. Only those keep a
    /// digest.
    pub(super) fn has_large_values(&self) -> bool {
        self.values().take(1).any(|v| v.live_digest().is_some())
    }

    /// Returns the entries that can have a live event in `events`, in key order, or `None` if only
    /// a pass over all entries can find them.
    pub(super) fn indexed_entries(
        &self,
        events: &CausalContext,
    ) -> Option<impl Iterator<Item = (&K, &S)>> {
        let index = self.keys_by_dot.get();
        let index = index.filter(|_| self.is_small(events))?;
        let runs = events.ranges().flat_map(|range| index.overlapping(range));
        let keys: BTreeSet<&K> = runs.map(|(_, key)| key).collect();
        Some((keys.into_iter()).filter_map(|key| Some((key, self.entries.get(key)?))))
    }

    /// The keys under which anything is live that `theirs` names, or `None` if that may be most of them.
    pub(super) fn keys_of(&mut self, other: &Self, theirs: &CausalContext) -> Option<BTreeSet<K>> {
        if !self.is_small(theirs) {
            return None;
        }
        let mut keys: BTreeSet<K> = other.keys().cloned().collect();
        let listed: CausalContext = other.dot_ranges().collect();
        if listed != *theirs {
            let entries = &self.entries;
            let index = self.keys_by_dot.get_mut_or_make(|| index(entries));
            for range in theirs.ranges() {
                keys.extend(index.overlapping(range).map(|(_, key)| key.clone()));
            }
        }
        Some(keys)
    }
}

pub(super) fn index<K: Ord + Clone, S: DotStore>(entries: &SortedMap<K, S>) -> KeyIndex<K> {
    KeyIndex::new(entries.iter().map(|(key, value)| (key, value.dot_ranges())))
}
