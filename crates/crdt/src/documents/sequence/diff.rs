//! The differences between two sequences, by the greedy algorithm of Myers, *An O(ND) Difference
//! Algorithm and Its Variations*, 1986. The sequences are divided at their unique words, as in
//! patience diff, which bounds the search and keeps those words whole.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::iter::{successors, zip};
use core::ops::Range;

use crate::collections::sort::sort_unstable_by_key;

/// The most insertions and deletions in one search. It bounds the comparisons per element.
const MAX_EDITS: usize = 256;

/// An index into the old sequence and an index into the new one.
type Pair = (usize, usize);

/// A part of the old sequence, and the part of the new sequence that replaces it.
pub(crate) struct Hunk {
    pub(crate) old: Range<usize>,
    pub(crate) new: Range<usize>,
}

impl Hunk {
    pub(crate) const fn between(start: Pair, end: Pair) -> Self {
        Self {
            old: start.0..end.0,
            new: start.1..end.1,
        }
    }
}

/// Returns the replacements that turn `old` into `new`, last first, in O(n log n) comparisons and
/// O(n) memory. They are minimal up to [`MAX_EDITS`].
pub(crate) fn hunks<T: Ord>(old: &[T], new: &[T], ends_word: fn(&T) -> bool) -> Vec<Hunk> {
    let direct = compare(old, new, &[]);
    let is_minimal = cost(&direct) <= MAX_EDITS.max(old.len().abs_diff(new.len()));
    if is_minimal && direct.len() <= 1 {
        return direct;
    }
    let words = [old, new].map(|all| {
        all.split_inclusive(ends_word).scan(0, |end, word| {
            *end += word.len();
            Some((*end - word.len(), word))
        })
    });
    let divided = compare(old, new, &longest_ascending(&unique_pairs(words)));
    // A long script can be shorter by turning each line into a similar one, which misplaces edits.
    if is_minimal && cost(&direct) < cost(&divided) {
        direct
    } else {
        divided
    }
}

/// Returns the [`hunks`] of two lists. Equal items allow many shortest scripts, of which this
/// prefers the one that shifts no item.
#[cfg(feature = "json")]
pub(crate) fn item_hunks<L: Ord>(old: &[L], new: &[L]) -> Vec<Hunk> {
    let shortest = hunks(old, new, |_| true);
    if old.len() != new.len() {
        return shortest;
    }
    let changed = (0..old.len())
        .rev()
        .filter(|index| old[*index] != new[*index]);
    let in_place = changed.map(|index| Hunk::between((index, index), (index + 1, index + 1)));
    core::cmp::min_by_key(in_place.collect(), shortest, |hunks| cost(hunks))
}

/// Returns the number of elements that `hunks` insert and delete.
pub(crate) fn cost(hunks: &[Hunk]) -> usize {
    hunks.iter().map(|h| h.old.len() + h.new.len()).sum()
}

/// Returns the indices of the values that occur exactly once on each side, by ascending old index.
pub(crate) fn unique_pairs<T: Ord>(sides: [impl Iterator<Item = (usize, T)>; 2]) -> Vec<Pair> {
    let mut found = BTreeMap::<T, ([usize; 2], [usize; 2])>::new();
    for (side, values) in sides.into_iter().enumerate() {
        for (index, value) in values {
            let (counts, indices) = found.entry(value).or_default();
            counts[side] += 1;
            indices[side] = index;
        }
    }
    let unique = found.into_values().filter(|(counts, _)| *counts == [1, 1]);
    let mut pairs: Vec<Pair> = unique.map(|(_, indices)| indices.into()).collect();
    sort_unstable_by_key(&mut pairs, |it| *it);
    pairs
}

/// Returns a longest subsequence of `pairs` whose new indices ascend, last first.
fn longest_ascending(pairs: &[Pair]) -> Vec<Pair> {
    // `ends[n]` is the pair with the least new index that ends a subsequence of length `n + 1`.
    let mut ends = Vec::<usize>::new();
    let mut previous = Vec::new();
    for (index, pair) in pairs.iter().enumerate() {
        let len = ends.partition_point(|end| pairs[*end].1 < pair.1);
        previous.push(ends[..len].last().copied());
        match ends.get_mut(len) {
            Some(end) => *end = index,
            None => ends.push(index),
        }
    }
    let indices = successors(ends.pop(), |index| previous[*index]);
    indices.map(|index| pairs[index]).collect()
}

/// Compares the parts between `bounds` separately. The bounds and the result are last first.
fn compare<T: Eq>(old: &[T], new: &[T], bounds: &[Pair]) -> Vec<Hunk> {
    let mut hunks = Vec::new();
    let mut start = (0, 0);
    for &end in bounds.iter().rev().chain([&(old.len(), new.len())]) {
        let is_common = |(a, b): &(&T, &T)| a == b;
        let a = &old[start.0..end.0];
        let b = &new[start.1..end.1];
        let prefix = zip(a, b).take_while(is_common).count();
        let from_end = zip(a[prefix..].iter().rev(), b[prefix..].iter().rev());
        let suffix = from_end.take_while(is_common).count();
        let old = &old[..end.0 - suffix];
        let new = &new[..end.1 - suffix];
        start = (start.0 + prefix, start.1 + prefix);
        while let Some(reached) = search(old, new, start, &mut hunks) {
            start = reached;
        }
        start = end;
    }
    sort_unstable_by_key(&mut hunks, |hunk| {
        core::cmp::Reverse((hunk.old.start, hunk.new.start))
    });
    // The search matches elements as early as it can, which scatters the letters of a word over
    // an insertion before it. Two hunks become one if the elements between them also fit behind.
    hunks.dedup_by(|hunk, next| {
        let between = next.old.start - hunk.old.end;
        let end = (next.old.end - between, next.new.end - between);
        let fits = old[end.0..next.old.end] == new[end.1..next.new.end];
        if fits {
            *next = Hunk::between((hunk.old.start, hunk.new.start), end);
        }
        fits
    });
    hunks
}

/// Adds the hunks from `start` on, in any order. If there are more than [`MAX_EDITS`], returns the
/// place at which to continue, or replaces the rest if the sequences have too little in common.
fn search<T: Eq>(old: &[T], new: &[T], start: Pair, hunks: &mut Vec<Hunk>) -> Option<Pair> {
    // `rows[edits][deletions]` is the furthest place that a script with these numbers reaches.
    let mut rows: Vec<Vec<Pair>> = Vec::new();
    for edits in 0..=MAX_EDITS {
        let mut row = Vec::with_capacity(edits + 1);
        for deletions in 0..=edits {
            let (mut x, mut y) = rows.last().map_or(start, |row| last_edit(row, deletions).1);
            while x < old.len() && y < new.len() && old[x] == new[y] {
                x += 1;
                y += 1;
            }
            if (x, y) == (old.len(), new.len()) {
                trace_back(&rows, deletions, hunks);
                return None;
            }
            row.push((x, y));
        }
        rows.push(row);
    }
    let places = rows.pop()?.into_iter().enumerate();
    let inside = places.filter(|(_, (x, y))| *x <= old.len() && *y <= new.len());
    if let Some((deletions, reached)) = inside.max_by_key(|(_, (x, y))| x + y)
        && reached.0 - start.0 - deletions >= MAX_EDITS / 2
    {
        trace_back(&rows, deletions, hunks);
        return Some(reached);
    }
    hunks.push(Hunk::between(start, (old.len(), new.len())));
    None
}

/// Returns the places before and after the last edit of the best script with `deletions`.
fn last_edit(row: &[Pair], deletions: usize) -> (Pair, Pair) {
    let inserts =
        deletions == 0 || (deletions < row.len() && row[deletions - 1].0 < row[deletions].0);
    let (x, y) = row[deletions - usize::from(!inserts)];
    ((x, y), if inserts { (x, y + 1) } else { (x + 1, y) })
}

fn trace_back(rows: &[Vec<Pair>], mut deletions: usize, hunks: &mut Vec<Hunk>) {
    for row in rows.iter().rev() {
        let (start, end) = last_edit(row, deletions);
        deletions -= end.0 - start.0;
        hunks.push(Hunk::between(start, end));
    }
}
