//! The storage of a map's entries, with hash lookups, ordered iteration and cheap snapshots.
//!
//! A persistent tree alone compares about 17 keys per lookup, and a concurrent hash map has neither
//! order nor snapshots. Nodes set a random seed for the hash, so clients cannot choose slow keys.

mod keys;
mod order;
mod slab;
#[cfg(test)]
mod tests;

use core::borrow::Borrow;
use core::fmt;
use core::hash::{BuildHasher as _, Hash, Hasher};
use core::ops::RangeBounds;
use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::collections::chunked::{Position, impl_by_entries};
use order::{AsBytes, Order, Places, RUN};
use slab::Slab;

/// Seed of the hash until another is [set](Entries::set_seed).
const SEED: u64 = 0x9c6e_6877_736c_46e3;

/// A removal compacts the slab if it has more free slots than this many per entry, plus [`SPARE`].
const FREE_TIMES: usize = 3;
/// The number of free slots that never triggers a compaction.
const SPARE: usize = 1024;

/// Entries that are found by the hash of their key and listed in key order.
///
/// An entry's *place* is its slot index in a [`Slab`]. [`Order`] lists the places in key order, and
/// a hash table, which is never iterated, maps key hashes to places. A hash lookup costs two cache
/// misses before it reaches the entry, whereas an ordered search costs one or two per step.
///
/// **Clones** share everything except the hash table, which stays with the original. A clone uses
/// ordered searches until its first insertion of a new key builds a table.
///
/// **Cost.** A lookup takes O(1) time. A new key needs an O(log n) search, unless keys arrive in
/// ascending order. The hash table grows without reading keys. A clone takes O(1) time. The first
/// write after it copies one pointer per 4 KiB of entries, and each write copies the shared blocks
/// that it modifies. The overhead is about 30 bytes per entry.
pub(super) struct Entries<K, C, const MAX: usize = RUN> {
    slab: Slab<K, C>,
    order: Order<K, MAX>,
    index: Option<HashTable<Indexed>>,
    hasher: FixedState,
    len: usize,
}

/// The entries in key order.
pub(super) struct Iter<'a, K, C> {
    places: Places<'a, K>,
    slab: &'a Slab<K, C>,
}

impl<'a, K, C> Iterator for Iter<'a, K, C> {
    type Item = (&'a K, &'a C);

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.slab.get(*self.places.next()?))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.places.size_hint()
    }

    fn fold<A, F: FnMut(A, Self::Item) -> A>(self, first: A, add: F) -> A {
        self.places
            .map(|place| self.slab.get(*place))
            .fold(first, add)
    }
}

impl<K, C> DoubleEndedIterator for Iter<'_, K, C> {
    fn next_back(&mut self) -> Option<Self::Item> {
        Some(self.slab.get(*self.places.next_back()?))
    }
}

/// The hash of a key, and its place.
type Indexed = (u32, u32);

/// Repeats a 32-bit hash in both halves, because the table uses the upper bits as a tag and the
/// lower bits to select a bucket.
const fn spread(hash: u32) -> u64 {
    (hash as u64) << 32 | hash as u64
}

impl<K, C, const MAX: usize> Entries<K, C, MAX> {
    /// Number of entries.
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// The entries in key order.
    pub(super) fn iter(&self) -> Iter<'_, K, C> {
        Iter {
            places: self.order.iter(),
            slab: &self.slab,
        }
    }

    pub(super) const fn hasher(&self) -> &FixedState {
        &self.hasher
    }

    fn hash<Q: Hash + ?Sized>(&self, key: &Q) -> u32 {
        let hash = self.hasher.hash_one(key);
        (hash ^ (hash >> 32)) as u32
    }
}

impl<K: Ord, C, const MAX: usize> Entries<K, C, MAX> {
    /// The cell of `key`.
    pub(super) fn get<Q>(&self, key: &Q) -> Option<&C>
    where
        K: Borrow<Q>,
        Q: Ord + Hash + ?Sized,
    {
        let place = self.place(key, self.hash(key))?;
        Some(self.slab.get(place).1)
    }

    /// Where the keys in `bounds` start and end, for [`between`](Self::between). O(log n).
    pub(super) fn bounds<Q, R>(&self, bounds: &R) -> (Position, Position)
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        self.order.bounds(&self.slab, bounds)
    }

    /// The entries within bounds, in key order; none if they are reversed.
    pub(super) fn between(
        &self,
        bounds: (Position, Position),
    ) -> impl DoubleEndedIterator<Item = (&K, &C)> {
        let places = self.order.between(bounds);
        places.map(|place| self.slab.get(place))
    }

    fn place<Q>(&self, key: &Q, hash: u32) -> Option<u32>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let Some(index) = &self.index else {
            let position = self.order.find(&self.slab, key).ok()?;
            return Some(self.order.place(position));
        };
        let is_it = |(h, place): &Indexed| *h == hash && self.slab.get(*place).0.borrow() == key;
        index.find(spread(hash), is_it).map(|(_, place)| *place)
    }
}

impl<K: Ord + Clone + Hash, C: Clone, const MAX: usize> Entries<K, C, MAX> {
    /// Sets the hash seed and rebuilds the hash table, in linear time.
    pub(super) fn set_seed(&mut self, seed: u64) {
        self.hasher = FixedState::with_seed(seed);
        self.index = Some(self.make_index());
    }

    /// Sets the function that maps each key to bytes that sort like the key. Takes linear time.
    pub(super) fn set_bytes(&mut self, bytes: AsBytes<K>) {
        self.order.set_bytes(Some(bytes), &self.slab);
    }

    /// Changes the cell of `key` in place. An absent key starts with the default cell. The entry is
    /// removed if `is_kept` returns `false` afterwards. If `may_be_held` is `false`, the key must
    /// be absent and is not looked up.
    pub(super) fn alter<T>(
        &mut self,
        key: &K,
        may_be_held: bool,
        change: impl FnOnce(&mut C) -> T,
        is_kept: impl FnOnce(&C) -> bool,
    ) -> T
    where
        C: Default,
    {
        let hash = self.hash(key);
        if may_be_held && let Some(place) = self.place(key, hash) {
            let cell = self.slab.get_mut(place);
            let result = change(cell);
            if !is_kept(cell) {
                self.remove_at(place, hash);
            }
            return result;
        }
        let mut cell = C::default();
        let result = change(&mut cell);
        if is_kept(&cell) {
            self.insert_new(key.clone(), hash, cell);
        }
        result
    }

    /// Replaces the entry of `key`, if there is one, with the equal entry that `copy` returns.
    pub(super) fn reallocate(&mut self, key: &K, copy: impl FnOnce(&K, &C) -> (K, C))
    where
        C: PartialEq,
    {
        let Some(place) = self.place(key, self.hash(key)) else {
            return;
        };
        let held = self.slab.get(place);
        let (key, cell) = copy(held.0, held.1);
        assert!((&key, &cell) == held, "the copy differs from the entry");
        self.slab.replace(place, key, cell);
    }

    /// Puts a cell under `key`.
    pub(super) fn insert(&mut self, key: K, cell: C) {
        let hash = self.hash(&key);
        match self.place(&key, hash) {
            Some(place) => *self.slab.get_mut(place) = cell,
            None => self.insert_new(key, hash, cell),
        }
    }

    fn insert_new(&mut self, key: K, hash: u32, cell: C) {
        debug_assert!(self.place(&key, hash).is_none(), "the key is held");
        let position = self.order.find_absent(&self.slab, &key);
        let place = self.slab.insert(key, cell);
        self.order.insert(position, place, &self.slab);
        self.len += 1;
        match &mut self.index {
            Some(index) => {
                index.insert_unique(spread(hash), (hash, place), |(h, _)| spread(*h));
            }
            None => self.index = Some(self.make_index()),
        }
    }

    /// Removes an entry, if there is one.
    pub(super) fn remove(&mut self, key: &K) {
        let hash = self.hash(key);
        if let Some(place) = self.place(key, hash) {
            self.remove_at(place, hash);
        }
    }

    fn remove_at(&mut self, place: u32, hash: u32) {
        let position = self.order.find_key(&self.slab, self.slab.get(place).0);
        let position = position.expect("what is held has a position");
        self.order.remove(position, &self.slab);
        if let Some(index) = &mut self.index {
            let indexed = index.find_entry(spread(hash), |(_, at)| *at == place);
            indexed.expect("what is held is indexed").remove();
        }
        self.slab.remove(place);
        self.len -= 1;
        if self.slab.places() - self.len > FREE_TIMES * self.len + SPARE {
            self.compact();
        }
    }

    /// Rebuilds the slab in key order without gaps. The linear cost is amortised over the removals.
    fn compact(&mut self) {
        let mut compact = Self {
            hasher: self.hasher.clone(),
            ..Self::default()
        };
        compact.order.set_bytes(self.order.bytes(), &compact.slab);
        for (key, cell) in self.iter() {
            let hash = compact.hash(key);
            compact.insert_new(key.clone(), hash, cell.clone());
        }
        *self = compact;
    }

    fn make_index(&self) -> HashTable<Indexed> {
        let mut index = HashTable::with_capacity(self.len);
        for place in self.order.iter().copied() {
            let hash = self.hash(self.slab.get(place).0);
            index.insert_unique(spread(hash), (hash, place), |(h, _)| spread(*h));
        }
        index
    }
}

impl<K, C, const MAX: usize> Default for Entries<K, C, MAX> {
    fn default() -> Self {
        Self {
            slab: Slab::default(),
            order: Order::default(),
            index: Some(HashTable::new()),
            hasher: FixedState::with_seed(SEED),
            len: 0,
        }
    }
}

impl<K: Clone, C: Clone, const MAX: usize> Clone for Entries<K, C, MAX> {
    fn clone(&self) -> Self {
        Self {
            slab: self.slab.clone(),
            order: self.order.clone(),
            index: None,
            hasher: self.hasher.clone(),
            len: self.len,
        }
    }
}

impl<K: Ord + Clone + Hash, C: Clone, const MAX: usize> FromIterator<(K, C)>
    for Entries<K, C, MAX>
{
    fn from_iter<I: IntoIterator<Item = (K, C)>>(entries: I) -> Self {
        let mut collected = Self::default();
        for (key, cell) in entries {
            collected.insert(key, cell);
        }
        collected
    }
}

// Compares the entries, regardless of their slots in the slab.
impl_by_entries!(Entries);
