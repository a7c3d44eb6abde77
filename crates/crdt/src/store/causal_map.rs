//! The causal map: its entries and its causal context.

pub(super) mod joining;
#[cfg(feature = "serde")]
mod wire;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};
use core::ops::{Bound, RangeBounds};
use smallvec::SmallVec;

use crate::causal::{CausalContext, Cell, Dot};
use crate::causal::{DotConflict, DotRange, DotStore, Knows, ReplicaId};
use crate::codec::InvalidBytes;
use crate::collections::iterator::iterator;
use crate::lattice::{Difference, Lattice};
use crate::store::change::Joined;
use crate::store::cut::Interval;
use crate::store::entries::{self, Entries};
use crate::store::knowledge::Knowledge;
use crate::store::listing::Listing;

/// A replicated map whose keys share one causal context, so that a removed key needs no permanent
/// metadata.
///
/// Every write or delete is an event that has one dot and affects one key. A [`Cell`] holds the
/// *live* events of a key: those that have not been overwritten or removed. The map's [`Knowledge`]
/// is its causal context, which records the events that it has seen.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | on different keys | both take effect |
/// | on one key | the cell type decides; see [`LwwCell`](crate::store::LwwCell) and [`MvCell`](crate::MvCell) |
///
/// **Order and join.** The cells of each key are joined using each map's causal context for that
/// key. A live event survives if the other map also holds it or has not seen it.
///
/// **Invariants.**
///
/// - I1: Every live dot is in the causal context.
/// - I2: A dot that is in a key's causal context but is not live under that key is obsolete. The
///   map drops any copy of it that arrives later.
/// - I3: Two maps have the same visible entries if their [base](Knowledge::base) contexts are equal
///   and neither has additional context for any key range.
/// - I5: The visible cell of a key is the result of resolving all known events of that key.
///
/// Joining a write's delta can leave the receiver with a larger causal context than joining the
/// writer's full state would. This happens with [totally ordered](Cell::PROVES_ITSELF) cells, such
/// as last-writer-wins cells: the receiver records the cell's live dot as seen for all keys, while
/// the writer may have recorded it for that key only.
///
/// **Cost.** Looking up or updating a key takes constant time. Inserting a new key takes
/// logarithmic time, or constant time if keys arrive in ascending order. Joining a [`Listing`]
/// takes time proportional to its contents.
///
/// A snapshot (`clone`) takes constant time and shares memory with the map. While a snapshot
/// exists, the first change copies one pointer per 4 KiB of entries, and each change copies the
/// block of entries that it modifies. A snapshot has no hash index, so its lookups take logarithmic
/// time.
///
/// Each live key uses memory for the key, the cell and its dot, plus about 30 bytes. A deleted key
/// uses no memory once its tombstone is purged. Multi-value maps have no tombstones and free a
/// deleted key immediately.
///
/// ```
/// use crdt::store::MapReplica;
/// use crdt::{MvCell, ReplicaId, Lattice};
///
/// let mut a: MapReplica<&str, MvCell<&str>> = MapReplica::new(ReplicaId(1));
/// let mut b = MapReplica::new(ReplicaId(2));
/// let first = a.write("drink", |cell, dot| cell.write(dot, "tea"));
/// b.join(&first.listing)?;
/// // A deletes while B, concurrently, writes.
/// let deleted = a.write("drink", |cell, _| cell.clear());
/// let written = b.write("drink", |cell, dot| cell.write(dot, "coffee"));
/// a.join(&written.listing)?;
/// b.join(&deleted.listing)?;
/// assert_eq!(a.map(), b.map());
/// let cell = a.map().get("drink").expect("the concurrent write survives the delete");
/// assert_eq!(cell.values().collect::<Vec<_>>(), [&"coffee"]);
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// **Not for** sequences or text. Use [`OrList`](crate::OrList) or [`Text`](crate::Text) for those.
///
/// Sources: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018; Gonçalves et al.,
/// *DottedDB*, SRDS 2017; Novik et al., *Peer-to-Peer Replication in WinFS*, 2006.
#[derive(Clone)]
pub struct CausalMap<K, C> {
    /// Other modules must not change a cell here, because `visible` depends on the cells.
    pub(super) entries: Entries<K, C>,
    knowledge: Knowledge<K>,
    /// Number of entries that a reader sees.
    visible: usize,
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> CausalMap<K, C> {
    /// Returns the cell of `key`, or `None` if the key has neither a value nor a tombstone.
    pub fn get<Q>(&self, key: &Q) -> Option<&C>
    where
        K: Borrow<Q>,
        Q: Ord + Hash + ?Sized,
    {
        self.entries.get(key)
    }

    /// Iterates over all keys and cells in key order, including tombstones.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = (&K, &C)> + '_ {
        self.entries.iter()
    }

    /// Iterates over the keys and cells in key order, skipping tombstones.
    pub fn visible(&self) -> CausalMapIter<'_, K, C> {
        let stored = self.entries.iter();
        CausalMapIter { stored }
    }

    /// Iterates over the keys and cells in key order, skipping tombstones. Equivalent to
    /// [`visible`](Self::visible).
    pub fn iter(&self) -> CausalMapIter<'_, K, C> {
        self.visible()
    }

    /// Iterates over the keys that have a visible value, in ascending order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + '_ {
        self.visible().map(|(key, _)| key)
    }

    /// Iterates over the cells in key order, skipping tombstones.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &C> + '_ {
        self.visible().map(|(_, cell)| cell)
    }

    /// Iterates over the keys in `range` and their cells, in key order, skipping tombstones.
    ///
    /// Finding the start takes logarithmic time, even if the range is empty.
    pub fn range<Q, R>(&self, range: R) -> impl DoubleEndedIterator<Item = (&K, &C)> + '_
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        let cells = self.entries.between(self.entries.bounds(&range));
        cells.filter(|(_, cell)| cell.is_visible())
    }

    /// Returns `true` if `key` has a visible value. A tombstone does not count.
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + Hash + ?Sized,
    {
        self.get(key).is_some_and(Cell::is_visible)
    }

    /// Returns a copy-on-write snapshot of the map in constant time.
    #[must_use = "a snapshot changes nothing"]
    pub fn snapshot(&self) -> Self {
        self.clone()
    }

    /// Iterates over the keys in `interval` and their cells, in key order, including tombstones.
    pub fn within<'a>(
        &'a self,
        interval: &'a Interval<K>,
    ) -> impl DoubleEndedIterator<Item = (&'a K, &'a C)> {
        let start = interval.start();
        let end = interval.end();
        let bounds = start.as_lower_bound().zip(end.as_upper_bound());
        let bounds = bounds.map(|bounds| self.entries.bounds::<K, _>(&bounds));
        let within = bounds.map(|bounds| self.entries.between(bounds));
        within.into_iter().flatten()
    }

    /// Iterates over the keys greater than `key` and their cells, in key order, including
    /// tombstones.
    pub fn after(&self, key: &K) -> impl DoubleEndedIterator<Item = (&K, &C)> + '_ {
        let behind = (Bound::Excluded(key), Bound::Unbounded);
        let bounds = self.entries.bounds::<K, _>(&behind);
        self.entries.between(bounds)
    }

    /// Returns the number of keys that have a visible value.
    pub const fn len(&self) -> usize {
        self.visible
    }

    /// Returns `true` if no key has a visible value. The map may still contain tombstones.
    pub const fn is_empty(&self) -> bool {
        self.visible == 0
    }

    /// Returns the number of stored [`entries`](Self::entries), including tombstones.
    pub const fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the map's causal context: the events that it has seen for each key.
    pub const fn knowledge(&self) -> &Knowledge<K> {
        &self.knowledge
    }

    /// Joins the delta for one key or key range, and returns a description of the changes.
    pub fn join_listing(&mut self, listing: &Listing<K, C>) -> Joined<K> {
        let mut changed = SmallVec::new();
        let joined = self.join_and_see(listing, |seen| changed.extend(seen.changed()));
        Joined { changed, ..joined }
    }

    /// Adds the live events of the writers selected by `is_one` to the base context. Returns the
    /// added events, or none if there are more than `MAX_NAMED`.
    ///
    /// Visits only the entries in key ranges whose additional context has one of those writers.
    pub(crate) fn base_live(&mut self, is_one: impl Fn(ReplicaId) -> bool) -> Vec<(Dot, K)> {
        let mut live = Vec::new();
        for (interval, beyond) in self.knowledge.exceptions() {
            if beyond.ranges().any(|run| is_one(run.replica)) {
                for (key, cell) in self.within(&interval) {
                    let runs = cell.dot_ranges().filter(|run| is_one(run.replica));
                    live.extend(runs.map(|run| (run, key.clone())));
                }
            }
        }
        let events: CausalContext = live.iter().map(|(run, _)| *run).collect();
        let news = events.difference(self.knowledge.base());
        if !self.knowledge.join_base(&news) || news.event_count() > MAX_NAMED {
            return Vec::new();
        }
        let mut named = Vec::new();
        for (run, key) in live {
            let of_run = CausalContext::from_iter([run]).intersection(&news);
            named.extend(of_run.dots().map(|dot| (dot, key.clone())));
        }
        named
    }

    /// Joins `other` after checking that the two maps do not use one dot for different writes.
    ///
    /// A dot conflicts if it has different values in the two maps or appears under different keys.
    /// Correct replicas never produce such dots, so [`Lattice::join`] does not look for them. This
    /// method first inspects every live event of both maps. Returns `true` if this map changed.
    ///
    /// # Errors
    /// [`DotConflict`] if there is a conflicting dot, which means that two writers use the same
    /// replica ID. The map is unchanged.
    pub fn join_checked(&mut self, other: &Self) -> Result<bool, DotConflict> {
        match self.conflict(other) {
            Some(dot) => Err(DotConflict { dot }),
            None => Ok(self.join(other)),
        }
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let mut held = self.entries.iter();
        let differs = held.find_map(|(key, cell)| cell.conflict(other.entries.get(key)?));
        differs.or_else(|| dot_under_two_keys(self.entries().chain(other.entries())))
    }

    /// Changes the cell of `key`. The caller must then pass the new dots to [`know`](Self::know).
    pub(crate) fn change<T>(&mut self, key: &K, change: impl FnOnce(&mut C) -> T) -> T {
        let visible = &mut self.visible;
        let change = |cell: &mut C| {
            let was_visible = cell.is_visible();
            let result = change(cell);
            *visible = *visible + usize::from(cell.is_visible()) - usize::from(was_visible);
            result
        };
        self.entries.alter(key, true, change, is_kept)
    }

    /// Adds an event to the base context.
    pub(crate) fn know(&mut self, dot: Dot) {
        self.knowledge.insert(dot);
    }

    pub(crate) fn defer_tidying(&mut self, is_deferred: bool) {
        self.knowledge.defer_tidying(is_deferred);
    }

    /// Adds every possible dot of `writer` to the base context. Returns `true` if the base grew.
    pub(crate) fn close(&mut self, writer: ReplicaId) -> bool {
        self.knowledge.close(writer)
    }

    /// Removes a tombstone. The causal context is unchanged, so deleted writes stay obsolete (I2).
    pub(crate) fn forget(&mut self, key: &K) {
        debug_assert!(!self.contains_key(key), "{key:?} holds no tombstone");
        self.entries.remove(key);
    }

    /// Builds a map from stored parts without validating them.
    pub(crate) fn restore(
        entries: impl IntoIterator<Item = (K, C)>,
        knowledge: Knowledge<K>,
    ) -> Self {
        Self::of(entries.into_iter().collect(), knowledge)
    }

    fn of(entries: Entries<K, C>, knowledge: Knowledge<K>) -> Self {
        let cells = entries.iter().map(|(_, cell)| cell);
        let visible = cells.filter(|cell| cell.is_visible()).count();
        Self {
            entries,
            knowledge,
            visible,
        }
    }

    /// Returns the events that are live in another map's `cell` but obsolete here. Works on ranges,
    /// because a cell can hold a huge range of events.
    fn obsolete_of(&self, key: &K, cell: &C) -> CausalContext {
        let live: CausalContext = cell.dot_ranges().collect();
        let known = live.difference(&self.knowledge.of_key(key).unknown_of(&live));
        match self.entries.get(key) {
            Some(held) => known.difference(&held.dot_ranges().collect()),
            None => known,
        }
    }

    /// Checks that all cells are valid and non-empty, that I1 holds, and that no dot is live twice.
    pub(crate) fn validate(&self) -> Result<(), InvalidBytes> {
        for (_, cell) in self.entries.iter() {
            cell.validate()?;
            if cell.is_bottom() {
                return Err(InvalidBytes::Empty("a cell"));
            }
        }
        // Reject duplicate dots first. Otherwise many cells could repeat one long range, and the
        // loop below would compare each of them with a large context.
        let live = self.entries().flat_map(|(_, cell)| cell.dot_ranges());
        CausalContext::of_disjoint(live).ok_or(InvalidBytes::DotTwice)?;
        for (key, cell) in self.entries.iter() {
            let known = self.knowledge.of_key(key);
            if !known.unknown_of(&cell.dot_ranges().collect()).is_empty() {
                return Err(InvalidBytes::LiveDotUnknown);
            }
        }
        Ok(())
    }
}

iterator! {
    /// An iterator over the keys and cells of a [`CausalMap`] in key order. It skips tombstones.
    CausalMapIter<K, C: Cell>(entries::Iter<'a, K, C>) -> (&'a K, &'a C),
    |(key, cell)| cell.is_visible().then_some((key, cell))
}

impl<'a, K: Ord + Clone + Debug + Hash, C: Cell> IntoIterator for &'a CausalMap<K, C> {
    type Item = (&'a K, &'a C);
    type IntoIter = CausalMapIter<'a, K, C>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> Lattice for CausalMap<K, C> {
    fn join(&mut self, other: &Self) -> bool {
        let held = self.entries().chain(other.entries());
        let keys: BTreeSet<&K> = held.map(|(key, _)| key).collect();
        let keys: Vec<K> = keys.into_iter().cloned().collect();
        let mut grew = false;
        let absent = C::default();
        for key in &keys {
            let theirs = other.entries.get(key).unwrap_or(&absent);
            let known = other.knowledge.of_key(key);
            self.join_cell(key, theirs, &known, true, |seen| {
                grew |= seen.change.is_some();
            });
        }
        self.knowledge.join(&other.knowledge) | grew
    }
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> Difference for CausalMap<K, C> {
    /// Returns the delta that `other` needs in order to include this map.
    ///
    /// For each key, the delta contains the live events that `other` has not seen, the causal
    /// context that `other` lacks, and the dots that are obsolete here but still live in `other`.
    ///
    /// This takes time linear in the size of both maps. [`MapReplica::delta_since`] takes time
    /// proportional to the missing events, and needs only the peer's causal context.
    ///
    /// [`MapReplica::delta_since`]: crate::store::MapReplica::delta_since
    fn difference(&self, other: &Self) -> Self {
        let mut knowledge = self.knowledge.difference(&other.knowledge);
        let news = self.entries.iter().filter_map(|(key, cell)| {
            let news = cell.unknown_to(&other.knowledge.of_key(key));
            (!news.is_bottom()).then(|| (key.clone(), news))
        });
        let entries: Entries<K, C> = news.collect();
        for (key, cell) in other.entries.iter() {
            let mut obsolete = self.obsolete_of(key, cell);
            if obsolete.is_empty() {
                continue;
            }
            if let Some(news) = entries.get(key) {
                // Omit the dots of losing writes: joining the winner removes them anyway.
                obsolete = obsolete.difference(&news.losers_in(cell));
            }
            knowledge.join_within(&Interval::of_key(key), &obsolete);
        }
        Self::of(entries, knowledge)
    }
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> PartialOrd for CausalMap<K, C> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let below = |a: &Self, b: &Self| {
            let mut held = b.entries.iter();
            b.knowledge.includes(&a.knowledge)
                && held.all(|(key, cell)| a.obsolete_of(key, cell).is_empty())
        };
        crate::lattice::order_of_inclusion(below(self, other), below(other, self))
    }
}

/// Returns a dot that is live under two different keys. Cells with the same key may share dots.
/// Takes O(n log n) time for n dot ranges.
pub(crate) fn dot_under_two_keys<'a, K: Ord + 'a, C: DotStore + 'a>(
    cells: impl Iterator<Item = (&'a K, &'a C)>,
) -> Option<Dot> {
    let runs = cells.flat_map(|(key, cell)| cell.dot_ranges().map(move |run| (run, key)));
    let mut runs: Vec<(DotRange, &K)> = runs.collect();
    runs.sort_unstable_by_key(|(run, _)| (run.replica, run.first));
    // Of the current replica's ranges so far, the one that ends last.
    let mut furthest: Option<(DotRange, &K)> = None;
    for (run, key) in runs {
        let reaching = furthest.filter(|(before, _)| before.replica == run.replica);
        match reaching {
            Some((before, held)) if before.last >= run.first && held != key => {
                return Some(Dot::new(run.replica, run.first));
            }
            Some((before, _)) if before.last >= run.last => {}
            _ => furthest = Some((run, key)),
        }
    }
    None
}

/// The most events that one step adds individually to the base context and the event log.
///
/// A larger set either stays in the context of its key, or enters the base without being logged. A
/// peer that lacks unlogged events needs a full state transfer.
pub(crate) const MAX_NAMED: u64 = 1_000;

/// Returns `false` for an empty cell, which the map does not store.
fn is_kept<C: Cell>(cell: &C) -> bool {
    !cell.is_bottom()
}

impl<K, C> Default for CausalMap<K, C> {
    fn default() -> Self {
        Self {
            entries: Entries::default(),
            knowledge: Knowledge::default(),
            visible: 0,
        }
    }
}

impl<K: Ord, C: PartialEq> PartialEq for CausalMap<K, C> {
    fn eq(&self, other: &Self) -> bool {
        self.knowledge == other.knowledge && self.entries == other.entries
    }
}

impl<K: Ord, C: Eq> Eq for CausalMap<K, C> {}

impl<K: Ord + Clone + Hash, C: Clone + Hash> Hash for CausalMap<K, C> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.entries.hash(state);
        self.knowledge.hash(state);
    }
}

impl<K: Ord + Clone + Debug, C: Debug> Debug for CausalMap<K, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CausalMap")
            .field("entries", &self.entries)
            .field("knowledge", &self.knowledge)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::Change;
    use crate::clock::Timestamp;
    use crate::store::{LwwCell, LwwEntry, MapReplica};
    use crate::{CausalReplica, ObjectId, ReplicaId, ResettableCounter};

    #[test]
    fn readers_see_neither_tombstones_nor_what_comes_after_their_snapshot() {
        let mut replica = MapReplica::<String, LwwCell<u8>>::new(ReplicaId(1));
        let put = |replica: &mut MapReplica<_, _>, key: &str, value| {
            let _written = replica.write(key.to_owned(), |cell: &mut LwwCell<u8>, dot| {
                let timestamp = Timestamp(dot.counter);
                cell.write(LwwEntry {
                    dot,
                    timestamp,
                    value,
                });
            });
        };
        for (key, value) in [("a", Some(1)), ("b", None), ("c", Some(3)), ("d", Some(4))] {
            put(&mut replica, key, value);
        }
        let map = replica.map().snapshot();
        put(&mut replica, "a", None);
        assert_eq!(map.keys().collect::<Vec<_>>(), ["a", "c", "d"]);
        assert_eq!(map.values().filter_map(LwwCell::value).sum::<u8>(), 8);
        assert!(map.iter().eq(map.visible()));
        let range = |from: &str, to: &str| -> Vec<&String> {
            let bounds = (Bound::Excluded(from), Bound::Included(to));
            map.range::<str, _>(bounds).map(|(key, _)| key).collect()
        };
        assert_eq!(range("a", "c"), ["c"]);
        assert_eq!(range("c", "z"), ["d"]);
        assert!(range("z", "a").is_empty() && range("x", "y").is_empty());
        assert!(map.contains_key("a") && !map.contains_key("b") && !map.contains_key("z"));
        assert!(!replica.map().contains_key("a"));
        assert_eq!((map.len(), map.entry_count()), (3, 4));
        let behind = map.after(&"b".to_owned());
        assert_eq!(behind.map(|(key, _)| key).collect::<Vec<_>>(), ["c", "d"]);
    }

    #[test]
    fn joining_a_listing_tells_which_key_has_changed() {
        let mut replica = MapReplica::<u8, crate::MvCell<u8>>::new(ReplicaId(1));
        let written = replica.write(7, |cell, dot| cell.write(dot, 1));
        let mut map = CausalMap::default();
        let joined = map.join_listing(&written.listing);
        assert_eq!(joined.changed[..], [(7, Change::Added)]);
        assert!(map.join_listing(&written.listing).changed.is_empty());
    }

    #[test]
    fn the_number_of_visible_keys_follows_every_join() {
        let mut replica = MapReplica::<u8, LwwCell<u8>>::new(ReplicaId(1));
        let mut map = CausalMap::default();
        for (other, value) in [Some(1), Some(2), None, None, Some(3)]
            .into_iter()
            .enumerate()
        {
            for (key, value) in [(100, value), (other as u8, Some(0))] {
                let written = replica.write(key, |cell, dot| {
                    let timestamp = Timestamp(dot.counter);
                    *cell = LwwCell::entry(dot, timestamp, value);
                });
                map.join_listing(&written.listing);
                assert_eq!(map.len(), map.iter().count());
                assert_eq!(replica.map().len(), map.len());
            }
            assert!(!map.is_empty());
        }
    }

    #[test]
    fn a_dot_under_two_keys_is_found_behind_runs_that_do_not_reach_it() {
        // A counter names its events by runs.
        let cell = |first: u64, last: u64| {
            let mut all = CausalReplica::<ResettableCounter>::new(ObjectId(1), ReplicaId(1));
            let counted = all.change(|counter| (0..last).for_each(|_| counter.add(1)));
            let before = (1..first).map(|counter| Dot::new(ReplicaId(1), counter));
            counted
                .store()
                .unknown_to(&before.collect::<CausalContext>())
        };
        let found = |cells: &[(u8, ResettableCounter)]| {
            let cells = cells.iter().map(|(key, cell)| (key, cell));
            dot_under_two_keys(cells).map(|dot| dot.counter)
        };
        assert_eq!(found(&[(1, cell(1, 2)), (2, cell(3, 3))]), None);
        let short = [(1, cell(1, 2)), (1, cell(3, 6)), (2, cell(5, 7))];
        assert_eq!(found(&short), Some(5));
        // One key may name an event in many cells, so one run may lie in another.
        let long = [(1, cell(1, 9)), (1, cell(2, 3)), (2, cell(5, 7))];
        assert_eq!(found(&long), Some(5));
    }

    /// Of two maps with the same knowledge one still holds a tombstone.
    fn with_and_without_a_tombstone() -> [CausalMap<u8, LwwCell<u8>>; 2] {
        let dot = Dot::new(ReplicaId(1), 1);
        let mut held = CausalMap::default();
        held.change(&7, |cell| {
            *cell = LwwCell::entry(dot, Timestamp(1), None);
        });
        held.know(dot);
        let mut purged = held.clone();
        purged.forget(&7);
        [held, purged]
    }

    #[test]
    fn a_join_that_only_takes_away_has_grown() {
        let [mut held, purged] = with_and_without_a_tombstone();
        assert_eq!(held.knowledge(), purged.knowledge());
        assert!(held.is_empty() && held.entry_count() == 1);
        assert!(held.join(&purged));
        assert_eq!(held, purged);
        assert!(!held.join(&purged));
    }

    #[test]
    fn hash_and_debug_output_tell_maps_with_different_entries_apart() {
        let [held, purged] = with_and_without_a_tombstone();
        let hash = |map: &CausalMap<u8, LwwCell<u8>>| {
            let mut state = std::hash::DefaultHasher::new();
            map.hash(&mut state);
            state.finish()
        };
        assert_ne!(hash(&held), hash(&purged));
        assert_ne!(hash(&purged), hash(&CausalMap::default()));
        let entries = &held.entries;
        let knowledge = &held.knowledge;
        let expected = format!("CausalMap {{ entries: {entries:?}, knowledge: {knowledge:?} }}");
        assert_eq!(format!("{held:?}"), expected);
    }
}
