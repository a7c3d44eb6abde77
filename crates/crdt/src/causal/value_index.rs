//! A hash index from each value to its live dots.

use alloc::collections::{BTreeMap, BTreeSet};
use core::hash::{BuildHasher as _, Hash};
use either::{Either, for_both};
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
    table: Either<HashTable<Narrow>, HashTable<Wide>>,
    /// The additional dots of each value, keyed by its representative dot. In `table` they would
    /// all have the same hash and need a linear search.
    others: BTreeMap<Place, BTreeSet<Place>>,
}

/// A table entry while all places [fit](is_narrow) into one.
type Narrow = u64;

/// A table entry for any place.
type Wide = (u32, u64);

/// A [`Place`] as a table stores it.
trait Packed: Copy {
    fn pack(at: Place) -> Self;
    fn place(self) -> Place;
}

impl Packed for Narrow {
    #[inline]
    fn pack((position, counter): Place) -> Self {
        assert!(is_narrow((position, counter)), "the index was widened");
        ((position as u64) << COUNTER_BITS) | counter
    }

    fn place(self) -> Place {
        let counter = self & ((1 << COUNTER_BITS) - 1);
        ((self >> COUNTER_BITS) as usize, counter)
    }
}

impl Packed for Wide {
    fn pack((position, counter): Place) -> Self {
        (position as u32, counter)
    }

    fn place(self) -> Place {
        (self.0 as usize, self.1)
    }
}

const fn is_narrow((position, counter): Place) -> bool {
    position >> (u64::BITS - COUNTER_BITS) == 0 && counter >> COUNTER_BITS == 0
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
            table: Either::Left(HashTable::with_capacity(capacity)),
            others: BTreeMap::new(),
        }
    }

    /// Estimates the heap memory of the index in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let table = for_both!(&self.table, table => table.allocation_size());
        let others = self.others.values().map(BTreeSet::len).sum();
        table
            + tree_bytes::<(Place, BTreeSet<Place>)>(self.others.len())
            + tree_bytes::<Place>(others)
    }

    /// Returns the location of one dot of the value that has `hash` and satisfies `is_value`.
    pub(crate) fn place(&self, hash: u64, is_value: impl Fn(Place) -> bool) -> Option<Place> {
        for_both!(&self.table, table => Some(table.find(hash, |e| is_value(e.place()))?.place()))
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
        for_both!(&mut self.table, table => {
            table.insert_unique(hash, Packed::pack(at), |e| hash_at(blocks, e.place()));
        });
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
        let held = for_both!(&mut self.table, table => {
            match table.entry(hash, |e| same(e.place()), |e| hash_at(blocks, e.place())) {
                Entry::Occupied(held) => held.get().place(),
                Entry::Vacant(vacant) => {
                    vacant.insert(Packed::pack(at));
                    return true;
                }
            }
        });
        self.others.entry(held).or_default().insert(at);
        false
    }

    fn make_room_for<V: Hash>(&mut self, blocks: &DotBlocks<V>, at: Place) {
        if let Either::Left(table) = &self.table
            && !is_narrow(at)
        {
            let rehash = |e: &Wide| hash_at(blocks, e.place());
            let mut larger = HashTable::with_capacity(table.len() + 1);
            for entry in table {
                let entry = Wide::pack(entry.place());
                larger.insert_unique(rehash(&entry), entry, rehash);
            }
            self.table = Either::Right(larger);
        }
    }

    /// Removes the dot at `at`, whose value had the hash `hash`. `is_value` must return `true` for
    /// the live dots with the same value.
    pub(crate) fn remove(&mut self, at: Place, hash: u64, is_value: impl Fn(Place) -> bool) {
        let represents = |held| held == at || is_value(held);
        for_both!(&mut self.table, table => {
            let Ok(mut held) = table.find_entry(hash, |e| represents(e.place())) else {
                return;
            };
            if let Some(next) = successor(&mut self.others, held.get().place(), at) {
                *held.get_mut() = Packed::pack(next);
            } else {
                held.remove();
            }
        });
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_narrow_as_long_as_its_bits_hold_it() {
        let last = (usize::from(u16::MAX), (1 << COUNTER_BITS) - 1);
        for at in [(0, 1), (3, 70_000), last] {
            assert_eq!(Narrow::pack(at).place(), at);
        }
        for at in [(last.0 + 1, 1), (0, last.1 + 1)] {
            assert!(!is_narrow(at));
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
