//! Merges one sorted map into another, by one pass over both or by one search per incoming entry.

use alloc::sync::Arc;
use alloc::vec;
use core::slice;

use super::pass::Pass;
use super::{Chunk, SortedMap};

/// The size ratio above which a merge searches for each entry of the smaller, incoming map.
const SEARCH_FROM: usize = 32;

/// Decides how a merge treats each entry. The `&self` methods must not depend on the merge's
/// progress.
pub(crate) trait Policy<K, V> {
    /// Returns `true` if entries that only this map has may change. Otherwise the merge skips them.
    fn looks_at_own(&self) -> bool {
        false
    }

    /// Returns `true` if `mine` may change, given the other map's value for the same key. Must
    /// return `false` for equal values, because the merge skips shared chunks.
    fn differs(&self, mine: &V, theirs: Option<&V>) -> bool;

    /// Merges an entry for which `differs` returned `true`. The policy may record the change.
    fn meet(&mut self, key: &K, mine: &mut V, theirs: Option<&V>) -> Met;

    /// Returns `true` if an entry that only the other map has is copied unchanged.
    fn takes_whole(&self, theirs: &V) -> bool;

    /// Decides how much to copy of an entry that only the other map has. The policy may record the
    /// change.
    fn fresh(&mut self, key: &K, theirs: &V) -> Fresh<V>;
}

/// The outcome of merging an existing entry.
pub(crate) enum Met {
    /// The entry is unchanged.
    Stays,
    /// The other map's value must replace the entry's value.
    Replaced,
    /// The policy changed the value in place.
    Changed,
    /// The entry must be removed.
    Gone,
}

/// How much to copy of an entry that only the other map has.
pub(crate) enum Fresh<V> {
    Nothing,
    Whole,
    Part(V),
}

impl<K: Ord + Clone, V: Clone, const MAX: usize> SortedMap<K, V, MAX> {
    /// Whether searching for each entry of `other` is faster than one pass over both.
    const fn is_much_larger_than(&self, other: &Self) -> bool {
        other.len * SEARCH_FROM < self.len
    }

    /// Merges the entries of `other` according to `policy`. Returns `true` if this map changed.
    ///
    /// Takes O(n + m) time for n entries here and m in `other`, and skips chunks that both maps
    /// share. Takes O(m log n) time if m is much smaller and `policy.looks_at_own()` is `false`.
    pub(crate) fn merge_with(&mut self, other: &Self, policy: &mut impl Policy<K, V>) -> bool {
        if !policy.looks_at_own() && self.is_much_larger_than(other) {
            self.merge_by_search(other, policy)
        } else {
            self.merge_by_pass(other, policy)
        }
    }

    pub(super) fn merge_by_search(&mut self, other: &Self, policy: &mut impl Policy<K, V>) -> bool {
        let chunks = other.chunks.iter();
        chunks.fold(false, |changed, chunk| {
            self.search_each(Borrowed(chunk.entries.iter()), policy) | changed
        })
    }

    pub(super) fn merge_by_pass(&mut self, other: &Self, policy: &mut impl Policy<K, V>) -> bool {
        let mut pass = Pass::over(self, policy);
        for chunk in &other.chunks {
            if !pass.takes_chunk(chunk) {
                pass.absorb(Borrowed(chunk.entries.iter()));
            }
        }
        pass.finish(self)
    }

    /// Merges like [`merge_with`](Self::merge_with), but moves entries out of the unshared chunks
    /// of `other` instead of cloning them.
    pub(crate) fn merge_owned(&mut self, other: Self, policy: &mut impl Policy<K, V>) -> bool {
        let owned = |chunk: Chunk<K, V>| Owned(Arc::unwrap_or_clone(chunk.entries).into_iter());
        if !policy.looks_at_own() && self.is_much_larger_than(&other) {
            let chunks = other.chunks.into_iter();
            return chunks.fold(false, |changed, chunk| {
                self.search_each(owned(chunk), policy) | changed
            });
        }
        let mut pass = Pass::over(self, policy);
        for chunk in other.chunks {
            if !pass.takes_chunk(&chunk) {
                pass.absorb(owned(chunk));
            }
        }
        pass.finish(self)
    }

    fn search_each(&mut self, mut run: impl Run<K, V>, policy: &mut impl Policy<K, V>) -> bool {
        let mut changed = false;
        while let Some((key, theirs)) = run.left().first() {
            let (chunk, at) = match self.find(key) {
                Ok(place) => place,
                Err(place) => {
                    let fresh = policy.fresh(key, theirs);
                    if let Some((key, value)) = run.take_fresh(fresh) {
                        changed = true;
                        self.insert_at(place, key, value);
                    }
                    continue;
                }
            };
            if !policy.differs(&self.chunks[chunk].entries[at].1, Some(theirs)) {
                run.skip(1);
                continue;
            }
            let (key, mine) = &mut Arc::make_mut(&mut self.chunks[chunk].entries)[at];
            let met = policy.meet(key, mine, Some(theirs));
            changed |= !matches!(met, Met::Stays);
            match met {
                Met::Replaced => *mine = run.take().1,
                Met::Stays | Met::Changed => run.skip(1),
                Met::Gone => {
                    run.skip(1);
                    self.remove_at((chunk, at));
                }
            }
        }
        changed
    }
}

/// Entries of the other map, which are taken by cloning or by moving them.
pub(super) trait Run<K, V> {
    fn left(&self) -> &[(K, V)];
    fn take(&mut self) -> (K, V);
    fn take_key(&mut self) -> K;
    fn skip(&mut self, count: usize);

    /// Consumes the next entry, and returns the part of it that `fresh` selects.
    fn take_fresh(&mut self, fresh: Fresh<V>) -> Option<(K, V)> {
        match fresh {
            Fresh::Nothing => {
                self.skip(1);
                None
            }
            Fresh::Whole => Some(self.take()),
            Fresh::Part(value) => Some((self.take_key(), value)),
        }
    }
}

pub(super) struct Borrowed<'a, K, V>(slice::Iter<'a, (K, V)>);

pub(super) struct Owned<K, V>(vec::IntoIter<(K, V)>);

const LEFT: &str = "an entry is left";

impl<K: Clone, V: Clone> Run<K, V> for Borrowed<'_, K, V> {
    fn left(&self) -> &[(K, V)] {
        self.0.as_slice()
    }

    fn take(&mut self) -> (K, V) {
        self.0.next().cloned().expect(LEFT)
    }

    fn take_key(&mut self) -> K {
        self.0.next().expect(LEFT).0.clone()
    }

    fn skip(&mut self, count: usize) {
        self.0 = self.0.as_slice()[count..].iter();
    }
}

impl<K, V> Run<K, V> for Owned<K, V> {
    fn left(&self) -> &[(K, V)] {
        self.0.as_slice()
    }

    fn take(&mut self) -> (K, V) {
        self.0.next().expect(LEFT)
    }

    fn take_key(&mut self) -> K {
        self.0.next().expect(LEFT).0
    }

    fn skip(&mut self, count: usize) {
        self.0.by_ref().take(count).for_each(drop);
    }
}
