//! A set in which a concurrent remove wins over an add.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt::{self, Debug};
use core::hash::Hash;

use crate::causal::contents::wants_contents;
use crate::causal::{Clear, Crdt, Edit, RemoveWins, forward_store};
use crate::collections::iterator::iterator;
use crate::collections::text;
use crate::map::DotMap;
use crate::map::dot_map::DotMapIter;

/// A set in which a remove wins over a concurrent add of the same element.
///
/// The set stores each add and remove of an element as an event. A later operation on the element
/// replaces the events that it has observed. An element is present if the set stores at least one
/// add and no remove for that element.
///
/// | Concurrent operations on one element | Outcome |
/// |---|---|
/// | add and add | present |
/// | add and remove | absent, because the add did not observe the remove |
/// | remove and remove | absent |
/// | add, and remove of an absent element | absent, because every remove is recorded |
/// | add and clear | absent if the clear observed the element as present; otherwise present |
///
/// **Order and join.** Each element is compared and joined separately. As for every
/// [`DotStore`](crate::causal::DotStore), the join keeps an add or a remove if the other replica
/// also stores it or has not seen it.
///
/// **Invariants.** The invariants of [`DotMap`] apply. No dot is both an add and a remove.
///
/// **Cost.** Lookups and updates take O(log n) time, where n counts both present elements and
/// tombstones. A removed element leaves a tombstone, which consists of the element and the dot of
/// its last remove. [`CausalReplica::purge`](crate::CausalReplica::purge) can drop the tombstone
/// once every replica has seen it.
///
/// ```
/// use crdt::{Doc, RemoveWinsSet};
///
/// let mut a = Doc::<RemoveWinsSet<String>>::new()?;
/// let mut b = Doc::<RemoveWinsSet<String>>::open(&a.save()?)?;
/// // A revokes a permission that Eve does not have yet, while B concurrently grants it.
/// a.change(|users| users.remove("eve".into()));
/// b.change(|users| users.add("eve".into()));
/// a.merge(&b.save()?)?;
/// assert!(!a.contains("eve"), "the add had not seen the remove");
/// a.change(|users| users.add("eve".into()));
/// assert!(a.contains("eve"), "the last add had seen the remove");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** If you remove very many elements and never purge, the tombstones
/// accumulate. [`AddWinsSet`](crate::AddWinsSet) leaves no tombstones.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.4.
#[doc(alias("RWSet", "RW-Set", "RWORSet"))]
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Deserialize),
    serde(transparent),
    serde(bound(deserialize = "E: Ord + Clone + Debug + Hash + serde::Deserialize<'de>"))
)]
pub struct RemoveWinsSet<E> {
    pub(crate) elements: DotMap<E, RemoveWins>,
}

#[cfg(feature = "serde")]
impl<E> serde::Serialize for RemoveWinsSet<E>
where
    E: serde::Serialize,
{
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let elements = self.elements.with_history(|_, it| !it.is_present());
        elements.serialize(serializer)
    }
}

impl<E: Ord> RemoveWinsSet<E> {
    /// Returns `true` if `element` is in the set.
    pub fn contains<Q>(&self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.elements
            .get(element)
            .is_some_and(RemoveWins::is_present)
    }

    /// Iterates over the elements in ascending order. The iterator has to skip over tombstones that
    /// have not been purged.
    pub fn iter(&self) -> RemoveWinsSetIter<'_, E> {
        let stored = self.elements.iter();
        RemoveWinsSetIter { stored }
    }

    /// Returns the number of elements in the set. Takes time linear in the number of elements and
    /// tombstones.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Returns `true` if the set has no elements. Takes time linear in the number of tombstones
    /// that precede the first element.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns the number of removed elements that still have a tombstone.
    ///
    /// [`CausalReplica::purge`](crate::CausalReplica::purge) can drop a tombstone once every
    /// replica has seen it. Counting takes time linear in the number of elements and tombstones.
    pub fn tombstone_count(&self) -> usize {
        self.elements
            .values()
            .filter(|marks| marks.is_removed())
            .count()
    }
}

iterator! {
    /// An iterator over the elements of a [`RemoveWinsSet`], in ascending order. It skips removed
    /// elements.
    RemoveWinsSetIter<E>(DotMapIter<'a, E, RemoveWins>) -> &'a E,
    |(element, marks)| marks.is_present().then_some(element)
}

impl<'a, E: Ord> IntoIterator for &'a RemoveWinsSet<E> {
    type Item = &'a E;
    type IntoIter = RemoveWinsSetIter<'a, E>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<E: Ord + Clone + Debug + Hash> Edit<'_, RemoveWinsSet<E>> {
    /// Adds `element`. The element stays absent if it is also removed concurrently, that is, by a
    /// remove that this add has not observed.
    pub fn add(&mut self, element: E) {
        self.project(|it| &mut it.elements)
            .update(element, |marks| marks.add());
    }

    /// Adds each of `elements` to the set.
    pub fn extend(&mut self, elements: impl IntoIterator<Item = E>) {
        for element in elements {
            self.add(element);
        }
    }

    /// Removes `element` and leaves a tombstone.
    ///
    /// The remove is recorded even if the element is absent, so that it overrides concurrent adds.
    pub fn remove(&mut self, element: E) {
        self.project(|it| &mut it.elements)
            .update(element, |marks| marks.remove());
    }

    /// Removes every element that this change observes as present.
    ///
    /// An element counts as present if the change has observed a live add and no live remove of it.
    /// Other elements get no tombstone, so concurrent adds of those elements survive.
    pub fn clear(&mut self) {
        let (set, _, events) = self.parts();
        let elements = set.elements.iter();
        let present: Vec<E> = elements
            .filter(|(_, marks)| marks.is_present_to(events))
            .map(|(element, _)| element.clone())
            .collect();
        for element in present {
            self.remove(element);
        }
    }
}

impl<E> Default for RemoveWinsSet<E> {
    fn default() -> Self {
        Self {
            elements: DotMap::default(),
        }
    }
}

forward_store!([E: Ord + Clone + Debug + Hash] RemoveWinsSet<E>, elements, |this| !this.is_empty());

impl<E: Ord + Clone + Debug + Hash> Clear for RemoveWinsSet<E> {}

impl<E: Clone + Ord + Debug + Hash> Crdt for RemoveWinsSet<E> {}

impl<E: Debug> Debug for RemoveWinsSet<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            let present = self.elements.iter().filter(|(_, marks)| marks.is_present());
            return f
                .debug_set()
                .entries(present.map(|(element, _)| element))
                .finish();
        }
        self.elements.fmt(f)
    }
}

impl<E: Ord + fmt::Display> fmt::Display for RemoveWinsSet<E> {
    /// Formats the present elements, for example `{milk, tea}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::list(f, "{", self.iter(), "}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::{DotStore, IdentityReused};
    use crate::{CausalReplica, ObjectId, ReplicaId};

    type Set = RemoveWinsSet<u8>;
    type Op = fn(&mut Edit<'_, Set>);
    const ADD: Op = |set| set.add(7);
    const REMOVE: Op = |set| set.remove(7);
    const NOTHING: Op = |_| ();

    fn replica(id: u64) -> CausalReplica<Set> {
        CausalReplica::new(ObjectId(1), ReplicaId(id))
    }

    #[test]
    fn every_row_of_the_outcome_table_holds() -> Result<(), IdentityReused> {
        for start in [ADD, REMOVE, NOTHING] {
            for (ops, present) in [
                ([ADD, ADD], true),
                ([ADD, REMOVE], false),
                ([REMOVE, ADD], false),
                ([REMOVE, REMOVE], false),
            ] {
                let mut a = replica(1);
                let mut b = replica(2);
                b.join(&a.change(start))?;
                let by_a = a.change(ops[0]);
                let by_b = b.change(ops[1]);
                a.join(&by_b)?;
                b.join(&by_a)?;
                assert_eq!(a.state(), b.state());
                assert_eq!(a.contains(&7), present, "{:?}", a.state());
            }
        }
        Ok(())
    }

    #[test]
    fn removed_elements_are_not_counted_nor_shown() {
        let mut set = replica(1);
        let _ = set.change(|set| set.extend([1, 2, 3]));
        let _ = set.change(|set| set.remove(2));
        assert_eq!(set.to_string(), "1@1 {1, 3} <1:4>");
        assert_eq!((set.len(), set.tombstone_count()), (2, 1));
        let _ = set.change(|set| set.clear());
        assert!(set.is_empty() && !set.is_bottom());
        assert_eq!(set.tombstone_count(), 3);
    }

    #[test]
    fn clearing_leaves_elements_of_which_the_author_has_seen_no_add() {
        let mut set = replica(1);
        let _ = set.change(|set| set.add(1));
        let read = set.read_context();
        let _ = set.change(|set| set.add(2));
        let cleared = set.change_seen(&read, |set| set.clear());
        assert!(cleared.is_ok());
        assert_eq!(set.iter().collect::<Vec<_>>(), [&2]);
    }

    #[test]
    fn clearing_removes_what_the_author_saw_whatever_remove_has_arrived_since()
    -> Result<(), IdentityReused> {
        let [mut a, mut b, mut c] = [1, 2, 3].map(replica);
        let added = a.change(|set| set.add(7));
        let removed = b.change(|set| set.remove(7));
        let read = a.read_context();
        a.join(&removed)?;
        let cleared = a.change_seen(&read, |set| set.clear());
        for delta in [&added, &removed] {
            c.join(delta)?;
        }
        let _ = c.change(|set| set.add(7));
        assert!(c.contains(&7), "it had seen the remove");
        c.join(&cleared.expect("all of it is here"))?;
        assert!(!c.contains(&7), "it had not seen the clear");
        Ok(())
    }
}
