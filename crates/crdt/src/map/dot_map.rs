//! A map from keys to dot stores, on which all nested types are built.

#[cfg(feature = "json")]
mod changes;
mod edit;
mod joining;
mod report;
mod searching;
#[cfg(feature = "serde")]
mod wire;

use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};
use core::ops::RangeBounds;

use self::searching::index;
use crate::causal::search::live_ranges;
use crate::causal::{CausalContext, Cell, Clear, Crdt, Dot, DotRange};
use crate::causal::{DotStore, Knows, NewJoin, Paths, Search, Segment, Stable, live_digest};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::collections::iterator::iterator;
use crate::collections::lazy::Lazy;
use crate::collections::sorted_map::{Pairs, Place, SortedMap};
use crate::collections::text;
use crate::lattice::Lattice as _;
use crate::map::key_index::KeyIndex;

/// An observed-remove map (OR-Map) whose values are other CRDTs.
///
/// This is an alias of [`DotMap`], which documents the semantics and the methods.
#[doc(alias("ORMap", "OR-Map", "observed-remove map"))]
pub type OrMap<K, S> = DotMap<K, S>;

/// An observed-remove map from keys to causal CRDTs, which can themselves be maps.
///
/// A key is present while its value has at least one *live* event: an update that has not been
/// replaced or removed. Removing a key removes exactly the updates to it that the remover has
/// observed (reset-remove semantics), so only concurrent updates survive. All values share the
/// causal context of the outermost object.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | updates of different keys | both apply |
/// | updates of one key | the value's type resolves the conflict |
/// | update and remove of one key | the key stays, with only the updates that the remove did not observe |
/// | two removes of one key | the key is absent |
///
/// **Order and join.** The values of each key are compared and joined by the rules of [`DotStore`].
///
/// **Invariants.** No key has a value without live events. Each live dot occurs only once in the
/// map.
///
/// **Cost.** Lookups and updates take O(log n) time for n keys. Joining a delta takes time
/// proportional to the data that the delta affects. The first delta that removes something, or the
/// first [`live_of`](DotStore::live_of), may build an index from dots to keys. The index stores one
/// key and one dot per run of consecutive live events. A map with under 32 keys builds the index
/// only if its values hold many nested entries. Joining two full maps takes one ordered pass over
/// both and discards the index. Removed keys leave no tombstones. Clones share their entries until
/// one of them is modified (copy-on-write).
///
/// ```
/// use crdt::{AddWinsSet, Doc, OrMap};
///
/// type Tags = OrMap<String, AddWinsSet<String>>;
/// let mut a = Doc::<Tags>::new()?;
/// a.change(|photos| photos.update("beach".into(), |tags| tags.add("sun".into())));
/// let mut b = Doc::<Tags>::open(&a.save()?)?;
/// // A removes the photo while B tags it.
/// a.change(|photos| photos.remove("beach"));
/// b.change(|photos| photos.update("beach".into(), |tags| tags.add("sea".into())));
/// a.merge(&b.save()?)?;
/// let tags = a.get("beach").expect("the concurrent tag keeps the photo");
/// assert!(tags.contains("sea") && !tags.contains("sun"), "only the observed tag was removed");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** If the last write to a key should replace all concurrent writes, use
/// [`LwwMap`](crate::LwwMap). Alternatively, use [`LwwCell`](crate::store::LwwCell) values in this
/// map. Keys with such values cannot be removed; you delete a value by writing a tombstone.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, sections 7.1 and
/// 7.6.
#[doc(alias("OR-Map", "observed-remove map"))]
pub struct DotMap<K, S> {
    entries: SortedMap<K, S>,
    live_digest: u128,
    /// The key of each live dot; built on first use.
    keys_by_dot: Lazy<KeyIndex<K>>,
    /// The place of the entry that was written or removed last. It is only a hint.
    latest: [u32; 2],
}

impl<K: Ord, S> DotMap<K, S> {
    /// Returns the value of `key`, or `None` if the key is absent.
    pub fn get<Q>(&self, key: &Q) -> Option<&S>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.entries.get(key)
    }

    /// Returns the position and entry of `key`, or the position at which to insert it.
    pub(crate) fn find<Q>(&self, key: &Q) -> Result<(Place, &(K, S)), Place>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.entries
            .find(key)
            .map(|place| (place, self.entries.at(place)))
    }

    /// Returns `true` if `key` is present, which means that its value has at least one live event.
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.entries.get(key).is_some()
    }

    /// Iterates over the entries whose keys are in `range`, in key order.
    ///
    /// The iterator is empty if the start of the range is greater than its end.
    pub fn range<Q, R>(&self, range: R) -> impl DoubleEndedIterator<Item = (&K, &S)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        self.entries.range(range)
    }
}

impl<K, S> DotMap<K, S> {
    /// Iterates over all entries in key order.
    pub fn iter(&self) -> DotMapIter<'_, K, S> {
        let stored = self.entries.pairs();
        DotMapIter { stored }
    }

    /// Iterates over the keys in ascending order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + '_ {
        self.entries.iter().map(|(key, _)| key)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &S> + '_ {
        self.entries.iter().map(|(_, value)| value)
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns `true` if the map has no keys.
    pub fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }
}

iterator! {
    /// An iterator over the entries of a [`DotMap`], in key order.
    DotMapIter<K, S>(Pairs<'a, K, S>) -> (&'a K, &'a S), |(key, value)| Some((key, value))
}

impl<'a, K, S> IntoIterator for &'a DotMap<K, S> {
    type Item = (&'a K, &'a S);
    type IntoIter = DotMapIter<'a, K, S>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord + Clone + Debug + Hash, S: DotStore> DotMap<K, S> {
    /// Builds a map from entries. The keys must be strictly ascending, and no value may be empty.
    pub(crate) fn from_ascending(entries: impl IntoIterator<Item = (K, S)>) -> Self {
        let entries = SortedMap::from_ascending(entries);
        let digests = entries.iter().map(|(_, value)| live_digest(value));
        Self {
            live_digest: digests.fold(0, u128::wrapping_add),
            entries,
            keys_by_dot: Lazy::new(),
            latest: [0; 2],
        }
    }

    /// Tells the map that the next join may only remove the value of `key`.
    pub(crate) fn expect_removal(&mut self, key: &K) {
        if let Ok(place) = self.entries.find(key) {
            self.note_latest(place);
        }
    }

    const fn note_latest(&mut self, place: Place) {
        self.latest = [place.0 as u32, place.1 as u32];
    }

    const fn latest_place(&self) -> Place {
        (self.latest[0] as usize, self.latest[1] as usize)
    }

    /// Updates the map's digest after the digest of one value has changed.
    const fn note_digest(&mut self, before: u128, after: u128) {
        let others = self.live_digest.wrapping_sub(before);
        self.live_digest = others.wrapping_add(after);
    }
}

impl<K: Ord + Clone + Debug + Hash, S: DotStore> DotStore for DotMap<K, S> {
    const FORGETS_LOSERS: bool = S::FORGETS_LOSERS;

    fn is_bottom(&self) -> bool {
        self.is_empty()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.values().flat_map(DotStore::dots)
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.values().flat_map(DotStore::dot_ranges)
    }

    fn is_live(&self, dot: Dot) -> bool {
        match self.keys_by_dot.get() {
            Some(index) => {
                let mut keys = index.overlapping(dot.into());
                keys.any(|(_, key)| self.get(key).is_some_and(|value| value.is_live(dot)))
            }
            None => self.values().any(|value| value.is_live(dot)),
        }
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        if events.is_empty() {
            return CausalContext::default();
        }
        events.intersection(&live_ranges(self, Some(events)).collect())
    }

    fn losers_in(&self, other: &Self) -> CausalContext {
        let mut losers = CausalContext::default();
        for (key, value) in self {
            if let Some(theirs) = other.entries.get(key) {
                losers.join(&value.losers_in(theirs));
            }
        }
        losers
    }

    fn search_dots(&self, among: Option<&CausalContext>, search: &mut Search) {
        match among {
            Some(events) => self.search_among(events, search),
            None => self
                .values()
                .for_each(|value| value.search_dots(None, search)),
        }
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let mut changed = false;
        self.join_telling(mine, other, theirs, |_, _, _| changed = true);
        changed
    }

    fn join_new(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        self.join_new_keys(other, join, removed);
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let unknown = self.entries.iter().filter_map(|(key, value)| {
            let value = value.unknown_to(known);
            (!value.is_bottom()).then(|| (key.clone(), value))
        });
        Self::from_ascending(unknown)
    }

    fn reissued(&self, offset: u64) -> Self {
        let entries = self
            .iter()
            .map(|(key, value)| (key.clone(), value.reissued(offset)));
        Self::from_ascending(entries.filter(|(_, value)| !value.is_bottom()))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        // A dot occurs once in each map, so the dots of an equal entry have no other location.
        let mut mine = Vec::new();
        let mut theirs = Vec::new();
        let mut others = other.iter();
        let mut next = others.next();
        for entry in self {
            let mut is_equal = false;
            while let Some(other) = next.filter(|(key, _)| *key <= entry.0) {
                is_equal = other == entry;
                if !is_equal {
                    theirs.push(other);
                }
                next = others.next();
            }
            if !is_equal {
                mine.push(entry);
            }
        }
        while let Some(other) = next {
            theirs.push(other);
            next = others.next();
        }

        let inside = mine
            .iter()
            .find_map(|(key, value)| value.conflict(other.get(*key)?));
        inside.or_else(|| {
            let theirs = index(theirs);
            let elsewhere = |key: &K, live: DotRange| {
                let mut hits = theirs.overlapping(live);
                let (run, _) = hits.find(|(_, k)| *k != key)?;
                Some(Dot::new(live.replica, live.first.max(run.first)))
            };
            mine.iter().find_map(|(key, value)| {
                live_ranges(*value, None).find_map(|live| elsewhere(key, live))
            })
        })
    }

    fn purge(&mut self, stable: &Stable) -> CausalContext {
        let mut purged = CausalContext::default();
        let keys: Vec<K> = self.keys().cloned().collect();
        for key in &keys {
            let Some(value) = self.entries.get_mut(key) else {
                continue;
            };
            let before = live_digest(value);
            let gone = value.purge(stable);
            if gone.is_empty() {
                continue;
            }
            purged.join(&gone);
            let after = live_digest(value);
            if value.is_bottom() {
                self.entries.remove(key);
            }
            self.note_digest(before, after);
        }
        if let Some(index) = self.keys_by_dot.get_mut() {
            purged.ranges().for_each(|range| index.remove(range));
        }
        purged
    }

    fn live_digest(&self) -> Option<u128> {
        Some(self.live_digest)
    }

    fn mark_count(&self) -> usize {
        self.values().map(DotStore::mark_count).sum()
    }

    fn heap_bytes(&self) -> usize {
        let index = self.keys_by_dot.get().map_or(0, KeyIndex::heap_bytes);
        let inside: usize = self.values().map(DotStore::heap_bytes).sum();
        self.entries.heap_bytes() + inside + index
    }
}

impl<K: Ord + Clone + Debug + Hash, S: Cell> Cell for DotMap<K, S> {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.values().try_for_each(Cell::validate)
    }
}

impl<K: Clone + Ord + Debug + fmt::Display + Hash, S: Crdt> Crdt for DotMap<K, S> {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        for (key, value) in self.touched(dots) {
            paths.enter(Segment::Key(key.to_string()), |paths| {
                value.locate(dots, paths);
            });
        }
    }
}

impl<K: Ord + Clone + Debug + Hash, S: Cell> Clear for DotMap<K, S> {}

impl<K, S> Default for DotMap<K, S> {
    fn default() -> Self {
        Self {
            entries: SortedMap::default(),
            live_digest: 0,
            keys_by_dot: Lazy::new(),
            latest: [0; 2],
        }
    }
}

impl<K: Clone, S: Clone> Clone for DotMap<K, S> {
    /// Clones the map without its index from dots to keys. The clone rebuilds the index on demand.
    fn clone(&self) -> Self {
        Self {
            entries: self.entries.clone(),
            live_digest: self.live_digest,
            keys_by_dot: Lazy::new(),
            latest: [0; 2],
        }
    }
}

impl<K: PartialEq, S: PartialEq> PartialEq for DotMap<K, S> {
    fn eq(&self, other: &Self) -> bool {
        self.live_digest == other.live_digest && self.entries == other.entries
    }
}

impl<K: Eq, S: Eq> Eq for DotMap<K, S> {}

impl<K: Hash, S: Hash> Hash for DotMap<K, S> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.entries.hash(state);
    }
}

impl<K: Debug, S: Debug> Debug for DotMap<K, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.fmt(f)
    }
}

impl<K: fmt::Display, S: fmt::Display> fmt::Display for DotMap<K, S> {
    /// Formats the entries in key order, for example `{beach: {sun, sea}}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::map(f, self.iter())
    }
}

#[cfg(test)]
mod tests;
