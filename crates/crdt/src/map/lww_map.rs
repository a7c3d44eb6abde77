//! A map whose entries are last-writer-wins registers, with tombstones that can be purged.

mod ops;
pub(super) mod replica;
#[cfg(feature = "serde")]
mod wire;

use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::RangeBounds;

use crate::clock::Timestamp;
use crate::clock::horizon::Horizon;
use crate::collections::iterator::iterator;
use crate::collections::sorted_map::{Pairs, SortedMap};
use crate::lattice::{Difference, Lattice};
use crate::memory_use::MemoryUse;
use crate::register::lww_order::LwwWrite;

/// A map in which the last write to each key wins. Removing a key writes a tombstone.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two inserts of one key | the higher timestamp wins; on a tie, the smaller value |
/// | insert and remove of one key | the higher timestamp wins; on a tie, the insert |
/// | a write, and a purge up to its timestamp or beyond | the write is dropped, and the key keeps the state that it has on the purging replica |
///
/// **Order and join.** Until a replica purges tombstones, each key behaves like an
/// [`LwwRegister`](crate::LwwRegister). A map that has purged up to time `p` asserts that it
/// reflects every write with a timestamp up to `p`. The join therefore takes the higher `p` of the
/// two maps. The join drops a write at or below that `p` unless the map with that `p` contains the
/// write. Of the remaining writes, the join keeps the winner for each key.
///
/// **Invariants.** The map contains no tombstone at or below `p`. A new write at or below `p` has
/// no effect.
///
/// **Cost.** Lookups and writes take O(log n). A join makes one pass over both maps, or takes
/// O(m log n) if the other map has a much smaller size m. Entries are stored in chunks that clones
/// share, and joins and differences skip those. The map stores a timestamp for each key, and a tombstone
/// for each removed key until it is purged. The [`difference`](Difference::difference) to a map
/// with a lower `p` contains every entry at or below this map's `p`.
///
/// ```
/// use crdt::map::LwwMap;
/// use crdt::{Lattice, Timestamp};
///
/// let mut left = LwwMap::new();
/// let mut right = LwwMap::new();
/// let red = left.insert("colour", "red", Timestamp(1));
/// right.join(&red);
/// let removed = left.remove("colour", Timestamp(2));
/// let blue = right.insert("colour", "blue", Timestamp(3));
/// left.join(&blue);
/// right.join(&removed);
/// assert_eq!(left, right);
/// assert_eq!(left.get("colour"), Some(&"blue"));
/// ```
///
/// **Clocks.** Let your clock observe the [`latest_timestamp`](Self::latest_timestamp) of each map
/// that you load or join. Otherwise a later write can lose to a value or a tombstone in that map.
///
/// **Purging.** Keep the map in an [`LwwReplica`](crate::map::LwwReplica), which works out when a
/// tombstone can go.
///
/// **Not for** keys where no concurrent write may be lost.
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.2.1, applied to each key. Purging is specific to this crate.
#[doc(alias = "last-writer-wins map")]
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct LwwMap<K: Ord + Clone, V: Ord + Clone> {
    /// All tombstones at or below this timestamp have been purged.
    purged_up_to: Option<Timestamp>,
    entries: SortedMap<K, LwwWrite<V>>,
    /// Number of entries that are not tombstones.
    #[cfg_attr(feature = "serde", serde(skip))]
    visible: usize,
    /// The highest timestamp of an entry, or of one that a purge has dropped.
    #[cfg_attr(feature = "serde", serde(skip))]
    latest: Timestamp,
}

/// The error returned by [`LwwMap::join_checked`] when the other map is too stale to join.
///
/// The other map has purged less than this map, and contains old entries whose tombstones this map
/// may have discarded. This map is unchanged. The other replica must join this map's full state
/// before its own state can be joined here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the other map has {entries} stale entries at or below {purged_up_to}, up to which this map \
     has purged tombstones; send this map's full state to the other replica first"
)]
pub struct Behind {
    /// The timestamp up to which this map has purged tombstones.
    pub purged_up_to: Timestamp,
    /// The number of stale entries in the other map: entries at or below `purged_up_to` for whose
    /// keys this map has no equal or newer entry.
    pub entries: usize,
}

impl<K: Ord + Clone, V: Ord + Clone> LwwMap<K, V> {
    /// Creates an empty map.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the value of `key`, or `None` if the key was never written or was removed. Takes
    /// O(log n).
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key).and_then(|write| write.value.as_ref())
    }

    /// Returns `true` if `key` has a value. Takes O(log n).
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns the timestamp of the last insert or removal of `key`. Takes O(log n).
    ///
    /// Returns `None` if the key was never written or its tombstone has been purged.
    pub fn timestamp<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Timestamp>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key).map(|write| write.timestamp)
    }

    /// Returns the timestamp that a clock must observe, so that its next write wins on any key.
    ///
    /// This is the highest timestamp of any value, tombstone or purge, or 0 if there is none.
    #[doc(alias = "max_timestamp")]
    pub fn latest_timestamp(&self) -> Timestamp {
        self.latest.max(self.purged_up_to.unwrap_or_default())
    }

    /// Iterates over the last write of each key, in key order. A tombstone has the value `None`.
    ///
    /// [`from_entries`](Self::from_entries) is the inverse.
    #[doc(alias("tombstones", "rows"))]
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = (&K, Option<&V>, Timestamp)> {
        let writes = self.entries.iter();
        writes.map(|(key, write)| (key, write.value.as_ref(), write.timestamp))
    }

    /// Consumes the map, and iterates over its keys and values in key order, skipping tombstones.
    ///
    /// `map.into_iter()` only borrows the map.
    pub fn into_pairs(self) -> impl DoubleEndedIterator<Item = (K, V)> {
        let writes = self.entries.into_pairs();
        writes.filter_map(|(key, write)| Some((key, write.value?)))
    }

    /// Iterates over the keys and values in key order, skipping tombstones.
    pub fn iter(&self) -> LwwMapIter<'_, K, V> {
        let stored = self.entries.pairs();
        LwwMapIter { stored }
    }

    /// Iterates over the keys that have a value, in ascending order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Iterates over the keys in `bounds` and their values, in key order, skipping tombstones.
    ///
    /// The iterator is empty if the bounds are reversed. Finding the start of the range takes
    /// O(log n).
    pub fn range<Q, R>(&self, bounds: R) -> impl DoubleEndedIterator<Item = (&K, &V)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        let entries = self.entries.range(bounds);
        entries.filter_map(|(key, write)| Some((key, write.value.as_ref()?)))
    }

    /// Returns the number of keys that have a value.
    pub const fn len(&self) -> usize {
        self.visible
    }

    /// Returns `true` if no key has a value. The map may still contain tombstones.
    pub const fn is_empty(&self) -> bool {
        self.visible == 0
    }

    /// Returns the number of tombstones: removed keys that have not been purged.
    pub const fn tombstone_count(&self) -> usize {
        self.entries.len() - self.visible
    }

    /// Returns the timestamp up to which tombstones have been purged, by this map or by a map
    /// joined into it.
    pub const fn purged_up_to(&self) -> Option<Timestamp> {
        self.purged_up_to
    }

    /// Estimates the memory that the map uses. Takes O(n).
    ///
    /// `heap` must return the number of heap bytes owned by a key and its value. The value is
    /// `None` for a tombstone.
    ///
    /// ```
    /// use crdt::map::LwwMap;
    /// use crdt::Timestamp;
    ///
    /// let mut colours: LwwMap<String, u32> = LwwMap::default();
    /// let _delta = colours.insert("red".into(), 0xff0000, Timestamp(1));
    /// let _delta = colours.remove("blue".into(), Timestamp(2));
    /// let used = colours.memory_use(|name, _| name.capacity());
    /// assert_eq!((used.live, used.tombstones), (1, 1));
    /// ```
    pub fn memory_use(&self, heap: impl Fn(&K, Option<&V>) -> usize) -> MemoryUse {
        let entries = self.entries.iter();
        let held = entries.map(|(key, write)| heap(key, write.value.as_ref()));
        MemoryUse {
            live: self.len(),
            tombstones: self.tombstone_count(),
            bytes: held.fold(self.entries.heap_bytes(), usize::saturating_add),
            ..MemoryUse::default()
        }
    }

    /// Returns `true` if `timestamp` is in the purged range, where new writes have no effect.
    fn is_past(&self, timestamp: Timestamp) -> bool {
        self.purged_up_to >= Some(timestamp)
    }

    /// Returns `purged_up_to` and `latest`.
    const fn times(&self) -> (Option<Timestamp>, Timestamp) {
        (self.purged_up_to, self.latest)
    }

    /// Iterates over the entries in key order, including tombstones.
    pub(crate) fn writes(&self) -> impl Iterator<Item = (&K, &LwwWrite<V>)> {
        self.entries.iter()
    }

    /// Sets or deletes the entry of `key`, whatever its timestamp. This never lowers `latest`.
    fn set(&mut self, key: K, write: Option<LwwWrite<V>>) {
        let is_visible = |write: &LwwWrite<V>| write.value.is_some();
        self.visible += usize::from(write.as_ref().is_some_and(is_visible));
        let old = match write {
            Some(write) => {
                self.latest = self.latest.max(write.timestamp);
                self.entries.insert(key, write)
            }
            None => self.entries.remove(&key),
        };
        self.visible -= usize::from(old.as_ref().is_some_and(is_visible));
    }

    /// Iterates over the entries that would change `other` if it joined this map.
    fn lacked_by<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a K, &'a LwwWrite<V>)> {
        let past = |write: &LwwWrite<V>, mine, theirs: Option<Timestamp>| {
            mine < theirs && Some(write.timestamp) <= theirs
        };
        // Skip shared chunks only if `other` has purged at least as far. Otherwise this map's purge
        // would drop entries of `other`, even those that both maps share.
        let pairs = (self.entries).beside(&other.entries, self.purged_up_to <= other.purged_up_to);
        pairs.filter_map(move |(key, mine, held)| {
            let counts = |held: &&LwwWrite<V>| !past(held, other.purged_up_to, self.purged_up_to);
            let is_lacked = !past(mine, self.purged_up_to, other.purged_up_to)
                && held.filter(counts).is_none_or(|held| mine > held);
            is_lacked.then_some((key, mine))
        })
    }

    fn is_below(&self, other: &Self) -> bool {
        self.purged_up_to <= other.purged_up_to && self.lacked_by(other).next().is_none()
    }
}

iterator! {
    /// An iterator over the keys and values of an [`LwwMap`] in key order. It skips tombstones.
    LwwMapIter<K, V>(Pairs<'a, K, LwwWrite<V>>) -> (&'a K, &'a V),
    |(key, write)| Some((key, write.value.as_ref()?))
}

impl<'a, K: Ord + Clone, V: Ord + Clone> IntoIterator for &'a LwwMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = LwwMapIter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Default for LwwMap<K, V> {
    fn default() -> Self {
        Self {
            purged_up_to: None,
            entries: SortedMap::default(),
            visible: 0,
            latest: Timestamp(0),
        }
    }
}

impl<K, V> Lattice for LwwMap<K, V>
where
    K: Ord + Clone + fmt::Debug,
    V: Ord + Clone + fmt::Debug,
{
    fn join(&mut self, other: &Self) -> bool {
        self.merge(other.times(), ops::untold, |entries, winners| {
            entries.merge_with(&other.entries, winners)
        })
    }

    fn join_owned(&mut self, other: Self) -> bool {
        Self::join_owned(self, other)
    }
}

impl<K, V> Difference for LwwMap<K, V>
where
    K: Ord + Clone + fmt::Debug,
    V: Ord + Clone + fmt::Debug,
{
    fn difference(&self, other: &Self) -> Self {
        let lacked = self
            .lacked_by(other)
            .map(|(k, write)| (k.clone(), write.clone()));
        let mut out = Self::of_ascending(lacked);
        // `other` accepts an entry in its purged range only from a map that has purged at least as
        // far.
        let needs_horizon = |(_, write): (_, &LwwWrite<V>)| other.is_past(write.timestamp);
        if self.purged_up_to > other.purged_up_to || out.entries.iter().any(needs_horizon) {
            out.purged_up_to = self.purged_up_to;
        }
        out
    }
}

impl<K: Ord + Clone, V: Ord + Clone> PartialEq for LwwMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        let mut unshared = self.entries.beside(&other.entries, true);
        self.purged_up_to == other.purged_up_to
            && self.entries.len() == other.entries.len()
            && unshared.all(|(_, mine, theirs)| Some(mine) == theirs)
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Eq for LwwMap<K, V> {}

impl<K: Ord + Clone + Hash, V: Ord + Clone + Hash> Hash for LwwMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.purged_up_to, &self.entries).hash(state);
    }
}

impl<K: Ord + Clone, V: Ord + Clone> PartialOrd for LwwMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        crate::lattice::order_of_inclusion(self.is_below(other), other.is_below(self))
    }
}

impl<K: fmt::Debug + Ord + Clone, V: fmt::Debug + Ord + Clone> fmt::Debug for LwwMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.writes()).finish()?;
        self.purged_up_to
            .map_or(Ok(()), |time| write!(f, " purged{time}"))
    }
}

impl<K, V> fmt::Display for LwwMap<K, V>
where
    K: Ord + Clone + fmt::Display,
    V: Ord + Clone + fmt::Display,
{
    /// Formats the map as, for example, `{apple: red@5, pear: deleted@6}`. A suffix such as
    /// `purged@4` follows if tombstones have been purged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::collections::text::map(f, self.writes())?;
        self.purged_up_to
            .map_or(Ok(()), |time| write!(f, " purged{time}"))
    }
}
