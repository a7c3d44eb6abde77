//! Cursors in the order that includes deleted characters.

use alloc::vec::Vec;
use core::ops::Range;

use super::Text;
use crate::causal::{CausalContext, DotStore as _};
use crate::sequence::order::Place;
use crate::sequence::run::{Side, first, last};
use crate::sequence::{Bias, Cursor};

impl Text {
    /// Returns the place of `cursor`, or `None` if it does not [resolve](Self::resolve). A cursor
    /// after one character precedes the cursor before the next.
    pub(in crate::documents::sequence) fn place(&self, cursor: Cursor) -> Option<Place> {
        let is_after = cursor.bias == Bias::Left;
        match cursor.character {
            Some(node) => Some(self.order().place_of(node)? + Place::from(is_after)),
            None if is_after => Some(Place::MIN),
            None => Some(Place::MAX),
        }
    }

    /// Returns the places of two cursors, if both resolve and the first precedes the second.
    pub(in crate::documents::sequence) fn places(
        &self,
        [start, end]: [Cursor; 2],
    ) -> Option<Range<Place>> {
        Some(self.place(start)?..self.place(end)?).filter(|it| !it.is_empty())
    }

    /// Returns `true` if the cursors are after one node and before the next, visible or not.
    pub(in crate::documents::sequence) fn are_adjacent(&self, [start, end]: [Cursor; 2]) -> bool {
        (start.bias, end.bias) == (Bias::Left, Bias::Right)
            && self.order().node_after(start.character) == end.character
    }

    /// Returns the places around the characters in `range`, if the text has any of them.
    pub(in crate::documents::sequence) fn places_at(
        &self,
        range: Range<usize>,
    ) -> Option<Range<Place>> {
        let count = range.end.min(self.len()).checked_sub(range.start)?;
        let last = range.start + count.checked_sub(1)?;
        let start = self.order().place_at(range.start);
        if count == 1 {
            return Some(start..start + 1);
        }
        Some(start..self.order().place_at(last) + 1)
    }

    /// Returns the cursors at both ends of a non-empty range. Whatever their biases, the deleted
    /// characters before and after the range are not between them.
    pub(in crate::documents::sequence) fn cursors_around(
        &self,
        range: Range<usize>,
        biases: (Bias, Bias),
    ) -> [Cursor; 2] {
        let ends = [
            (range.start, Side::Left, biases.0),
            (range.end - 1, Side::Right, biases.1),
        ];
        ends.map(|(position, side, bias)| {
            let character = if (side == Side::Left) == (bias == Bias::Left) {
                self.order().node_beside(position, side)
            } else {
                Some(self.order().node_at(position))
            };
            Cursor { character, bias }
        })
    }

    /// Iterates over the cursors around each group of `nodes` that are adjacent in the order.
    pub(in crate::documents::sequence) fn cursors_of(
        &self,
        nodes: &CausalContext,
    ) -> impl Iterator<Item = [Cursor; 2]> {
        self.order().pieces(nodes).map(|(piece, _)| {
            let ends = [(first(piece), Bias::Right), (last(piece), Bias::Left)];
            ends.map(|(node, bias)| Cursor {
                character: Some(node),
                bias,
            })
        })
    }

    /// Returns the nodes that have a tombstone.
    pub(in crate::documents::sequence) fn deleted(&self) -> CausalContext {
        let tombstones = self.form.heads().filter(|head| !head.kind.has_text());
        tombstones.map(|head| head.nodes()).collect()
    }

    /// Returns the nodes that have a tombstone among `events`.
    pub(in crate::documents::sequence) fn deleted_by(
        &self,
        events: &CausalContext,
    ) -> CausalContext {
        let mut nodes = Vec::new();
        self.form.each_in(&self.live_of(events), |head| {
            if !head.kind.has_text() {
                nodes.push(head.nodes());
            }
        });
        nodes.into_iter().collect()
    }
}
