//! A grow-only map whose values are lattices.

use alloc::vec::{self, Vec};
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::ops::RangeBounds;

use crate::collections::shared_tree::{Iter, SharedTree};
use crate::lattice::shared::{map_changes, map_readers};
use crate::lattice::{Difference, Lattice, product_order};
use crate::memory_use::{MemoryUse, tree_bytes};

/// A grow-only map whose values are lattices. A missing key is equivalent to a bottom (empty)
/// value.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | updates of different keys | both take effect |
/// | two updates of one key | the two values are joined |
///
/// **Order and join.** Maps are compared and joined key by key.
///
/// **Invariants.** The map never stores a bottom value, so equivalent maps compare equal and have
/// the same encoding.
///
/// **Cost.** A join takes O(log n) for each entry of the other map, plus the joins of the values.
/// A clone copies up to 32 entries and shares the others, and so does each later change of a shared
/// entry. A difference skips what two clones still share. The map adds no metadata.
///
/// ```
/// use crdt::lattice::{MapOf, Max};
/// use crdt::Lattice;
///
/// let mut left = MapOf::new();
/// let mut right = MapOf::new();
/// let one = left.update("height", |max: &mut Max<u32>| max.raise(170));
/// let two = right.update("height", |max: &mut Max<u32>| max.raise(180));
/// left.join(&two);
/// right.join(&one);
/// assert_eq!(left, right);
/// assert_eq!(left.to_string(), "{height: max(180)}");
/// ```
///
/// **Not for** maps that need to remove keys. Use [`LwwMap`](crate::LwwMap) or
/// [`CausalMap`](crate::store::CausalMap) instead. Both also report which keys a join changed.
///
/// Source: Baquero, Almeida, Cunha, Ferreira, *Composition in State-based Replicated Data Types*,
/// 2017, section 4 (functions to a lattice).
#[doc(alias("GMap", "grow-only map"))]
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct MapOf<K, L> {
    entries: SharedTree<K, L>,
}

impl<K, L> MapOf<K, L> {
    /// Creates an empty map.
    pub const fn new() -> Self {
        Self {
            entries: SharedTree::new(),
        }
    }
}

impl<K: Ord, L> MapOf<K, L> {
    map_readers!();

    /// Iterates over the entries whose keys are in `range`, in key order.
    ///
    /// Keys with a bottom value are not included. Finding the first entry takes O(log n). The
    /// iterator is empty if the bounds are reversed.
    pub fn range<Q, R>(&self, range: R) -> impl DoubleEndedIterator<Item = (&K, &L)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        self.entries.range(&range)
    }

    /// Estimates the memory that the map uses. Takes O(n).
    ///
    /// `heap` must return the number of heap bytes owned by a key and its value.
    pub fn memory_use(&self, heap: impl Fn(&K, &L) -> usize) -> MemoryUse {
        let held = self.entries.iter().map(|(key, value)| heap(key, value));
        MemoryUse {
            live: self.len(),
            bytes: held.fold(tree_bytes::<(K, L)>(self.len()), usize::saturating_add),
            ..MemoryUse::default()
        }
    }
}

impl<K: Ord + Clone, L: Lattice> MapOf<K, L> {
    /// Applies `mutate` to the value of `key`, and returns the delta of the map. Takes O(log n).
    ///
    /// `mutate` must change the value and return the delta of that change. A missing key starts as
    /// bottom. [`change`](Self::change) finds the delta for you.
    #[must_use = "the delta is what other replicas join"]
    pub fn update(&mut self, key: K, mutate: impl FnOnce(&mut L) -> L) -> Self {
        let delta = match self.entries.get_mut(&key) {
            Some(value) => mutate(value),
            None => {
                let mut value = L::default();
                let delta = mutate(&mut value);
                if value != L::default() {
                    self.entries.insert_new(key.clone(), value);
                }
                delta
            }
        };
        if delta == L::default() {
            return Self::new();
        }
        let entries = SharedTree::from_ascending(alloc::vec![(key, delta)]);
        Self { entries }
    }

    /// Joins a value other than bottom into `key`. Returns `true` if the map changed.
    fn join_entry(&mut self, key: K, value: L) -> bool {
        if let Some(mine) = self.entries.get_mut(&key) {
            return mine.join_owned(value);
        }
        self.entries.insert_new(key, value);
        true
    }
}

impl<K: Ord + Clone, L: Difference> MapOf<K, L> {
    map_changes!();
}

impl<K, L> Default for MapOf<K, L> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord + Clone + fmt::Debug, L: Lattice> Lattice for MapOf<K, L> {
    fn join(&mut self, other: &Self) -> bool {
        let mut grew = false;
        for (key, theirs) in other {
            match self.entries.get_mut(key) {
                Some(mine) => grew |= mine.join(theirs),
                None => {
                    self.entries.insert_new(key.clone(), theirs.clone());
                    grew = true;
                }
            }
        }
        grew
    }

    fn join_owned(&mut self, other: Self) -> bool {
        let mut grew = false;
        for (key, theirs) in other {
            grew |= self.join_entry(key, theirs);
        }
        grew
    }
}

impl<K: Ord + Clone + fmt::Debug, L: Difference> Difference for MapOf<K, L> {
    fn difference(&self, other: &Self) -> Self {
        let mut entries = Vec::new();
        self.entries
            .all_beside(&other.entries, |key, mine, theirs| {
                let lacking = theirs.map_or_else(|| mine.clone(), |theirs| mine.difference(theirs));
                if lacking != L::default() {
                    entries.push((key.clone(), lacking));
                }
                true
            });
        let entries = SharedTree::from_ascending(entries);
        Self { entries }
    }
}

impl<K: Ord, L: PartialOrd> PartialOrd for MapOf<K, L> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if self.len() > other.len() {
            return other.partial_cmp(self).map(Ordering::reverse);
        }
        // `other` has at least as many keys. If it lacks a key of this map, it also has a key that
        // this map lacks, so the maps are incomparable.
        let mut order = self.len().cmp(&other.len());
        for (key, mine) in self {
            order = product_order(order, mine.partial_cmp(other.get(key)?)?)?;
        }
        Some(order)
    }
}

/// Builds a map from entries. If a key occurs more than once, its values are joined.
impl<K: Ord + Clone, L: Lattice> FromIterator<(K, L)> for MapOf<K, L> {
    fn from_iter<I: IntoIterator<Item = (K, L)>>(iter: I) -> Self {
        let mut map = Self::default();
        map.extend(iter);
        map
    }
}

/// Joins each value into the current value of its key.
///
/// This returns no delta. If you need one, collect the entries into a separate map and join that
/// map.
impl<K: Ord + Clone, L: Lattice> Extend<(K, L)> for MapOf<K, L> {
    fn extend<I: IntoIterator<Item = (K, L)>>(&mut self, iter: I) {
        for (key, value) in iter {
            if value != L::default() {
                self.join_entry(key, value);
            }
        }
    }
}

impl<K: Clone, L: Clone> IntoIterator for MapOf<K, L> {
    type Item = (K, L);
    type IntoIter = vec::IntoIter<(K, L)>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_vec().into_iter()
    }
}

impl<'a, K, L> IntoIterator for &'a MapOf<K, L> {
    type Item = (&'a K, &'a L);
    type IntoIter = Iter<'a, K, L>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter()
    }
}

impl<K: fmt::Debug, L: fmt::Debug> fmt::Debug for MapOf<K, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.fmt(f)
    }
}

impl<K: fmt::Display, L: fmt::Display> fmt::Display for MapOf<K, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::collections::text::map(f, self.entries.iter())
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{MapOf, SharedTree};
    use crate::codec::InvalidBytes;
    use crate::lattice::Lattice;
    use alloc::vec::Vec;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl<K: Serialize, L: Serialize> Serialize for MapOf<K, L> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(self)
        }
    }

    impl<'de, K, L> Deserialize<'de> for MapOf<K, L>
    where
        K: Ord + Clone + Deserialize<'de>,
        L: Lattice + Deserialize<'de>,
    {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let entries: Vec<(K, L)> = crate::codec::wire::ascending_keys(deserializer, "a map")?;
            if entries.iter().any(|(_, value)| *value == L::default()) {
                let error = InvalidBytes::Empty("an entry of a map");
                return Err(serde::de::Error::custom(error));
            }
            // Build the tree directly. Joining the entries would copy each value once for every
            // enclosing map.
            Ok(Self {
                entries: SharedTree::from_ascending(entries),
            })
        }
    }
}
