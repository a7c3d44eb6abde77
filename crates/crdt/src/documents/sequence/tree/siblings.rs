//! The children of one node, in the order of their slots.

use alloc::vec::Vec;

use crate::causal::Dot;
use crate::sequence::Text;

/// The rank of a slot that has not arrived, or was removed together with the tree.
pub(super) const MISSING: usize = usize::MAX;

/// Returns the number of slots before `slot`, or [`MISSING`].
pub(super) fn rank(slots: &Text, slot: Dot) -> usize {
    match slots.order().position_of(slot) {
        Some((position, true)) => position,
        _ => MISSING,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Child {
    pub(super) id: Dot,
    pub(super) slot: Dot,
}

impl Child {
    pub(super) fn key(&self, slots: &Text) -> (usize, Dot) {
        (rank(slots, self.slot), self.id)
    }
}

/// Children by ascending key, in non-empty chunks. For k children, both the number and the length
/// of the chunks are O(√k).
#[derive(Debug, Clone, Default)]
pub(super) struct Siblings(Vec<Vec<Child>>);

impl Siblings {
    pub(super) const NONE: &Self = &Self(Vec::new());

    pub(super) fn len(&self) -> usize {
        self.0.iter().map(Vec::len).sum()
    }

    /// Iterates over the children. `nth` skips whole chunks.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Child> {
        self.0.iter().flatten()
    }

    /// Returns the index of `child`, which is one of these.
    pub(super) fn index_of(&self, slots: &Text, child: Child) -> Option<usize> {
        match &self.0[..] {
            // Reading one chunk is faster than looking up one rank.
            [only] => only.iter().position(|it| it.id == child.id),
            _ => Some(self.search(slots, child)),
        }
    }

    /// Returns the index that `child` has, or would have.
    pub(super) fn search(&self, slots: &Text, child: Child) -> usize {
        if self.0.is_empty() {
            return 0;
        }
        let key = child.key(slots);
        let is_before = |other: &Child| other.key(slots) < key;
        let chunk = (self.0).partition_point(|chunk| chunk.last().is_some_and(is_before));
        let within = self.0.get(chunk).map(|it| it.partition_point(is_before));
        self.0[..chunk].iter().map(Vec::len).chain(within).sum()
    }

    /// Adds a child whose key is greater than all others.
    pub(super) fn push(&mut self, child: Child) {
        let limit = self.chunk_limit();
        match self.0.last_mut() {
            Some(chunk) if chunk.len() < limit => chunk.push(child),
            _ => self.0.push(Vec::from([child])),
        }
    }

    /// Adds `child`, and returns its index.
    pub(super) fn add(&mut self, slots: &Text, child: Child) -> usize {
        let index = self.search(slots, child);
        let Some((chunk, within)) = self.find(index) else {
            self.push(child);
            return index;
        };
        self.0[chunk].insert(within, child);
        let len = self.0[chunk].len();
        if len > self.chunk_limit() {
            let half = self.0[chunk].split_off(len / 2);
            self.0.insert(chunk + 1, half);
        }
        index
    }

    pub(super) fn remove(&mut self, index: usize) -> Option<Child> {
        let (chunk, within) = self.find(index)?;
        let child = self.0[chunk].remove(within);
        self.0.retain(|chunk| !chunk.is_empty());
        Some(child)
    }

    const fn chunk_limit(&self) -> usize {
        16 * self.0.len()
    }

    /// Returns the chunk of the child at `index`, and the child's index in that chunk.
    fn find(&self, mut index: usize) -> Option<(usize, usize)> {
        for (number, chunk) in self.0.iter().enumerate() {
            if index < chunk.len() {
                return Some((number, index));
            }
            index -= chunk.len();
        }
        None
    }
}
