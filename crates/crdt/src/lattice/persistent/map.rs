//! A map of lattices with constant-time snapshots.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::RangeBounds;
use im::OrdMap;
use im::ordmap::DiffItem;

use super::is_much_smaller;
#[cfg(feature = "postcard")]
use crate::codec::{Enveloped, Shape};
use crate::lattice::shared::{map_changes, map_readers};
use crate::lattice::{Difference, Lattice, product_order};

/// A grow-only map of lattices whose clones take constant time and share their entries. A missing
/// key is equivalent to a bottom (empty) value.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | updates of different keys | both take effect |
/// | two updates of one key | the two values are joined |
///
/// **Order and join.** Maps are compared and joined key by key.
///
/// **Invariants.** The map never stores a bottom value.
///
/// **Cost.** An update takes O(log n). A join or a difference takes O(d log n), plus the work on
/// the affected values. Here d is the size of the delta, or the number of entries in which two
/// [clones of one map](super) have diverged. The first change to a shared tree leaf clones its
/// values, up to 16, so large values should be persistent too.
///
/// ```
/// use crdt::lattice::persistent::{PersistentMap, PersistentSet};
/// use crdt::lattice::Difference;
/// use crdt::Lattice;
///
/// let mut tags = PersistentMap::<&str, PersistentSet<&str>>::default();
/// let _ = tags.update("beach", |tags| tags.insert("sun"));
/// let mut snapshot = tags.clone();
/// let delta = tags.update("beach", |tags| tags.insert("sea"));
/// assert_eq!(snapshot.to_string(), "{beach: {sun}}");
/// assert_eq!(tags.difference(&snapshot), delta);
/// snapshot.join(&delta);
/// assert_eq!(snapshot, tags);
/// ```
///
/// **When not to use it.** If you keep no snapshots, [`MapOf`](crate::lattice::MapOf) is simpler
/// and needs no `std`. Each of the two types decodes the bytes of the other. To remove keys, use
/// [`LwwMap`](crate::LwwMap) or [`OrMap`](crate::OrMap).
#[derive(Clone)]
pub struct PersistentMap<K, L> {
    entries: OrdMap<K, L>,
}

impl<K: Ord, L> PersistentMap<K, L> {
    /// Creates an empty map.
    pub fn new() -> Self {
        Self::default()
    }

    map_readers!();

    /// Iterates over the entries whose keys are in `range`, in key order.
    pub fn range<Q, R>(&self, range: R) -> impl DoubleEndedIterator<Item = (&K, &L)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        self.entries.range(range)
    }
}

impl<K: Ord + Clone, L: Lattice> PersistentMap<K, L> {
    /// Applies `mutate` to the value of `key`, and returns the delta of the map. Takes O(log n).
    ///
    /// `mutate` must change the value and return the delta of that change. A missing key starts as
    /// bottom.
    #[must_use = "send this delta to the other replicas"]
    pub fn update(&mut self, key: K, mutate: impl FnOnce(&mut L) -> L) -> Self {
        let delta = match self.entries.get_mut(&key) {
            Some(value) => mutate(value),
            None => {
                let mut value = L::default();
                let delta = mutate(&mut value);
                self.extend([(key.clone(), value)]);
                delta
            }
        };
        Self::from_iter([(key, delta)])
    }

    /// Joins values, none of them bottom, into their keys. Returns `true` if the map changed.
    fn join_all<'a>(&mut self, entries: impl IntoIterator<Item = (&'a K, &'a L)>) -> bool
    where
        K: 'a,
        L: 'a,
    {
        let mut grew = false;
        for (key, theirs) in entries {
            // `get_mut` copies the shared nodes on its path, which an equal value does not justify.
            grew |= match self.entries.get(key).map(|mine| mine == theirs) {
                Some(true) => false,
                Some(false) => (self.entries.get_mut(key)).is_some_and(|mine| mine.join(theirs)),
                None => self.entries.insert(key.clone(), theirs.clone()).is_none(),
            };
        }
        grew
    }
}

impl<K: Ord + Clone, L: Difference> PersistentMap<K, L> {
    map_changes!();
}

impl<K: Ord + Clone + fmt::Debug, L: Lattice> Lattice for PersistentMap<K, L> {
    fn join(&mut self, other: &Self) -> bool {
        if is_much_smaller(other.len(), self.len()) {
            return self.join_all(other);
        }
        if is_much_smaller(self.len(), other.len()) {
            let few = core::mem::replace(self, other.clone());
            self.join_all(&few);
            return true;
        }
        let mut news = Vec::new();
        let mut is_ahead = false;
        for item in self.entries.diff(&other.entries) {
            match item {
                DiffItem::Add(key, theirs) => news.push((key, theirs)),
                DiffItem::Remove(..) => is_ahead = true,
                DiffItem::Update { old, new } => {
                    let order = old.1.partial_cmp(new.1);
                    is_ahead |= order != Some(Ordering::Less);
                    if order != Some(Ordering::Greater) {
                        news.push(new);
                    }
                }
            }
        }
        if is_ahead {
            return self.join_all(news);
        }
        self.clone_from(other);
        !news.is_empty()
    }
}

impl<K: Ord + Clone + fmt::Debug, L: Difference> Difference for PersistentMap<K, L> {
    fn difference(&self, other: &Self) -> Self {
        if other.is_empty() {
            return self.clone();
        }
        if is_much_smaller(self.len(), other.len()) {
            let lacking = self.iter().map(|(key, mine)| match other.get(key) {
                Some(theirs) => (key.clone(), mine.difference(theirs)),
                None => (key.clone(), mine.clone()),
            });
            return lacking.collect();
        }
        let items = other.entries.diff(&self.entries);
        let lacking = items.filter_map(|item| match item {
            DiffItem::Add(key, mine) => Some((key.clone(), mine.clone())),
            DiffItem::Update { old, new } => Some((new.0.clone(), new.1.difference(old.1))),
            DiffItem::Remove(..) => None,
        });
        lacking.collect()
    }
}

impl<K: Ord, L: PartialOrd> PartialOrd for PersistentMap<K, L> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if is_much_smaller(other.len(), self.len()) {
            return other.partial_cmp(self).map(Ordering::reverse);
        }
        if is_much_smaller(self.len(), other.len()) {
            let is_below = |(key, mine)| other.get::<K>(key).is_some_and(|theirs| mine <= theirs);
            return self.iter().all(is_below).then_some(Ordering::Less);
        }
        let mut items = self.entries.diff(&other.entries);
        items.try_fold(Ordering::Equal, |order, item| match item {
            DiffItem::Add(..) => product_order(order, Ordering::Less),
            DiffItem::Remove(..) => product_order(order, Ordering::Greater),
            DiffItem::Update { old, new } => product_order(order, old.1.partial_cmp(new.1)?),
        })
    }
}

impl<K: Ord, L: PartialEq> PartialEq for PersistentMap<K, L> {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl<K: Ord, L: Eq> Eq for PersistentMap<K, L> {}

impl<K: Ord + Hash, L: Hash> Hash for PersistentMap<K, L> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.len(), &self.entries).hash(state);
    }
}

impl<K, L> Default for PersistentMap<K, L> {
    fn default() -> Self {
        Self {
            entries: OrdMap::new(),
        }
    }
}

/// Converts an `OrdMap`, dropping the entries whose values are bottom (empty). Unchanged subtrees
/// stay shared with clones of the `OrdMap`. Takes O(n).
impl<K: Ord + Clone, L: Lattice> From<OrdMap<K, L>> for PersistentMap<K, L> {
    fn from(all: OrdMap<K, L>) -> Self {
        let mut entries = all.clone();
        let bottom = L::default();
        for (key, _) in all.iter().filter(|(_, value)| **value == bottom) {
            entries.remove(key);
        }
        Self { entries }
    }
}

impl<K, L> From<PersistentMap<K, L>> for OrdMap<K, L> {
    fn from(map: PersistentMap<K, L>) -> Self {
        map.entries
    }
}

/// Builds a map from entries. If a key occurs more than once, its values are joined.
impl<K: Ord + Clone, L: Lattice> FromIterator<(K, L)> for PersistentMap<K, L> {
    fn from_iter<I: IntoIterator<Item = (K, L)>>(entries: I) -> Self {
        let mut map = Self::default();
        map.extend(entries);
        map
    }
}

/// Joins each value into the current value of its key.
///
/// This returns no delta. If you need one, take the [`Difference`] to an earlier clone.
impl<K: Ord + Clone, L: Lattice> Extend<(K, L)> for PersistentMap<K, L> {
    fn extend<I: IntoIterator<Item = (K, L)>>(&mut self, entries: I) {
        let bottom = L::default();
        for (key, value) in entries.into_iter().filter(|(_, value)| *value != bottom) {
            if let Some(held) = self.entries.get_mut(&key) {
                held.join(&value);
            } else {
                self.entries.insert(key, value);
            }
        }
    }
}

impl<K: Ord + Clone, L: Clone> IntoIterator for PersistentMap<K, L> {
    type Item = (K, L);
    type IntoIter = <OrdMap<K, L> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

impl<'a, K: Ord, L> IntoIterator for &'a PersistentMap<K, L> {
    type Item = (&'a K, &'a L);
    type IntoIter = <&'a OrdMap<K, L> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter()
    }
}

impl<K: Ord + fmt::Debug, L: fmt::Debug> fmt::Debug for PersistentMap<K, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Ord + fmt::Display, L: fmt::Display> fmt::Display for PersistentMap<K, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::collections::text::map(f, self.entries.iter())
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::PersistentMap;
    use crate::lattice::{Lattice, MapOf};
    use serde::ser::SerializeSeq as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl<K: Ord + Serialize, L: Serialize> Serialize for PersistentMap<K, L> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let mut list = serializer.serialize_seq(Some(self.len()))?;
            self.iter().try_for_each(|e| list.serialize_element(&e))?;
            list.end()
        }
    }

    impl<'de, K, L> Deserialize<'de> for PersistentMap<K, L>
    where
        K: Ord + Clone + Deserialize<'de>,
        L: Lattice + Deserialize<'de>,
    {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            MapOf::<K, L>::deserialize(deserializer).map(Self::from_iter)
        }
    }
}

#[cfg(feature = "postcard")]
impl<K: Shape, L: Shape> Shape for PersistentMap<K, L> {
    const SHAPE: u32 = crate::lattice::MapOf::<K, L>::SHAPE;
}

#[cfg(feature = "postcard")]
impl<K: Shape, L: Shape> Enveloped for PersistentMap<K, L> {
    const KIND: u16 = crate::lattice::MapOf::<K, L>::KIND;
}
