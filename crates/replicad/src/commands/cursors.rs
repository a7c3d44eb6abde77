//! Where unfinished scans stand.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;

use crate::model::lock;

/// The most bytes that all positions take. A position can be a member as large as a value.
const MAX_BYTES: usize = 256 << 20;

/// The positions of unfinished scans of one node, by cursor number. Bounded: the oldest position is
/// forgotten when there is no room. A scan holds two, so that a client that lost a reply can repeat
/// its last call.
pub(super) struct Cursors {
    capacity: usize,
    table: Mutex<Table>,
}

struct Table {
    positions: BTreeMap<u64, Position>,
    /// The total size of the positions.
    bytes: usize,
    next: u64,
}

struct Position {
    /// The last key that was returned.
    after: Bytes,
    /// The cursor of the call before, 0 if there was none.
    previous: u64,
}

impl Cursors {
    /// An empty table for `capacity` positions. Numbers start at a random point, so that a cursor of
    /// another node or of an earlier run is not taken for one of this table; below 2^52, as some clients keep it in a float.
    pub(super) fn new(capacity: usize) -> Self {
        let random = RandomState::new().hash_one(0_u64) >> 12;
        let table = Table {
            positions: BTreeMap::new(),
            bytes: 0,
            next: random + 1,
        };
        Self {
            capacity: capacity.max(2),
            table: Mutex::new(table),
        }
    }

    /// Remembers a position reached from the cursor `previous` and returns its number, never 0.
    pub(super) fn insert(&self, after: &Bytes, previous: u64) -> u64 {
        let mut table = lock(&self.table);
        table.bytes += after.len();
        while (table.positions.len() >= self.capacity || table.bytes > MAX_BYTES)
            && let Some((_, oldest)) = table.positions.pop_first()
        {
            table.bytes -= oldest.after.len();
        }
        let cursor = table.next;
        table.next += 1;
        // A key may be a slice of something larger, which must not stay in memory with it.
        let after = Bytes::copy_from_slice(after);
        table.positions.insert(cursor, Position { after, previous });
        cursor
    }

    /// The key behind which the scan goes on; `None` if the cursor is not known. Forgets the position
    /// before it.
    pub(super) fn resume(&self, cursor: u64) -> Option<Bytes> {
        let mut table = lock(&self.table);
        let position = table.positions.get(&cursor)?;
        let after = position.after.clone();
        let previous = position.previous;
        if let Some(removed) = table.positions.remove(&previous) {
            table.bytes -= removed.after.len();
        }
        Some(after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_can_be_used_again_until_its_successor_is() {
        let cursors = Cursors::new(10);
        let first = cursors.insert(&Bytes::from("a"), 0);
        let second = cursors.insert(&Bytes::from("b"), first);
        assert_eq!(cursors.resume(first), Some(Bytes::from("a")));
        assert_eq!(cursors.resume(second), Some(Bytes::from("b")));
        assert_eq!(cursors.resume(first), None);
    }

    #[test]
    fn the_oldest_position_makes_room() {
        let cursors = Cursors::new(3);
        let numbers: Vec<_> = (0..4)
            .map(|_| cursors.insert(&Bytes::from("a"), 0))
            .collect();
        assert_eq!(cursors.resume(numbers[0]), None);
        assert!(
            numbers[1..]
                .iter()
                .all(|&number| cursors.resume(number).is_some())
        );
    }

    #[test]
    fn a_long_scan_does_not_push_out_another() {
        let cursors = Cursors::new(4);
        let other = cursors.insert(&Bytes::from("z"), 0);
        let mut cursor = 0;
        for _ in 0..100 {
            if cursor != 0 {
                assert!(cursors.resume(cursor).is_some());
            }
            cursor = cursors.insert(&Bytes::from("a"), cursor);
        }
        assert!(cursors.resume(other).is_some());
    }

    #[test]
    fn numbers_fit_the_floats_of_clients() {
        let cursor = Cursors::new(1).insert(&Bytes::new(), 0);
        assert!((1..1 << f64::MANTISSA_DIGITS).contains(&cursor));
    }
}
