//! The Fugue order of the nodes that a set of events declares, with their characters.

pub(super) mod blocks;
mod build;
#[cfg(feature = "json")]
mod changes;
mod leaves;
pub(super) mod span;
mod spans;

use alloc::collections::BTreeSet;
use core::iter;
use smallvec::SmallVec;

use self::blocks::{Blocks, Id};
use self::span::{HAS_OUTER, HAS_RIGHT, Span, has_child};
use self::spans::{At, Spans};
use super::position::{ITEM_SIZE, Size, measure};
use super::run::{Anchor, BLOCK, Content, Head, Run, Side, first, max_len, plus, range};
use super::runs::Runs;
use crate::causal::{CausalContext, Dot, DotRange};
use crate::collections::sort::sort_unstable_by_key;
use crate::memory_use::spilled_bytes;
use crate::sequence::Unit;

/// A join gives up after it has visited this many spans for each span and each new run, because
/// building the order again is then faster.
const STEPS_PER_RUN: usize = 16;

/// A number that sorts the cursors of all nodes, visible or not, until the order changes. The place
/// before a node is even and positive, and the place after it is the next number.
#[cfg(feature = "json")]
pub(super) type Place = u128;

/// The nodes in reading order. A method that returns `false` could not keep the order equal to the
/// result of [`build`](Self::build), and the caller must discard it (S3). Until then, it still has
/// all anchors and characters that it had before the call.
#[derive(Debug, Clone)]
pub(super) struct Order {
    pub(super) blocks: Blocks,
    spans: Spans,
    /// The parents that no event declares.
    missing: BTreeSet<Dot>,
    /// For each block, the offset after its last node.
    ends: SmallVec<[u16; 8]>,
    /// Whether the events had no cycle, and agreed on each anchor and character, when the order was
    /// built. Updates keep a regular order regular.
    pub(super) is_regular: bool,
    /// Set until `Text::take_reordered` sees this order.
    pub(super) is_new: bool,
}

/// Consecutive nodes of one span. A chain is valid until the order changes.
#[derive(Clone, Copy)]
pub(super) struct Chain {
    pub(super) node: Dot,
    pub(super) len: u16,
    pub(super) is_visible: bool,
    at: At,
    offset: u16,
}

impl Order {
    /// Creates a regular order from its spans and their characters.
    pub(super) fn new(blocks: Blocks, spans: &[Span], text: &str, missing: BTreeSet<Dot>) -> Self {
        let mut ends = SmallVec::from_elem(0, blocks.len());
        spans.iter().for_each(|span| note_end(&mut ends, span));
        Self {
            blocks,
            spans: Spans::new(spans, text),
            missing,
            ends,
            is_regular: true,
            is_new: true,
        }
    }

    pub(super) fn len(&self, unit: Unit) -> usize {
        self.spans.size()[unit as usize]
    }

    /// Returns an upper bound of the number of spans.
    pub(super) const fn capacity(&self) -> usize {
        self.spans.capacity()
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.spans.iter()
    }

    /// Iterates over the visible nodes in order.
    pub(super) fn visible(&self) -> impl Iterator<Item = DotRange> {
        let visible = self.spans().filter(|span| span.is_visible());
        visible.map(|span| range(self.blocks.dot(span.node), span.len))
    }

    /// Iterates in order over the nodes whose anchor is not [`Anchor::chained`].
    pub(super) fn branches(&self) -> impl Iterator<Item = (Dot, Anchor)> {
        let dot = |id| self.blocks.dot(id);
        let firsts = self
            .spans()
            .map(move |it| (dot(it.node), Anchor::new(dot(it.parent), it.side)));
        firsts.filter(|(node, anchor)| *anchor != Anchor::chained(*node))
    }

    /// Iterates over non-empty pieces of the text.
    pub(super) fn chunks(&self) -> impl Iterator<Item = &str> {
        self.spans.chunks()
    }

    /// Returns the visible node at `position`, which must be less than the length.
    pub(super) fn node_at(&self, position: usize) -> Dot {
        self.chain(self.spans.seek(position, Unit::Char), 1).node
    }

    /// Returns the characters of the span that contains `position`, the offset of the position in
    /// it, and the position of the span in the unit `to`. The position must be less than the length.
    pub(super) fn span_at(&self, position: usize, from: Unit, to: Unit) -> (&str, u16, usize) {
        let (at, offset) = self.spans.seek(position, from);
        let text = self.spans.text(at, 0, self.spans.get(at).len);
        (text, offset, self.spans.size_before(at, to))
    }

    /// Returns the number of visible nodes before `node`, and whether `node` is visible.
    pub(super) fn position_of(&self, node: Dot) -> Option<(usize, bool)> {
        let (at, offset) = self.find(node)?;
        let is_visible = self.spans.get(at).is_visible();
        let inside = if is_visible { offset.into() } else { 0 };
        Some((self.spans.size_before(at, Unit::Char) + inside, is_visible))
    }

    /// Returns the place before `node`.
    #[cfg(feature = "json")]
    pub(super) fn place_of(&self, node: Dot) -> Option<Place> {
        Some(self.spans.place(self.find(node)?))
    }

    /// Returns the place before the visible node at `position`, which must be less than the length.
    #[cfg(feature = "json")]
    pub(super) fn place_at(&self, position: usize) -> Place {
        self.spans.place(self.spans.seek(position, Unit::Char))
    }

    /// Returns the node, visible or not, on one side of the visible node at `position`.
    #[cfg(feature = "json")]
    pub(super) fn node_beside(&self, position: usize, side: Side) -> Option<Dot> {
        self.neighbour(self.spans.seek(position, Unit::Char), side)
    }

    /// Returns the node, visible or not, that follows `node`. `None` stands for the start.
    #[cfg(feature = "json")]
    pub(super) fn node_after(&self, node: Option<Dot>) -> Option<Dot> {
        match node {
            Some(node) => self.neighbour(self.find(node)?, Side::Right),
            None => self.spans().next().map(|it| self.blocks.dot(it.node)),
        }
    }

    #[cfg(feature = "json")]
    fn neighbour(&self, (at, offset): (At, u16), side: Side) -> Option<Dot> {
        let last = |at| (at, self.spans.get(at).len - 1);
        let place = match side {
            Side::Left if offset > 0 => (at, offset - 1),
            Side::Left => last(self.spans.neighbour(at, side)?),
            Side::Right if offset < last(at).1 => (at, offset + 1),
            Side::Right => (self.spans.neighbour(at, side)?, 0),
        };
        Some(self.chain(place, 1).node)
    }

    /// Returns `true` if `dot` is a node or the parent of one.
    pub(super) fn refers_to(&self, dot: Dot) -> bool {
        self.is_missed(dot, 1) || self.find(dot).is_some()
    }

    /// Returns a chain of at most `most` nodes from `node` on. If `node` is not declared, the error
    /// is a number of dots from it on, at most `most`, that are not declared either.
    pub(super) fn locate(&self, node: Dot, most: u16) -> Result<Chain, u16> {
        let most = most.min(max_len(node));
        let id = self
            .blocks
            .find(node)
            .filter(|id| self.may_have(*id))
            .ok_or(most)?;
        let found = self
            .spans
            .find(id)
            .ok_or_else(|| self.spans.gap(id, most))?;
        Ok(self.chain(found, most))
    }

    /// Iterates over those of `nodes` that are declared.
    pub(super) fn chains(&self, mut nodes: DotRange) -> impl Iterator<Item = Chain> {
        let located = iter::from_fn(move || {
            let most = (nodes.last.checked_sub(nodes.first)? + 1).min(BLOCK);
            let located = self.locate(first(nodes), most as u16);
            nodes.first += u64::from(located.map_or_else(|gap| gap, |chain| chain.len));
            Some(located)
        });
        located.flatten()
    }

    /// Returns the anchor of the first node of `chain`.
    pub(super) fn anchor(&self, chain: Chain) -> Anchor {
        let span = self.spans.get(chain.at);
        match chain.offset {
            0 => Anchor::new(self.blocks.dot(span.parent), span.side),
            _ => Anchor::chained(chain.node),
        }
    }

    /// Iterates over the characters of `nodes`.
    pub(super) fn text(&self, nodes: DotRange) -> impl Iterator<Item = &str> {
        self.chains(nodes).map(|chain| self.text_of(chain))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let indices = spilled_bytes(&self.ends) + self.missing.len() * size_of::<Dot>();
        size_of::<Self>() + self.blocks.heap_bytes() + self.spans.heap_bytes() + indices
    }

    /// Returns at most `most` visible nodes from `position` on, which must be less than the length.
    #[inline]
    pub(super) fn chain_at(&mut self, position: usize, most: usize) -> Chain {
        let found = self.spans.move_to(position);
        self.blocks.note_use(self.spans.get(found.0).node);
        self.chain(found, most.min(BLOCK as usize) as u16)
    }

    /// Inserts visible nodes of one block from `node` on at `position` (S5). Returns their anchor,
    /// and `false` if the caller must discard the order.
    #[inline(always)]
    pub(super) fn insert(
        &mut self,
        position: usize,
        node: Dot,
        size: Size<u16>,
        text: &str,
    ) -> (Anchor, bool) {
        let previous = position.checked_sub(1).map(|it| self.spans.move_to(it));
        if let Some(previous) = previous
            && self.extend(previous, node, size, text)
        {
            return (Anchor::chained(node), true);
        }
        self.insert_after(previous, node, size, text)
    }

    /// Appends nodes to the visible span at the finger, if they continue it after `offset`, as most
    /// typing does. Returns whether they do.
    #[inline(always)]
    fn extend(&mut self, (at, offset): (At, u16), node: Dot, size: Size<u16>, text: &str) -> bool {
        let len = size[Unit::Char as usize];
        let span = self.spans.get(at);
        let id = span.node.plus(span.len);
        let continues = offset + 1 == span.len
            && !span.has(HAS_RIGHT)
            && u64::from(id.offset) < BLOCK
            && self.blocks.dot(id) == node
            && !self.may_have(id)
            && !self.is_missed(node, len);
        if continues {
            self.ends[id.block()] += len;
            self.spans.extend(size, text);
        }
        continues
    }

    fn insert_after(
        &mut self,
        previous: Option<(At, u16)>,
        node: Dot,
        size: Size<u16>,
        text: &str,
    ) -> (Anchor, bool) {
        let len = size[Unit::Char as usize];
        let (at, side) = match previous {
            None if self.spans.is_empty() => return (Anchor::ROOT, false),
            None => (Spans::start(), Side::Left),
            Some((at, offset)) => {
                self.spans.split(at, offset + 1);
                if self.spans.get(at).has(HAS_RIGHT) {
                    (self.spans.step(at, Side::Right), Side::Left)
                } else {
                    (at, Side::Right)
                }
            }
        };
        let new = self.child_of(at, side, node, len, size);
        let is_new = (!self.may_have(new.node) || self.locate(node, len).err() == Some(len))
            && !self.is_missed(node, len);
        if is_new {
            self.add_child(at, new, text, &mut 0);
        }
        (Anchor::new(self.blocks.dot(new.parent), side), is_new)
    }

    pub(super) fn hide(&mut self, chain: Chain) {
        self.set_content(chain, [0; 3], "");
    }

    /// Shows or hides a position of a list item.
    pub(super) fn set_visible(&mut self, node: Dot, is_visible: bool) {
        if let Ok(chain) = self.locate(node, 1)
            && chain.is_visible != is_visible
        {
            self.set_content(chain, if is_visible { ITEM_SIZE } else { [0; 3] }, "");
        }
    }

    /// Applies a join that adds the runs `new` and removes the events `obsolete`. New positions of
    /// list items are hidden. The caller hides the nodes that lose their content.
    pub(super) fn follow(&mut self, new: &Runs, obsolete: &[Head]) -> bool {
        let mut runs = new.iter();
        if let (Some(run), None, []) = (runs.next(), runs.next(), obsolete)
            && let Content::Text(text) = &run.content
            && run.anchor == Anchor::chained(run.dot)
            && let Some(end) = self.spans.visible_end_at_finger()
            && self.extend(end, run.dot, measure(text), text)
        {
            return true;
        }
        let mut waiting: SmallVec<[&Run; 4]> = new.iter().collect();
        // A writer's parents precede their children in this order.
        sort_unstable_by_key(&mut waiting, |run| run.node());
        if !obsolete.is_empty() {
            let mut declared = CausalContext::default();
            declared.extend(waiting.iter().map(|run| run.nodes()));
            if !obsolete
                .iter()
                .all(|head| declared.contains_range(head.nodes()))
            {
                return false;
            }
        }
        let mut steps = 0;
        let limit = (self.spans.capacity() + waiting.len()).saturating_mul(STEPS_PER_RUN);
        // A run waits for another pass if its parent is in a later run.
        let mut count = usize::MAX;
        while (1..count).contains(&waiting.len()) {
            count = waiting.len();
            steps += count;
            waiting.retain(|run| steps > limit || !self.declare(run, &mut steps));
        }
        waiting.is_empty()
    }

    fn find(&self, node: Dot) -> Option<(At, u16)> {
        self.spans.find(self.blocks.find(node)?)
    }

    /// Returns `false` if no dot from `id` to the end of its block is a node.
    fn may_have(&self, id: Id) -> bool {
        self.ends
            .get(id.block())
            .is_some_and(|end| id.offset < *end)
    }

    /// Returns `true` if one of the `len` dots from `node` on is an undeclared parent.
    #[inline]
    fn is_missed(&self, node: Dot, len: u16) -> bool {
        !self.missing.is_empty() && self.missing.range(node..plus(node, len)).next().is_some()
    }

    fn chain(&self, (at, offset): (At, u16), most: u16) -> Chain {
        let span = self.spans.get(at);
        Chain {
            node: self.blocks.dot(span.node.plus(offset)),
            len: most.min(span.len - offset),
            is_visible: span.is_visible(),
            at,
            offset,
        }
    }

    pub(super) fn text_of(&self, chain: Chain) -> &str {
        self.spans
            .text(chain.at, chain.offset, chain.offset + chain.len)
    }

    /// Adds the nodes and characters of `run` that are new, and checks that the others agree.
    fn declare(&mut self, run: &Run, steps: &mut usize) -> bool {
        let mut done = 0;
        while done < run.len {
            let node = plus(run.node(), done);
            let anchor = run.anchor.along(run.node(), node);
            let located = self.locate(node, run.len - done);
            let len = located.map_or_else(|gap| gap, |chain| chain.len);
            let text = run.text((done, done + len));
            match located {
                Ok(chain) if !self.agrees(chain, anchor, text) => return false,
                Ok(chain) if chain.is_visible || text.is_empty() => {}
                Ok(chain) => self.set_content(chain, measure(text), text),
                Err(_) => {
                    let parent = self.find(anchor.parent());
                    let Some((at, offset)) = parent.filter(|_| !self.is_missed(node, len)) else {
                        return false;
                    };
                    let is_right = anchor.side() == Side::Right;
                    let second = self.spans.split(at, offset + u16::from(is_right));
                    let at = if is_right { at } else { second };
                    let new = self.child_of(at, anchor.side(), node, len, measure(text));
                    self.add_child(at, new, text, steps);
                }
            }
            done += len;
            *steps += 1;
        }
        true
    }

    /// Returns `true` if `chain` is at `anchor`, and reads `text` unless one of the two is empty.
    fn agrees(&self, chain: Chain, anchor: Anchor, text: &str) -> bool {
        self.anchor(chain) == anchor
            && (text.is_empty() || !chain.is_visible || self.text_of(chain) == text)
    }

    /// Returns a span for a child of the first (left side) or last (right side) node of `at`.
    #[inline]
    fn child_of(&mut self, at: At, side: Side, node: Dot, len: u16, size: Size<u16>) -> Span {
        let parent = match side {
            Side::Left => self.spans.get(at).node,
            Side::Right => self.spans.get(at).last(),
        };
        Span {
            node: self.blocks.intern(node),
            len,
            size,
            parent,
            side,
            flags: 0,
        }
    }

    /// Adds `new` among the children of the span `parent`.
    #[inline]
    fn add_child(&mut self, parent: At, mut new: Span, text: &str, steps: &mut usize) {
        if self.ends.len() <= new.node.block() {
            self.ends.resize(self.blocks.len(), 0);
        }
        note_end(&mut self.ends, &new);
        let inner = if self.spans.set_flag(parent, has_child(new.side)) {
            self.skip_siblings(parent, &mut new, steps)
        } else {
            parent
        };
        let at = if new.side == Side::Left {
            inner
        } else {
            inner.after()
        };
        self.spans.insert(at, new, text);
        self.spans.split_if_full(parent);
    }

    /// Moves away from `parent` over the subtrees of the siblings that belong nearer to it than
    /// `new`. Links `new` to its siblings, and returns the last span that was skipped.
    fn skip_siblings(&mut self, parent: At, new: &mut Span, steps: &mut usize) -> At {
        let side = new.side;
        let node = self.blocks.dot(new.node);
        let mut at = parent;
        let mut skipped = parent;
        loop {
            at = self.spans.step(at, side);
            *steps += 1;
            let sibling = *self.spans.get(at);
            if sibling.parent != new.parent {
                continue;
            }
            if (self.blocks.dot(sibling.node) < node) == (side == Side::Left) {
                new.flags |= HAS_OUTER;
                return skipped;
            }
            let has_outer = self.spans.set_flag(at, HAS_OUTER);
            let mut open_links = isize::from(sibling.has(has_child(side)));
            while open_links > 0 {
                at = self.spans.step(at, side);
                *steps += 1;
                open_links += self.spans.get(at).excess(side);
            }
            if !has_outer {
                return at;
            }
            skipped = at;
        }
    }

    fn set_content(&mut self, chain: Chain, size: Size<u16>, text: &str) {
        self.spans
            .set_content(chain.at, chain.offset, chain.len, size, text);
    }
}

fn note_end(ends: &mut [u16], span: &Span) {
    let end = &mut ends[span.node.block()];
    *end = (span.node.offset + span.len).max(*end);
}
