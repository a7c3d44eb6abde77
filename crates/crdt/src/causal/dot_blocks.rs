//! A map from live dots to values, in blocks of 64 consecutive counters.

mod block_list;
mod joining;
#[cfg(feature = "serde")]
mod wire;

use core::hash::{Hash, Hasher};
use core::slice;
use smallvec::SmallVec;

use self::block_list::BlockList;
use crate::causal::{Dot, Knows, ReplicaId};
use crate::collections::small_map::{self, SmallMap};
use crate::memory_use::spilled_bytes;

/// Counters in a block: one bit of a mask for each.
const BLOCK: u64 = 64;

/// Up to this number of writers, looking at each is faster than a binary search.
const FEW: usize = 8;

/// The values of live dots.
///
/// A writer's counters are dense, so the table stores the live ones as bitmasks. A join then
/// handles 64 events in a few operations, and an event costs its value plus one bit. A writer's
/// position (its index in `writers`) never changes.
#[derive(Debug, Clone)]
pub(crate) struct DotBlocks<V> {
    writers: SmallVec<[Writer<V>; 1]>,
    /// Positions of the writers, ascending by replica.
    sorted: SmallMap<ReplicaId, usize, 1>,
    len: usize,
}

#[derive(Debug, Clone)]
struct Writer<V> {
    replica: ReplicaId,
    /// Each block has a live counter.
    blocks: BlockList<V>,
}

/// The live counters `64 * number ..= 64 * number + 63` of one writer.
#[derive(Debug, Clone)]
struct Block<V> {
    number: u64,
    /// Bit `i` says whether counter `64 * number + i` is live.
    live: u64,
    /// The values of the live counters, ascending.
    values: SmallVec<[V; 1]>,
}

/// A dot that a join added to or removed from a table.
#[derive(Debug)]
pub(crate) enum DotChange<V> {
    Added {
        at: Place,
    },
    /// The dot was removed, and `value` is the value that it had.
    Removed {
        at: Place,
        value: V,
    },
}

/// The live dots of a table with their values, ascending by dot.
#[derive(Debug)]
pub(crate) struct Iter<'a, V> {
    writers: &'a [Writer<V>],
    /// The positions of the remaining writers.
    positions: small_map::Iter<'a, ReplicaId, usize>,
    replica: ReplicaId,
    /// The remaining blocks of the current writer.
    blocks: block_list::Iter<'a, V>,
    number: u64,
    /// The remaining bits of the current block. `values` yields their values.
    live: u64,
    values: slice::Iter<'a, V>,
}

impl<'a, V> Iterator for Iter<'a, V> {
    type Item = (Dot, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(value) = self.values.next() {
                let bit = u64::from(self.live.trailing_zeros());
                self.live &= self.live - 1;
                return Some((Dot::new(self.replica, self.number * BLOCK + bit), value));
            }
            if let Some(block) = self.blocks.next() {
                self.number = block.number;
                self.live = block.live;
                self.values = block.values.iter();
                continue;
            }
            let writer = &self.writers[*self.positions.next()?.1];
            self.replica = writer.replica;
            self.blocks = writer.blocks.iter();
        }
    }
}

/// The location of a dot in a table: the position of its writer, and its counter.
pub(crate) type Place = (usize, u64);

fn split(counter: u64) -> (u64, u64) {
    (counter / BLOCK, 1 << (counter % BLOCK))
}

/// The positions of the bits that are set.
fn bits(mut mask: u64) -> impl Iterator<Item = u64> {
    core::iter::from_fn(move || {
        if mask == 0 {
            return None;
        }
        let bit = u64::from(mask.trailing_zeros());
        mask &= mask - 1;
        Some(bit)
    })
}

impl<V> Block<V> {
    /// Returns the index in `values` at which the value of `bit` is stored or would be inserted.
    #[inline]
    fn rank(&self, bit: u64) -> usize {
        let all = bit - 1;
        match self.live & all {
            // Usually all lower bits are set, and testing for that is faster than counting them.
            below if below == all => bit.trailing_zeros() as usize,
            below => below.count_ones() as usize,
        }
    }

    fn remove(&mut self, bit: u64) -> V {
        let rank = self.rank(bit);
        self.live &= !bit;
        self.values.remove(rank)
    }

    fn insert(&mut self, bit: u64, value: V) {
        let is_last = self.live < bit;
        if is_last {
            self.values.push(value);
        } else {
            self.values.insert(self.rank(bit), value);
        }
        self.live |= bit;
    }

    /// Removes the bits in `gone`, and returns their values in counter order.
    fn remove_all(&mut self, gone: u64) -> SmallVec<[V; 1]> {
        let mut kept = SmallVec::new();
        let mut taken = SmallVec::new();
        kept.reserve_exact((self.live & !gone).count_ones() as usize);
        taken.reserve_exact(gone.count_ones() as usize);
        for (bit, value) in bits(self.live).zip(core::mem::take(&mut self.values)) {
            match gone >> bit & 1 {
                0 => kept.push(value),
                _ => taken.push(value),
            }
        }
        self.live &= !gone;
        self.values = kept;
        taken
    }

    /// Clones the values of the bits in `wanted`, which must be live.
    fn copies(&self, wanted: u64) -> SmallVec<[V; 1]>
    where
        V: Clone,
    {
        match self.values.as_slice() {
            [one] => SmallVec::from_buf([one.clone()]),
            all if wanted == self.live => SmallVec::from_vec(all.to_vec()),
            all => {
                let mut copies = SmallVec::new();
                copies.reserve_exact(wanted.count_ones() as usize);
                let live = bits(self.live).zip(all);
                let wanted = live.filter(|(bit, _)| wanted >> bit & 1 == 1);
                copies.extend(wanted.map(|(_, value)| value.clone()));
                copies
            }
        }
    }

    /// Adds copies of the values of bits that are live in `other` and not here.
    fn insert_copies(&mut self, other: &Self, new: u64)
    where
        V: Clone,
    {
        let mut copies = other.copies(new).into_iter();
        let lowest = new & new.wrapping_neg();
        if self.live < lowest {
            self.values.extend(copies);
            self.live |= new;
            return;
        }
        let mut held = core::mem::take(&mut self.values).into_iter();
        self.live |= new;
        self.values.reserve_exact(self.live.count_ones() as usize);
        self.values
            .extend(bits(self.live).filter_map(|bit| match new >> bit & 1 {
                0 => held.next(),
                _ => copies.next(),
            }));
    }
}

impl<V> Writer<V> {
    /// Iterates over the blocks that hold any counter from `first` to `last`.
    fn blocks_within(&self, first: u64, last: u64) -> impl Iterator<Item = &Block<V>> {
        let blocks = self.blocks.iter_from(first / BLOCK);
        blocks.take_while(move |block| block.number <= last / BLOCK)
    }
}

impl<V> DotBlocks<V> {
    /// Number of live dots.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of writers, including those without a live dot.
    pub(crate) fn writer_count(&self) -> usize {
        self.writers.len()
    }

    /// Returns the heap memory in bytes, without the memory that the values own. Takes time linear
    /// in the number of blocks.
    pub(crate) fn heap_bytes(&self) -> usize {
        let writers = self.writers.iter();
        let blocks = writers.clone().flat_map(|writer| writer.blocks.iter());
        let of_blocks: usize = writers.map(|w| w.blocks.heap_bytes()).sum();
        let of_values: usize = blocks.map(|block| spilled_bytes(&block.values)).sum();
        spilled_bytes(&self.writers) + self.sorted.heap_bytes() + of_blocks + of_values
    }

    #[inline]
    fn position(&self, replica: ReplicaId) -> Option<usize> {
        if self.writers.len() <= FEW {
            return self.writers.iter().position(|w| w.replica == replica);
        }
        self.sorted.get(replica).copied()
    }

    /// The dot at a place.
    pub(crate) fn dot(&self, (position, counter): Place) -> Dot {
        Dot::new(self.writers[position].replica, counter)
    }

    /// The value of a live dot.
    pub(crate) fn get(&self, dot: Dot) -> Option<&V> {
        self.get_at((self.position(dot.replica)?, dot.counter))
    }

    /// The value of a live dot at a place.
    pub(crate) fn get_at(&self, (position, counter): Place) -> Option<&V> {
        let (number, bit) = split(counter);
        let block = self.writers.get(position)?.blocks.get(number)?;
        (block.live & bit != 0).then(|| &block.values[block.rank(bit)])
    }

    /// A table of one live dot.
    pub(crate) fn of_one(dot: Dot, value: V) -> Self {
        let (number, live) = split(dot.counter);
        let block = Block {
            number,
            live,
            values: SmallVec::from_buf([value]),
        };
        let writer = Writer {
            replica: dot.replica,
            blocks: BlockList::of_one(block),
        };
        Self {
            writers: SmallVec::from_buf([writer]),
            sorted: SmallMap::from_ascending(SmallVec::from_buf([(dot.replica, 0)])),
            len: 1,
        }
    }

    /// Inserts a dot and returns its location. A dot that is already live keeps its value.
    pub(crate) fn insert(&mut self, dot: Dot, value: V) -> Place {
        let position = self.position_or_insert(dot.replica);
        let (number, bit) = split(dot.counter);
        let block = self.writers[position].blocks.get_or_insert(number);
        if block.live & bit == 0 {
            block.insert(bit, value);
            self.len += 1;
        }
        (position, dot.counter)
    }

    /// Removes a dot. Returns its location and value if it was live.
    pub(crate) fn remove(&mut self, dot: Dot) -> Option<(Place, V)> {
        let at = (self.position(dot.replica)?, dot.counter);
        self.remove_at(at).map(|value| (at, value))
    }

    /// Removes the dot at a location. Returns its value if it was live.
    pub(crate) fn remove_at(&mut self, (position, counter): Place) -> Option<V> {
        let (number, bit) = split(counter);
        let remove = |block: &mut Block<V>| (block.live & bit != 0).then(|| block.remove(bit));
        let value = self.writers[position]
            .blocks
            .remove_from(number, remove)??;
        self.len -= 1;
        Some(value)
    }

    /// The live dots with their values, ascending by dot.
    pub(crate) fn iter(&self) -> Iter<'_, V> {
        Iter {
            writers: &self.writers,
            positions: self.sorted.iter(),
            replica: ReplicaId(0),
            blocks: [].iter().flatten(),
            number: 0,
            live: 0,
            values: [].iter(),
        }
    }

    /// Iterates over the location and value of each live dot.
    pub(crate) fn places(&self) -> impl Iterator<Item = (Place, &V)> + '_ {
        self.writers
            .iter()
            .enumerate()
            .flat_map(|(position, writer)| {
                writer.blocks.iter().flat_map(move |block| {
                    let counters = bits(block.live).map(|bit| block.number * BLOCK + bit);
                    let places = counters.map(move |counter| (position, counter));
                    places.zip(&block.values)
                })
            })
    }

    /// Returns a table with only the dots that are not in `known`.
    pub(crate) fn unknown_to(&self, known: &impl Knows) -> Self
    where
        V: Clone,
    {
        let mut unknown = Self::default();
        for writer in self.sorted.iter().map(|(_, p)| &self.writers[*p]) {
            for block in writer.blocks.iter() {
                let first = block.number * BLOCK;
                for bit in bits(block.live & !known.mask(writer.replica, first)) {
                    let value = &block.values[block.rank(1 << bit)];
                    unknown.insert(Dot::new(writer.replica, first + bit), value.clone());
                }
            }
        }
        unknown
    }

    #[inline]
    fn position_or_insert(&mut self, replica: ReplicaId) -> usize {
        match self.position(replica) {
            Some(position) => position,
            None => self.push_writer(replica),
        }
    }

    fn push_writer(&mut self, replica: ReplicaId) -> usize {
        let position = self.writers.len();
        self.writers.push(Writer {
            replica,
            blocks: BlockList::new(),
        });
        // The index of values stores positions in 32 bits.
        assert!(u32::try_from(position).is_ok(), "a table has 2^32 writers");
        self.sorted.insert(replica, position);
        position
    }
}

impl<V> Default for DotBlocks<V> {
    fn default() -> Self {
        Self {
            writers: SmallVec::new(),
            sorted: SmallMap::default(),
            len: 0,
        }
    }
}

impl<V: PartialEq> PartialEq for DotBlocks<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<V: Eq> Eq for DotBlocks<V> {}

impl<V: Hash> Hash for DotBlocks<V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        for entry in self.iter() {
            entry.hash(state);
        }
    }
}

#[cfg(test)]
mod tests;
