//! Row changes that are buffered in memory.

use replica::{PartitionId, Table, WriteBatch};
use smallvec::SmallVec;
use std::collections::BTreeMap;

use super::Space;

/// The approximate memory overhead of one change, in bytes.
const CHANGE_BYTES: usize = 96;

/// A table of a partition.
pub(super) type Place = (Space, PartitionId, Table);

/// The key of a row. A short key is stored inline, so that comparing it follows no pointer.
pub(super) type RowKey = SmallVec<[u8; 23]>;

/// The changed rows of a table: the new value of each, or `None` if it was removed.
pub(super) type Rows = BTreeMap<RowKey, Option<Vec<u8>>>;

/// The last change of each row.
#[derive(Debug, Clone, Default)]
pub(super) struct Changes {
    places: BTreeMap<Place, Rows>,
    bytes: usize,
    came: usize,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Returns the approximate memory use in bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the bytes of all changes received, including those that later changes replaced.
    pub(super) const fn came(&self) -> usize {
        self.came
    }

    pub(super) fn len(&self) -> usize {
        self.places.values().map(BTreeMap::len).sum()
    }

    /// Iterates over the tables, each with its changes in key order.
    pub(super) fn tables(&self) -> impl Iterator<Item = (Place, &Rows)> {
        self.places.iter().map(|(place, rows)| (*place, rows))
    }

    pub(super) fn add(&mut self, space: Space, partition: PartitionId, batch: WriteBatch) {
        for (table, key, value) in batch.changes {
            self.put((space, partition, table), RowKey::from_slice(&key), value);
        }
    }

    pub(super) fn put(&mut self, place: Place, key: RowKey, value: Option<Vec<u8>>) {
        let size = size(&key, value.as_deref());
        (self.bytes, self.came) = (self.bytes + size, self.came + size);
        let key_bytes = key.len();
        let rows = self.places.entry(place).or_default();
        if let Some(replaced) = rows.insert(key, value) {
            self.bytes -= CHANGE_BYTES + key_bytes + replaced.map_or(0, |value| value.len());
        }
    }

    /// Adds later changes.
    pub(super) fn append(&mut self, later: Self) {
        for (place, rows) in later.places {
            for (key, value) in rows {
                self.put(place, key, value);
            }
        }
    }

    /// Discards the change of one row.
    pub(super) fn forget(&mut self, place: Place, key: &[u8]) {
        self.came += size(key, None);
        let rows = self.places.get_mut(&place);
        if let Some(value) = rows.and_then(|rows| rows.remove(key)) {
            self.bytes -= size(key, value.as_deref());
        }
    }

    /// Removes and returns the changes whose new value has at least `bytes` bytes.
    pub(super) fn take_large(&mut self, bytes: usize) -> Self {
        let mut large = Self::default();
        for (place, rows) in &mut self.places {
            rows.retain(|key, value| {
                let is_large = value.as_ref().is_some_and(|value| value.len() >= bytes);
                if is_large {
                    self.bytes -= size(key, value.as_deref());
                    large.put(*place, key.clone(), value.take());
                }
                !is_large
            });
        }
        large
    }

    /// Removes and returns the first changes, until they add up to `bytes` or none are left.
    pub(super) fn take_first(&mut self, bytes: usize) -> Self {
        let mut taken = Self::default();
        while taken.bytes < bytes
            && let Some((place, mut rows)) = self.places.pop_first()
        {
            let end = rows.iter().find(|(key, value)| {
                let is_enough = taken.bytes >= bytes;
                if !is_enough {
                    taken.bytes += size(key, value.as_deref());
                }
                is_enough
            });
            if let Some(end) = end.map(|(key, _)| key.clone()) {
                self.places.insert(place, rows.split_off(&end));
            }
            taken.places.insert(place, rows);
        }
        self.bytes -= taken.bytes;
        taken
    }
}

fn size(key: &[u8], value: Option<&[u8]>) -> usize {
    CHANGE_BYTES + key.len() + value.map_or(0, <[u8]>::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changes of two tables, and what they hold in order.
    fn made() -> (Changes, Vec<(Place, u8)>) {
        let places =
            [Table::Cells, Table::Log].map(|table| (Space::Strings, PartitionId(1), table));
        let mut changes = Changes::default();
        for key in 0..7 {
            let place = places[usize::from(key > 2)];
            changes.put(place, RowKey::from_slice(&[key]), Some(vec![0; 50]));
            changes.put(
                place,
                RowKey::from_slice(&[key]),
                (key != 4).then(|| vec![0; usize::from(key) * 10]),
            );
        }
        let rows = (0..7).map(|key| (places[usize::from(key > 2)], key));
        (changes, rows.collect())
    }

    fn listed(changes: &Changes) -> Vec<(Place, u8)> {
        let tables = changes.tables();
        tables
            .flat_map(|(place, rows)| rows.keys().map(move |key| (place, key[0])))
            .collect()
    }

    #[test]
    fn the_first_changes_are_taken_in_order_and_no_byte_is_forgotten() {
        let (changes, rows) = made();
        let all = changes.bytes();
        for bytes in 0..all + 2 {
            let (mut changes, _) = made();
            let taken = changes.take_first(bytes);
            assert_eq!([listed(&taken), listed(&changes)].concat(), rows);
            assert_eq!(taken.bytes() + changes.bytes(), all, "of {bytes}");
            assert!(taken.bytes() >= bytes.min(all));
            let last = taken.bytes() - taken.bytes().min(CHANGE_BYTES + 100);
            assert!(last <= bytes, "one more than enough");
            assert_eq!(changes.bytes() == 0, changes.is_empty());
        }
    }

    #[test]
    fn what_came_is_counted_although_it_was_replaced() {
        let place = (Space::Strings, PartitionId(1), Table::Cells);
        let mut changes = Changes::default();
        for _ in 0..10 {
            changes.put(place, RowKey::from_slice(&[1]), Some(vec![0; 50]));
        }
        changes.forget(place, &[1]);
        assert_eq!(changes.bytes(), 0);
        assert_eq!(changes.came(), 10 * (CHANGE_BYTES + 51) + CHANGE_BYTES + 1);
    }

    #[test]
    fn large_values_are_taken_out_and_what_is_forgotten_takes_no_room() {
        let (mut changes, rows) = made();
        let large = changes.take_large(50);
        assert_eq!(listed(&large), rows[5..]);
        for (place, key) in &rows {
            changes.forget(*place, &[*key]);
        }
        assert_eq!((changes.bytes(), changes.len()), (0, 0));
    }
}
