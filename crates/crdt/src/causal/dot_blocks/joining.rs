//! Joins two dot tables, or previews the values that a join would add and remove.

use core::iter::once;
use core::ops::Range;
use either::Either;
use smallvec::SmallVec;

use super::{BLOCK, Block, DotBlocks, DotChange, Writer, bits};
use crate::causal::{Knows, ReplicaId};

impl<V> Block<V> {
    /// Returns the live bits that `other` lacks and `mask` selects. `mask` gets the first counter
    /// of the block, and is called only if `other` lacks a bit.
    #[inline]
    fn absent_from(&self, other: Option<&Writer<V>>, mask: impl FnOnce(u64) -> u64) -> u64 {
        let shared = other.and_then(|writer| writer.blocks.get(self.number));
        match self.live & !shared.map_or(0, |block| block.live) {
            0 => 0,
            only_here => only_here & mask(self.number * BLOCK),
        }
    }
}

/// Returns the spans of `replica` in `known`. If there are more spans than the table has `dots`,
/// returns one span of all counters instead. A delta that removes many records then does not have
/// all its spans visited for each record.
fn spans_to_visit(
    known: &impl Knows,
    replica: ReplicaId,
    dots: usize,
) -> impl Iterator<Item = (u64, u64)> {
    match known.spans(replica).nth(dots) {
        Some(_) => Either::Left(once((0, u64::MAX))),
        None => Either::Right(known.spans(replica)),
    }
}

impl<V> DotBlocks<V> {
    /// Iterates over the values that joining `other`, whose causal context is `theirs`, would
    /// remove from this table. Visits only the blocks that overlap the spans of `theirs`.
    pub(crate) fn obsolete_in<'a>(
        &'a self,
        other: &'a Self,
        theirs: &'a impl Knows,
    ) -> impl Iterator<Item = &'a V> {
        self.positions_in(theirs).flat_map(move |position| {
            let writer = &self.writers[position];
            let held = other.position(writer.replica).map(|p| &other.writers[p]);
            let spans = spans_to_visit(theirs, writer.replica, self.len);
            let blocks = spans.flat_map(|(first, last)| writer.blocks_within(first, last));
            // A block appears once for each span that overlaps it, so skip the repeats.
            let mut before = None;
            let blocks = blocks.filter(move |b| before.replace(b.number) != Some(b.number));
            blocks.flat_map(move |block| {
                let gone = block.absent_from(held, |first| theirs.mask(writer.replica, first));
                bits(gone).map(|bit| &block.values[block.rank(1 << bit)])
            })
        })
    }

    /// Iterates over the values that joining this table would add to `other`, whose causal context
    /// is `known`.
    pub(crate) fn news_for<'a>(
        &'a self,
        other: &'a Self,
        known: &'a impl Knows,
    ) -> impl Iterator<Item = &'a V> {
        self.writers.iter().flat_map(move |writer| {
            let held = other.position(writer.replica).map(|p| &other.writers[p]);
            writer.blocks.iter().flat_map(move |block| {
                let new = block.absent_from(held, |first| !known.mask(writer.replica, first));
                bits(new).map(|bit| &block.values[block.rank(1 << bit)])
            })
        })
    }

    /// Adds the dots of `other` that are not in `mine`, the causal context of this table, and
    /// reports each of them. This is the second half of a join, after
    /// [`drop_obsolete`](Self::drop_obsolete).
    ///
    /// With `at_once`, each change is reported before the next one is made. Otherwise the changes
    /// of a block are reported together, which is faster.
    pub(crate) fn take_news(
        &mut self,
        mine: &impl Knows,
        other: &Self,
        at_once: bool,
        changed: &mut impl FnMut(&Self, DotChange<V>),
    ) where
        V: Clone,
    {
        for writer in &other.writers {
            let position = self.position_or_insert(writer.replica);
            for block in writer.blocks.iter() {
                self.take_block(position, mine, block, at_once, changed);
            }
        }
    }

    /// Returns the positions of at least those writers that have events in `known`. For a small
    /// delta, that skips nearly all writers.
    fn positions_in(
        &self,
        known: &impl Knows,
    ) -> Either<smallvec::IntoIter<[usize; 4]>, Range<usize>> {
        match known.as_context() {
            Some(context) if context.replica_count() < self.writers.len() / 4 => {
                let positions = context.replicas().filter_map(|id| self.position(id));
                Either::Left(positions.collect::<SmallVec<_>>().into_iter())
            }
            _ => Either::Right(0..self.writers.len()),
        }
    }

    /// Drops the dots that `theirs` knows and `other` does not hold, and reports each of them as
    /// [`take_news`](Self::take_news) does.
    pub(crate) fn drop_obsolete(
        &mut self,
        other: &Self,
        theirs: &impl Knows,
        at_once: bool,
        changed: &mut impl FnMut(&Self, DotChange<V>),
    ) {
        for position in self.positions_in(theirs) {
            let replica = self.writers[position].replica;
            let held = other.position(replica).map(|p| &other.writers[p]);
            for (first, last) in spans_to_visit(theirs, replica, self.len) {
                let mut from = first;
                loop {
                    let Some(block) = self.writers[position].blocks_within(from, last).next()
                    else {
                        break;
                    };
                    let number = block.number;
                    let gone = block.absent_from(held, |first| theirs.mask(replica, first));
                    let together = if at_once {
                        gone & gone.wrapping_neg()
                    } else {
                        gone
                    };
                    self.drop_bits(position, number, together, changed);
                    if gone == together && number == last / BLOCK {
                        break;
                    }
                    from = (number + u64::from(gone == together)) * BLOCK;
                }
            }
        }
    }

    /// Makes some dots of a block obsolete, and then reports them.
    fn drop_bits(
        &mut self,
        position: usize,
        number: u64,
        gone: u64,
        changed: &mut impl FnMut(&Self, DotChange<V>),
    ) {
        if gone == 0 {
            return;
        }
        let blocks = &mut self.writers[position].blocks;
        let values = blocks.remove_from(number, |block| {
            if gone.is_power_of_two() {
                SmallVec::from_buf([block.remove(gone)])
            } else {
                block.remove_all(gone)
            }
        });
        let values = values.unwrap_or_default();
        let first = number * BLOCK;
        self.len -= values.len();
        for (bit, value) in bits(gone).zip(values) {
            let at = (position, first + bit);
            changed(self, DotChange::Removed { at, value });
        }
    }

    /// Copies the dots of the block `theirs` that are neither live here nor in the context `mine`.
    fn take_block(
        &mut self,
        position: usize,
        mine: &impl Knows,
        theirs: &Block<V>,
        at_once: bool,
        changed: &mut impl FnMut(&Self, DotChange<V>),
    ) where
        V: Clone,
    {
        let writer = &mut self.writers[position];
        let first = theirs.number * BLOCK;
        let new = theirs.absent_from(Some(&*writer), |first| !mine.mask(writer.replica, first));
        if at_once {
            for bit in bits(new) {
                let block = self.writers[position].blocks.get_or_insert(theirs.number);
                block.insert(1 << bit, theirs.values[theirs.rank(1 << bit)].clone());
                self.len += 1;
                let at = (position, first + bit);
                changed(self, DotChange::Added { at });
            }
            return;
        }
        if new == 0 {
            return;
        }
        let block = writer.blocks.get_or_insert(theirs.number);
        match block.live {
            0 => {
                block.live = new;
                block.values = theirs.copies(new);
            }
            _ => block.insert_copies(theirs, new),
        }
        self.len += new.count_ones() as usize;
        for bit in bits(new) {
            let at = (position, first + bit);
            changed(self, DotChange::Added { at });
        }
    }
}
