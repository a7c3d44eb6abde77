//! A set whose last insert or removal of an element wins.

use alloc::format;
use core::borrow::Borrow;
use core::fmt::{self, Debug};
use core::ops::RangeBounds;

use crate::clock::Timestamp;
use crate::clock::horizon::Horizon;
use crate::collections::iterator::iterator;
use crate::lattice::{Difference, Lattice};
use crate::map::lww_map::LwwMapIter;
use crate::map::{Behind, LwwMap};
use crate::memory_use::MemoryUse;

/// A last-writer-wins set (LWW-Element-Set): for each element, the insert or remove with the
/// highest timestamp wins.
///
/// | Concurrent operations on one element | Outcome |
/// |---|---|
/// | insert and remove | the higher timestamp wins; on a tie, the insert wins |
/// | two inserts, or two removes | the operation with the higher timestamp is kept |
///
/// **Order and join.** The set is an [`LwwMap`] from elements to `()`, and is ordered and joined
/// like that map.
///
/// **Invariants.** After a [`purge`](Self::purge) up to some timestamp, the set stores no tombstone
/// at or below that timestamp. It also ignores inserts and removes at or below that timestamp.
///
/// **Cost.** Lookups, inserts and removes take O(log n) time. The set stores one timestamp per
/// element, and one tombstone per removed element until it is purged. See [`LwwMap`] for the cost
/// of joins.
///
/// ```
/// use crdt::set::LwwSet;
/// use crdt::{Lattice, Timestamp};
///
/// let mut left = LwwSet::default();
/// let mut right = LwwSet::default();
/// let inserted = left.insert("tea", Timestamp(5));
/// let removed = right.remove("tea", Timestamp(5));
/// left.join(&removed);
/// right.join(&inserted);
/// assert_eq!(left, right);
/// assert!(left.contains("tea"), "on a timestamp tie, the insert wins");
/// ```
///
/// **When not to use it.** Avoid this set if a later operation can get a lower timestamp, as with
/// skewed wall clocks. An insert that follows a remove has no effect if its timestamp is lower than
/// that of the remove.
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.3.3.
#[doc(alias("LWWSet", "LWW-Set", "LWW-Element-Set"))]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent),
    serde(bound(deserialize = "T: Ord + Clone + serde::Deserialize<'de>"))
)]
pub struct LwwSet<T: Ord + Clone> {
    elements: LwwMap<T, ()>,
}

impl<T: Ord + Clone> LwwSet<T> {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns `true` if `element` is in the set. Takes O(log n) time.
    pub fn contains<Q: Ord + ?Sized>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.elements.contains_key(element)
    }

    /// Iterates over the elements in ascending order.
    pub fn iter(&self) -> LwwSetIter<'_, T> {
        let stored = self.elements.iter();
        LwwSetIter { stored }
    }

    /// Iterates over the elements within `bounds`, in ascending order.
    ///
    /// The iterator is empty if the bounds are reversed. Finding the start of the range takes O(log
    /// n) time.
    pub fn range<Q, R>(&self, bounds: R) -> impl DoubleEndedIterator<Item = &T>
    where
        T: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        self.elements.range(bounds).map(|(element, ())| element)
    }

    /// Returns the number of elements, excluding tombstones.
    pub const fn len(&self) -> usize {
        self.elements.len()
    }

    /// Returns `true` if the set has no elements. An empty set can still contain tombstones.
    pub const fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    /// Counts the elements and tombstones of this set and estimates its memory use, in linear time.
    ///
    /// `heap` must return the number of heap bytes that an element owns. It is also called for
    /// removed elements.
    pub fn memory_use(&self, heap: impl Fn(&T) -> usize) -> MemoryUse {
        self.elements.memory_use(|element, _| heap(element))
    }

    /// Returns the underlying map, which exposes timestamps and tombstones.
    pub const fn as_map(&self) -> &LwwMap<T, ()> {
        &self.elements
    }
}

impl<T: Ord + Clone + Debug> LwwSet<T> {
    /// Inserts `element` at `timestamp` and returns the delta. Takes O(log n) time.
    ///
    /// The set is unchanged and the delta is empty if the insert does not win over the stored
    /// operation on `element`, or if the set has been purged up to `timestamp` or later.
    #[must_use = "send this delta to the other replicas"]
    pub fn insert(&mut self, element: T, timestamp: Timestamp) -> Self {
        let elements = self.elements.insert(element, (), timestamp);
        Self { elements }
    }

    /// Removes `element` by writing a tombstone at `timestamp`, and returns the delta. Takes O(log
    /// n) time.
    ///
    /// The element does not have to be present. The set is unchanged and the delta is empty if the
    /// remove does not win over the stored operation on `element`, or if the set has been purged up
    /// to `timestamp` or later.
    #[must_use = "send this delta to the other replicas"]
    pub fn remove(&mut self, element: T, timestamp: Timestamp) -> Self {
        let elements = self.elements.remove(element, timestamp);
        Self { elements }
    }

    /// Joins `other` like [`join`](Lattice::join), but moves its elements instead of cloning them
    /// where possible. See [`LwwMap::join_owned`].
    pub fn join_owned(&mut self, other: Self) -> bool {
        self.elements.join_owned(other.elements)
    }

    /// Joins the full state `other` like [`join`](Lattice::join), but rejects a state that is too
    /// old for this set's purges. See [`LwwMap::join_checked`].
    ///
    /// # Errors
    /// [`Behind`] if `other` has purged less than this set and contains elements whose tombstones
    /// this set may have purged. The set is unchanged.
    pub fn join_checked(&mut self, other: &Self) -> Result<bool, Behind> {
        self.elements.join_checked(&other.elements)
    }

    /// Garbage-collects the tombstones at or below the watermark `horizon`, and returns how many
    /// were dropped.
    ///
    /// A purge produces no delta; see [`LwwMap::purge`].
    pub fn purge(&mut self, horizon: &Horizon) -> usize {
        self.elements.purge(horizon)
    }
}

iterator! {
    /// An iterator over the elements of an [`LwwSet`], in ascending order.
    LwwSetIter<T>(LwwMapIter<'a, T, ()>) -> &'a T, |(element, ())| Some(element)
}

impl<'a, T: Ord + Clone> IntoIterator for &'a LwwSet<T> {
    type Item = &'a T;
    type IntoIter = LwwSetIter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: Ord + Clone> Default for LwwSet<T> {
    fn default() -> Self {
        Self {
            elements: LwwMap::default(),
        }
    }
}

impl<T: Ord + Clone + Debug> Lattice for LwwSet<T> {
    fn join(&mut self, other: &Self) -> bool {
        self.elements.join(&other.elements)
    }

    fn join_owned(&mut self, other: Self) -> bool {
        Self::join_owned(self, other)
    }
}

impl<T: Ord + Clone + Debug> Difference for LwwSet<T> {
    fn difference(&self, other: &Self) -> Self {
        Self {
            elements: self.elements.difference(&other.elements),
        }
    }
}

/// Inserts many `(element, timestamp)` pairs, in any order, without returning a delta. To get a
/// delta, collect the pairs into a new set and join that set.
impl<T: Ord + Clone + Debug> Extend<(T, Timestamp)> for LwwSet<T> {
    fn extend<I: IntoIterator<Item = (T, Timestamp)>>(&mut self, inserts: I) {
        let inserts = inserts
            .into_iter()
            .map(|(element, time)| (element, (), time));
        self.elements.extend(inserts);
    }
}

impl<T: Ord + Clone + Debug> FromIterator<(T, Timestamp)> for LwwSet<T> {
    fn from_iter<I: IntoIterator<Item = (T, Timestamp)>>(inserts: I) -> Self {
        let mut set = Self::default();
        set.extend(inserts);
        set
    }
}

impl<T: Ord + Clone + fmt::Display> fmt::Display for LwwSet<T> {
    /// Formats elements and tombstones with their timestamps, for example
    /// `{tea@5, milk deleted@6}`. A set that was purged up to timestamp 4 has the suffix
    /// ` purged@4`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elements = self
            .elements
            .writes()
            .map(|(element, write)| match write.value {
                Some(()) => format!("{element}{}", write.timestamp),
                None => format!("{element} deleted{}", write.timestamp),
            });
        crate::collections::text::list(f, "{", elements, "}")?;
        let purged = self.elements.purged_up_to();
        purged.map_or(Ok(()), |time| write!(f, " purged{time}"))
    }
}
