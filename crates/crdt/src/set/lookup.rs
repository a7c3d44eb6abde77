//! Finds the adds of an element in an add-wins set.

use alloc::boxed::Box;
use core::borrow::Borrow;
use core::hash::Hash;
use smallvec::SmallVec;

use crate::causal::dot_blocks::{DotBlocks, Place};
use crate::causal::value_index::{self, ValueIndex};

/// Up to this number of adds, a scan is as fast as the index.
const INDEX_FROM: usize = 16;

/// Locates the adds of each element, and counts the distinct elements.
#[derive(Debug, Clone)]
pub(crate) struct Lookup {
    /// The hash index, or `None` while a scan suffices. It is boxed to keep small sets small.
    index: Option<Box<ValueIndex>>,
    /// The number of distinct elements. An element can have several concurrent adds.
    distinct: usize,
}

/// An element to look up, with its precomputed hash. The hash is zero if there is no index.
#[derive(Debug)]
pub(crate) struct Wanted<'q, Q: ?Sized> {
    element: &'q Q,
    pub(super) hash: u64,
}

impl Lookup {
    /// Returns the number of distinct elements.
    pub(crate) const fn distinct(&self) -> usize {
        self.distinct
    }

    /// Returns the heap bytes of the lookup, including the struct itself.
    pub(crate) fn heap_bytes(&self) -> usize {
        let index = self.index.as_deref();
        let of_index = index.map_or(0, |index| size_of::<ValueIndex>() + index.heap_bytes());
        size_of::<Self>() + of_index
    }

    /// Builds the lookup for `adds`.
    pub(crate) fn of<E: Hash + Eq>(adds: &DotBlocks<E>) -> Self {
        let mut lookup = Self {
            index: (adds.len() > INDEX_FROM).then(|| Box::new(ValueIndex::new(adds.len()))),
            distinct: 0,
        };
        for (at, element) in adds.places() {
            let is_new = match &mut lookup.index {
                Some(index) => index.insert(adds, at, element),
                None => adds.places().find(|(_, e)| *e == element).map(|(p, _)| p) == Some(at),
            };
            lookup.distinct += usize::from(is_new);
        }
        lookup
    }

    pub(crate) fn wanted<'q, Q: Hash + ?Sized>(&self, element: &'q Q) -> Wanted<'q, Q> {
        let hash = match &self.index {
            Some(_) => value_index::hash(element),
            None => 0,
        };
        Wanted { element, hash }
    }

    /// Returns `true` if the element has a live add.
    pub(crate) fn contains<E, Q>(&self, adds: &DotBlocks<E>, wanted: &Wanted<'_, Q>) -> bool
    where
        E: Borrow<Q>,
        Q: Eq + ?Sized,
    {
        match &self.index {
            Some(index) => {
                let found = index.place(wanted.hash, |at| holds(adds, at, wanted.element));
                found.is_some()
            }
            None => adds.iter().any(|(_, e)| e.borrow() == wanted.element),
        }
    }

    /// Returns the positions of the element's live adds.
    pub(crate) fn places<E, Q>(
        &self,
        adds: &DotBlocks<E>,
        wanted: &Wanted<'_, Q>,
    ) -> SmallVec<[Place; 2]>
    where
        E: Borrow<Q>,
        Q: Eq + ?Sized,
    {
        let is_element = |at: Place| holds(adds, at, wanted.element);
        match &self.index {
            Some(index) => index.places(wanted.hash, is_element),
            None => {
                let places = adds.places();
                let places = places.filter(|(_, e)| (*e).borrow() == wanted.element);
                places.map(|(at, _)| at).collect()
            }
        }
    }

    /// Records the add at `at`, which `adds` must already contain.
    pub(crate) fn note_added<E: Hash + Eq>(&mut self, adds: &DotBlocks<E>, at: Place) {
        let element = adds.get_at(at).expect("the add is live");
        let is_new = match &mut self.index {
            Some(index) => index.insert(adds, at, element),
            None if adds.len() > INDEX_FROM => {
                *self = Self::of(adds);
                return;
            }
            None => adds.places().filter(|(_, e)| *e == element).count() == 1,
        };
        self.distinct += usize::from(is_new);
    }

    /// Records the add at `at`, whose element has the given `hash` and no other live add.
    pub(crate) fn note_new<E: Hash + Eq>(&mut self, adds: &DotBlocks<E>, at: Place, hash: u64) {
        match &mut self.index {
            Some(index) => {
                index.insert_new(adds, at, hash);
                self.distinct += 1;
            }
            None => self.note_added(adds, at),
        }
    }

    /// Records the removal of the add at `at`, which `adds` must no longer contain.
    pub(crate) fn note_removed<E, Q>(
        &mut self,
        adds: &DotBlocks<E>,
        at: Place,
        wanted: &Wanted<'_, Q>,
    ) where
        E: Borrow<Q>,
        Q: Eq + ?Sized,
    {
        if let Some(index) = &mut self.index {
            index.remove(at, wanted.hash, |at| holds(adds, at, wanted.element));
        }
        // If no element had two adds, this one has none left.
        let is_gone = self.distinct == adds.len() + 1 || !self.contains(adds, wanted);
        self.distinct -= usize::from(is_gone);
    }
}

fn holds<E: Borrow<Q>, Q: Eq + ?Sized>(adds: &DotBlocks<E>, at: Place, element: &Q) -> bool {
    adds.get_at(at).is_some_and(|held| held.borrow() == element)
}
