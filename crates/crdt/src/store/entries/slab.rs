//! A slab of entries. An entry keeps its slot index (its *place*) until it is removed.

use alloc::sync::Arc;
use alloc::vec::Vec;

/// The size of a block with its reference counts. Allocators round other sizes up, by as much as a
/// quarter. The first write to a block after a snapshot copies it.
const BLOCK_BYTES: usize = 4096;

/// The end marker of the free list.
const NONE: u32 = u32::MAX;

/// Entries with stable indices, stored in copy-on-write blocks.
///
/// **Invariants.** The free places form one list that starts at `free`. Every place below
/// `blocks.len() * BLOCK` is either occupied or in that list.
#[derive(Clone)]
pub(super) struct Slab<K, C> {
    blocks: Arc<Vec<Block<K, C>>>,
    free: u32,
}

type Block<K, C> = Arc<[Slot<K, C>]>;

#[derive(Clone)]
enum Slot<K, C> {
    Held(K, C),
    /// The next free place.
    Free(u32),
}

impl<K, C> Default for Slab<K, C> {
    fn default() -> Self {
        Self {
            blocks: Arc::default(),
            free: NONE,
        }
    }
}

impl<K, C> Slab<K, C> {
    /// The number of places in a block.
    const BLOCK: usize = match (BLOCK_BYTES - 2 * size_of::<usize>()) / size_of::<Slot<K, C>>() {
        0 => 1,
        places => places,
    };

    const fn split(place: u32) -> (usize, usize) {
        (place as usize / Self::BLOCK, place as usize % Self::BLOCK)
    }

    /// Number of places, free ones included.
    pub(super) fn places(&self) -> usize {
        self.blocks.len() * Self::BLOCK
    }

    /// Returns the entry at an occupied place.
    pub(super) fn get(&self, place: u32) -> (&K, &C) {
        let (block, at) = Self::split(place);
        match &self.blocks[block][at] {
            Slot::Held(key, cell) => (key, cell),
            Slot::Free(_) => unreachable!("place {place} is free"),
        }
    }
}

impl<K: Clone, C: Clone> Slab<K, C> {
    fn slot(&mut self, place: u32) -> &mut Slot<K, C> {
        let (block, at) = Self::split(place);
        &mut Arc::make_mut(&mut Arc::make_mut(&mut self.blocks)[block])[at]
    }

    /// Returns the cell at an occupied place mutably.
    pub(super) fn get_mut(&mut self, place: u32) -> &mut C {
        match self.slot(place) {
            Slot::Held(_, cell) => cell,
            Slot::Free(_) => unreachable!("place {place} is free"),
        }
    }

    /// Replaces the entry at an occupied place.
    pub(super) fn replace(&mut self, place: u32, key: K, cell: C) {
        *self.slot(place) = Slot::Held(key, cell);
    }

    /// Puts an entry at a free place.
    ///
    /// # Panics
    /// If there are 2^32 - 1 entries.
    pub(super) fn insert(&mut self, key: K, cell: C) -> u32 {
        if self.free == NONE {
            self.grow();
        }
        let place = self.free;
        let slot = self.slot(place);
        let Slot::Free(next) = *slot else {
            unreachable!("place {place} is held")
        };
        *slot = Slot::Held(key, cell);
        self.free = next;
        place
    }

    /// Drops an entry and frees its place.
    pub(super) fn remove(&mut self, place: u32) {
        let free = self.free;
        let held = core::mem::replace(self.slot(place), Slot::Free(free));
        debug_assert!(matches!(held, Slot::Held(..)), "place {place} is free");
        self.free = place;
    }

    /// Adds a block of free places, linked in ascending order.
    fn grow(&mut self) {
        let first = self.places();
        let end = u32::try_from(first + Self::BLOCK).expect("a map has fewer than 2^32 entries");
        let first = end - Self::BLOCK as u32;
        let next = (first + 1..end).chain([NONE]);
        Arc::make_mut(&mut self.blocks).push(next.map(Slot::Free).collect());
        self.free = first;
    }
}
