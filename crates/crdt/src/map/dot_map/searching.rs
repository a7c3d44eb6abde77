//! Finding the keys that hold given events, by a scan or through an index.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use smallvec::SmallVec;

use super::DotMap;
use super::joining::is_brief;
use crate::causal::edit::Touched;
use crate::causal::search::live_ranges;
use crate::causal::{CausalContext, DotStore, Knows, Search};
use crate::collections::sort::sort_by;
use crate::map::key_index::KeyIndex;

/// Below this number of keys, a scan is as fast as the index.
pub(super) const INDEX_FROM: usize = 32;

/// A scan that visits this many nested entries without a hit builds the index, even for few keys.
const MAX_MISSES: usize = 128;

/// Events that are under at most this many keys are looked up, however many they are.
pub(super) const FEW_KEYS: usize = 32;

impl<K: Ord + Clone + Debug + Hash, S: DotStore> DotMap<K, S> {
    /// Iterates over the entries that may have a live event in `events`, in ascending order. For a
    /// few events in a large map, it visits no others.
    pub(crate) fn touched(&self, events: &CausalContext) -> impl Iterator<Item = (&K, &S)> {
        if self.is_small(events) {
            return self
                .indexed_entries(events)
                .collect::<SmallVec<[_; 2]>>()
                .into_iter();
        }
        let mut touched = SmallVec::new();
        let mut misses = 0;
        for (key, value) in self {
            match count_misses(value, events, &mut Search::for_any()) {
                0 => touched.push((key, value)),
                count => misses += count,
            }
        }
        self.note_misses(events, misses);
        touched.into_iter()
    }

    pub(super) fn search_among(&self, events: &CausalContext, search: &mut Search) {
        if self.is_small(events) {
            // A hit in the latest entry saves building the index.
            if search.wants_any
                && self.keys_by_dot.get().is_none()
                && let Some((_, latest)) = self.entries.get_at(self.latest_place())
            {
                latest.search_dots(Some(events), search);
            }
            if search.is_done() {
                return;
            }

            let mut entries = self.indexed_entries(events);
            while !search.is_done()
                && let Some((_, value)) = entries.next()
            {
                value.search_dots(Some(events), search);
            }
        } else if self.len() < INDEX_FROM || self.has_large_values() && is_brief(events) {
            // A value may be large, and able to look the events up.
            let mut values = self.values();
            let mut misses = 0;
            while !search.is_done()
                && let Some(value) = values.next()
            {
                misses += count_misses(value, events, search);
            }
            self.note_misses(events, misses);
        } else {
            search.visits += self.len();
            search.scan(Some(events), live_ranges(self, None));
        }
    }

    /// Updates the index with the events that a local change added or removed under `key`.
    pub(super) fn note_keys(&mut self, key: &K, touched: &[Touched]) {
        let Some(index) = self.keys_by_dot.get_mut() else {
            return;
        };
        for Touched { range, is_live } in touched.iter().copied() {
            if is_live {
                index.insert(range, key.clone());
            } else {
                index.remove(range);
            }
        }
        if index.is_worn() {
            self.keys_by_dot.forget();
        }
    }

    /// Updates the index with the events that the delta `other` removes and adds.
    pub(super) fn note_delta(&mut self, mine: &impl Knows, other: &Self, theirs: &CausalContext) {
        let Some(index) = self.keys_by_dot.get_mut() else {
            return;
        };
        let obsolete = theirs.difference(&live_ranges(other, None).collect());
        obsolete.ranges().for_each(|range| index.remove(range));
        for (key, value) in other {
            let news = mine.unknown_of(&live_ranges(value, None).collect());
            news.ranges()
                .for_each(|range| index.insert(range, key.clone()));
        }
        if index.is_worn() {
            self.keys_by_dot.forget();
        }
    }

    /// Returns the keys that a join with `other` can change, or `None` if that may be most of them.
    pub(super) fn keys_of(&self, other: &Self, theirs: &CausalContext) -> Option<Vec<K>> {
        let is_small_part =
            self.len() >= INDEX_FROM.max(16 * other.len()) && self.has_large_values();
        let is_local = || other.len() <= FEW_KEYS && self.is_local(theirs);
        if !(is_small_part || self.are_few(theirs) || is_local()) {
            return None;
        }
        let mut keys: Vec<&K> = other.keys().collect();
        if other.is_empty()
            && self.keys_by_dot.get().is_none()
            && let Some((key, latest)) = self.entries.get_at(self.latest_place())
            && CausalContext::from_iter(live_ranges(latest, Some(theirs))).includes(theirs)
        {
            keys.push(key);
        } else if live_ranges(other, None).collect::<CausalContext>() != *theirs {
            keys = self.indexed_keys(theirs, keys);
        }
        Some(keys.into_iter().cloned().collect())
    }

    /// Returns `true` if looking up each of `events` in the index is faster than a scan.
    fn is_small(&self, events: &CausalContext) -> bool {
        self.are_few(events) || self.is_local(events)
    }

    fn are_few(&self, events: &CausalContext) -> bool {
        let index = self.keys_by_dot.get().filter(|_| is_brief(events));
        let size = index.map_or(0, KeyIndex::size).max(self.len());
        size >= INDEX_FROM && events.has_at_most(size / 4 - 1)
    }

    /// Returns `true` if the index has `events` under a few keys, as after a paste into one text.
    fn is_local(&self, events: &CausalContext) -> bool {
        let index = self.keys_by_dot.get();
        let index = index.filter(|it| is_brief(events) || !events.has_more_ranges_than(it.size()));
        let Some(index) = index.filter(|it| it.size() >= INDEX_FROM) else {
            return false;
        };
        let mut previous = None;
        let mut keys = 0;
        let runs = events.ranges().flat_map(|range| index.overlapping(range));
        for (count, (_, key)) in runs.enumerate() {
            keys += usize::from(previous != Some(key));
            previous = Some(key);
            if keys > FEW_KEYS || count >= index.size() / 4 {
                return false;
            }
        }
        true
    }

    /// Returns `true` if the values are of a type that is built to be large. Only those keep a
    /// digest.
    fn has_large_values(&self) -> bool {
        self.values().take(1).any(|v| v.live_digest().is_some())
    }

    fn note_misses(&self, events: &CausalContext, misses: usize) {
        let is_local = || events.event_count() < misses as u64 / 4 || self.has_large_values();
        if misses >= MAX_MISSES && is_brief(events) && is_local() {
            self.keys_by_dot.get_or_make(|| index(self));
        }
    }

    /// Iterates over the entries that can have a live event in `events`, in key order.
    fn indexed_entries(&self, events: &CausalContext) -> impl Iterator<Item = (&K, &S)> {
        let keys = self.indexed_keys(events, Vec::new()).into_iter();
        keys.filter_map(|key| self.entries.get_key_value(key))
    }

    /// Returns `keys` and the keys that can have a live event in `events`, in ascending order.
    fn indexed_keys<'a>(&'a self, events: &CausalContext, mut keys: Vec<&'a K>) -> Vec<&'a K> {
        for range in events.ranges() {
            let index = self.keys_by_dot.get_or_make(|| index(self));
            keys.extend(index.overlapping(range).map(|(_, key)| key));
        }
        sort_by(&mut keys, Ord::cmp);
        keys.dedup();
        keys
    }
}

/// Searches one value. Returns 0 after a hit, and otherwise the number of entries visited.
#[inline]
fn count_misses(value: &impl DotStore, events: &CausalContext, search: &mut Search) -> usize {
    let Search { hits, visits, .. } = *search;
    search.visits += 1;
    value.search_dots(Some(events), search);
    if search.hits == hits {
        search.visits - visits
    } else {
        0
    }
}

pub(super) fn index<'a, K: Ord + Clone + 'a, S: DotStore + 'a>(
    entries: impl IntoIterator<Item = (&'a K, &'a S)>,
) -> KeyIndex<K> {
    KeyIndex::new(
        entries
            .into_iter()
            .map(|(key, value)| (key, live_ranges(value, None))),
    )
}
