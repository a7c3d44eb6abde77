//! Code that is common to the sorted maps that store their entries in chunks or leaves.

use core::ops::{Bound, RangeBounds};

/// The index of a chunk, and an index within that chunk.
pub(crate) type Position = (usize, usize);

/// Returns the positions at which the keys in `range` start and end. `find` returns the position of
/// a key, or as an error the position at which to insert the key.
pub(crate) fn bounds<Q: ?Sized>(
    range: &impl RangeBounds<Q>,
    chunk_count: usize,
    find: impl Fn(&Q) -> Result<Position, Position>,
) -> (Position, Position) {
    let before = |key| find(key).unwrap_or_else(|position| position);
    let behind = |key| match find(key) {
        Ok((chunk, at)) => (chunk, at + 1),
        Err(position) => position,
    };
    let start = match range.start_bound() {
        Bound::Unbounded => (0, 0),
        Bound::Included(key) => before(key),
        Bound::Excluded(key) => behind(key),
    };
    let end = match range.end_bound() {
        Bound::Unbounded => (chunk_count, 0),
        Bound::Included(key) => behind(key),
        Bound::Excluded(key) => before(key),
    };
    (start, end)
}

/// Iterates over the items from one position up to another. Reversed positions yield nothing.
pub(crate) fn between<'a, C, T: 'a>(
    chunks: &'a [C],
    (start, end): (Position, Position),
    items_of: fn(&C) -> &[T],
) -> impl DoubleEndedIterator<Item = &'a T> {
    let last = chunks.len().min(end.0 + 1);
    (start.0..last).flat_map(move |i| {
        let items = items_of(&chunks[i]);
        let from = if i == start.0 { start.1 } else { 0 };
        let to = if i == end.0 { end.1 } else { items.len() };
        items.get(from..to).unwrap_or_default()
    })
}

/// Implements equality, hashing and `Debug` by the entries of a map, whatever its chunks are. The
/// caller imports `fmt`, `Hash` and `Hasher`.
macro_rules! impl_by_entries {
    ($map:ident) => {
        impl<K: PartialEq, V: PartialEq, const MAX: usize> PartialEq for $map<K, V, MAX> {
            fn eq(&self, other: &Self) -> bool {
                self.len == other.len && self.iter().eq(other.iter())
            }
        }

        impl<K: Eq, V: Eq, const MAX: usize> Eq for $map<K, V, MAX> {}

        impl<K: Hash, V: Hash, const MAX: usize> Hash for $map<K, V, MAX> {
            fn hash<H: Hasher>(&self, state: &mut H) {
                self.len.hash(state);
                self.iter().for_each(|entry| entry.hash(state));
            }
        }

        impl<K: fmt::Debug, V: fmt::Debug, const MAX: usize> fmt::Debug for $map<K, V, MAX> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_map().entries(self.iter()).finish()
            }
        }
    };
}

pub(crate) use impl_by_entries;
