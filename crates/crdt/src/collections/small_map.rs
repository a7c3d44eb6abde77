//! A sorted map for data that usually has a few entries, such as one per replica, but can have
//! thousands.

use alloc::collections::{BTreeMap, btree_map};
use core::hash::{Hash, Hasher};
use core::ops::RangeInclusive;
use core::slice;
use either::Either;
use smallvec::SmallVec;

use crate::collections::count_before;
use crate::memory_use::{spilled_bytes, tree_bytes};

/// The most entries that are stored as a list, which bounds the entries that an insertion moves.
const MAX_LIST: usize = 128;

/// Up to this number of entries, looking at each is faster than a binary search.
const MAX_SCAN: usize = 8;

/// A map that stores `N` entries inline, up to [`MAX_LIST`] in a sorted list and more in a tree.
///
/// Lookups, insertions and removals take O(log n) time. Equality and the hash depend only on the
/// entries.
#[derive(Debug, Clone)]
pub(crate) enum SmallMap<K, V, const N: usize> {
    List(SmallVec<[(K, V); N]>),
    Tree(BTreeMap<K, V>),
}

impl<K: Ord + Copy, V, const N: usize> SmallMap<K, V, N> {
    /// Builds a map from entries whose keys ascend strictly.
    pub(crate) fn from_ascending(entries: SmallVec<[(K, V); N]>) -> Self {
        if entries.len() <= MAX_LIST {
            Self::List(entries)
        } else {
            Self::tree_of(entries)
        }
    }

    #[cold]
    fn tree_of(entries: SmallVec<[(K, V); N]>) -> Self {
        // Not `collect`, which compiles a sort for each type of entry.
        let mut tree = BTreeMap::new();
        tree.extend(entries);
        Self::Tree(tree)
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::List(list) => list.len(),
            Self::Tree(tree) => tree.len(),
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Estimates the heap memory in bytes, without the memory that the values own.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::List(list) => spilled_bytes(list),
            Self::Tree(tree) => tree_bytes::<(K, V)>(tree.len()),
        }
    }

    /// Iterates over the entries in key order.
    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        match self {
            Self::List(list) => Iter::List(list.iter()),
            Self::Tree(tree) => Iter::Tree(tree.iter()),
        }
    }

    /// Iterates over the entries whose keys are in `keys`, which must not be reversed.
    pub(crate) fn range(
        &self,
        keys: RangeInclusive<K>,
    ) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        match self {
            Self::List(list) => {
                let start = list.partition_point(|entry| entry.0 < *keys.start());
                let end = list.partition_point(|entry| entry.0 <= *keys.end());
                Either::Left(list[start..end].iter().map(|(key, value)| (key, value)))
            }
            Self::Tree(tree) => Either::Right(tree.range(keys)),
        }
    }

    #[inline]
    pub(crate) fn get(&self, key: K) -> Option<&V> {
        match self {
            Self::List(list) => position(list, key).ok().map(|i| &list[i].1),
            Self::Tree(tree) => tree.get(&key),
        }
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        match self {
            Self::List(list) => position(list, key).ok().map(|i| &mut list[i].1),
            Self::Tree(tree) => tree.get_mut(&key),
        }
    }

    /// Looks up one of a series of ascending keys. `cursor` starts at 0, and lets each search
    /// continue where the previous one ended.
    #[inline]
    pub(crate) fn seek(&self, cursor: &mut usize, key: K) -> Option<&V> {
        match self {
            Self::List(list) => advance(list, cursor, key).map(|i| &list[i].1),
            Self::Tree(tree) => tree.get(&key),
        }
    }

    /// Looks up a key as [`seek`](Self::seek) does. An absent key may be inserted before the next
    /// call.
    #[inline]
    pub(crate) fn seek_mut(&mut self, cursor: &mut usize, key: K) -> Option<&mut V> {
        match self {
            Self::List(list) => advance(list, cursor, key).map(|i| &mut list[i].1),
            Self::Tree(tree) => tree.get_mut(&key),
        }
    }

    /// Inserts an entry, or replaces the value of its key.
    #[inline]
    pub(crate) fn insert(&mut self, key: K, value: V) {
        match self {
            Self::List(list) => {
                match position(list, key) {
                    Ok(i) => list[i].1 = value,
                    Err(i) if i == list.len() => list.push((key, value)),
                    Err(i) => list.insert(i, (key, value)),
                }
                if list.len() > MAX_LIST {
                    *self = Self::tree_of(core::mem::take(list));
                }
            }
            Self::Tree(tree) => {
                tree.insert(key, value);
            }
        }
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<V> {
        match self {
            Self::List(list) => position(list, key).ok().map(|i| list.remove(i).1),
            Self::Tree(tree) => tree.remove(&key),
        }
    }
}

#[inline]
fn position<K: Ord + Copy, V>(list: &[(K, V)], key: K) -> Result<usize, usize> {
    if list.len() > MAX_SCAN {
        return list.binary_search_by_key(&key, |entry| entry.0);
    }
    let behind = list.iter().position(|entry| entry.0 >= key);
    let i = behind.unwrap_or(list.len());
    match list.get(i) {
        Some(found) if found.0 == key => Ok(i),
        _ => Err(i),
    }
}

#[inline]
fn advance<K: Ord + Copy, V>(list: &[(K, V)], cursor: &mut usize, key: K) -> Option<usize> {
    *cursor += count_before(&list[*cursor..], |entry| entry.0 < key);
    (list.get(*cursor)?.0 == key).then_some(*cursor)
}

/// An iterator over the entries of a [`SmallMap`], in key order.
#[derive(Debug)]
pub(crate) enum Iter<'a, K, V> {
    List(slice::Iter<'a, (K, V)>),
    Tree(btree_map::Iter<'a, K, V>),
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::List(list) => list.next().map(|(key, value)| (key, value)),
            Self::Tree(tree) => tree.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Self::List(list) => list.size_hint(),
            Self::Tree(tree) => tree.size_hint(),
        }
    }
}

impl<K, V, const N: usize> Default for SmallMap<K, V, N> {
    fn default() -> Self {
        Self::List(SmallVec::new())
    }
}

impl<K: Ord + Copy, V: PartialEq, const N: usize> PartialEq for SmallMap<K, V, N> {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::List(mine), Self::List(theirs)) => mine == theirs,
            _ => self.len() == other.len() && self.iter().eq(other.iter()),
        }
    }
}

impl<K: Ord + Copy, V: Eq, const N: usize> Eq for SmallMap<K, V, N> {}

impl<K: Ord + Copy + Hash, V: Hash, const N: usize> Hash for SmallMap<K, V, N> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|entry| entry.hash(state));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::cell::Cell;
    use core::cmp::Ordering;

    thread_local! {
        static COMPARISONS: Cell<usize> = const { Cell::new(0) };
    }

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    struct Counted(usize);

    impl Ord for Counted {
        fn cmp(&self, other: &Self) -> Ordering {
            COMPARISONS.set(COMPARISONS.get() + 1);
            self.0.cmp(&other.0)
        }
    }

    impl PartialOrd for Counted {
        fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
            Some(self.cmp(other))
        }
    }

    #[test]
    fn insertion_into_a_large_map_compares_and_moves_few_entries() {
        let mut map = SmallMap::<Counted, u8, 1>::default();
        (1..=10_000).for_each(|n| map.insert(Counted(2 * n), 0));
        let addresses = |map: &SmallMap<Counted, u8, 1>| -> Vec<*const u8> {
            let old = map.iter().filter(|(key, _)| key.0 % 2 == 0);
            old.map(|(_, value)| core::ptr::from_ref(value)).collect()
        };
        for key in [1, 10_001, 20_001] {
            let before = addresses(&map);
            COMPARISONS.set(0);
            map.insert(Counted(key), 0);
            assert!(COMPARISONS.get() <= 60, "{}", COMPARISONS.get());
            let pairs = before.into_iter().zip(addresses(&map));
            let moved = pairs.filter(|(before, after)| before != after).count();
            assert!(moved <= 60, "{moved}");
        }
    }

    #[test]
    fn map_behaves_like_a_btree_map_as_a_list_and_as_a_tree() {
        let mut map = SmallMap::<usize, usize, 1>::default();
        let mut model = BTreeMap::new();
        let hash = crate::causal::value_index::hash::<SmallMap<usize, usize, 1>>;
        for step in 0..900 {
            let key = step * 37 % 300;
            if step < 450 {
                map.insert(key, step);
                model.insert(key, step);
            } else {
                assert_eq!(map.remove(key), model.remove(&key));
            }
            assert!(map.iter().eq(&model));
            assert!(map.range(key..=key + 9).eq(model.range(key..=key + 9)));
            let mut cursor = 0;
            for key in [key / 2, key, key + 1] {
                assert_eq!(map.get(key), model.get(&key));
                assert_eq!(map.seek(&mut cursor, key), model.get(&key));
            }
            let rebuilt = SmallMap::from_ascending(model.iter().map(|(k, v)| (*k, *v)).collect());
            assert!(map == rebuilt && hash(&map) == hash(&rebuilt));
        }
    }
}
