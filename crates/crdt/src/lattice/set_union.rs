//! Sets that only grow.

use alloc::collections::{BTreeSet, btree_set};
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;

use crate::lattice::shared::set_readers;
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
/// **Cost.** An insert takes O(log n). A join performs one insert for each element of the other
/// set. The set stores no metadata.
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
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub struct SetUnion<T> {
    elements: BTreeSet<T>,
}

impl<T: Ord> SetUnion<T> {
    set_readers!();

    /// Estimates the memory that the set uses. Takes O(n).
    ///
    /// `heap` must return the number of heap bytes owned by an element.
    pub fn memory_use(&self, heap: impl Fn(&T) -> usize) -> MemoryUse {
        let held = self.elements.iter().map(heap);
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
        if self.elements.contains(&element) {
            return Self::default();
        }
        self.elements.insert(element.clone());
        [element].into_iter().collect()
    }
}

impl<T> SetUnion<T> {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self {
            elements: BTreeSet::new(),
        }
    }

    /// Consumes the set and returns its elements.
    pub fn into_elements(self) -> BTreeSet<T> {
        self.elements
    }
}

impl<T> Default for SetUnion<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Ord + Clone + fmt::Debug> Lattice for SetUnion<T> {
    fn join(&mut self, other: &Self) -> bool {
        let mut grew = false;
        for element in &other.elements {
            if !self.elements.contains(element) {
                self.elements.insert(element.clone());
                grew = true;
            }
        }
        grew
    }

    fn join_owned(&mut self, other: Self) -> bool {
        let before = self.elements.len();
        self.elements.extend(other.elements);
        self.elements.len() > before
    }
}

impl<T: Ord + Clone + fmt::Debug> Difference for SetUnion<T> {
    fn difference(&self, other: &Self) -> Self {
        let lacking = self.elements.difference(&other.elements);
        lacking.cloned().collect()
    }
}

impl<T: Ord> PartialOrd for SetUnion<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        crate::lattice::order_of_inclusion(
            self.elements.is_subset(&other.elements),
            other.elements.is_subset(&self.elements),
        )
    }
}

impl<T: Ord> FromIterator<T> for SetUnion<T> {
    fn from_iter<I: IntoIterator<Item = T>>(iter: I) -> Self {
        Self {
            elements: iter.into_iter().collect(),
        }
    }
}

/// Inserts all the elements.
///
/// This returns no delta. If you need one, collect the elements into a separate set and join that
/// set.
impl<T: Ord> Extend<T> for SetUnion<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        self.elements.extend(elements);
    }
}

impl<T> IntoIterator for SetUnion<T> {
    type Item = T;
    type IntoIter = btree_set::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.elements.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a SetUnion<T> {
    type Item = &'a T;
    type IntoIter = btree_set::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.elements.iter()
    }
}

impl<T: fmt::Debug> fmt::Debug for SetUnion<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.elements.fmt(f)
    }
}

impl<T: fmt::Display> fmt::Display for SetUnion<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::collections::text::list(f, "{", &self.elements, "}")
    }
}

#[cfg(feature = "serde")]
impl<'de, T: Ord + serde::Deserialize<'de>> serde::Deserialize<'de> for SetUnion<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let elements = crate::codec::wire::ascending(deserializer, "a set")?;
        Ok(elements.into_iter().collect())
    }
}
