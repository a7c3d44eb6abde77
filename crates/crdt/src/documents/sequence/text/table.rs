//! The runs of a large text in dot order, without their anchors and characters.

use alloc::vec::Vec;

use crate::causal::dot_store::digest_of_range;
use crate::causal::{Dot, DotRange};
use crate::collections::lazy::Lazy;
use crate::collections::sort::sort_unstable_by_key;
use crate::collections::tight::{GROWTH, insert_at};
use crate::sequence::order::blocks::{Blocks, Id, block_start};
use crate::sequence::run::{Anchor, Head, Kind, plus, range};

/// A [`Head`] in 12 bytes.
#[derive(Clone, Copy)]
pub(in crate::documents::sequence) struct Entry {
    /// The offset of the first event in its block.
    pub(in crate::documents::sequence) offset: u16,
    pub(in crate::documents::sequence) len: u16,
    pub(in crate::documents::sequence) node: Id,
    pub(in crate::documents::sequence) kind: Kind,
    /// Whether the anchor of `node` is [`Anchor::chained`].
    pub(in crate::documents::sequence) is_chained: bool,
}

/// The runs of each block, sorted and in canonical form (S2).
#[derive(Clone)]
pub(in crate::documents::sequence) struct Table {
    entries: Vec<Vec<Entry>>,
    /// Maintained from its first use on. Loading and editing a text do not need it.
    digest: Lazy<u128>,
}

impl Table {
    pub(super) const fn empty() -> Self {
        Self {
            entries: Vec::new(),
            digest: Lazy::new(),
        }
    }

    /// Creates a table from the unsorted events of each block, unless a dot occurs twice.
    pub(in crate::documents::sequence) fn new(
        blocks: &Blocks,
        mut entries: Vec<Vec<Entry>>,
    ) -> Option<Self> {
        for entries in &mut entries {
            sort_unstable_by_key(entries, |entry| entry.offset);
            if !entries.is_sorted_by(|low, high| low.end() <= high.offset) {
                return None;
            }
            entries.dedup_by(|next, entry| entry.append(next, blocks));
            entries.shrink_to_fit();
        }
        Some(Self {
            entries,
            ..Self::empty()
        })
    }

    pub(super) fn digest(&self, blocks: &Blocks) -> u128 {
        *self.digest.get_or_make(|| {
            self.dot_ranges(blocks)
                .map(digest_of_range)
                .fold(0, u128::wrapping_add)
        })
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

    /// Returns the run that contains the event `dot`.
    #[inline]
    pub(super) fn get(&self, blocks: &Blocks, dot: Dot) -> Option<Head> {
        let id = blocks.find(dot)?;
        let entries = self.of(id.block());
        let entry = entries.get(count_before(entries, id.offset))?;
        (entry.offset <= id.offset).then(|| entry.head(block_start(dot), blocks))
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
    #[inline(always)]
    pub(super) fn insert(&mut self, blocks: &mut Blocks, head: Head, anchor: Anchor) {
        let is_chained = anchor == Anchor::chained(head.node);
        // Most often, typing continues the last run of a block.
        if head.kind == Kind::Inserted
            && is_chained
            && let Some(id) = blocks.find(head.dot)
            && let Some(last) = self
                .entries
                .get_mut(id.block())
                .and_then(|it| it.last_mut())
            && (last.end(), last.kind) == (id.offset, head.kind)
        {
            last.len += head.len;
            if let Some(digest) = self.digest.get_mut() {
                *digest = digest.wrapping_add(share(last.dots(block_start(head.dot)), head.dots()));
            }
        } else {
            self.insert_anywhere(blocks, head, is_chained);
        }
    }

    fn insert_anywhere(&mut self, blocks: &mut Blocks, head: Head, is_chained: bool) {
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
            is_chained,
        };
        if self.entries.len() <= id.block() {
            self.entries.resize(id.block() + 1, Vec::new());
        }
        let entries = &mut self.entries[id.block()];
        let start = block_start(head.dot);
        let mut index = count_before(entries, id.offset);
        if index > 0 && entries[index - 1].append(&new, blocks) {
            index -= 1;
        } else {
            insert_at(entries, index, new);
        }
        if let [entry, next, ..] = &mut entries[index..]
            && entry.append(next, blocks)
        {
            entries.remove(index + 1);
        }
        if let Some(digest) = self.digest.get_mut() {
            *digest = digest.wrapping_add(share(entries[index].dots(start), head.dots()));
        }
    }

    /// Removes the `len` events from `dot` on, which must be live and in one run.
    pub(super) fn remove(&mut self, blocks: &mut Blocks, dot: Dot, len: u16) {
        let id = blocks.intern(dot);
        let entries = &mut self.entries[id.block()];
        let start = block_start(dot);
        let index = count_before(entries, id.offset);
        let old = entries[index];
        if let Some(digest) = self.digest.get_mut() {
            *digest = digest.wrapping_sub(share(old.dots(start), range(dot, len)));
        }
        let keep = |from, to| (from < to).then(|| old.slice(from, to));
        let from = id.offset - old.offset;
        match (keep(0, from), keep(from + len, old.len)) {
            (None, None) => {
                entries.remove(index);
            }
            (Some(part), None) | (None, Some(part)) => entries[index] = part,
            (Some(low), Some(high)) => {
                entries[index] = low;
                insert_at(entries, index + 1, high);
            }
        }
        if entries.capacity() > entries.len() + 2 * GROWTH || entries.is_empty() {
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
    #[inline(always)]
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
            self.node = low.node;
            self.is_chained = low.is_chained;
            self.len += next.len;
        }
        continues
    }
}

/// Returns the amount by which the digest falls if the run `whole` loses the events `part`.
fn share(whole: DotRange, part: DotRange) -> u128 {
    let last = part.first - 1;
    let first = part.last + 1;
    let rest = [DotRange { last, ..whole }, DotRange { first, ..whole }].into_iter();
    let rest = rest.filter(|it| it.first <= it.last).map(digest_of_range);
    rest.fold(digest_of_range(whole), u128::wrapping_sub)
}

/// Returns the number of runs that end before the event at `offset`.
fn count_before(entries: &[Entry], offset: u16) -> usize {
    match entries.last() {
        Some(last) if last.offset > offset => entries.partition_point(|it| it.end() <= offset),
        Some(last) if last.end() > offset => entries.len() - 1,
        _ => entries.len(),
    }
}
