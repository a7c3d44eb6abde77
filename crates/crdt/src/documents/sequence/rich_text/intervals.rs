//! An interval tree of marks.
//!
//! The tree stores cursors, and asks the text for their places at each comparison. Insertions and
//! deletions of characters keep the order of cursors, so they need no update of the tree.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::mark::Mark;
use crate::causal::Dot;
use crate::sequence::order::Place;
use crate::sequence::{Cursor, Text};

const LEFT: usize = 0;
const RIGHT: usize = 1;

/// An AVL tree, sorted by the start and then by the dot. Both ends of each mark have a place.
#[derive(Debug, Clone, Default)]
pub(super) struct Intervals(Option<Box<Node>>);

#[derive(Debug, Clone)]
struct Node {
    dot: Dot,
    mark: Arc<Mark>,
    children: [Intervals; 2],
    height: u8,
    /// The last end in the subtree.
    reach: Cursor,
    /// The greatest time in the subtree.
    time: u64,
    /// The last end of this mark and of the left subtree. One comparison with it can skip both.
    left_reach: Cursor,
}

impl Intervals {
    pub(super) const NODE_BYTES: usize = size_of::<Node>();

    /// Creates a tree from marks that are sorted by their start and dot. Also returns the place of
    /// their last end.
    pub(super) fn from_sorted(marks: &[(Range<Place>, Dot, &Arc<Mark>)]) -> (Self, Place) {
        let (before, rest) = marks.split_at(marks.len() / 2);
        let Some(((places, dot, mark), after)) = rest.split_first() else {
            return (Self(None), Place::MIN);
        };
        let (left, left_reach) = Self::from_sorted(before);
        let (right, right_reach) = Self::from_sorted(after);
        let mut node = Node::new(*dot, mark);
        node.children = [left, right];
        node.summarise(places.end, [left_reach, right_reach]);
        (
            Self(Some(node)),
            places.end.max(left_reach).max(right_reach),
        )
    }

    pub(super) fn latest_time(&self) -> u64 {
        self.0.as_ref().map_or(0, |node| node.time)
    }

    /// Appends the marks that overlap one of `windows`, which are ascending and disjoint. No mark in
    /// this tree starts before `min_start`.
    pub(super) fn search<'a>(
        &'a self,
        text: &Text,
        min_start: Place,
        windows: &[Range<Place>],
        found: &mut Vec<(Dot, &'a Arc<Mark>)>,
    ) {
        let windows = ending_after(min_start, windows);
        let Some((node, first)) = self.0.as_ref().zip(windows.first()) else {
            return;
        };
        if *first == (Place::MIN..Place::MAX) {
            node.children[LEFT].search(text, min_start, windows, found);
            found.push((node.dot, &node.mark));
            return node.children[RIGHT].search(text, min_start, windows, found);
        }
        let start = place(text, node.mark.start);
        let Some(next) = ending_after(start, windows).first() else {
            return node.children[LEFT].search(text, min_start, windows, found);
        };
        if first.start < place(text, node.left_reach) {
            node.children[LEFT].search(text, min_start, windows, found);
            if next.start < place(text, node.mark.end) {
                found.push((node.dot, &node.mark));
            }
        }
        node.children[RIGHT].search(text, start, windows, found);
    }

    pub(super) fn insert(&mut self, text: &Text, key: (Place, Dot), mark: &Arc<Mark>) {
        let Some(node) = &mut self.0 else {
            self.0 = Some(Node::new(key.1, mark));
            return;
        };
        let side = node.side_of(text, key);
        node.children[side].insert(text, key, mark);
        self.balance(text);
    }

    pub(super) fn remove(&mut self, text: &Text, key: (Place, Dot)) {
        let Some(node) = &mut self.0 else {
            return;
        };
        if node.dot != key.1 {
            let side = node.side_of(text, key);
            node.children[side].remove(text, key);
        } else if let Some(next) = node.children[RIGHT].pop_first(text) {
            node.dot = next.dot;
            node.mark = next.mark;
        } else {
            self.0 = node.children[LEFT].0.take();
        }
        self.balance(text);
    }

    fn height(&self) -> u8 {
        self.0.as_ref().map_or(0, |node| node.height)
    }

    fn pop_first(&mut self, text: &Text) -> Option<Box<Node>> {
        if let Some(first) = self.0.as_mut()?.children[LEFT].pop_first(text) {
            self.balance(text);
            return Some(first);
        }
        let mut first = self.0.take()?;
        self.0 = first.children[RIGHT].0.take();
        Some(first)
    }

    /// Restores the root's summary and balance after a change in one of its subtrees.
    fn balance(&mut self, text: &Text) {
        let Some(node) = &mut self.0 else {
            return;
        };
        let heights = node.children.each_ref().map(Self::height);
        if heights[LEFT].abs_diff(heights[RIGHT]) < 2 {
            return node.update(text);
        }
        let high = usize::from(heights[RIGHT] > heights[LEFT]);
        let child = &mut node.children[high];
        let is_bent = |it: &Node| it.children[1 - high].height() > it.children[high].height();
        if child.0.as_deref().is_some_and(is_bent) {
            child.raise(text, 1 - high);
        }
        self.raise(text, high);
    }

    /// Rotates the root's child on `side` into the root's place.
    fn raise(&mut self, text: &Text, side: usize) {
        let mut root = self.0.take().expect("the higher subtree has a root");
        let child = root.children[side].0.take();
        let mut child = child.expect("the higher subtree has a root");
        root.children[side].0 = child.children[1 - side].0.take();
        root.update(text);
        child.children[1 - side].0 = Some(root);
        child.update(text);
        self.0 = Some(child);
    }
}

impl Node {
    fn new(dot: Dot, mark: &Arc<Mark>) -> Box<Self> {
        Box::new(Self {
            dot,
            mark: Arc::clone(mark),
            children: Default::default(),
            height: 1,
            reach: mark.end,
            time: mark.time,
            left_reach: mark.end,
        })
    }

    fn side_of(&self, text: &Text, key: (Place, Dot)) -> usize {
        usize::from(key > (place(text, self.mark.start), self.dot))
    }

    fn update(&mut self, text: &Text) {
        let reach_of =
            |it: &Intervals| it.0.as_ref().map_or(Place::MIN, |it| place(text, it.reach));
        let reaches = self.children.each_ref().map(reach_of);
        self.summarise(place(text, self.mark.end), reaches);
    }

    /// Computes the summary from the places of the mark's end and of the children's last ends.
    fn summarise(&mut self, mut reach: Place, reaches: [Place; 2]) {
        self.height = 1;
        self.reach = self.mark.end;
        self.time = self.mark.time;
        self.left_reach = self.reach;
        for side in [LEFT, RIGHT] {
            let Some(child) = &self.children[side].0 else {
                continue;
            };
            self.height = self.height.max(child.height + 1);
            self.time = self.time.max(child.time);
            if reaches[side] > reach {
                reach = reaches[side];
                self.reach = child.reach;
            }
            if side == LEFT {
                self.left_reach = self.reach;
            }
        }
    }
}

fn place(text: &Text, cursor: Cursor) -> Place {
    text.place(cursor).unwrap_or_default()
}

fn ending_after(place: Place, windows: &[Range<Place>]) -> &[Range<Place>] {
    &windows[windows.partition_point(|it| it.end <= place)..]
}
