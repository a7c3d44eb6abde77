//! Sets that only grow.

use alloc::collections::BTreeSet;
use alloc::vec::{self, Vec};
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::{fmt, iter};

use crate::collections::shared_tree::{Keys, SharedTree};
use crate::lattice::{Difference, Lattice};
use crate::memory_use::{MemoryUse, tree_bytes};

/// A grow-only set: elements can be inserted but never removed. Also available as
/// [`GSet`](crate::GSet).
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two inserts | the set contains both elements |
///
/// **Order and join.** The order is set inclusion, and the join is set union.
///
/// **Invariants.** None: every set is a valid state.
///
/// **Cost.** An insert takes O(log n), and so does a join for each new element. A clone takes
/// constant time. `join`, `difference` and `<=` skip what two clones still share. The set stores no
/// metadata.
///
/// ```
/// use crdt::lattice::SetUnion;
/// use crdt::Lattice;
///
/// let mut left = SetUnion::default();
/// let mut right = SetUnion::default();
/// let tea = left.insert("tea");
/// let coffee = right.insert("coffee");
/// left.join(&coffee);
/// right.join(&tea);
/// assert_eq!(left, right);
/// assert_eq!(left.to_string(), "{coffee, tea}");
/// ```
///
/// **Not for** sets that need to remove elements. Use [`TwoPhaseSet`](crate::set::TwoPhaseSet) or
/// [`LwwSet`](crate::set::LwwSet) instead.
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.3.1.
#[doc(alias("G-Set", "grow-only set"))]
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SetUnion<T> {
    elements: SharedTree<T, ()>,
}

impl<T: Ord> SetUnion<T> {
    /// Returns `true` if the set contains `element`. Takes O(log n).
    pub fn contains<Q: Ord + ?Sized>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.elements.contains_key(element)
    }

    /// Iterates over the elements in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        self.elements.keys()
    }

    /// Returns the number of elements.
    pub const fn len(&self) -> usize {
        self.elements.len()
    }

    /// Returns `true` if the set has no elements.
    pub const fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    fn is_subset(&self, other: &Self) -> bool {
        let is_held = |_: &T, (): &(), held: Option<&()>| held.is_some();
        self.len() <= other.len() && self.elements.all_beside(&other.elements, is_held)
    }

    /// Estimates the memory that the set uses. Takes O(n).
    ///
    /// `heap` must return the number of heap bytes owned by an element.
    pub fn memory_use(&self, heap: impl Fn(&T) -> usize) -> MemoryUse {
        let held = self.iter().map(heap);
        MemoryUse {
            live: self.len(),
            bytes: held.fold(tree_bytes::<T>(self.len()), usize::saturating_add),
            ..MemoryUse::default()
        }
    }
}

impl<T: Ord + Clone> SetUnion<T> {
    /// Inserts `element` and returns the delta. Takes O(log n).
    ///
    /// The delta is empty if the set already contained the element.
    #[must_use = "the delta is what other replicas join"]
    pub fn insert(&mut self, element: T) -> Self {
        if self.contains(&element) {
            return Self::default();
        }
        self.elements.insert_new(element.clone(), ());
        Self::of_ascending(alloc::vec![element])
    }

    /// Consumes the set and returns its elements. Takes O(n).
    pub fn into_elements(self) -> BTreeSet<T> {
        self.into_iter().collect()
    }

    fn of_ascending(elements: Vec<T>) -> Self {
        let entries = elements.into_iter().map(|element| (element, ()));
        let elements = SharedTree::from_ascending(entries.collect());
        Self { elements }
    }
}

impl<T> SetUnion<T> {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self {
            elements: SharedTree::new(),
        }
    }
}

impl<T> Default for SetUnion<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Ord + Clone + fmt::Debug> Lattice for SetUnion<T> {
    fn join(&mut self, other: &Self) -> bool {
        if self.is_empty() {
            self.clone_from(other);
            return !other.is_empty();
        }
        let news = other.difference(self);
        let grew = !news.is_empty();
        for element in news {
            self.elements.insert_new(element, ());
        }
        grew
    }

    fn join_owned(&mut self, other: Self) -> bool {
        let before = self.len();
        self.extend(other);
        self.len() > before
    }
}

impl<T: Ord + Clone + fmt::Debug> Difference for SetUnion<T> {
    fn difference(&self, other: &Self) -> Self {
        let mut lacking = Vec::new();
        self.elements
            .all_beside(&other.elements, |element, (), held| {
                if held.is_none() {
                    lacking.push(element.clone());
                }
                true
            });
        Self::of_ascending(lacking)
    }
}

impl<T: Ord> PartialOrd for SetUnion<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        crate::lattice::order_of_inclusion(self.is_subset(other), other.is_subset(self))
    }
}

impl<T: Ord + Clone> FromIterator<T> for SetUnion<T> {
    fn from_iter<I: IntoIterator<Item = T>>(iter: I) -> Self {
        let mut elements = Vec::from_iter(iter);
        // Of equal elements, the last one stays.
        elements.reverse();
        elements.sort();
        elements.dedup();
        elements.shrink_to_fit();
        Self::of_ascending(elements)
    }
}

/// Inserts all the elements.
///
/// This returns no delta. If you need one, collect the elements into a separate set and join that
/// set.
impl<T: Ord + Clone> Extend<T> for SetUnion<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        for element in elements {
            if !self.contains(&element) {
                self.elements.insert_new(element, ());
            }
        }
    }
}

impl<T: Clone> IntoIterator for SetUnion<T> {
    type Item = T;
    type IntoIter = iter::Map<vec::IntoIter<(T, ())>, fn((T, ())) -> T>;

    fn into_iter(self) -> Self::IntoIter {
        self.elements.into_vec().into_iter().map(|entry| entry.0)
    }
}

impl<'a, T> IntoIterator for &'a SetUnion<T> {
    type Item = &'a T;
    type IntoIter = Keys<'a, T, ()>;

    fn into_iter(self) -> Self::IntoIter {
        self.elements.keys()
    }
}

impl<T: fmt::Debug> fmt::Debug for SetUnion<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self).finish()
    }
}

impl<T: fmt::Display> fmt::Display for SetUnion<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::collections::text::list(f, "{", self, "}")
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize> serde::Serialize for SetUnion<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.elements.keys())
    }
}

#[cfg(feature = "serde")]
impl<'de, T: Ord + Clone + serde::Deserialize<'de>> serde::Deserialize<'de> for SetUnion<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::codec::wire::ascending(deserializer, "a set").map(Self::of_ascending)
    }
}
