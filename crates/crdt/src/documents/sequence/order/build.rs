//! Computes the order from the events alone (S3, S4), in O(n log n) time for n runs.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use smallvec::SmallVec;

use super::Order;
use super::blocks::{Blocks, Id};
use super::span::{HAS_LEFT, HAS_OUTER, HAS_RIGHT, IS_ROOT, Span};
use crate::causal::Dot;
use crate::collections::sort::{sort_by_key, sort_unstable_by_key};
use crate::sequence::position::{ITEM_SIZE, Size, measure};
use crate::sequence::run::{Anchor, Run, Side, key, max_len, offset_in, plus};
use crate::sequence::runs::Runs;

/// A chain of nodes in one block. Only the first has left children, and only the last has right
/// children outside the piece.
struct Piece<'a> {
    node: Dot,
    len: u16,
    anchor: Anchor,
    size: Size<u16>,
    text: &'a str,
}

impl Order {
    /// Orders all nodes. A position of a list item is visible if `is_current` accepts its run.
    pub(in crate::documents::sequence) fn build(
        runs: &Runs,
        is_current: &dyn Fn(&Run) -> bool,
    ) -> Self {
        let (pieces, is_unanimous) = pieces(runs, is_current);
        let mut missing = BTreeSet::new();
        let parents = (0..pieces.len()).map(|piece| {
            let parent = parent_of(&pieces, piece);
            if parent.is_none() && pieces[piece].anchor != Anchor::ROOT {
                missing.insert(pieces[piece].anchor.parent());
            }
            parent
        });
        let mut parents: Vec<Option<usize>> = parents.collect();
        let had_cycles = break_cycles(&mut parents);

        let mut blocks = Blocks::default();
        let mut text = String::new();
        let ids: SmallVec<[Id; 8]> = pieces.iter().map(|it| blocks.intern(it.node)).collect();
        let mut spans = Vec::<Span>::with_capacity(pieces.len());
        in_order(&pieces, &parents, |piece, flags| {
            let Piece {
                len, anchor, size, ..
            } = pieces[piece];
            let side = anchor.side();
            let parent = match (parents[piece], side) {
                (Some(parent), Side::Left) => ids[parent],
                (Some(parent), Side::Right) => ids[parent].plus(pieces[parent].len - 1),
                (None, _) => blocks.intern(anchor.parent()),
            };
            let span = Span {
                node: ids[piece],
                len,
                size,
                parent,
                side,
                flags,
            };
            if !spans.last_mut().is_some_and(|last| last.append(&span)) {
                spans.push(span);
            }
            text.push_str(pieces[piece].text);
        });
        Self {
            is_regular: is_unanimous && !had_cycles,
            ..Self::new(blocks, &spans, &text, missing)
        }
    }
}

/// Cuts the declared nodes into disjoint pieces, sorted by dot. Also returns `true` if the events
/// of each node agree on its anchor and character.
fn pieces<'a>(runs: &'a Runs, is_current: &dyn Fn(&Run) -> bool) -> (Vec<Piece<'a>>, bool) {
    let mut declared: Vec<(Dot, &Run)> = runs.iter().map(|run| (run.node(), run)).collect();
    sort_unstable_by_key(&mut declared, |(node, _)| key(*node));
    let mut cuts: Vec<Dot> = Vec::with_capacity(3 * declared.len());
    cuts.extend(declared.iter().map(|(node, _)| *node));
    let insertions = runs.iter().filter(|run| !run.is_tombstone());
    cuts.extend(insertions.map(|run| plus(run.node(), run.len)));
    let crossing = declared
        .iter()
        .filter(|(node, run)| run.len > max_len(*node));
    cuts.extend(crossing.map(|(node, _)| plus(*node, max_len(*node))));
    // A chained anchor cuts where its run starts anyway.
    let branches = (declared.iter()).filter(|(node, run)| run.anchor != Anchor::chained(*node));
    cuts.extend(branches.map(|(_, run)| match run.anchor.side() {
        Side::Left => run.anchor.parent(),
        Side::Right => plus(run.anchor.parent(), 1),
    }));
    // The stable sort merges the two ascending parts instead of sorting them again.
    sort_by_key(&mut cuts, |cut| key(*cut));
    cuts.dedup();

    let mut pieces = Vec::with_capacity(cuts.len());
    let mut declared = declared.into_iter().peekable();
    // The end of the nodes declared so far, and the runs that give the current node its content.
    let mut end = Anchor::ROOT.parent();
    let mut sources = SmallVec::<[&Run; 2]>::new();
    let mut is_unanimous = true;
    for (i, &node) in cuts.iter().enumerate() {
        let mut anchor = (node < end).then(|| Anchor::chained(node));
        while let Some((_, run)) = declared.next_if(|(start, _)| *start == node) {
            is_unanimous &= anchor.is_none_or(|other| other == run.anchor);
            anchor = Some(anchor.map_or(run.anchor, |least| least.min(run.anchor)));
            end = end.max(plus(node, run.len));
            if !run.is_tombstone() {
                sources.push(run);
            }
        }
        let Some(anchor) = anchor else { continue };
        let len =
            (cuts.get(i + 1).map_or(end, |next| end.min(*next)).counter - node.counter) as u16;
        sources.retain(|run| offset_in(run.node(), run.len, node).is_some());
        let text_of = |run: &&'a Run| {
            let from = (node.counter - run.node().counter) as u16;
            run.text((from, from + len))
        };
        let source = sources.iter().min_by_key(|run| run.dot);
        let text = source.map_or("", text_of);
        is_unanimous &= sources.len() < 2 || sources.iter().all(|run| text_of(run) == text);
        let size = if sources.iter().any(|run| is_current(run)) {
            ITEM_SIZE
        } else {
            measure(text)
        };
        pieces.push(Piece {
            node,
            len,
            anchor,
            size,
            text,
        });
    }
    (pieces, is_unanimous)
}

fn parent_of(pieces: &[Piece], piece: usize) -> Option<usize> {
    let parent = pieces[piece].anchor.parent();
    let contains = |i: &usize| offset_in(pieces[*i].node, pieces[*i].len, parent).is_some();
    piece.checked_sub(1).filter(contains).or_else(|| {
        let after = pieces.partition_point(|piece| key(piece.node) <= key(parent));
        after.checked_sub(1).filter(contains)
    })
}

/// Detaches the least piece of each cycle from its parent. Returns `true` if there was a cycle.
fn break_cycles(parents: &mut [Option<usize>]) -> bool {
    let mut had_cycles = false;
    let mut reached_from = vec![None; parents.len()];
    for start in 0..parents.len() {
        let mut next = Some(start);
        while let Some(piece) = next.filter(|piece| reached_from[*piece].is_none()) {
            reached_from[piece] = Some(start);
            next = parents[piece];
        }
        if let Some(entry) = next.filter(|piece| reached_from[*piece] == Some(start)) {
            let step = |piece: &usize| parents[*piece].filter(|parent| *parent != entry);
            let least = core::iter::successors(Some(entry), step).min();
            parents[least.unwrap_or(entry)] = None;
            had_cycles = true;
        }
    }
    had_cycles
}

/// Calls `emit` with each piece and its flags, in reading order.
fn in_order(pieces: &[Piece], parents: &[Option<usize>], mut emit: impl FnMut(usize, u8)) {
    enum Step {
        Enter(usize),
        Emit(usize),
    }

    let mut first_child = vec![[None; 2]; pieces.len()];
    let mut next_sibling = vec![None; pieces.len()];
    let mut roots = Vec::new();
    for (piece, parent) in parents.iter().enumerate().rev() {
        let side = pieces[piece].anchor.side() as usize;
        match parent {
            Some(parent) => next_sibling[piece] = first_child[*parent][side].replace(piece),
            None => roots.push((pieces[piece].anchor, piece)),
        }
    }
    sort_unstable_by_key(&mut roots, |it| *it);
    let mut steps: Vec<Step> = roots.iter().rev().map(|root| Step::Enter(root.1)).collect();
    while let Some(step) = steps.pop() {
        match step {
            Step::Enter(piece) => {
                let [left, right] = first_child[piece];
                steps.extend(next_sibling[piece].map(Step::Enter));
                steps.extend(right.map(Step::Enter));
                steps.push(Step::Emit(piece));
                steps.extend(left.map(Step::Enter));
            }
            Step::Emit(piece) => {
                let place = match (parents[piece], pieces[piece].anchor.side()) {
                    (None, _) => IS_ROOT,
                    (Some(parent), Side::Left) if first_child[parent][0] != Some(piece) => {
                        HAS_OUTER
                    }
                    (_, Side::Right) if next_sibling[piece].is_some() => HAS_OUTER,
                    _ => 0,
                };
                let [left, right] = first_child[piece];
                emit(
                    piece,
                    place | left.map_or(0, |_| HAS_LEFT) | right.map_or(0, |_| HAS_RIGHT),
                );
            }
        }
    }
}
