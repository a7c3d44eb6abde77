//! Computes the order from the events alone (S3, S4), in O(n log n) time for n runs.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use super::spans::Span;
use crate::Dot;
use crate::sequence::position::{Size, measure};
use crate::sequence::run::{Anchor, Content, Run, Side, key, offset_in, plus};
use crate::sequence::runs::Runs;

/// A chain of nodes. Only the first has left children, and only the last has right children
/// outside the piece.
struct Piece {
    node: Dot,
    len: u16,
    anchor: Anchor,
    size: Size<u16>,
}

/// Returns the spans in reading order, and the parents that no event declares.
///
/// Characters are visible. A position of a list item is visible if `is_current` accepts its run.
pub(super) fn traverse(
    runs: &Runs,
    is_current: &dyn Fn(&Run) -> bool,
) -> (Vec<Span>, BTreeSet<Dot>) {
    let pieces = pieces(runs, is_current);
    let mut missing = BTreeSet::new();
    let parents = (0..pieces.len()).map(|piece| {
        let parent = parent_of(&pieces, piece);
        if parent.is_none() && pieces[piece].anchor != Anchor::ROOT {
            missing.insert(pieces[piece].anchor.parent());
        }
        parent
    });
    let mut parents: Vec<Option<usize>> = parents.collect();
    break_cycles(&mut parents);
    (in_order(&pieces, &parents), missing)
}

/// Cuts the declared nodes into disjoint pieces, sorted by dot.
fn pieces(runs: &Runs, is_current: &dyn Fn(&Run) -> bool) -> Vec<Piece> {
    let mut declared: Vec<(Dot, &Run)> = runs.iter().map(|run| (run.node(), run)).collect();
    declared.sort_unstable_by_key(|(node, _)| key(*node));
    let mut cuts: Vec<Dot> = Vec::with_capacity(3 * declared.len());
    cuts.extend(declared.iter().map(|(node, _)| *node));
    let insertions = runs.iter().filter(|run| !run.is_tombstone());
    cuts.extend(insertions.map(|run| plus(run.node(), run.len)));
    // A chained anchor cuts where its run starts anyway.
    let branches = (declared.iter()).filter(|(node, run)| run.anchor != Anchor::chained(*node));
    cuts.extend(branches.map(|(_, run)| match run.anchor.side() {
        Side::Left => run.anchor.parent(),
        Side::Right => plus(run.anchor.parent(), 1),
    }));
    // The stable sort merges the two ascending parts instead of sorting them again.
    cuts.sort_by_key(|cut| key(*cut));
    cuts.dedup();

    let mut pieces = Vec::with_capacity(cuts.len());
    let mut declared = declared.into_iter().peekable();
    // The end of the nodes declared so far, and the latest insertion among them.
    let (mut end, mut insertion) = (Anchor::ROOT.parent(), None);
    for (i, &node) in cuts.iter().enumerate() {
        let mut anchor = (node < end).then(|| Anchor::chained(node));
        while let Some((_, run)) = declared.next_if(|(start, _)| *start == node) {
            anchor = Some(anchor.map_or(run.anchor, |least| least.min(run.anchor)));
            end = end.max(plus(node, run.len));
            if !run.is_tombstone() {
                insertion = Some(run);
            }
        }
        let Some(anchor) = anchor else { continue };
        let len =
            (cuts.get(i + 1).map_or(end, |next| end.min(*next)).counter - node.counter) as u16;
        let size = insertion.and_then(|run| {
            if runs.has_restored {
                let text = runs.text(crate::sequence::run::range(node, len));
                return Some(measure(&alloc::string::String::from_iter(text)));
            }
            let from = offset_in(run.dot, run.len, node)?;
            Some(match run.content {
                Content::Text(_) => measure(run.text((from, from + len))),
                _ => [is_current(run).into(); 3],
            })
        });
        pieces.push(Piece {
            node,
            len,
            anchor,
            size: size.unwrap_or_default(),
        });
    }
    pieces
}

fn parent_of(pieces: &[Piece], piece: usize) -> Option<usize> {
    let parent = pieces[piece].anchor.parent();
    let contains = |i: &usize| offset_in(pieces[*i].node, pieces[*i].len, parent).is_some();
    piece.checked_sub(1).filter(contains).or_else(|| {
        let after = pieces.partition_point(|piece| key(piece.node) <= key(parent));
        after.checked_sub(1).filter(contains)
    })
}

/// Detaches the least piece of each cycle from its parent.
fn break_cycles(parents: &mut [Option<usize>]) {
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
        }
    }
}

fn in_order(pieces: &[Piece], parents: &[Option<usize>]) -> Vec<Span> {
    enum Step {
        Enter(usize),
        Emit(usize),
        Leave(usize),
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
    roots.sort_unstable();
    let mut steps: Vec<Step> = roots.iter().rev().map(|root| Step::Enter(root.1)).collect();
    let (mut spans, mut opens) = (Vec::<Span>::with_capacity(pieces.len()), 0);
    while let Some(step) = steps.pop() {
        match step {
            Step::Enter(piece) => {
                opens += 1;
                let [left, right] = first_child[piece];
                steps.push(Step::Leave(piece));
                steps.extend(right.map(Step::Enter));
                steps.push(Step::Emit(piece));
                steps.extend(left.map(Step::Enter));
            }
            Step::Emit(piece) => {
                let Piece {
                    node, len, size, ..
                } = pieces[piece];
                let span = Span {
                    node,
                    len,
                    size,
                    opens: core::mem::take(&mut opens),
                    closes: 0,
                };
                if !spans.last_mut().is_some_and(|last| last.append(&span)) {
                    spans.push(span);
                }
            }
            Step::Leave(piece) => {
                if let Some(last) = spans.last_mut() {
                    last.closes += u64::from(pieces[piece].len);
                }
                steps.extend(next_sibling[piece].map(Step::Enter));
            }
        }
    }
    spans
}
