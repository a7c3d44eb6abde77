//! A hash index from each value to its live dots.

use alloc::collections::{BTreeMap, BTreeSet};
use core::hash::{BuildHasher as _, Hash};
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use smallvec::SmallVec;

use crate::causal::dot_blocks::{DotBlocks, Place};
use crate::memory_use::tree_bytes;

/// Bits of a narrow entry that hold the counter; the others hold the writer's position.
const COUNTER_BITS: u32 = 48;

/// The hash seed, which is fixed to keep the crate deterministic. The table's order is never
/// exposed, so the seed affects only lookup time.
const SEED: u64 = 0x5bd1_e995_9d1b_899f;

/// The dots of each value in a [`DotBlocks`], as (position of the writer, counter).
///
/// **Cost.** 8 to 18 bytes per value, or 16 to 34 once a counter or the number of writers is very
/// large. Each additional dot of a value takes about 20 bytes.
#[derive(Debug, Clone)]
pub(crate) struct ValueIndex {
    /// One representative dot for each value.
    table: Table,
    /// The additional dots of each value, keyed by its representative dot. In `table` they would
    /// all have the same hash and need a linear search.
    others: BTreeMap<Place, BTreeSet<Place>>,
}

#[derive(Debug, Clone)]
enum Table {
    Narrow(HashTable<u64>),
    Wide(HashTable<(u32, u64)>),
}

fn narrow((position, counter): Place) -> Option<u64> {
    let fits = position >> (u64::BITS - COUNTER_BITS) == 0 && counter >> COUNTER_BITS == 0;
    fits.then_some(((position as u64) << COUNTER_BITS) | counter)
}

const fn place(narrow: u64) -> Place {
    let counter = narrow & ((1 << COUNTER_BITS) - 1);
    ((narrow >> COUNTER_BITS) as usize, counter)
}

const fn wide((position, counter): Place) -> (u32, u64) {
    (position as u32, counter)
}

const fn place_of_wide((position, counter): (u32, u64)) -> Place {
    (position as usize, counter)
}

/// Returns the hasher that every index uses.
pub(crate) const fn hasher() -> FixedState {
    FixedState::with_seed(SEED)
}

/// Hashes `value` for a lookup in an index.
pub(crate) fn hash<Q: Hash + ?Sized>(value: &Q) -> u64 {
    hasher().hash_one(value)
}

fn hash_at<V: Hash>(blocks: &DotBlocks<V>, at: Place) -> u64 {
    let value = blocks.get_at(at);
    hash(value.expect("the index names live dots only"))
}

impl ValueIndex {
    /// An empty index with room for `capacity` values.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            table: Table::Narrow(HashTable::with_capacity(capacity)),
            others: BTreeMap::new(),
        }
    }

    /// Estimates the heap memory of the index in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let table = match &self.table {
            Table::Narrow(table) => table.allocation_size(),
            Table::Wide(table) => table.allocation_size(),
        };
        let others = self.others.values().map(BTreeSet::len).sum();
        table
            + tree_bytes::<(Place, BTreeSet<Place>)>(self.others.len())
            + tree_bytes::<Place>(others)
    }

    /// Returns the location of one dot of the value that has `hash` and satisfies `is_value`.
    pub(crate) fn place(&self, hash: u64, is_value: impl Fn(Place) -> bool) -> Option<Place> {
        match &self.table {
            Table::Narrow(table) => {
                let found = table.find(hash, |e| is_value(place(*e)));
                found.map(|e| place(*e))
            }
            Table::Wide(table) => {
                let found = table.find(hash, |e| is_value(place_of_wide(*e)));
                found.map(|e| place_of_wide(*e))
            }
        }
    }

    /// Returns the locations of all dots of the value that has `hash` and satisfies `is_value`, in
    /// no particular order.
    pub(crate) fn places(
        &self,
        hash: u64,
        is_value: impl Fn(Place) -> bool,
    ) -> SmallVec<[Place; 2]> {
        let mut places = SmallVec::new();
        if let Some(first) = self.place(hash, is_value) {
            places.push(first);
            if let Some(others) = self.others.get(&first) {
                places.extend(others.iter().copied());
            }
        }
        places
    }

    /// Indexes the live dot at `at`. Its value must have the hash `hash` and no other indexed dot.
    pub(crate) fn insert_new<V: Hash>(&mut self, blocks: &DotBlocks<V>, at: Place, hash: u64) {
        self.make_room_for(blocks, at);
        match &mut self.table {
            Table::Narrow(table) => {
                let entry = narrow(at).expect("the index was widened");
                table.insert_unique(hash, entry, |e| hash_at(blocks, place(*e)));
            }
            Table::Wide(table) => {
                table.insert_unique(hash, wide(at), |e| hash_at(blocks, place_of_wide(*e)));
            }
        }
    }

    /// Indexes the live dot at `at` under `value`. Returns `true` if the value has no other dot.
    pub(crate) fn insert<V: Hash + Eq>(
        &mut self,
        blocks: &DotBlocks<V>,
        at: Place,
        value: &V,
    ) -> bool {
        let hash = hash(value);
        self.make_room_for(blocks, at);
        let same = |at| blocks.get_at(at) == Some(value);
        let held = match &mut self.table {
            Table::Narrow(table) => {
                let entry = narrow(at).expect("the index was widened");
                let rehash = |e: &u64| hash_at(blocks, place(*e));
                insert(table, hash, entry, |e| same(place(*e)), rehash).map(place)
            }
            Table::Wide(table) => {
                let rehash = |e: &(u32, u64)| hash_at(blocks, place_of_wide(*e));
                insert(table, hash, wide(at), |e| same(place_of_wide(*e)), rehash)
                    .map(place_of_wide)
            }
        };
        if let Some(held) = held {
            self.others.entry(held).or_default().insert(at);
        }
        held.is_none()
    }

    fn make_room_for<V: Hash>(&mut self, blocks: &DotBlocks<V>, at: Place) {
        let Table::Narrow(table) = &self.table else {
            return;
        };
        if narrow(at).is_some() {
            return;
        }
        let rehash = |e: &(u32, u64)| hash_at(blocks, place_of_wide(*e));
        let mut larger = HashTable::with_capacity(table.len() + 1);
        for entry in table {
            let entry = wide(place(*entry));
            larger.insert_unique(rehash(&entry), entry, rehash);
        }
        self.table = Table::Wide(larger);
    }

    /// Removes the dot at `at`, whose value had the hash `hash`. `is_value` must return `true` for
    /// the live dots with the same value.
    pub(crate) fn remove(&mut self, at: Place, hash: u64, is_value: impl Fn(Place) -> bool) {
        let others = &mut self.others;
        let stands = |held| held == at || is_value(held);
        match &mut self.table {
            Table::Narrow(table) => {
                let next = |e| narrow(successor(others, place(e), at)?);
                remove(table, hash, |e| stands(place(*e)), next);
            }
            Table::Wide(table) => {
                let next = |e| successor(others, place_of_wide(e), at).map(wide);
                remove(table, hash, |e| stands(place_of_wide(*e)), next);
            }
        }
    }
}

/// Removes `gone` from the dots of the value that `held` represents. Returns the value's
/// representative afterwards, or `None` if no dot remains.
fn successor(
    others: &mut BTreeMap<Place, BTreeSet<Place>>,
    held: Place,
    gone: Place,
) -> Option<Place> {
    let mut rest = others.remove(&held).unwrap_or_default();
    let next = if held == gone {
        rest.pop_first()?
    } else {
        rest.remove(&gone);
        held
    };
    if !rest.is_empty() {
        others.insert(next, rest);
    }
    Some(next)
}

/// Inserts `entry`, or returns the existing entry for the same value.
fn insert<E: Copy>(
    table: &mut HashTable<E>,
    hash: u64,
    entry: E,
    same: impl FnMut(&E) -> bool,
    rehash: impl Fn(&E) -> u64,
) -> Option<E> {
    match table.entry(hash, same, rehash) {
        Entry::Vacant(vacant) => {
            vacant.insert(entry);
            None
        }
        Entry::Occupied(held) => Some(*held.get()),
    }
}

/// Replaces the entry that `stands` matches with the result of `next`. Removes the entry if `next`
/// returns `None`.
fn remove<E: Copy>(
    table: &mut HashTable<E>,
    hash: u64,
    stands: impl FnMut(&E) -> bool,
    next: impl FnOnce(E) -> Option<E>,
) {
    let Ok(mut held) = table.find_entry(hash, stands) else {
        return;
    };
    match next(*held.get()) {
        Some(next) => *held.get_mut() = next,
        None => {
            held.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_narrow_as_long_as_its_bits_hold_it() {
        let last = (usize::from(u16::MAX), (1 << COUNTER_BITS) - 1);
        for at in [(0, 1), (3, 70_000), last] {
            assert_eq!(narrow(at).map(place), Some(at));
        }
        for at in [(last.0 + 1, 1), (0, last.1 + 1)] {
            assert_eq!(narrow(at), None);
        }
    }

    #[test]
    fn the_other_dots_of_a_value_are_counted() {
        let others = (2..=100).map(|counter| (0, counter)).collect();
        let index = ValueIndex {
            others: BTreeMap::from([((0, 1), others)]),
            ..ValueIndex::new(100)
        };
        let more = index.heap_bytes() - ValueIndex::new(100).heap_bytes();
        let value = tree_bytes::<(Place, BTreeSet<Place>)>(1);
        assert_eq!(more, value + tree_bytes::<Place>(99));
    }
}
