//! Decides which stored values a delta edit folds into its delta.
//!
//! A value is due once all smaller values together outweigh it. As in a log-structured merge tree,
//! the field then has few values, and each byte is written again only a few times. A small delta
//! can also overwrite a large value, so some edits measure whether the field has shrunk.
//!
//! If all writers folded a value at once, each would receive the others' large copies and fold
//! again, for as long as they edit. Only one writer therefore folds a value as soon as it is due:
//! of the writers of values of about that size, the one with the lowest ID. That writer may have
//! left, so the others fold by chance, at a cost in proportion to their deltas.

use alloc::vec::Vec;

use super::edit::hash_of;
use crate::causal::Dot;
use crate::collections::sort::sort_by;

/// With fewer values, an edit folds all of them or none. Each join and edit visits every value.
const MANY_VALUES: usize = 32;

/// The bytes of smaller values that even a tiny value tolerates beside it.
const SLACK_BYTES: usize = 192;

/// The expected bytes of another writer's value that an edit folds, for each byte of its delta.
const EFFORT: u64 = 8;

/// Returns the ascending dots of the values to fold, given the bytes and the dot of each value.
/// `next` is the dot that the edit generates next, and `merged_bytes` measures the new value.
pub(super) fn due(
    mut values: Vec<(usize, Dot)>,
    delta_bytes: usize,
    next: Dot,
    merged_bytes: impl FnOnce() -> usize,
) -> Option<Vec<Dot>> {
    sort_by(&mut values, |a, b| b.cmp(a));
    let (candidates, slack) = match values.len() {
        ..MANY_VALUES => (1, SLACK_BYTES),
        all => (all, 0),
    };
    let is_drawn = |bytes: usize| hash_of(next) % (bytes as u64) < EFFORT * delta_bytes as u64;
    let is_responsible = |group: &[(usize, Dot)]| {
        let similar = group
            .iter()
            .take_while(|(bytes, _)| *bytes > group[0].0 / 2);
        similar.map(|(_, dot)| dot.replica).min() == Some(next.replica)
    };

    let total = delta_bytes + values.iter().map(|(bytes, _)| bytes).sum::<usize>();
    let has_shrunk = total > 2 * SLACK_BYTES && is_drawn(total) && merged_bytes() < total / 3;
    let mut smaller = total;
    let outweighed = (0..values.len()).take(candidates).find(|&index| {
        let (bytes, _) = values[index];
        smaller -= bytes;
        smaller >= bytes.max(slack) && (is_drawn(bytes) || is_responsible(&values[index..]))
    });
    let first = if has_shrunk { 0 } else { outweighed? };

    let mut dots = Vec::from_iter(values[first..].iter().map(|(_, dot)| *dot));
    sort_by(&mut dots, Ord::cmp);
    Some(dots)
}
