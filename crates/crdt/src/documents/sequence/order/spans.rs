//! A B-tree of spans in reading order, searchable by position and by node.

mod growth;

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::iter::successors;

use super::blocks::Id;
use super::leaves::Leaves;
use super::span::Span;
use crate::collections::lazy::Lazy;
use crate::collections::tight::insert_at;
use crate::sequence::Unit;
use crate::sequence::position::Size;
use crate::sequence::run::Side;

/// The largest number of spans in a leaf page between two operations.
const LEAF_SPANS: usize = 64;

/// A leaf with more text than this splits when it changes. One span has at most half as much.
const LEAF_BYTES: usize = 4096;

/// The largest number of children of an inner page.
const BRANCHING: usize = 16;

/// The address of a span. It is valid until spans are added to or removed from its leaf.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct At {
    leaf: usize,
    index: usize,
}

impl At {
    /// Returns the address at which to insert a span directly after this one.
    pub(super) const fn after(self) -> Self {
        Self {
            index: self.index + 1,
            ..self
        }
    }
}

/// A leaf has spans and neighbours, and an inner page has children.
#[derive(Debug, Clone, Default)]
struct Page {
    size: Size,
    parent: Option<usize>,
    children: Vec<usize>,
    spans: Vec<Span>,
    /// The characters of the visible spans.
    text: String,
    previous: Option<usize>,
    next: Option<usize>,
}

/// A span near the latest change, where the next one is likely.
#[derive(Debug, Clone, Copy, Default)]
struct Finger {
    at: At,
    /// The size of the preceding spans of the leaf.
    chars: usize,
    bytes: usize,
    /// The position of the leaf, if it was reached by position.
    start: Option<usize>,
}

/// Nodes are never removed, so pages only split. Page 0 is the first leaf.
#[derive(Debug, Clone)]
pub(super) struct Spans {
    pages: Vec<Page>,
    root: usize,
    finger: Finger,
    /// Local edits do not need this index.
    leaves: Lazy<Leaves>,
}

impl Spans {
    pub(super) fn new(spans: &[Span], mut text: &str) -> Self {
        let mut tree = Self {
            pages: vec![Page::default()],
            root: 0,
            finger: Finger::default(),
            leaves: Lazy::new(),
        };
        let mut leaf = 0;
        for (i, spans) in spans.chunks(LEAF_SPANS * 7 / 8).enumerate() {
            if i > 0 {
                leaf = tree.add_leaf(leaf, Vec::new(), String::new());
            }
            let size = total(spans);
            let (own, rest) = text.split_at(size[Unit::Utf8 as usize]);
            tree.pages[leaf].spans = spans.into();
            tree.pages[leaf].text = own.into();
            tree.resize(leaf, [0; 3], size);
            text = rest;
        }
        tree
    }

    /// Returns an upper bound of the number of spans.
    pub(super) const fn capacity(&self) -> usize {
        self.pages.len() * LEAF_SPANS
    }

    pub(super) fn size(&self) -> Size {
        self.pages[self.root].size
    }

    pub(super) fn get(&self, at: At) -> &Span {
        &self.pages[at.leaf].spans[at.index]
    }

    /// Returns the address of the first span, even if there is none yet.
    pub(super) const fn start() -> At {
        At { leaf: 0, index: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pages[0].spans.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Span> {
        let leaves = successors(Some(0), |leaf| self.pages[*leaf].next);
        leaves.flat_map(|leaf| &self.pages[leaf].spans)
    }

    pub(super) fn chunks(&self) -> impl Iterator<Item = &str> {
        let leaves = successors(Some(0), |leaf| self.pages[*leaf].next);
        (leaves.map(|leaf| self.pages[leaf].text.as_str())).filter(|text| !text.is_empty())
    }

    /// Returns the characters of the nodes at the offsets `from..to` of a span.
    pub(super) fn text(&self, at: At, from: u16, to: u16) -> &str {
        let text = &self.pages[at.leaf].text[self.finger_at(at).bytes..];
        let byte = |len| usize::from(self.get(at).size_of(len, text)[Unit::Utf8 as usize]);
        &text[byte(from)..byte(to)]
    }

    /// Returns the neighbour of a span on `side`, which must exist.
    pub(super) fn step(&self, at: At, side: Side) -> At {
        self.neighbour(at, side).expect("each link has two ends")
    }

    pub(super) fn neighbour(&self, At { leaf, index }: At, side: Side) -> Option<At> {
        let page = &self.pages[leaf];
        let next = match side {
            Side::Left if index > 0 => Some((leaf, index - 1)),
            Side::Left => page.previous.map(|it| (it, self.pages[it].spans.len() - 1)),
            Side::Right if index + 1 < page.spans.len() => Some((leaf, index + 1)),
            Side::Right => page.next.map(|it| (it, 0)),
        };
        next.map(|(leaf, index)| At { leaf, index })
    }

    /// Returns the span that contains `position`, and the offset of the position in it.
    ///
    /// The position must be less than the size of the tree.
    pub(super) fn seek(&self, position: usize, unit: Unit) -> (At, u16) {
        let (leaf, mut rest) = self.seek_leaf(position, unit);
        let mut spans = self.pages[leaf].spans.iter();
        let index = spans.position(|span| is_within(&mut rest, span.size[unit as usize].into()));
        let index = index.expect("the position is within the sequence");
        (At { leaf, index }, rest as u16)
    }

    /// Returns the size of all spans before `at`.
    pub(super) fn size_before(&self, at: At, unit: Unit) -> usize {
        let mut size = total(&self.pages[at.leaf].spans[..at.index])[unit as usize];
        let mut page = at.leaf;
        while let Some(parent) = self.pages[page].parent {
            let children = self.pages[parent].children.iter();
            for child in children.take_while(|child| **child != page) {
                size += self.pages[*child].size[unit as usize];
            }
            page = parent;
        }
        size
    }

    /// Packs the indices that lead from the root to a node. All leaves have the same depth.
    #[cfg(feature = "json")]
    pub(super) fn place(&self, (at, offset): (At, u16)) -> super::Place {
        let mut path = 0_u64;
        let mut shift = 0;
        let mut page = at.leaf;
        while let Some(parent) = self.pages[page].parent {
            let children = self.pages[parent].children.iter();
            path |= (children.take_while(|child| **child != page).count() as u64) << shift;
            shift += BRANCHING.ilog2();
            page = parent;
        }
        let within_leaf = (at.index as u64 + 1) << 32 | u64::from(offset) << 1;
        u128::from(path) << 64 | u128::from(within_leaf)
    }

    /// Returns the span that contains `node`, and the offset of the node in it.
    pub(super) fn find(&self, node: Id) -> Option<(At, u16)> {
        let search = |leaf: usize, from: usize, count: usize| {
            let spans = &self.pages[leaf].spans[from..];
            let spans = &spans[..count.min(spans.len())];
            let found = spans.iter().position(|it| it.offset_of(node).is_some())?;
            let index = from + found;
            Some((At { leaf, index }, spans[found].offset_of(node)?))
        };
        let At { leaf, index } = self.finger.at;
        search(leaf, index.saturating_sub(1), 4).or_else(|| match self.root {
            0 => search(0, 0, usize::MAX),
            _ => search(self.leaves().around(node).0?, 0, usize::MAX),
        })
    }

    /// Returns how many of the `len` dots from `id` on precede the next node. `id` is no node.
    pub(super) fn gap(&self, id: Id, len: u16) -> u16 {
        let (_, next) = self.leaves().around(id);
        next.map_or(len, |next| len.min(next - id.offset))
    }

    /// Returns the last node of the span at the finger, if that span is visible.
    pub(super) fn visible_end_at_finger(&self) -> Option<(At, u16)> {
        let at = self.finger.at;
        let span = self.pages[at.leaf].spans.get(at.index)?;
        span.is_visible().then_some((at, span.len - 1))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let pages = self.pages.iter().map(|page| {
            page.spans.capacity() * size_of::<Span>()
                + page.text.capacity()
                + page.children.capacity() * size_of::<usize>()
        });
        let leaves = self.leaves.get().map_or(0, Leaves::heap_bytes);
        self.pages.capacity() * size_of::<Page>() + pages.sum::<usize>() + leaves
    }

    /// Finds a character like [`seek`](Self::seek), in constant time near the previous one.
    #[inline(always)]
    pub(super) fn move_to(&mut self, position: usize) -> (At, u16) {
        let len = self.pages[self.finger.at.leaf].size[Unit::Char as usize];
        let rest = self.finger.start.and_then(|it| position.checked_sub(it));
        let rest = rest.filter(|rest| *rest < len).unwrap_or_else(|| {
            let (leaf, rest) = self.seek_leaf(position, Unit::Char);
            self.finger = Finger::default();
            self.finger.at.leaf = leaf;
            self.finger.start = Some(position - rest);
            rest
        });
        let finger = &mut self.finger;
        let spans = &self.pages[finger.at.leaf].spans;
        while rest < finger.chars {
            finger.retreat(spans);
        }
        while rest >= finger.chars + spans[finger.at.index].chars() {
            finger.advance(spans);
        }
        (finger.at, (rest - finger.chars) as u16)
    }

    /// Sets a flag of a span. Returns `true` if it was set already.
    pub(super) fn set_flag(&mut self, at: At, flag: u8) -> bool {
        let span = &mut self.pages[at.leaf].spans[at.index];
        let was_set = span.has(flag);
        span.flags |= flag;
        was_set
    }

    /// Appends visible nodes to the span at the finger, which [`move_to`](Self::move_to) sets.
    #[inline(always)]
    pub(super) fn extend(&mut self, size: Size<u16>, text: &str) {
        let at = self.finger.at;
        let page = &mut self.pages[at.leaf];
        let span = &mut page.spans[at.index];
        page.text.insert_str(self.finger.bytes + span.bytes(), text);
        span.len += size[Unit::Char as usize];
        span.size = core::array::from_fn(|unit| span.size[unit] + size[unit]);
        self.resize(at.leaf, [0; 3], size.map(usize::from));
        self.split_if_full(at);
    }

    /// Inserts a span of new nodes before `at`. This invalidates all addresses.
    pub(super) fn insert(&mut self, at: At, span: Span, text: &str) {
        let start = self.focus_before(at);
        self.pages[at.leaf].text.insert_str(start, text);
        self.resize(at.leaf, [0; 3], span.size.map(usize::from));
        let previous = self.pages[at.leaf].spans[..at.index].last_mut();
        if !previous.is_some_and(|previous| previous.append(&span)) {
            insert_at(&mut self.pages[at.leaf].spans, at.index, span);
            if let Some(leaves) = self.leaves.get_mut() {
                leaves.set(&span, at.leaf);
            }
        }
        self.split_if_full(at);
    }

    /// Makes a span start after the first `len` nodes of the span `at`, and returns its address.
    ///
    /// The leaf may be too full until the next `insert` or `split_if_full` in it.
    #[inline]
    pub(super) fn split(&mut self, at: At, len: u16) -> At {
        if len == 0 {
            return at;
        }
        if len < self.get(at).len {
            self.focus(at);
            let page = &mut self.pages[at.leaf];
            let span = &mut page.spans[at.index];
            let rest = span.split_off(len, span.size_of(len, &page.text[self.finger.bytes..]));
            insert_at(&mut page.spans, at.index + 1, rest);
        }
        at.after()
    }

    /// Shows or hides `len` nodes of a span from `offset` on. This invalidates all addresses.
    pub(super) fn set_content(
        &mut self,
        mut at: At,
        offset: u16,
        len: u16,
        size: Size<u16>,
        text: &str,
    ) {
        let mut start = self.focus_before(at);
        let Page {
            spans, text: own, ..
        } = &mut self.pages[at.leaf];
        // `part` replaces `count` spans at `at`. Merging first spares most shifts of the leaf.
        let span = &mut spans[at.index];
        let mut part = *span;
        let mut count = 1;
        if offset > 0 {
            part = span.split_off(offset, span.size_of(offset, &own[start..]));
            start += span.bytes();
            at = at.after();
            count = 0;
        }
        let rest = (len < part.len).then(|| part.split_off(len, part.size_of(len, &own[start..])));
        own.drain(start..start + part.bytes());
        if !text.is_empty() {
            own.insert_str(start, text);
        } else if own.capacity() > 2 * own.len() + 64 {
            own.shrink_to_fit();
        }
        let old = core::mem::replace(&mut part.size, size);
        if rest.is_none()
            && spans
                .get(at.index + count)
                .is_some_and(|next| part.append(next))
        {
            count += 1;
        }
        let is_merged = offset == 0 && at.index > 0 && spans[at.index - 1].append(&part);
        for span in [(!is_merged).then_some(&part), rest.as_ref()]
            .into_iter()
            .flatten()
        {
            if count == 0 {
                insert_at(spans, at.index, *span);
            } else {
                spans[at.index] = *span;
                count -= 1;
            }
            at = at.after();
        }
        if count > 0 {
            spans.drain(at.index..at.index + count);
        }
        self.resize(at.leaf, old.map(usize::from), size.map(usize::from));
        self.split_if_full(at);
    }

    fn leaves(&self) -> &Leaves {
        self.leaves.get_or_make(|| {
            let mut leaves = Leaves::with_capacity_for(self.iter());
            for (leaf, page) in self.pages.iter().enumerate() {
                page.spans.iter().for_each(|span| leaves.set(span, leaf));
            }
            leaves
        })
    }

    /// Returns the leaf that contains `position`, and the offset of the position in it.
    fn seek_leaf(&self, mut position: usize, unit: Unit) -> (usize, usize) {
        let mut contains =
            |page: &&usize| is_within(&mut position, self.pages[**page].size[unit as usize]);
        let mut page = self.root;
        while let Some(child) = self.pages[page].children.iter().find(&mut contains) {
            page = *child;
        }
        (page, position)
    }

    fn finger_at(&self, at: At) -> Finger {
        let is_near = at.leaf == self.finger.at.leaf;
        let mut finger = if is_near {
            self.finger
        } else {
            Finger::default()
        };
        finger.at.leaf = at.leaf;
        let spans = &self.pages[at.leaf].spans;
        while finger.at.index > at.index {
            finger.retreat(spans);
        }
        while finger.at.index < at.index {
            finger.advance(spans);
        }
        finger
    }

    /// Moves the finger. It stays valid while no span before `at` changes.
    #[inline]
    fn focus(&mut self, at: At) {
        if self.finger.at != at {
            self.finger = self.finger_at(at);
        }
    }

    /// Returns the offset of the characters of `at` in its leaf. Leaves the finger on the preceding
    /// span, which the caller may extend.
    #[inline]
    fn focus_before(&mut self, at: At) -> usize {
        let index = at.index.saturating_sub(1);
        self.focus(At { index, ..at });
        let previous = self.pages[at.leaf].spans[..at.index].last();
        self.finger.bytes + previous.map_or(0, Span::bytes)
    }

    /// Records in `page` and its ancestors that a part of it has changed its size.
    #[inline]
    fn resize(&mut self, page: usize, before: Size, after: Size) {
        let mut next = Some(page);
        while let Some(page) = next {
            let page = &mut self.pages[page];
            page.size = core::array::from_fn(|unit| page.size[unit] + after[unit] - before[unit]);
            next = page.parent;
        }
    }

    /// Splits the leaf of an address if it is too full. This invalidates all addresses.
    #[inline]
    pub(super) fn split_if_full(&mut self, At { leaf, .. }: At) {
        let page = &self.pages[leaf];
        if page.spans.len() > LEAF_SPANS || page.text.len() > LEAF_BYTES {
            self.split_leaf(leaf);
        }
    }
}

impl Finger {
    fn advance(&mut self, spans: &[Span]) {
        self.chars += spans[self.at.index].chars();
        self.bytes += spans[self.at.index].bytes();
        self.at.index += 1;
    }

    fn retreat(&mut self, spans: &[Span]) {
        self.at.index -= 1;
        self.chars -= spans[self.at.index].chars();
        self.bytes -= spans[self.at.index].bytes();
    }
}

/// Returns `true` if `position` is less than `size`, and otherwise subtracts `size` from it.
fn is_within(position: &mut usize, size: usize) -> bool {
    if *position < size {
        return true;
    }
    *position -= size;
    false
}

fn total(spans: &[Span]) -> Size {
    core::array::from_fn(|unit| spans.iter().map(|span| usize::from(span.size[unit])).sum())
}
