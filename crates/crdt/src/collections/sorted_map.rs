//! A copy-on-write ordered map that joins another map in place, in one pass.

mod merge;
mod pass;
#[cfg(test)]
mod tests;

use alloc::vec;
use alloc::vec::Vec;
pub(crate) use merge::{Fresh, Met, Policy};

use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::iter::Flatten;
use core::ops::RangeBounds;
use core::slice;
use smallvec::SmallVec;

use crate::collections::chunked::{self, impl_by_entries};
use crate::collections::{advance_to, count_before};
use crate::memory_use::spilled_bytes;

/// The maximum number of entries in a chunk. It is large enough to keep the list of chunks short,
/// and small enough that moving half a chunk costs less than the cache misses of a search.
const CHUNK: usize = 256;

/// The approximate maximum size of a chunk in bytes. An insertion moves half a chunk on average,
/// and the first write to a chunk after a snapshot copies it.
const CHUNK_BYTES: usize = 6144;

/// Up to this many entries, a chunk grows by one. Most maps of a document are records of few fields.
const TIGHT: usize = 8;

/// Entries in key order, cut into chunks that clones share until one of them writes.
///
/// **Invariants.** Keys ascend strictly. No chunk is empty or larger than `LIMIT`. `first` is the
/// first key of its chunk, and `len` is the number of entries.
///
/// `MAX` is a parameter so that tests can split and merge chunks with few entries.
#[derive(Clone)]
pub(crate) struct SortedMap<K, V, const MAX: usize = CHUNK> {
    chunks: Chunks<K, V>,
    len: usize,
}

/// A map of one chunk, as most deltas are, needs no list of chunks on the heap.
type Chunks<K, V> = SmallVec<[Chunk<K, V>; 1]>;

#[derive(Clone)]
pub(crate) struct Chunk<K, V> {
    first: K,
    entries: Arc<Vec<(K, V)>>,
}

/// The entries of a map, in key order.
pub(crate) type Pairs<'a, K, V> = Flatten<slice::Iter<'a, Chunk<K, V>>>;

impl<'a, K, V> IntoIterator for &'a Chunk<K, V> {
    type Item = &'a (K, V);
    type IntoIter = slice::Iter<'a, (K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter()
    }
}

impl<K: Clone, V> Chunk<K, V> {
    fn new(entries: Vec<(K, V)>) -> Self {
        Self {
            first: entries[0].0.clone(),
            entries: Arc::new(entries),
        }
    }
}

/// The location of an entry: the index of its chunk, and its index in that chunk.
pub(crate) type Place = (usize, usize);

impl<K, V, const MAX: usize> SortedMap<K, V, MAX> {
    /// Entries in a chunk, at most: `MAX`, or fewer where entries are large.
    const LIMIT: usize = {
        let by_size = match CHUNK_BYTES.checked_div(size_of::<(K, V)>()) {
            Some(entries) => entries,
            None => MAX,
        };
        let at_least = if by_size < 16 { 16 } else { by_size };
        if at_least < MAX { at_least } else { MAX }
    };

    /// Number of entries.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the heap memory in bytes, including shared chunks but not the memory that keys and
    /// values own. Takes time linear in the number of chunks.
    pub(crate) fn heap_bytes(&self) -> usize {
        let chunk = |chunk: &Chunk<K, V>| {
            let entries = chunk.entries.capacity() * size_of::<(K, V)>();
            // An `Arc` allocation also holds two reference counts.
            entries + size_of::<Vec<(K, V)>>() + 2 * size_of::<usize>()
        };
        spilled_bytes(&self.chunks) + self.chunks.iter().map(chunk).sum::<usize>()
    }

    /// The entries in key order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.pairs().map(|(key, value)| (key, value))
    }

    /// Iterates over the entries in key order, with a named iterator type.
    pub(crate) fn pairs(&self) -> Pairs<'_, K, V> {
        self.chunks.iter().flatten()
    }
}

impl<K: Ord, V, const MAX: usize> SortedMap<K, V, MAX> {
    /// The value of `key`; O(log n).
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// Returns the stored key and the value of `key`, in O(log n) time.
    pub(crate) fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (key, value) = self.at(self.find(key).ok()?);
        Some((key, value))
    }

    /// Returns the entry at a place where a key was found.
    pub(crate) fn at(&self, (chunk, at): Place) -> &(K, V) {
        &self.chunks[chunk].entries[at]
    }

    /// Returns the entry at any place, if there is one.
    pub(crate) fn get_at(&self, (chunk, at): Place) -> Option<&(K, V)> {
        self.chunks.get(chunk)?.entries.get(at)
    }

    /// Iterates in key order over the entries within `bounds`. Reversed bounds yield nothing.
    /// Finding the first entry takes O(log n) time.
    pub(crate) fn range<Q, R>(&self, bounds: R) -> impl DoubleEndedIterator<Item = (&K, &V)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        let bounds = chunked::bounds(&bounds, self.chunks.len(), |key: &Q| self.find(key));
        let entries = chunked::between(self.chunks.as_slice(), bounds, |it| it.entries.as_slice());
        entries.map(|(key, value)| (key, value))
    }

    /// Iterates over the entries, each with the value of its key in `other`. With `skips_shared`, it
    /// leaves out the chunks that both maps share.
    pub(crate) fn beside<'a>(
        &'a self,
        other: &'a Self,
        skips_shared: bool,
    ) -> impl Iterator<Item = (&'a K, &'a V, Option<&'a V>)> {
        let mut rest = other.chunks.as_slice();
        let is_unshared = move |own: &&Chunk<K, V>| {
            let is_same = |theirs: &Chunk<K, V>| Arc::ptr_eq(&own.entries, &theirs.entries);
            if !rest.first().is_some_and(is_same) {
                rest = &rest[count_before(rest, |theirs| theirs.first < own.first)..];
            }
            let is_shared = rest.first().is_some_and(is_same);
            rest = &rest[usize::from(is_shared)..];
            !(is_shared && skips_shared)
        };
        let mut theirs: &[(K, V)] = &[];
        let entries = self.chunks.iter().filter(is_unshared).flatten();
        entries.map(move |(key, value)| {
            if theirs.last().is_none_or(|last| last.0 < *key) {
                let (chunk, at) = other.find(key).unwrap_or_else(|place| place);
                theirs = other.chunks.get(chunk).map_or(&[], |it| &it.entries[at..]);
            }
            (key, value, advance_to(&mut theirs, key))
        })
    }

    /// Returns the location of `key`, or as an error the location at which to insert it.
    pub(crate) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        let later = self.chunks.get(1..).ok_or((0, 0))?;
        let chunk = partition_point(later, |c| c.first.borrow() <= key);
        let entries = &self.chunks[chunk].entries;
        let at = partition_point(entries, |e| e.0.borrow() < key);
        match entries.get(at) {
            Some((found, _)) if found.borrow() == key => Ok((chunk, at)),
            _ => Err((chunk, at)),
        }
    }
}

/// Returns the same index as [`slice::partition_point`], but keeps a quarter of the items in each
/// step.
///
/// The three comparisons of a step are independent, so their cache misses overlap. A binary search
/// waits for each miss in turn.
#[inline]
fn partition_point<T>(mut items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    let mut skipped = 0;
    while items.len() >= 8 {
        let quarter = items.len() / 4;
        let probe = |n: usize| usize::from(is_before(&items[n * quarter]));
        let passed = probe(1) + probe(2) + probe(3);
        skipped += passed * quarter;
        items = match passed {
            3 => &items[3 * quarter..],
            _ => &items[passed * quarter..][..quarter],
        };
    }
    skipped + items.iter().filter(|item| is_before(item)).count()
}

impl<K: Ord + Clone, V: Clone, const MAX: usize> SortedMap<K, V, MAX> {
    /// A map of entries whose keys ascend strictly, in one pass.
    pub(crate) fn from_ascending(entries: impl IntoIterator<Item = (K, V)>) -> Self {
        let mut entries = entries.into_iter();
        let mut map = Self::default();
        loop {
            // `collect` would reserve at least four entries.
            let mut chunk = Vec::with_capacity(entries.size_hint().0.min(Self::LIMIT));
            chunk.extend(entries.by_ref().take(Self::LIMIT));
            if chunk.is_empty() {
                break;
            }
            map.len += chunk.len();
            map.chunks.push(Chunk::new(chunk));
        }
        debug_assert!(map.iter().is_sorted_by(|a, b| a.0 < b.0), "not ascending");
        map
    }

    /// Moves the entries out in key order, or clones them where a chunk is shared.
    pub(crate) fn into_pairs(self) -> impl DoubleEndedIterator<Item = (K, V)> {
        let chunks = self.chunks.into_iter();
        chunks.flat_map(|chunk| Arc::unwrap_or_clone(chunk.entries))
    }

    /// Returns the value of `key` mutably, in O(log n) time. Copies its chunk if a clone shares it.
    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        Some(self.value_mut(place))
    }

    /// Puts an entry, and returns the value that it replaces; O(log n).
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(place) => Some(core::mem::replace(self.value_mut(place), value)),
            Err(place) => {
                self.insert_at(place, key, value);
                None
            }
        }
    }

    /// Searches like [`find`](Self::find), but in constant time for a key above all stored keys.
    pub(crate) fn find_from_end(&self, key: &K) -> Result<Place, Place> {
        if let Some(last) = self.chunks.last()
            && let Some((highest, _)) = last.entries.last()
            && highest < key
        {
            return Err((self.chunks.len() - 1, last.entries.len()));
        }
        self.find(key)
    }

    /// The value at a place where a key was found. Copies its chunk if a clone shares it.
    pub(crate) fn value_mut(&mut self, (chunk, at): Place) -> &mut V {
        &mut Arc::make_mut(&mut self.chunks[chunk].entries)[at].1
    }

    /// Inserts where [`find`](Self::find) did not find `key`. Returns the entry's place.
    pub(crate) fn insert_at(&mut self, (chunk, at): Place, key: K, value: V) -> Place {
        self.len += 1;
        let is_last = chunk + 1 >= self.chunks.len();
        let Some(held) = self.chunks.get_mut(chunk) else {
            self.chunks.push(Chunk::new(vec![(key, value)]));
            return (0, 0);
        };
        if at == Self::LIMIT && is_last {
            // Start a new chunk instead of splitting, so that ascending insertions fill each chunk.
            self.chunks.push(Chunk::new(vec![(key, value)]));
            return (chunk + 1, 0);
        }
        if at == 0 {
            held.first = key.clone();
        }
        let entries = Arc::make_mut(&mut held.entries);
        if entries.len() < Self::LIMIT {
            if entries.len() < TIGHT {
                entries.reserve_exact(1);
            }
            entries.insert(at, (key, value));
            return (chunk, at);
        }
        let mut behind = entries.split_off(Self::LIMIT / 2);
        let (half, place) = match at.checked_sub(Self::LIMIT / 2) {
            Some(at) => (&mut behind, (chunk + 1, at)),
            None => (entries, (chunk, at)),
        };
        half.insert(place.1, (key, value));
        self.chunks.insert(chunk + 1, Chunk::new(behind));
        place
    }

    /// Removes an entry and returns its value, in O(log n) time. Merges chunks that become small.
    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        Some(self.remove_at(place))
    }

    /// Removes the entry at a place where a key was found, and returns its value.
    pub(crate) fn remove_at(&mut self, (chunk, at): Place) -> V {
        let held = &mut self.chunks[chunk];
        let (_, value) = Arc::make_mut(&mut held.entries).remove(at);
        self.len -= 1;
        match held.entries.first() {
            None => {
                self.chunks.remove(chunk);
            }
            Some((first, _)) => {
                if at == 0 {
                    held.first = first.clone();
                }
                self.unite(chunk);
            }
        }
        value
    }

    /// Merges a chunk with the next one if together they fill at most half a chunk.
    fn unite(&mut self, chunk: usize) {
        let len = |i: usize| self.chunks.get(i).map_or(Self::LIMIT, |c| c.entries.len());
        if len(chunk) + len(chunk + 1) <= Self::LIMIT / 2 {
            let next = self.chunks.remove(chunk + 1);
            let entries = Arc::make_mut(&mut self.chunks[chunk].entries);
            entries.extend(Arc::unwrap_or_clone(next.entries));
        }
    }

    /// Keeps the entries for which `keep` returns `true`, and returns the number removed. Takes
    /// O(n) time, and rebuilds the map only if an entry is removed.
    pub(crate) fn retain(&mut self, keep: impl Fn(&K, &V) -> bool) -> usize {
        let before = self.len;
        if self.iter().all(|(k, v)| keep(k, v)) {
            return 0;
        }
        let chunks = core::mem::take(self).chunks.into_iter();
        let entries = chunks.flat_map(|chunk| Arc::unwrap_or_clone(chunk.entries));
        *self = Self::from_ascending(entries.filter(|(k, v)| keep(k, v)));
        before - self.len
    }
}

impl<K, V, const MAX: usize> Default for SortedMap<K, V, MAX> {
    fn default() -> Self {
        Self {
            chunks: Chunks::new(),
            len: 0,
        }
    }
}

// Compares entries, because equal maps can have different chunk boundaries.
impl_by_entries!(SortedMap);

#[cfg(feature = "serde")]
mod wire {
    use super::SortedMap;
    use serde::ser::SerializeSeq as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// Serialises a list of pairs, because some formats allow only strings as map keys.
    impl<K: Serialize, V: Serialize, const MAX: usize> Serialize for SortedMap<K, V, MAX> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let mut list = serializer.serialize_seq(Some(self.len))?;
            for entry in self.iter() {
                list.serialize_element(&entry)?;
            }
            list.end()
        }
    }

    impl<'de, K, V, const MAX: usize> Deserialize<'de> for SortedMap<K, V, MAX>
    where
        K: Ord + Clone + Deserialize<'de>,
        V: Clone + Deserialize<'de>,
    {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let entries = crate::codec::wire::ascending_keys(deserializer, "keys of a map")?;
            Ok(Self::from_ascending(entries))
        }
    }
}
