//! A grow-only set with constant-time snapshots.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use im::OrdSet;
use im::ordset::DiffItem;

use super::is_much_smaller;
use crate::lattice::{Difference, Lattice, product_order};

/// A grow-only set whose clones take constant time and share their elements.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two inserts | the set contains both elements |
///
/// **Order and join.** The order is set inclusion, and the join is set union.
///
/// **Cost.** An insert takes O(log n). A join or a difference takes O(d log n). Here d is the size
/// of the delta, or the number of elements in which two [clones of one set](super) have diverged.
///
/// ```
/// use crdt::lattice::persistent::PersistentSet;
/// use crdt::lattice::Difference;
/// use crdt::Lattice;
///
/// let mut left: PersistentSet<u32> = (0..1_000).collect();
/// let mut right = left.clone();
/// let _ = left.insert(1_000);
/// let delta = right.insert(2_000);
/// assert_eq!(right.difference(&left), delta);
/// left.join(&right);
/// assert_eq!(left.len(), 1_002);
/// ```
///
/// **When not to use it.** If you keep no snapshots, [`SetUnion`](crate::lattice::SetUnion) is
/// simpler and needs no `std`. Each of the two types decodes the bytes of the other.
#[derive(Clone)]
pub struct PersistentSet<T> {
    elements: OrdSet<T>,
}

impl<T: Ord> PersistentSet<T> {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns `true` if the set contains `element`. Takes O(log n).
    pub fn contains<Q: Ord + ?Sized>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.elements.contains(element)
    }

    /// Iterates over the elements in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        self.elements.iter()
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Returns `true` if the set has no elements.
    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }
}

impl<T: Ord + Clone> PersistentSet<T> {
    /// Inserts `element` and returns the delta. Takes O(log n).
    ///
    /// The delta is empty if the set already contained the element.
    #[must_use = "send this delta to the other replicas"]
    pub fn insert(&mut self, element: T) -> Self {
        if self.add(&element) {
            OrdSet::unit(element).into()
        } else {
            Self::default()
        }
    }

    /// Inserts `element` and returns `true` if it is new. A duplicate copies no shared node.
    fn add(&mut self, element: &T) -> bool {
        !self.contains(element) && self.elements.insert(element.clone()).is_none()
    }

    fn add_all<'a>(&mut self, elements: impl IntoIterator<Item = &'a T>) -> bool
    where
        T: 'a,
    {
        let elements = elements.into_iter();
        elements.fold(false, |grew, element| self.add(element) | grew)
    }
}

impl<T: Ord + Clone + fmt::Debug> Lattice for PersistentSet<T> {
    fn join(&mut self, other: &Self) -> bool {
        if is_much_smaller(other.len(), self.len()) {
            return self.add_all(other);
        }
        if is_much_smaller(self.len(), other.len()) {
            let few = core::mem::replace(self, other.clone());
            self.add_all(&few);
            return true;
        }
        let mut news = Vec::new();
        let mut is_ahead = false;
        for item in self.elements.diff(&other.elements) {
            match item {
                DiffItem::Add(element) => news.push(element),
                DiffItem::Remove(_) => is_ahead = true,
            }
        }
        let grew = !news.is_empty();
        if is_ahead {
            self.elements.extend(news.into_iter().cloned());
        } else {
            self.clone_from(other);
        }
        grew
    }
}

impl<T: Ord + Clone + fmt::Debug> Difference for PersistentSet<T> {
    fn difference(&self, other: &Self) -> Self {
        if other.is_empty() {
            return self.clone();
        }
        if is_much_smaller(self.len(), other.len()) {
            let lacking = self.iter().filter(|element| !other.contains(*element));
            return lacking.cloned().collect();
        }
        let items = other.elements.diff(&self.elements);
        let lacking = items.filter_map(|item| match item {
            DiffItem::Add(element) => Some(element),
            DiffItem::Remove(_) => None,
        });
        lacking.cloned().collect()
    }
}

impl<T: Ord> PartialOrd for PersistentSet<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if is_much_smaller(other.len(), self.len()) {
            return other.partial_cmp(self).map(Ordering::reverse);
        }
        if is_much_smaller(self.len(), other.len()) {
            let is_subset = self.iter().all(|element| other.contains(element));
            return is_subset.then_some(Ordering::Less);
        }
        let mut items = self.elements.diff(&other.elements);
        items.try_fold(Ordering::Equal, |order, item| match item {
            DiffItem::Add(_) => product_order(order, Ordering::Less),
            DiffItem::Remove(_) => product_order(order, Ordering::Greater),
        })
    }
}

impl<T: Ord> PartialEq for PersistentSet<T> {
    fn eq(&self, other: &Self) -> bool {
        self.elements == other.elements
    }
}

impl<T: Ord> Eq for PersistentSet<T> {}

impl<T: Ord + Hash> Hash for PersistentSet<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.len(), &self.elements).hash(state);
    }
}

impl<T> Default for PersistentSet<T> {
    fn default() -> Self {
        OrdSet::new().into()
    }
}

impl<T> From<OrdSet<T>> for PersistentSet<T> {
    fn from(elements: OrdSet<T>) -> Self {
        Self { elements }
    }
}

impl<T> From<PersistentSet<T>> for OrdSet<T> {
    fn from(set: PersistentSet<T>) -> Self {
        set.elements
    }
}

impl<T: Ord + Clone> FromIterator<T> for PersistentSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        elements.into_iter().collect::<OrdSet<T>>().into()
    }
}

/// Inserts all the elements.
///
/// This returns no delta. If you need one, take the [`Difference`] to an earlier clone.
impl<T: Ord + Clone> Extend<T> for PersistentSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        self.elements.extend(elements);
    }
}

impl<T: Ord + Clone> IntoIterator for PersistentSet<T> {
    type Item = T;
    type IntoIter = <OrdSet<T> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.elements.into_iter()
    }
}

impl<'a, T: Ord> IntoIterator for &'a PersistentSet<T> {
    type Item = &'a T;
    type IntoIter = <&'a OrdSet<T> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.elements.iter()
    }
}

impl<T: Ord + fmt::Debug> fmt::Debug for PersistentSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self).finish()
    }
}

impl<T: Ord + fmt::Display> fmt::Display for PersistentSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::collections::text::list(f, "{", self, "}")
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::PersistentSet;
    use serde::ser::SerializeSeq as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl<T: Ord + Serialize> Serialize for PersistentSet<T> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let mut list = serializer.serialize_seq(Some(self.len()))?;
            self.iter().try_for_each(|e| list.serialize_element(e))?;
            list.end()
        }
    }

    impl<'de, T: Ord + Clone + Deserialize<'de>> Deserialize<'de> for PersistentSet<T> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            crate::codec::wire::ascending(deserializer, "a set").map(Self::from_iter)
        }
    }
}

#[cfg(feature = "postcard")]
impl<T: crate::codec::Shape> crate::codec::Shape for PersistentSet<T> {
    const SHAPE: u32 = crate::lattice::SetUnion::<T>::SHAPE;
}

#[cfg(feature = "postcard")]
impl<T: crate::codec::Shape> crate::codec::Enveloped for PersistentSet<T> {
    const KIND: u16 = crate::lattice::SetUnion::<T>::KIND;
}
