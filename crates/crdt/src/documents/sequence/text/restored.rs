//! Finds the events that restore a node.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::causal::Dot;
use crate::memory_use::tree_bytes;
use crate::sequence::run::{Anchor, Head, offset_in, plus};

const LEAST: Dot = Anchor::ROOT.parent();

/// The lengths of the parts of restoring runs, by node and then by dot. Two parts have the same
/// nodes or share none, so the cost of an update is in proportion to the characters involved.
#[derive(Clone, Default)]
pub(super) struct Restored(BTreeMap<(Dot, Dot), u16>);

impl Restored {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns how many of the `most` nodes from `node` on are in the same parts, and the events
    /// that restore `node`.
    pub(super) fn of(&self, node: Dot, most: u16) -> (u16, impl Iterator<Item = Dot>) {
        let (start, offset, len) = self.part(node).unwrap_or_else(|| {
            let next = self.0.range((node, LEAST)..).next();
            let gap = next.and_then(|((next, _), _)| offset_in(node, most, *next));
            (node, 0, gap.unwrap_or(most))
        });
        let parts = self.0.range((start, LEAST)..(plus(start, 1), LEAST));
        (
            most.min(len - offset),
            parts.map(move |((_, dot), _)| plus(*dot, offset)),
        )
    }

    pub(super) fn heap_bytes(&self) -> usize {
        tree_bytes::<((Dot, Dot), u16)>(self.0.len())
    }

    /// Adds or removes restoring events.
    pub(super) fn set(&mut self, mut head: Head, is_live: bool) {
        self.split(head.node);
        self.split(plus(head.node, head.len));
        while head.len > 0 {
            let len = self.of(head.node, head.len).0;
            if is_live {
                self.0.insert((head.node, head.dot), len);
            } else {
                self.0.remove(&(head.node, head.dot));
            }
            head = head.slice((len, head.len));
        }
    }

    /// Returns the first node of the parts that contain `node`, its offset, and their length.
    fn part(&self, node: Dot) -> Option<(Dot, u16, u16)> {
        let (&(start, _), &len) = self.0.range(..(plus(node, 1), LEAST)).next_back()?;
        Some((start, offset_in(start, len, node)?, len))
    }

    fn split(&mut self, node: Dot) {
        if let Some((start, offset @ 1.., len)) = self.part(node) {
            let dots = Vec::from_iter(self.of(start, 1).1);
            for dot in dots {
                self.0.insert((start, dot), offset);
                self.0.insert((node, plus(dot, offset)), len - offset);
            }
        }
    }
}
