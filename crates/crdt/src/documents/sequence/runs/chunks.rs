//! The storage of runs: inline for a short sequence, and shared between the clones of a long one.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};
use core::{mem, slice};
use smallvec::SmallVec;

use crate::sequence::run::Run;

pub(super) type Chunk = SmallVec<[Run; 1]>;

/// A list of chunks. Mutable access copies them if a clone shares them.
#[derive(Clone, Default)]
pub(super) enum Chunks {
    #[default]
    Empty,
    One(Chunk),
    Many(Arc<Vec<Chunk>>),
}

impl Chunks {
    /// Inserts `chunk` after the one at `index`.
    pub(super) fn insert_after(&mut self, index: usize, chunk: Chunk) {
        if let Self::One(first) = self {
            *self = Self::Many(Arc::new(vec![mem::take(first)]));
        }
        if let Self::Many(chunks) = self {
            let chunks = Arc::make_mut(chunks);
            if chunks.len() == chunks.capacity() {
                chunks.reserve_exact(1 + chunks.len() / 8);
            }
            chunks.insert(index + 1, chunk);
        }
    }

    pub(super) fn remove(&mut self, index: usize) {
        match self {
            Self::Many(chunks) if chunks.len() > 1 => drop(Arc::make_mut(chunks).remove(index)),
            _ => *self = Self::Empty,
        }
    }

    /// Returns the heap memory of the list, without that of the chunks.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Many(chunks) => chunks.capacity() * size_of::<Chunk>(),
            _ => 0,
        }
    }
}

impl Deref for Chunks {
    type Target = [Chunk];

    #[inline]
    fn deref(&self) -> &[Chunk] {
        match self {
            Self::Empty => &[],
            Self::One(chunk) => slice::from_ref(chunk),
            Self::Many(chunks) => chunks,
        }
    }
}

impl DerefMut for Chunks {
    #[inline]
    fn deref_mut(&mut self) -> &mut [Chunk] {
        match self {
            Self::Empty => &mut [],
            Self::One(chunk) => slice::from_mut(chunk),
            Self::Many(chunks) => Arc::make_mut(chunks).as_mut_slice(),
        }
    }
}
