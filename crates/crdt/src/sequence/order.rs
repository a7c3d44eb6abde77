//! The Fugue order of the nodes that a set of events declares.

mod build;
#[cfg(feature = "json")]
mod changes;
mod spans;

use alloc::collections::BTreeSet;
use smallvec::SmallVec;

use self::spans::{At, Span, Spans};
use super::position::{Size, Unit, measure};
use super::run::{Anchor, Run, Side, first, last, offset_in, plus, range};
use super::runs::Runs;
use crate::collections::small_map::SmallMap;
use crate::{CausalContext, Dot, DotRange, ReplicaId};

/// A join that brings more runs than this discards the order. Placing one run can scan many spans.
const MAX_FOLLOWED_RUNS: usize = 256;

/// How often a join tries to place a run whose parent is in a later run of the same delta.
const PASSES: usize = 4;

/// An index over [`Runs`]. A method that returns `false` could not keep it equal to the result of
/// [`build`](Self::build), and the caller must discard it (S3).
///
/// Methods take the runs to measure the parts of a span that they split.
#[derive(Debug, Clone)]
pub(super) struct Order {
    spans: Spans,
    /// The parents that no event declares.
    missing: BTreeSet<Dot>,
    /// The greatest counter of each replica's nodes.
    highest: SmallMap<ReplicaId, u64, 1>,
}

impl Order {
    /// Orders all nodes. A position of a list item is visible if `is_current` accepts its run.
    pub(super) fn build(runs: &Runs, is_current: &dyn Fn(&Run) -> bool) -> Self {
        let (spans, missing) = build::traverse(runs, is_current);
        let mut order = Self {
            spans: Spans::new(&spans),
            missing,
            highest: SmallMap::default(),
        };
        for span in &spans {
            order.note_highest(span);
        }
        order
    }

    pub(super) fn len(&self, unit: Unit) -> usize {
        self.spans.size()[unit as usize]
    }

    /// Iterates over the visible nodes in order.
    pub(super) fn visible(&self) -> impl Iterator<Item = DotRange> {
        let visible = self.spans.iter().filter(|span| span.is_visible());
        visible.map(|span| range(span.node, span.len))
    }

    /// Returns the visible node at `position`, which must be less than the length.
    pub(super) fn node_at(&self, position: usize) -> Dot {
        let (at, offset) = self.spans.seek(position, Unit::Char);
        plus(self.spans.get(at).node, offset)
    }

    /// Returns the span that contains `position`, the offset of the position in it, and the
    /// position of the span in the unit `to`. The position must be less than the length.
    pub(super) fn span_at(
        &self,
        position: usize,
        from: Unit,
        to: Unit,
    ) -> (DotRange, usize, usize) {
        let (at, offset) = self.spans.seek(position, from);
        let (span, start) = (self.spans.get(at), self.spans.size_before(at, to));
        (range(span.node, span.len), offset.into(), start)
    }

    /// Returns the number of visible nodes before `node`, and whether `node` is visible.
    pub(super) fn position_of(&self, node: Dot) -> Option<(usize, bool)> {
        let (at, offset) = self.spans.find(node)?;
        let is_visible = self.spans.get(at).is_visible();
        let inside = if is_visible { offset.into() } else { 0 };
        Some((self.spans.size_before(at, Unit::Char) + inside, is_visible))
    }

    /// Returns a key that sorts all nodes, visible or not, until the order changes.
    #[cfg(feature = "json")]
    pub(super) fn sort_key(&self, node: Dot) -> Option<impl Ord> {
        let (at, offset) = self.spans.find(node)?;
        Some((self.spans.path(at), offset))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Self>() + self.spans.heap_bytes() + self.missing.len() * size_of::<Dot>()
    }

    /// Inserts a visible chain from `node` on at `position` (S5). Returns its anchor, and `false`
    /// if the caller must discard the order.
    pub(super) fn insert(
        &mut self,
        runs: &Runs,
        position: usize,
        node: Dot,
        size: Size<u16>,
    ) -> (Anchor, bool) {
        let len = size[Unit::Char as usize];
        let is_new = self.is_new(node, len);
        let (parent, side) = match position.checked_sub(1) {
            None if self.spans.is_empty() => return (Anchor::ROOT, false),
            None => (Spans::start(), Side::Left),
            Some(previous) => {
                let (at, offset) = self.spans.seek(previous, Unit::Char);
                self.split(runs, at, offset + 1);
                match self.spans.get(at).closes {
                    0 => (
                        self.spans.next(at).expect("a right child follows"),
                        Side::Left,
                    ),
                    _ => (at, Side::Right),
                }
            }
        };
        let span = self.spans.get(parent);
        let anchor = match side {
            Side::Left => Anchor::new(span.node, side),
            Side::Right => Anchor::new(plus(span.node, span.len - 1), side),
        };
        if is_new {
            self.add_child(parent, side, leaf(node, len, size));
        }
        (anchor, is_new)
    }

    /// Hides the visible nodes at `position` that are in one span, as many as `count` returns when
    /// given all of them. Returns the hidden nodes, or `None` if `count` returns 0.
    pub(super) fn hide_at(
        &mut self,
        runs: &Runs,
        position: usize,
        count: impl FnOnce(Dot, u16) -> u16,
    ) -> Option<(Dot, u16)> {
        let (at, offset) = self.spans.seek(position, Unit::Char);
        let span = self.spans.get(at);
        let node = plus(span.node, offset);
        let len = count(node, span.len - offset);
        (len > 0).then(|| {
            self.set_size(runs, at, offset, len, [0; 3]);
            (node, len)
        })
    }

    /// Shows or hides a position of a list item.
    pub(super) fn set_visible(&mut self, runs: &Runs, node: Dot, is_visible: bool) {
        if let Some((at, offset)) = self.spans.find(node) {
            self.set_size(runs, at, offset, 1, [is_visible.into(); 3]);
        }
    }

    /// Applies a join that adds the runs `new` and removes the events `obsolete`, all of which are
    /// in `runs`. New positions of list items are hidden.
    pub(super) fn follow(&mut self, runs: &Runs, new: &Runs, obsolete: &CausalContext) -> bool {
        let mut waiting: SmallVec<[&Run; 4]> = new.iter().take(MAX_FOLLOWED_RUNS + 1).collect();
        if runs.has_restored
            || waiting.len() > MAX_FOLLOWED_RUNS
            || !(obsolete.is_empty() || keeps_nodes(runs, new, obsolete))
        {
            return false;
        }
        // A writer's parents precede their children in this order.
        waiting.sort_unstable_by_key(|run| run.node());
        for _ in 0..PASSES {
            if !waiting.is_empty() {
                waiting.retain(|run| !self.declare(runs, run));
            }
        }
        waiting.is_empty() && obsolete.ranges().all(|nodes| self.hide(runs, nodes))
    }

    /// Adds the nodes of `run` that are new, and checks the anchors of the others.
    fn declare(&mut self, runs: &Runs, run: &Run) -> bool {
        if !run.is_tombstone() {
            let size = measure(run.text((0, run.len)));
            return self.place(runs, run.anchor, leaf(run.dot, run.len, size));
        }
        let mut done = 0;
        while done < run.len {
            let node = plus(run.node(), done);
            let anchor = run.anchor.along(run.node(), node);
            if let Some(len) = inserted_at(runs, node, anchor) {
                done += len;
            } else if let Some((at, offset)) = self.spans.find(node) {
                let is_confirmed = match offset {
                    0 => self.has_child(anchor, node),
                    _ => anchor == Anchor::chained(node),
                };
                if !is_confirmed {
                    return false;
                }
                done += self.spans.get(at).len - offset;
            } else {
                let len = self.spans.gap(node, run.len - done);
                if !self.place(runs, anchor, leaf(node, len, [0; 3])) {
                    return false;
                }
                done += len;
            }
        }
        true
    }

    /// Returns `true` if `node`, which starts a span, is at `anchor`.
    fn has_child(&self, anchor: Anchor, node: Dot) -> bool {
        let Some((mut at, offset)) = self.spans.find(anchor.parent()) else {
            return false;
        };
        let (parent, side) = (self.spans.get(at), anchor.side());
        let mut depth = match side {
            Side::Left if offset == 0 => -i64::from(parent.opens),
            Side::Right if offset + 1 == parent.len => -(parent.closes as i64),
            _ => return false,
        };
        while depth >= 0 {
            let is_child;
            (at, is_child) = self.step(at, side, &mut depth);
            if node == { self.spans.get(at).node } {
                return is_child;
            }
        }
        false
    }

    /// Steps to the next span on `side` of a parent, and tells whether its first node is a child of
    /// that parent. `depth` counts the subtrees entered, and is negative beyond the parent's.
    fn step(&self, at: At, side: Side, depth: &mut i64) -> (At, bool) {
        let next = match side {
            Side::Left => self.spans.previous(at),
            Side::Right => self.spans.next(at),
        };
        let at = next.expect("the parentheses are balanced");
        let (span, before) = (self.spans.get(at), *depth);
        match side {
            Side::Left => *depth -= span.excess(),
            Side::Right => *depth += span.excess(),
        }
        (
            at,
            span.is_child(if side == Side::Left { *depth } else { before }),
        )
    }

    /// Adds `span` if its nodes are new and its parent is present.
    fn place(&mut self, runs: &Runs, anchor: Anchor, span: Span) -> bool {
        let parent = self.spans.find(anchor.parent());
        let Some((at, offset)) = parent.filter(|_| self.is_new(span.node, span.len)) else {
            return false;
        };
        let parent = match anchor.side() {
            Side::Left => self.split(runs, at, offset),
            Side::Right => {
                self.split(runs, at, offset + 1);
                at
            }
        };
        self.add_child(parent, anchor.side(), span);
        true
    }

    /// Adds `new` among the children of the first (left side) or last (right side) node of the span
    /// `parent`.
    ///
    /// The search moves away from the parent and skips the subtrees of the siblings that belong
    /// nearer to it. If `new` becomes the outermost child, it takes over the parentheses that the
    /// parent and further ancestors have on that side.
    fn add_child(&mut self, parent: At, side: Side, mut new: Span) {
        self.note_highest(&new);
        let beyond = |at: At| if side == Side::Left { at } else { at.after() };
        let (mut at, mut skipped) = (parent, parent);
        let mut depth = match side {
            Side::Left => -i64::from(self.spans.get(parent).opens),
            Side::Right => -(self.spans.get(parent).closes as i64),
        };
        while depth >= 0 {
            if depth == 0 {
                skipped = at;
            }
            let is_child;
            (at, is_child) = self.step(at, side, &mut depth);
            let (sibling, node) = (self.spans.get(at).node, new.node);
            if is_child && (sibling < node) == (side == Side::Left) {
                self.spans.insert(beyond(skipped), new);
                return self.spans.split_if_full(parent);
            }
        }
        let (outermost, taken) = (self.spans.get_mut(at), depth.unsigned_abs());
        match side {
            Side::Left => {
                outermost.opens -= taken as u32;
                new.opens += taken as u32;
            }
            Side::Right => {
                outermost.closes -= taken;
                new.closes += taken;
            }
        }
        self.spans.insert(beyond(at), new);
        self.spans.split_if_full(parent);
    }

    fn hide(&mut self, runs: &Runs, nodes: DotRange) -> bool {
        let mut node = first(nodes);
        while node <= last(nodes) {
            let Some((at, offset)) = self.spans.find(node) else {
                return false;
            };
            let rest = self.spans.get(at).len - offset;
            let len = (nodes.last - node.counter + 1).min(rest.into()) as u16;
            self.set_size(runs, at, offset, len, [0; 3]);
            node = plus(node, len);
        }
        true
    }

    fn set_size(&mut self, runs: &Runs, at: At, offset: u16, len: u16, size: Size<u16>) {
        let at = self.split(runs, at, offset);
        self.split(runs, at, len);
        self.spans.set_size(at, size);
    }

    /// Makes a span start after the first `len` nodes of the span `at`, and returns its address.
    fn split(&mut self, runs: &Runs, at: At, len: u16) -> At {
        let span = self.spans.get(at);
        if len == 0 || len == span.len {
            return if len == 0 { at } else { at.after() };
        }
        let size = match span.size[Unit::Utf8 as usize] {
            0 => [0; 3],
            bytes if bytes == span.len => [len; 3],
            _ => (runs.text(range(span.node, len)).map(measure)).fold([0; 3], |sum, size| {
                core::array::from_fn(|unit| sum[unit] + size[unit])
            }),
        };
        self.spans.split(at, len, size)
    }

    /// Returns `true` if none of the `len` dots from `node` on is a node or the parent of one.
    fn is_new(&self, node: Dot, len: u16) -> bool {
        let highest = self.highest.get(node.replica);
        let is_absent = highest.is_none_or(|highest| *highest < node.counter)
            || (self.spans.find(node).is_none() && self.spans.gap(node, len) == len);
        is_absent
            && (self.missing.is_empty()
                || self.missing.range(node..plus(node, len)).next().is_none())
    }

    fn note_highest(&mut self, span: &Span) {
        let nodes = range(span.node, span.len);
        match self.highest.get_mut(nodes.replica) {
            Some(highest) => *highest = nodes.last.max(*highest),
            None => self.highest.insert(nodes.replica, nodes.last),
        }
    }
}

/// Returns the span of a chain that has no other descendants.
const fn leaf(node: Dot, len: u16, size: Size<u16>) -> Span {
    Span {
        node,
        len,
        size,
        opens: 1,
        closes: len as u64,
    }
}

/// If an insertion declares `node` at `anchor`, returns the length of its chain from `node` on.
fn inserted_at(runs: &Runs, node: Dot, anchor: Anchor) -> Option<u16> {
    let run = runs.get(node).filter(|run| !run.is_tombstone())?;
    let offset = offset_in(run.dot, run.len, node)?;
    (run.anchor.along(run.dot, node) == anchor).then_some(run.len - offset)
}

/// Returns `true` if each obsolete event is an insertion whose node a new tombstone declares.
fn keeps_nodes(runs: &Runs, new: &Runs, obsolete: &CausalContext) -> bool {
    let tombstones = new.iter().filter(|run| run.is_tombstone());
    let mut deleted = CausalContext::default();
    deleted.extend(tombstones.map(Run::nodes));
    let mut removed = obsolete.ranges().flat_map(|dots| runs.within(dots));
    deleted.includes(obsolete) && !removed.any(Run::is_tombstone)
}
