//! The index from nodes to the leaves of the B-tree.

use alloc::vec::Vec;

use super::blocks::Id;
use super::span::Span;

/// For each block, ascending offsets with a leaf. The greatest offset at or below a node gives its
/// leaf, and all dots between the two are nodes of that leaf.
#[derive(Debug, Clone)]
pub(super) struct Leaves(Vec<Vec<(u16, u32)>>);

impl Leaves {
    /// Creates an empty index that can take `spans` without growing.
    pub(super) fn with_capacity_for<'a>(spans: impl Iterator<Item = &'a Span>) -> Self {
        let mut counts = Vec::new();
        for span in spans {
            let block = span.node.block();
            if counts.len() <= block {
                counts.resize(block + 1, 0);
            }
            counts[block] += 1;
        }
        Self(counts.into_iter().map(Vec::with_capacity).collect())
    }

    /// Returns the only leaf that can have `node`, and the next offset in the index.
    pub(super) fn around(&self, node: Id) -> (Option<usize>, Option<u16>) {
        let keys = self.0.get(node.block()).map_or(&[][..], Vec::as_slice);
        let (below, above) = keys.split_at(keys.partition_point(|key| key.0 <= node.offset));
        (
            below.last().map(|key| key.1 as usize),
            above.first().map(|key| key.0),
        )
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let keys: usize = self.0.iter().map(Vec::capacity).sum();
        self.0.capacity() * size_of::<Vec<()>>() + keys * size_of::<(u16, u32)>()
    }

    pub(super) fn set(&mut self, span: &Span, leaf: usize) {
        if self.0.len() <= span.node.block() {
            self.0.resize(span.node.block() + 1, Vec::new());
        }
        let keys = &mut self.0[span.node.block()];
        let offset = span.node.offset;
        if keys.last().is_none_or(|key| key.0 < offset) {
            return keys.push((offset, leaf as u32));
        }

        let index = keys.partition_point(|key| key.0 < offset);
        if keys.get(index).is_none_or(|key| key.0 != offset) {
            keys.insert(index, (offset, 0));
        }
        let inside = keys[index..]
            .iter_mut()
            .take_while(|key| key.0 < offset + span.len);
        inside.for_each(|key| key.1 = leaf as u32);
    }
}
