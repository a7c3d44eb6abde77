//! Short names for dots.

use either::Either;
use smallvec::SmallVec;

use crate::causal::{Dot, DotRange};
use crate::collections::small_map::SmallMap;
use crate::memory_use::spilled_bytes;
use crate::sequence::run::{BLOCK, first, last, plus};

/// A dot in six bytes: the index of one of the [`Blocks`], and an offset from its first dot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed(2))]
pub(in crate::documents::sequence) struct Id {
    block: u32,
    pub(in crate::documents::sequence) offset: u16,
}

impl Id {
    pub(in crate::documents::sequence) const fn new(block: u32, offset: u16) -> Self {
        Self { block, offset }
    }

    pub(in crate::documents::sequence) const fn block(self) -> usize {
        self.block as usize
    }

    /// Adds `count`. Beyond the end of the block, only [`Blocks::dot`] can use the result.
    pub(in crate::documents::sequence) const fn plus(self, count: u16) -> Self {
        Self::new(self.block, self.offset + count)
    }
}

/// Numbers the blocks in use. A block is [`BLOCK`] dots of one writer, from a multiple of that on.
#[derive(Debug, Clone, Default)]
pub(in crate::documents::sequence) struct Blocks {
    starts: SmallVec<[Dot; 2]>,
    indices: SmallMap<Dot, u32, 2>,
    /// The blocks that were used last. A deletion needs that of its node and that of its dot.
    recent: [Option<(Dot, u32)>; 2],
}

impl Blocks {
    pub(in crate::documents::sequence) fn len(&self) -> usize {
        self.starts.len()
    }

    #[inline]
    pub(in crate::documents::sequence) fn dot(&self, id: Id) -> Dot {
        plus(self.starts[id.block()], id.offset)
    }

    #[inline]
    pub(in crate::documents::sequence) fn find(&self, dot: Dot) -> Option<Id> {
        let start = block_start(dot);
        let block = match self.recent {
            [Some((recent, block)), _] | [_, Some((recent, block))] if recent == start => block,
            _ => self.look_up(start)?,
        };
        Some(Id::new(block, (dot.counter % BLOCK) as u16))
    }

    #[inline(never)]
    fn look_up(&self, start: Dot) -> Option<u32> {
        self.indices.get(start).copied()
    }

    /// Iterates over the first dots and the indices of the blocks, in dot order.
    pub(in crate::documents::sequence) fn iter(&self) -> impl Iterator<Item = (Dot, usize)> {
        (self.indices.iter()).map(|(start, block)| (*start, *block as usize))
    }

    /// Iterates like [`iter`](Self::iter) over the blocks that overlap `dots`.
    pub(in crate::documents::sequence) fn within(
        &self,
        dots: DotRange,
    ) -> impl Iterator<Item = (Dot, usize)> {
        let start = block_start(first(dots));
        if start == block_start(last(dots)) {
            return Either::Left(self.find(start).map(|id| (start, id.block())).into_iter());
        }
        let blocks = self.indices.range(start..=last(dots));
        Either::Right(blocks.map(|(start, block)| (*start, *block as usize)))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        spilled_bytes(&self.starts) + self.indices.heap_bytes()
    }

    /// Returns the ID of `dot`, and adds its block if necessary.
    #[inline(always)]
    pub(in crate::documents::sequence) fn intern(&mut self, dot: Dot) -> Id {
        let id = self.find(dot).unwrap_or_else(|| self.add(dot));
        self.note_use(id);
        id
    }

    #[inline]
    pub(super) fn note_use(&mut self, id: Id) {
        if self.recent[0].is_none_or(|(_, block)| block != id.block) {
            self.recent = [Some((self.starts[id.block()], id.block)), self.recent[0]];
        }
    }

    /// Adds the block of `dot`, which must be new.
    pub(in crate::documents::sequence) fn add(&mut self, dot: Dot) -> Id {
        let block = u32::try_from(self.len()).expect("2^32 blocks would take over 300 GB");
        self.starts.push(block_start(dot));
        self.indices.insert(block_start(dot), block);
        Id::new(block, (dot.counter % BLOCK) as u16)
    }
}

pub(in crate::documents::sequence) const fn block_start(dot: Dot) -> Dot {
    Dot::new(dot.replica, dot.counter - dot.counter % BLOCK)
}
