//! A map in which a removal wins over concurrent updates.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt::{Debug, Display};
use core::hash::Hash;

use crate::causal::contents::debug_with_contents;
use crate::causal::{CausalContext, Clear, Crdt, Edit, Paths, forward_store};
use crate::collections::iterator::iterator;
use crate::map::dot_map::DotMapIter;
use crate::map::{DotMap, Optional};

/// A map of CRDTs in which removing an entry wins over concurrent updates of that entry. An entry
/// stays present even if its value is empty.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two replicas create one key | their contents merge |
/// | two updates of one entry | the value's type resolves the conflict |
/// | update and remove of one entry | the entry is removed, and starts empty if it is created again |
/// | create, and a remove that did not observe it | the entry is present |
/// | one replica creates an entry; another removes it and then creates it again | the value that was created after the remove wins |
///
/// In an [`OrMap`](crate::OrMap), an entry that is concurrently updated and removed survives with
/// only that update. For example, a note whose body was edited survives without its title. Prefer
/// `RecordMap` if such a partial value would make no sense.
///
/// **Cost.** Each entry is an [`Optional`], so a removed key stays in the state as a tombstone.
/// [`len`](Self::len) and iteration have to skip the tombstones. Access by key takes O(log n) time.
///
/// ```
/// use crdt::{Doc, RecordMap, Text};
///
/// let mut a = Doc::<RecordMap<u32, Text>>::new()?;
/// a.change(|notes| notes.update(7, |note| note.push_str("call Ada")));
/// let mut b = Doc::<RecordMap<u32, Text>>::open(&a.save()?)?;
/// a.change(|notes| notes.remove(&7));
/// b.change(|notes| notes.update(7, |note| note.push_str("!")));
/// a.merge(&b.save()?)?;
/// assert!(a.is_empty(), "the remove wins over the concurrent update");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "remove-wins map")]
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Deserialize),
    serde(
        transparent,
        bound(
            deserialize = "K: Ord + Clone + Debug + Hash + serde::Deserialize<'de>, \
                             T: Crdt + serde::Deserialize<'de>"
        )
    )
)]
pub struct RecordMap<K, T> {
    pub(crate) entries: DotMap<K, Optional<T>>,
}

debug_with_contents!(RecordMap<K, T>, entries, |this, f| {
    let stored = this.entries.iter();
    f.debug_map().entries(RecordMapIter { stored }).finish()
});

impl<K: Ord, T> RecordMap<K, T> {
    /// Returns the value of `key`, or `None` if the map has no such entry.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&T>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key)?.get()
    }

    /// Returns `true` if the map has an entry for `key`.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Iterates over the entries in ascending order of their keys.
    pub fn iter(&self) -> RecordMapIter<'_, K, T> {
        let stored = self.entries.iter();
        RecordMapIter { stored }
    }

    /// Iterates over the keys in ascending order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the values in ascending order of their keys.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the number of entries. Takes time linear in the number of present and removed keys.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Returns `true` if the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }
}

iterator! {
    /// An iterator over the entries of a [`RecordMap`], in ascending order of their keys.
    RecordMapIter<K, T>(DotMapIter<'a, K, Optional<T>>) -> (&'a K, &'a T),
    |(key, value)| Some((key, value.get()?))
}

impl<'a, K: Ord, T> IntoIterator for &'a RecordMap<K, T> {
    type Item = (&'a K, &'a T);
    type IntoIter = RecordMapIter<'a, K, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord + Clone + Debug + Hash, T: Crdt> Edit<'_, RecordMap<K, T>> {
    /// Applies `change` to the value of `key` and returns the closure's result. If the map has no
    /// such entry, this first creates an empty one.
    pub fn update<R>(&mut self, key: K, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        self.entries().update(key, |entry| entry.update(change))
    }

    /// Removes the entry of `key`, even if another replica updates it concurrently.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        if let Ok(key) = self.entries.find(key).map(|(_, (key, _))| key.clone()) {
            self.entries().update(key, |entry| entry.remove());
        }
    }

    /// Removes every entry whose creation this change has observed.
    pub fn clear(&mut self) {
        for key in self.keys().cloned().collect::<Vec<K>>() {
            self.remove(&key);
        }
    }

    pub(crate) fn entries(&mut self) -> Edit<'_, DotMap<K, Optional<T>>> {
        self.project(|it| &mut it.entries)
    }
}

forward_store!(
    [K: Ord + Clone + Debug + Hash, T: Crdt] RecordMap<K, T>, entries, |this| !this.is_empty()
);

impl<K: Ord + Clone + Debug + Hash, T: Crdt> Clear for RecordMap<K, T> {}

impl<K: Ord + Clone + Debug + Display + Hash, T: Crdt> Crdt for RecordMap<K, T> {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        self.entries.locate(dots, paths);
    }
}

impl<K, T> Default for RecordMap<K, T> {
    fn default() -> Self {
        let entries = DotMap::default();
        Self { entries }
    }
}

#[cfg(feature = "serde")]
impl<K, T> serde::Serialize for RecordMap<K, T>
where
    K: serde::Serialize,
    T: serde::Serialize,
{
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = self.entries.with_history(|_, it| it.get().is_none());
        entries.serialize(serializer)
    }
}
