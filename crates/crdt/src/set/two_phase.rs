//! A set in which removal is permanent.

use alloc::collections::{BTreeSet, btree_set};
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;

use crate::lattice::{Difference, Lattice};
use crate::memory_use::{MemoryUse, tree_bytes};

/// A two-phase set (2P-Set): an element can be inserted and removed, but never inserted again after
/// its removal.
///
/// | Concurrent operations on one element | Outcome |
/// |---|---|
/// | insert and remove | the element is removed |
/// | two inserts | the element is present |
///
/// **Order and join.** Each element moves from absent to inserted to removed, and never back. The
/// join takes the later phase for each element. Removing an element that was never inserted also
/// blocks it permanently: any insert that happens or arrives later has no effect.
///
/// **Invariants.** No element is in both the inserted and the removed phase.
///
/// **Cost.** Lookups, inserts and removes take O(log n) time. A join takes O(log n) time per
/// element of the other set. Each removed element is kept forever as a tombstone. There is no other
/// metadata.
///
/// ```
/// use crdt::set::TwoPhaseSet;
/// use crdt::Lattice;
///
/// let mut left = TwoPhaseSet::default();
/// let mut right = TwoPhaseSet::default();
/// let inserted = left.insert("job 7");
/// let cancelled = right.remove("job 7");
/// left.join(&cancelled);
/// right.join(&inserted);
/// assert_eq!(left, right);
/// assert!(!left.contains("job 7") && left.is_removed("job 7"));
/// ```
///
/// **When not to use it.** If a removed element may be inserted again, use
/// [`LwwSet`](crate::set::LwwSet).
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.3.2. Unlike this type, the paper allows removing only elements that are
/// in the set.
#[doc(alias("2PSet", "2P-Set"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct TwoPhaseSet<T> {
    inserted: BTreeSet<T>,
    removed: BTreeSet<T>,
}

impl<T: Ord> TwoPhaseSet<T> {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns `true` if `element` is in the set. Takes O(log n) time.
    pub fn contains<Q: Ord + ?Sized>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.inserted.contains(element)
    }

    /// Returns `true` if `element` has been removed and so can never be inserted again. Takes O(log
    /// n) time.
    pub fn is_removed<Q: Ord + ?Sized>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.removed.contains(element)
    }

    /// Iterates over the elements in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        self.inserted.iter()
    }

    /// Iterates over the removed elements (the tombstones) in ascending order.
    pub fn removed(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        self.removed.iter()
    }

    /// Returns the number of elements, excluding removed ones.
    pub fn len(&self) -> usize {
        self.inserted.len()
    }

    /// Returns `true` if the set has no elements. Removed elements do not count.
    pub fn is_empty(&self) -> bool {
        self.inserted.is_empty()
    }

    /// Counts the elements of this set and estimates its memory use, in linear time. Removed
    /// elements count as tombstones.
    ///
    /// `heap` must return the number of heap bytes that an element owns.
    pub fn memory_use(&self, heap: impl Fn(&T) -> usize) -> MemoryUse {
        let live = self.inserted.len();
        let tombstones = self.removed.len();
        let held = self.inserted.iter().chain(&self.removed).map(heap);
        let trees = tree_bytes::<T>(live).saturating_add(tree_bytes::<T>(tombstones));
        MemoryUse {
            live,
            tombstones,
            bytes: held.fold(trees, usize::saturating_add),
            ..MemoryUse::default()
        }
    }
}

impl<T: Ord + Clone> TwoPhaseSet<T> {
    /// Inserts `element` and returns the delta. Takes O(log n) time.
    ///
    /// If the element is already present or has been removed, the set is unchanged and the delta is
    /// empty.
    #[must_use = "send this delta to the other replicas"]
    pub fn insert(&mut self, element: T) -> Self {
        if self.take_inserted(&element) {
            Self {
                inserted: [element].into(),
                removed: BTreeSet::new(),
            }
        } else {
            Self::default()
        }
    }

    /// Removes `element` permanently, even if it was never inserted, and returns the delta. Takes
    /// O(log n) time.
    ///
    /// If the element has already been removed, the delta is empty.
    #[must_use = "send this delta to the other replicas"]
    pub fn remove(&mut self, element: T) -> Self {
        if self.take_removed(&element) {
            Self {
                inserted: BTreeSet::new(),
                removed: [element].into(),
            }
        } else {
            Self::default()
        }
    }

    fn take_inserted(&mut self, element: &T) -> bool {
        let is_new = !self.inserted.contains(element) && !self.removed.contains(element);
        is_new && self.inserted.insert(element.clone())
    }

    fn take_removed(&mut self, element: &T) -> bool {
        self.inserted.remove(element);
        !self.removed.contains(element) && self.removed.insert(element.clone())
    }
}

impl<T: Ord> TwoPhaseSet<T> {
    fn is_below(&self, other: &Self) -> bool {
        let held = |element| other.contains(element) || other.is_removed(element);
        self.removed.is_subset(&other.removed) && self.inserted.iter().all(held)
    }
}

impl<T> Default for TwoPhaseSet<T> {
    fn default() -> Self {
        Self {
            inserted: BTreeSet::new(),
            removed: BTreeSet::new(),
        }
    }
}

impl<T: Ord + Clone + fmt::Debug> Lattice for TwoPhaseSet<T> {
    fn join(&mut self, other: &Self) -> bool {
        let removed = other.removed.iter();
        let shrank = removed.fold(false, |grew, element| self.take_removed(element) | grew);
        let inserted = other.inserted.iter();
        inserted.fold(shrank, |grew, element| self.take_inserted(element) | grew)
    }
}

impl<T: Ord + Clone + fmt::Debug> Difference for TwoPhaseSet<T> {
    fn difference(&self, other: &Self) -> Self {
        let lacking = |element: &&T| !other.contains(*element) && !other.is_removed(*element);
        Self {
            inserted: self.inserted.iter().filter(lacking).cloned().collect(),
            removed: self.removed.difference(&other.removed).cloned().collect(),
        }
    }
}

impl<T: Ord> PartialOrd for TwoPhaseSet<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        crate::lattice::order_of_inclusion(self.is_below(other), other.is_below(self))
    }
}

/// Inserts many elements without returning a delta. To get a delta, collect the elements into a new
/// set and join that set.
impl<T: Ord + Clone> Extend<T> for TwoPhaseSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        for element in elements {
            self.take_inserted(&element);
        }
    }
}

impl<T: Ord> FromIterator<T> for TwoPhaseSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self {
            inserted: elements.into_iter().collect(),
            removed: BTreeSet::new(),
        }
    }
}

impl<'a, T> IntoIterator for &'a TwoPhaseSet<T> {
    type Item = &'a T;
    type IntoIter = btree_set::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.inserted.iter()
    }
}

impl<T: fmt::Display> fmt::Display for TwoPhaseSet<T> {
    /// Formats the present and the removed elements, for example `{a, b} removed {c}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::collections::text::list(f, "{", &self.inserted, "}")?;
        crate::collections::text::list(f, " removed {", &self.removed, "}")
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::TwoPhaseSet;
    use crate::codec::InvalidBytes;
    use alloc::collections::BTreeSet;
    use serde::{Deserialize, Deserializer};

    fn set<'de, D: Deserializer<'de>, T>(deserializer: D) -> Result<BTreeSet<T>, D::Error>
    where
        T: Ord + Deserialize<'de>,
    {
        crate::codec::wire::ascending(deserializer, "a set").map(BTreeSet::from_iter)
    }

    impl<'de, T: Ord + Deserialize<'de>> Deserialize<'de> for TwoPhaseSet<T> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(bound = "T: Ord + Deserialize<'de>")]
            struct Wire<T> {
                #[serde(deserialize_with = "set")]
                inserted: BTreeSet<T>,
                #[serde(deserialize_with = "set")]
                removed: BTreeSet<T>,
            }
            let Wire { inserted, removed } = Wire::deserialize(deserializer)?;
            if !inserted.is_disjoint(&removed) {
                let error = InvalidBytes::Obsolete("a removed element among the inserted");
                return Err(serde::de::Error::custom(error));
            }
            Ok(Self { inserted, removed })
        }
    }
}
