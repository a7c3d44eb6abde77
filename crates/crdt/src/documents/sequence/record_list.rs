//! A list in which a removal wins over concurrent updates.

use core::fmt;
use core::ops::Deref;

use super::{OrList, PositionError};
use crate::causal::contents::debug_with_contents;
use crate::causal::{Clear, Crdt, Edit, forward_store};
use crate::sequence::list::iter::ListIter;
use crate::traits::{Choices, Generate};

/// A list of records, in which a removed item stays removed.
///
/// The type behaves like an [`OrList`], and dereferences to one for reading, with one difference:
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | update and remove of one item | the item is removed |
///
/// An `OrList` keeps such an item with only the concurrent update, for example a note without its
/// title. Prefer `RecordList` whenever a part of an item makes no sense alone.
///
/// **Cost.** As for an `OrList`. An update that was concurrent with the removal stays in the state,
/// hidden, until the list is cleared or removed.
///
/// ```
/// use crdt::{Doc, RecordList, Text};
///
/// let mut a = Doc::<RecordList<Text>>::new()?;
/// a.change(|notes| notes.push(|note| note.push_str("call Ada")));
/// let mut b = Doc::<RecordList<Text>>::open(&a.save()?)?;
/// a.change(|notes| notes.remove(0))?;
/// b.change(|notes| notes.update(0, |note| note.push_str("!")))?;
/// a.merge(&b.save()?)?;
/// assert!(a.is_empty(), "the remove wins over the concurrent update");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "remove-wins list")]
#[derive(Clone, PartialEq, Eq, Hash, serde::Serialize)]
#[serde(transparent)]
pub struct RecordList<T> {
    list: OrList<T>,
}

debug_with_contents!(RecordList<T>, list, |this, f| this.list.fmt(f));

impl<T: Crdt> Edit<'_, RecordList<T>> {
    /// Inserts an empty item before the item at `index`, applies `change` to it, and returns the
    /// closure's result.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if `index` is greater than the length.
    pub fn insert<R>(
        &mut self,
        index: usize,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> Result<R, PositionError> {
        self.list().insert(index, change)
    }

    /// Appends an empty item, applies `change` to it, and returns the closure's result.
    pub fn push<R>(&mut self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        self.list().push(change)
    }

    /// Applies `change` to the item at `index` and returns the closure's result.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if there is no item at `index`.
    pub fn update<R>(
        &mut self,
        index: usize,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> Result<R, PositionError> {
        self.list().update(index, change)
    }

    /// Removes the item at `index`, even if another replica updates it concurrently.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if there is no item at `index`.
    pub fn remove(&mut self, index: usize) -> Result<(), PositionError> {
        self.list().remove(index)
    }

    /// Removes every item whose insertion this change has observed.
    pub fn clear(&mut self) {
        self.list().clear();
    }

    /// Moves the item at index `from` so that its index becomes `to`. The item keeps its ID.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if there is no item at `from` or at `to`.
    pub fn move_item(&mut self, from: usize, to: usize) -> Result<(), PositionError> {
        self.list().move_item(from, to)
    }

    pub(super) fn list(&mut self) -> Edit<'_, OrList<T>> {
        self.project(|it| &mut it.list)
    }
}

forward_store!([T: Crdt] RecordList<T>, list, |this| !this.is_empty());

impl<T: Crdt> Clear for RecordList<T> {}

impl<T: Crdt> Crdt for RecordList<T> {
    forward_store!(locate to list);
}

impl<T: Generate> Generate for RecordList<T> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        OrList::generate(&mut edit.list(), choices);
    }
}

impl<T> Default for RecordList<T> {
    fn default() -> Self {
        let list = OrList::default().with_removal_winning(true);
        Self { list }
    }
}

impl<'de, T: Crdt + serde::Deserialize<'de>> serde::Deserialize<'de> for RecordList<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let list = OrList::deserialize(deserializer)?.with_removal_winning(true);
        Ok(Self { list })
    }
}

impl<T> Deref for RecordList<T> {
    type Target = OrList<T>;

    fn deref(&self) -> &OrList<T> {
        &self.list
    }
}

impl<'a, T> IntoIterator for &'a RecordList<T> {
    type Item = &'a T;
    type IntoIter = ListIter<'a, T>;

    fn into_iter(self) -> ListIter<'a, T> {
        self.list.into_iter()
    }
}

impl<T: fmt::Display> fmt::Display for RecordList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.list.fmt(f)
    }
}
