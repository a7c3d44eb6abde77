//! The differences between two sequences, by the greedy algorithm of Myers, *An O(ND) Difference
//! Algorithm and Its Variations*, 1986.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

/// The most insertions and deletions to search for. It bounds the comparisons per element.
const MAX_EDITS: usize = 256;

/// A part of the old sequence, and the part of the new sequence that replaces it.
pub(crate) struct Hunk {
    pub(crate) old: Range<usize>,
    pub(crate) new: Range<usize>,
}

/// Returns the replacements that turn `old` into `new`, last first.
///
/// They are minimal up to [`MAX_EDITS`]. Beyond that, one hunk covers everything between the common
/// prefix and the common suffix.
pub(crate) fn hunks<A, B>(old: &[A], new: &[B], is_same: impl Fn(&A, &B) -> bool) -> Vec<Hunk> {
    let is_common = |(a, b): &(&A, &B)| is_same(a, b);
    let start = old.iter().zip(new).take_while(is_common).count();
    let (old, new) = (&old[start..], &new[start..]);
    let from_end = old.iter().rev().zip(new.iter().rev());
    let end = from_end.take_while(is_common).count();
    let (old, new) = (&old[..old.len() - end], &new[..new.len() - end]);
    let found = match (old.len(), new.len()) {
        (0, 0) => Some(Vec::new()),
        (0, _) | (_, 0) => None,
        (n, m) => search(n, m, &|x, y| is_same(&old[x], &new[y])),
    };
    let (old, new) = (0..old.len(), 0..new.len());
    let mut hunks = found.unwrap_or_else(|| vec![Hunk { old, new }]);
    for range in hunks.iter_mut().flat_map(|h| [&mut h.old, &mut h.new]) {
        *range = range.start + start..range.end + start;
    }
    hunks
}

/// `rows[edits][deletions]` is the furthest position in the old sequence that a script with these
/// numbers of edits and deletions reaches.
fn search(n: usize, m: usize, is_same: &dyn Fn(usize, usize) -> bool) -> Option<Vec<Hunk>> {
    let mut rows: Vec<Vec<usize>> = Vec::new();
    for edits in 0..=MAX_EDITS {
        let mut row = Vec::with_capacity(edits + 1);
        for deletions in 0..=edits {
            let mut x = match rows.last() {
                None => 0,
                Some(before) if ends_with_insertion(before, deletions) => before[deletions],
                Some(before) => before[deletions - 1] + 1,
            };
            let mut y = x + edits - 2 * deletions;
            while x < n && y < m && is_same(x, y) {
                (x, y) = (x + 1, y + 1);
            }
            if x >= n && y >= m {
                return Some(trace_back(&rows, deletions));
            }
            row.push(x);
        }
        rows.push(row);
    }
    None
}

fn ends_with_insertion(before: &[usize], deletions: usize) -> bool {
    deletions == 0 || (deletions < before.len() && before[deletions - 1] < before[deletions])
}

fn trace_back(rows: &[Vec<usize>], mut deletions: usize) -> Vec<Hunk> {
    let mut hunks: Vec<Hunk> = Vec::new();
    for (edits, row) in rows.iter().enumerate().rev() {
        let inserted = usize::from(ends_with_insertion(row, deletions));
        deletions -= 1 - inserted;
        let x = row[deletions];
        let y = x + edits - 2 * deletions;
        let (old, new) = (x..x + 1 - inserted, y..y + inserted);
        match hunks.last_mut() {
            Some(next) if (next.old.start, next.new.start) == (old.end, new.end) => {
                (next.old.start, next.new.start) = (x, y);
            }
            _ => hunks.push(Hunk { old, new }),
        }
    }
    hunks
}
