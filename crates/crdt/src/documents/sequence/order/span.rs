//! Adjacent nodes, and their links in the Fugue tree.

use super::blocks::Id;
use crate::sequence::Unit;
use crate::sequence::position::{Size, measure};
use crate::sequence::run::{Side, split_chars};

/// The first node has a left child.
pub(in crate::documents::sequence) const HAS_LEFT: u8 = 1;
/// The last node has a right child.
pub(in crate::documents::sequence) const HAS_RIGHT: u8 = 2;
/// The first node has a sibling on its own side that is further from the parent.
pub(in crate::documents::sequence) const HAS_OUTER: u8 = 4;
/// The first node starts a tree (S4).
pub(in crate::documents::sequence) const IS_ROOT: u8 = 8;

pub(super) const fn has_child(side: Side) -> u8 {
    match side {
        Side::Left => HAS_LEFT,
        Side::Right => HAS_RIGHT,
    }
}

/// `len` nodes of one block from `node` on that are adjacent in the order, and all visible or all
/// hidden. Each but the first is the only right child of the preceding one.
///
/// A *link* joins each node to its next sibling towards the parent, or else to the parent. Links do
/// not cross in reading order, so the sides and flags of the spans determine the tree.
#[derive(Debug, Clone, Copy)]
pub(in crate::documents::sequence) struct Span {
    pub(in crate::documents::sequence) node: Id,
    pub(in crate::documents::sequence) len: u16,
    /// Zero if the nodes are hidden.
    pub(in crate::documents::sequence) size: Size<u16>,
    pub(in crate::documents::sequence) parent: Id,
    pub(in crate::documents::sequence) side: Side,
    pub(in crate::documents::sequence) flags: u8,
}

impl Span {
    pub(in crate::documents::sequence) const fn is_visible(&self) -> bool {
        self.chars() > 0
    }

    pub(super) const fn chars(&self) -> usize {
        self.size[Unit::Char as usize] as usize
    }

    pub(super) const fn bytes(&self) -> usize {
        self.size[Unit::Utf8 as usize] as usize
    }

    pub(in crate::documents::sequence) const fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    pub(in crate::documents::sequence) const fn last(&self) -> Id {
        self.node.plus(self.len - 1)
    }

    pub(super) fn offset_of(&self, node: Id) -> Option<u16> {
        let offset = node.offset.wrapping_sub(self.node.offset);
        (node.block() == self.node.block() && offset < self.len).then_some(offset)
    }

    /// Returns the number of links that leave the span towards `side`, minus those on the other.
    pub(super) fn excess(&self, side: Side) -> isize {
        let count = |flag| isize::from(self.has(flag));
        let sign = |side| if side == Side::Right { 1 } else { -1 };
        sign(side) * (count(HAS_RIGHT) - count(HAS_LEFT) + sign(self.side) * (count(HAS_OUTER) - 1))
    }

    /// Returns the size of the first `len` nodes. `text` starts with the span's characters.
    #[inline]
    pub(super) fn size_of(&self, len: u16, text: &str) -> Size<u16> {
        if self.bytes() <= self.chars() {
            self.size.map(|size| size.min(len))
        } else {
            measure(split_chars(text, len).0)
        }
    }

    /// Keeps the first `len` nodes, which have the size `size`, and returns the others.
    pub(in crate::documents::sequence) fn split_off(&mut self, len: u16, size: Size<u16>) -> Self {
        let rest = Self {
            node: self.node.plus(len),
            len: self.len - len,
            size: core::array::from_fn(|unit| self.size[unit] - size[unit]),
            parent: self.node.plus(len - 1),
            side: Side::Right,
            flags: self.flags & HAS_RIGHT,
        };
        self.len = len;
        self.size = size;
        self.flags |= HAS_RIGHT;
        rest
    }

    /// Appends `next`, which follows in the order, if it continues this span. Returns `true` if so.
    #[inline(always)]
    pub(in crate::documents::sequence) fn append(&mut self, next: &Self) -> bool {
        let continues = next.node == self.node.plus(self.len)
            && self.is_visible() == next.is_visible()
            && (next.parent, next.side) == (self.last(), Side::Right)
            && !next.has(!HAS_RIGHT);
        if continues {
            self.len += next.len;
            self.flags = self.flags & !HAS_RIGHT | next.flags;
            self.size = core::array::from_fn(|unit| self.size[unit] + next.size[unit]);
        }
        continues
    }
}
