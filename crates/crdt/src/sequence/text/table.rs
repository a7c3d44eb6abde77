//! The runs of a large text in dot order, without their anchors and characters.

use alloc::vec::Vec;

use crate::causal::dot_store::digest_of_range;
use crate::sequence::order::blocks::{Blocks, Id, block_start};
use crate::sequence::run::{Anchor, Head, Kind, plus, range};
use crate::{Dot, DotRange};

/// The number of runs by which a block grows. Doubling would leave a quarter of the memory unused.
const GROWTH_RUNS: usize = 4;

/// A [`Head`] in 12 bytes.
#[derive(Clone, Copy)]
pub(in crate::sequence) struct Entry {
    /// The offset of the first event in its block.
    pub(in crate::sequence) offset: u16,
    pub(in crate::sequence) len: u16,
    pub(in crate::sequence) node: Id,
    pub(in crate::sequence) kind: Kind,
    /// Whether the anchor of `node` is [`Anchor::chained`].
    pub(in crate::sequence) is_chained: bool,
}

/// The runs of each block, sorted and in canonical form (S2).
#[derive(Clone, Default)]
pub(in crate::sequence) struct Table {
    entries: Vec<Vec<Entry>>,
    digest: u128,
}

impl Table {
    /// Creates a table from the unsorted events of each block, unless a dot occurs twice.
    #[cfg(feature = "serde")]
    pub(in crate::sequence) fn new(blocks: &Blocks, mut entries: Vec<Vec<Entry>>) -> Option<Self> {
        for entries in &mut entries {
            entries.sort_unstable_by_key(|entry| entry.offset);
            if !entries.is_sorted_by(|low, high| low.end() <= high.offset) {
                return None;
            }
            entries.dedup_by(|next, entry| entry.append(next, blocks));
            entries.shrink_to_fit();
        }
        let table = Self { entries, digest: 0 };
        let digests = table.dot_ranges(blocks).map(digest_of_range);
        let digest = digests.fold(0, u128::wrapping_add);
        Some(Self { digest, ..table })
    }

    pub(super) const fn digest(&self) -> u128 {
        self.digest
    }

    pub(super) fn dot_ranges(&self, blocks: &Blocks) -> impl Iterator<Item = DotRange> {
        (blocks.iter())
            .flat_map(|(start, block)| self.of(block).iter().map(move |it| it.dots(start)))
    }

    pub(super) fn heads(&self, blocks: &Blocks) -> impl Iterator<Item = Head> {
        blocks.iter().flat_map(move |(start, block)| {
            self.of(block).iter().map(move |it| it.head(start, blocks))
        })
    }

    /// Iterates over the runs that overlap `dots`.
    pub(super) fn within(&self, blocks: &Blocks, dots: DotRange) -> impl Iterator<Item = Head> {
        blocks.within(dots).flat_map(move |(start, block)| {
            let entries = self.of(block);
            let before = count_before(entries, dots.first.saturating_sub(start.counter) as u16);
            let heads = entries[before..]
                .iter()
                .map(move |it| it.head(start, blocks));
            heads.take_while(move |head| head.dot.counter <= dots.last)
        })
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let entries: usize = self.entries.iter().map(Vec::capacity).sum();
        self.entries.capacity() * size_of::<Vec<Entry>>() + entries * size_of::<Entry>()
    }

    /// Adds events, none of which may be live already.
    pub(super) fn insert(&mut self, blocks: &mut Blocks, head: Head, anchor: Anchor) {
        let node = blocks.intern(head.node);
        let id = if head.dot == head.node {
            node
        } else {
            blocks.intern(head.dot)
        };
        let new = Entry {
            offset: id.offset,
            len: head.len,
            node,
            kind: head.kind,
            is_chained: anchor == Anchor::chained(head.node),
        };
        if self.entries.len() <= id.block() {
            self.entries.resize(id.block() + 1, Vec::new());
        }
        let (entries, start) = (&mut self.entries[id.block()], block_start(head.dot));
        let mut index = count_before(entries, id.offset);
        if let Some(old) = entries[..index].last().copied()
            && entries[index - 1].append(&new, blocks)
        {
            self.digest = self.digest.wrapping_sub(old.digest(start));
            index -= 1;
        } else {
            insert_at(entries, index, new);
        }
        if let [entry, next, ..] = &mut entries[index..]
            && entry.append(next, blocks)
        {
            self.digest = self
                .digest
                .wrapping_sub(entries.remove(index + 1).digest(start));
        }
        self.digest = self.digest.wrapping_add(entries[index].digest(start));
    }

    /// Removes the `len` events from `dot` on, which must be live and in one run.
    pub(super) fn remove(&mut self, blocks: &mut Blocks, dot: Dot, len: u16) {
        let id = blocks.intern(dot);
        let (entries, start) = (&mut self.entries[id.block()], block_start(dot));
        let index = count_before(entries, id.offset);
        let old = entries[index];
        self.digest = self.digest.wrapping_sub(old.digest(start));
        let mut keep = |from, to| {
            let part = (from < to).then(|| old.slice(from, to))?;
            self.digest = self.digest.wrapping_add(part.digest(start));
            Some(part)
        };
        let from = id.offset - old.offset;
        match (keep(0, from), keep(from + len, old.len)) {
            (None, None) => drop(entries.remove(index)),
            (Some(part), None) | (None, Some(part)) => entries[index] = part,
            (Some(low), Some(high)) => {
                entries[index] = low;
                insert_at(entries, index + 1, high);
            }
        }
        if entries.capacity() > entries.len() + 2 * GROWTH_RUNS || entries.is_empty() {
            entries.shrink_to_fit();
        }
    }

    fn of(&self, block: usize) -> &[Entry] {
        self.entries.get(block).map_or(&[], Vec::as_slice)
    }
}

impl Entry {
    const fn end(&self) -> u16 {
        self.offset + self.len
    }

    const fn dots(&self, start: Dot) -> DotRange {
        range(plus(start, self.offset), self.len)
    }

    fn digest(&self, start: Dot) -> u128 {
        digest_of_range(self.dots(start))
    }

    fn head(&self, start: Dot, blocks: &Blocks) -> Head {
        Head {
            dot: plus(start, self.offset),
            len: self.len,
            node: blocks.dot(self.node),
            kind: self.kind,
        }
    }

    /// Returns the events at the offsets `from..to`.
    const fn slice(&self, from: u16, to: u16) -> Self {
        let (skipped, _) = self.kind.mirror(self.len, (from, to));
        Self {
            offset: self.offset + from,
            len: to - from,
            node: self.node.plus(skipped),
            kind: self.kind,
            is_chained: self.is_chained || skipped > 0,
        }
    }

    /// Appends `next` under the rule of `Run::append`. Returns `true` if it did.
    #[inline]
    fn append(&mut self, next: &Self, blocks: &Blocks) -> bool {
        if (next.offset, next.kind) != (self.end(), self.kind) {
            return false;
        }
        let (low, high) = match self.kind {
            Kind::Backspaced => (*next, *self),
            _ => (*self, *next),
        };
        let end = low.node.plus(low.len);
        let continues =
            high.is_chained && (high.node == end || blocks.dot(high.node) == blocks.dot(end));
        if continues {
            (self.node, self.is_chained) = (low.node, low.is_chained);
            self.len += next.len;
        }
        continues
    }
}

/// Returns the number of runs that end before the event at `offset`.
fn count_before(entries: &[Entry], offset: u16) -> usize {
    match entries.last() {
        Some(last) if last.end() > offset => entries.partition_point(|it| it.end() <= offset),
        _ => entries.len(),
    }
}

fn insert_at(entries: &mut Vec<Entry>, index: usize, entry: Entry) {
    if entries.len() == entries.capacity() {
        entries.reserve_exact(GROWTH_RUNS);
    }
    entries.insert(index, entry);
}
