//! A B-tree of spans in reading order, searchable by position and by node.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::iter::successors;

use crate::Dot;
use crate::collections::lazy::Lazy;
use crate::sequence::position::{Size, Unit};
use crate::sequence::run::{BLOCK, offset_in, plus};

/// The largest number of spans in a leaf page between two operations.
const LEAF_SPANS: usize = 40;

/// The largest number of children of an inner page.
const BRANCHING: usize = 16;

/// The number of spans by which a leaf grows. Doubling would leave a quarter of the memory unused.
const GROWTH_SPANS: usize = 2;

/// A chain of `len` nodes from `node` on that are adjacent in the order, and all visible or all
/// hidden.
///
/// The shape of the tree is stored as balanced parentheses, with one pair around each subtree.
/// Between two nodes of a span there is exactly one opening parenthesis.
#[derive(Debug, Clone, Copy)]
#[repr(Rust, packed(4))]
pub(super) struct Span {
    pub(super) node: Dot,
    pub(super) len: u16,
    /// Zero if the nodes are hidden.
    pub(super) size: Size<u16>,
    /// The number of subtrees that start at the first node; zero if that node has a left child.
    pub(super) opens: u32,
    /// The number of subtrees that end at the last node; zero if that node has a right child.
    pub(super) closes: u64,
}

impl Span {
    pub(super) const fn is_visible(&self) -> bool {
        self.size[0] > 0
    }

    /// Returns the number of opening parentheses minus the number of closing ones.
    pub(super) fn excess(&self) -> i64 {
        i64::from(self.opens) + i64::from(self.len) - 1 - self.closes as i64
    }

    /// Returns `true` if the first node is the root of a subtree that starts at depth 0, given the
    /// `depth` of parentheses before the span.
    pub(super) fn is_child(&self, depth: i64) -> bool {
        depth + i64::from(self.opens) == 1
    }

    /// Appends `next` if it continues this span. Returns `true` if it did.
    pub(super) fn append(&mut self, next: &Self) -> bool {
        let continues = plus(self.node, self.len) == { next.node }
            && (self.closes, next.opens) == (0, 1)
            && self.is_visible() == next.is_visible()
            && u64::from(self.len + next.len) <= BLOCK;
        if continues {
            self.len += next.len;
            self.closes = next.closes;
            self.size = core::array::from_fn(|unit| self.size[unit] + next.size[unit]);
        }
        continues
    }
}

/// The address of a span. It is valid until spans are added to or removed from its leaf.
#[derive(Debug, Clone, Copy)]
pub(super) struct At {
    leaf: usize,
    index: usize,
}

impl At {
    /// Returns the address at which to insert a span directly after this one.
    pub(super) const fn after(self) -> Self {
        Self {
            leaf: self.leaf,
            index: self.index + 1,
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
    previous: Option<usize>,
    next: Option<usize>,
}

/// Nodes are never removed, so pages only split. Page 0 is the first leaf.
#[derive(Debug, Clone)]
pub(super) struct Spans {
    pages: Vec<Page>,
    root: usize,
    /// Near the latest change, where the next one is likely. It may address no span.
    recent: At,
    /// The greatest key at or below a node gives its leaf, and all dots between the two are nodes
    /// of that leaf. Local edits do not need this index.
    leaves: Lazy<BTreeMap<Dot, usize>>,
}

impl Spans {
    pub(super) fn new(spans: &[Span]) -> Self {
        let mut tree = Self {
            pages: vec![Page::default()],
            root: 0,
            recent: Self::start(),
            leaves: Lazy::new(),
        };
        let mut leaf = 0;
        for (i, spans) in spans.chunks(LEAF_SPANS * 3 / 4).enumerate() {
            if i > 0 {
                leaf = tree.add_leaf(leaf, Vec::new());
            }
            tree.pages[leaf].spans = spans.to_vec();
            tree.resize(leaf, [0; 3], total(spans));
        }
        tree
    }

    pub(super) fn size(&self) -> Size {
        self.pages[self.root].size
    }

    pub(super) fn get(&self, at: At) -> &Span {
        &self.pages[at.leaf].spans[at.index]
    }

    /// Returns a span for changes that keep its size and its nodes.
    pub(super) fn get_mut(&mut self, at: At) -> &mut Span {
        &mut self.pages[at.leaf].spans[at.index]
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

    pub(super) fn next(&self, at: At) -> Option<At> {
        let page = &self.pages[at.leaf];
        match at.index + 1 < page.spans.len() {
            true => Some(at.after()),
            false => page.next.map(|leaf| At { leaf, index: 0 }),
        }
    }

    pub(super) fn previous(&self, At { leaf, index }: At) -> Option<At> {
        let (leaf, end) = match index {
            0 => (self.pages[leaf].previous).map(|leaf| (leaf, self.pages[leaf].spans.len()))?,
            _ => (leaf, index),
        };
        let index = end - 1;
        Some(At { leaf, index })
    }

    /// Returns the span that contains `position`, and the offset of the position in it.
    ///
    /// The position must be less than the size of the tree.
    pub(super) fn seek(&self, mut position: usize, unit: Unit) -> (At, u16) {
        let mut contains = |size: usize| {
            let is_inside = position < size;
            if !is_inside {
                position -= size;
            }
            is_inside
        };
        let (mut leaf, unit) = (self.root, unit as usize);
        while let Some(child) =
            (self.pages[leaf].children.iter()).find(|page| contains(self.pages[**page].size[unit]))
        {
            leaf = *child;
        }
        let mut spans = self.pages[leaf].spans.iter();
        let index = spans.position(|span| contains(span.size[unit].into()));
        let index = index.expect("the position is within the sequence");
        (At { leaf, index }, position as u16)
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

    /// Returns the indices that lead from the root to the span `at`.
    #[cfg(feature = "json")]
    pub(super) fn path(&self, at: At) -> smallvec::SmallVec<[usize; 8]> {
        let (mut path, mut page) = (smallvec::SmallVec::from_slice(&[at.index]), at.leaf);
        while let Some(parent) = self.pages[page].parent {
            let children = self.pages[parent].children.iter();
            path.push(children.take_while(|child| **child != page).count());
            page = parent;
        }
        path.reverse();
        path
    }

    /// Returns the span that contains `node`, and the offset of the node in it.
    pub(super) fn find(&self, node: Dot) -> Option<(At, u16)> {
        let search = |leaf: usize, from: usize, count: usize| {
            let spans = self.pages[leaf].spans.iter().enumerate();
            spans.skip(from).take(count).find_map(|(index, span)| {
                offset_in(span.node, span.len, node).map(|offset| (At { leaf, index }, offset))
            })
        };
        search(self.recent.leaf, self.recent.index.saturating_sub(1), 2).or_else(|| {
            let (_, leaf) = self.leaves().range(..=node).next_back()?;
            search(*leaf, 0, usize::MAX)
        })
    }

    /// Returns how many of the `len` dots from `dot` on precede the next node. `dot` is no node.
    pub(super) fn gap(&self, dot: Dot, len: u16) -> u16 {
        let next = self.leaves().range(dot..).next();
        next.and_then(|(next, _)| offset_in(dot, len, *next))
            .unwrap_or(len)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let pages = self.pages.iter().map(|page| {
            page.spans.capacity() * size_of::<Span>()
                + page.children.capacity() * size_of::<usize>()
        });
        // The nodes of a `BTreeMap` are about two thirds full.
        let leaves = self.leaves.get().map_or(0, BTreeMap::len) * size_of::<(Dot, usize)>() * 3 / 2;
        self.pages.capacity() * size_of::<Page>() + pages.sum::<usize>() + leaves
    }

    /// Inserts a span of new nodes before `at`. This invalidates all addresses.
    pub(super) fn insert(&mut self, at: At, span: Span) {
        self.recent = at;
        self.resize(at.leaf, [0; 3], span.size.map(usize::from));
        let previous = self.pages[at.leaf].spans[..at.index].last_mut();
        if !previous.is_some_and(|previous| previous.append(&span)) {
            self.insert_in_leaf(at, span);
            if let Some(leaves) = self.leaves.get_mut() {
                leaves.insert(span.node, at.leaf);
            }
        }
        self.split_if_full(at);
    }

    /// Splits a span after `len` nodes of size `size`, and returns the address of the second part.
    ///
    /// The leaf may be too full until the next `insert`, `set_size` or `split_if_full` in it.
    pub(super) fn split(&mut self, at: At, len: u16, size: Size<u16>) -> At {
        let span = self.get_mut(at);
        let node = plus(span.node, len);
        let rest = Span {
            node,
            len: span.len - len,
            size: core::array::from_fn(|unit| span.size[unit] - size[unit]),
            opens: 1,
            closes: span.closes,
        };
        (span.len, span.size, span.closes) = (len, size, 0);
        self.insert_in_leaf(at.after(), rest);
        at.after()
    }

    /// Shows or hides a span. This invalidates all addresses.
    pub(super) fn set_size(&mut self, at: At, size: Size<u16>) {
        self.recent = at;
        let before = core::mem::replace(&mut self.get_mut(at).size, size);
        self.resize(at.leaf, before.map(usize::from), size.map(usize::from));
        let spans = &mut self.pages[at.leaf].spans;
        for index in [at.index + 1, at.index] {
            if let (Some(next), 1..) = (spans.get(index).copied(), index)
                && spans[index - 1].append(&next)
            {
                spans.remove(index);
            }
        }
        self.split_if_full(at);
    }

    fn leaves(&self) -> &BTreeMap<Dot, usize> {
        self.leaves.get_or_make(|| {
            let pages = self.pages.iter().enumerate();
            (pages.flat_map(|(leaf, page)| page.spans.iter().map(move |span| (span.node, leaf))))
                .collect()
        })
    }

    fn insert_in_leaf(&mut self, at: At, span: Span) {
        let spans = &mut self.pages[at.leaf].spans;
        if spans.len() == spans.capacity() {
            spans.reserve_exact(GROWTH_SPANS);
        }
        spans.insert(at.index, span);
    }

    /// Records in `page` and its ancestors that a part of it has changed its size.
    fn resize(&mut self, page: usize, before: Size, after: Size) {
        let mut next = Some(page);
        while let Some(page) = next {
            let page = &mut self.pages[page];
            page.size = core::array::from_fn(|unit| page.size[unit] + after[unit] - before[unit]);
            next = page.parent;
        }
    }

    /// Splits the leaf of an address if it is too full. This invalidates all addresses.
    pub(super) fn split_if_full(&mut self, At { leaf, .. }: At) {
        let spans = &mut self.pages[leaf].spans;
        if spans.len() <= LEAF_SPANS {
            return;
        }
        let moved = spans.split_off(spans.len() / 2);
        spans.shrink_to_fit();
        let new = self.add_leaf(leaf, moved);
        let Some(leaves) = self.leaves.get_mut() else {
            return;
        };
        for page in [leaf, new] {
            for span in &self.pages[page].spans {
                leaves.insert(span.node, page);
            }
        }
        for span in &self.pages[new].spans {
            let keys = leaves.range_mut(span.node..plus(span.node, span.len));
            keys.for_each(|(_, page)| *page = new);
        }
    }

    /// Adds a leaf after `leaf`, with spans that were taken from it.
    fn add_leaf(&mut self, leaf: usize, spans: Vec<Span>) -> usize {
        let new = self.pages.len();
        let next = self.pages[leaf].next.replace(new);
        if let Some(next) = next {
            self.pages[next].previous = Some(new);
        }
        let page = Page {
            size: total(&spans),
            spans,
            previous: Some(leaf),
            next,
            ..Page::default()
        };
        self.add_sibling(leaf, page);
        new
    }

    /// Adds `page`, whose content was taken from `left`, after `left`. Recurses once per level.
    fn add_sibling(&mut self, left: usize, mut page: Page) {
        let (new, whole) = (self.pages.len(), self.pages[left].size);
        let parent = *self.pages[left].parent.get_or_insert(new + 1);
        self.pages[left].size = core::array::from_fn(|unit| whole[unit] - page.size[unit]);
        page.parent = Some(parent);
        for child in &page.children {
            self.pages[*child].parent = Some(new);
        }
        if self.pages.capacity() < new + 2 {
            self.pages.reserve_exact(2 + new / 8);
        }
        self.pages.push(page);
        if left == self.root {
            self.root = parent;
            return self.pages.push(Page {
                size: whole,
                children: vec![left, new],
                ..Page::default()
            });
        }
        let children = &mut self.pages[parent].children;
        let before = children.iter().take_while(|child| **child != left).count();
        children.insert(before + 1, new);
        if children.len() > BRANCHING {
            let children = children.split_off(BRANCHING / 2);
            let size = |unit: usize| children.iter().map(|c| self.pages[*c].size[unit]).sum();
            let page = Page {
                size: core::array::from_fn(size),
                children,
                ..Page::default()
            };
            self.add_sibling(parent, page);
        }
    }
}

fn total(spans: &[Span]) -> Size {
    core::array::from_fn(|unit| spans.iter().map(|span| usize::from(span.size[unit])).sum())
}
