//! Row changes: their encoding, and an index that sorts them.
//!
//! Encoded changes are a sequence of *parts*. A part is a [`Header`] and its rows, each a key and a
//! [`Fate`], in postcard format. A later row replaces an earlier one with the same key.

use replica::api::PartitionId;
use replica::storage::{Table, WriteBatch};
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;

use super::space::Space;

/// A table of a partition.
pub(super) type Place = (Space, PartitionId, Table);

/// The key of a row, and its new value or `None` if the row was removed.
pub(super) type Change<'c> = (&'c [u8], Option<&'c [u8]>);

/// Encoded changes, in the order in which they were made.
#[derive(Debug, Default)]
pub(super) struct Encoded {
    pub(super) bytes: Vec<u8>,
    /// The number of rows.
    pub(super) rows: usize,
}

/// The last change of each row, by table and in key order.
#[derive(Debug, Default)]
pub(super) struct Changes {
    bytes: Vec<u8>,
    tables: BTreeMap<Place, Vec<Row>>,
}

const PREFIX_BYTES: usize = 23;

/// The position of a row in the encoded changes.
#[derive(Debug, Clone, Copy)]
struct Row {
    /// The first [`PREFIX_BYTES`] of the key, padded with zeros. The last byte is the key's length, up
    /// to one more than that. Prefixes sort like keys, and only long keys need a look at the row.
    prefix: [u64; 3],
    at: usize,
}

/// The start of a part.
#[derive(Serialize, Deserialize)]
struct Header {
    space: Space,
    partition: PartitionId,
    /// The table's index in [`Table::ALL`].
    table: u8,
    rows: usize,
}

/// The change to one row.
#[derive(Serialize, Deserialize)]
enum Fate<'c> {
    Removed,
    #[serde(borrow)]
    Put(Raw<'c>),
    /// The table already has the new value. Only journals of version 0.1.0 have such rows.
    InTable,
}

/// Bytes that serialise as a whole, and not one by one.
#[derive(Deserialize)]
struct Raw<'c>(&'c [u8]);

impl Encoded {
    pub(super) const fn is_empty(&self) -> bool {
        self.rows == 0
    }

    pub(super) fn add(&mut self, space: Space, partition: PartitionId, batch: &WriteBatch) {
        for rows in batch.changes.chunk_by(|a, b| a.0 == b.0) {
            let table = Table::ALL.iter().position(|table| *table == rows[0].0);
            self.push(&Header {
                space,
                partition,
                table: table.expect("one of all tables") as u8,
                rows: rows.len(),
            });
            for (_, key, value) in rows {
                let fate = value
                    .as_deref()
                    .map_or(Fate::Removed, |it| Fate::Put(Raw(it)));
                self.push(&(Raw(key), fate));
            }
        }
        self.rows += batch.changes.len();
    }

    fn push(&mut self, value: &impl Serialize) {
        postcard::to_io(value, &mut self.bytes).expect("it serialises into memory without fail");
    }
}

impl Changes {
    /// Indexes encoded changes, or returns `None` if they are malformed.
    pub(super) fn new(bytes: Vec<u8>) -> Option<Self> {
        let mut tables = BTreeMap::<Place, Vec<Row>>::new();
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let (header, after) = postcard::take_from_bytes::<Header>(rest).ok()?;
            rest = after;
            let table = *Table::ALL.get(usize::from(header.table))?;
            let rows = tables.entry((header.space, header.partition, table));
            let rows = rows.or_default();
            for _ in 0..header.rows {
                let ((Raw(key), _), after) =
                    postcard::take_from_bytes::<(_, Fate<'_>)>(rest).ok()?;
                rows.push(Row {
                    prefix: prefix(key),
                    at: bytes.len() - rest.len(),
                });
                rest = after;
            }
        }
        for rows in tables.values_mut() {
            keep_last(rows, &bytes);
        }
        Some(Self { bytes, tables })
    }

    /// Returns the number of changed rows.
    pub(super) fn len(&self) -> usize {
        self.tables.values().map(Vec::len).sum()
    }

    /// Iterates over the tables, each with its changes in key order.
    pub(super) fn tables(&self) -> impl Iterator<Item = (Place, impl Iterator<Item = Change<'_>>)> {
        self.tables.iter().map(|(place, rows)| {
            let changes = rows.iter().filter_map(|row| match row.decode(&self.bytes) {
                (key, Fate::Removed) => Some((key, None)),
                (key, Fate::Put(value)) => Some((key, Some(value.0))),
                (_, Fate::InTable) => None,
            });
            (*place, changes)
        })
    }
}

impl From<Encoded> for Changes {
    fn from(encoded: Encoded) -> Self {
        Self::new(encoded.bytes).expect("changes that were just encoded")
    }
}

impl Row {
    /// Returns whether the key is longer than its prefix.
    fn is_long(self) -> bool {
        usize::from(self.prefix[2] as u8) > PREFIX_BYTES
    }

    fn decode(self, bytes: &[u8]) -> (&[u8], Fate<'_>) {
        let row = postcard::from_bytes::<(Raw<'_>, _)>(&bytes[self.at..]);
        let (key, fate) = row.expect("an indexed row was decoded before");
        (key.0, fate)
    }
}

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

fn prefix(key: &[u8]) -> [u64; 3] {
    let mut padded = [0; PREFIX_BYTES + 1];
    let length = key.len().min(PREFIX_BYTES);
    padded[..length].copy_from_slice(&key[..length]);
    padded[PREFIX_BYTES] = key.len().min(PREFIX_BYTES + 1) as u8;
    std::array::from_fn(|at| u64::from_be_bytes(padded.as_chunks().0[at]))
}

/// Sorts rows by key, and keeps the last row of each key.
fn keep_last(rows: &mut Vec<Row>, bytes: &[u8]) {
    let wide = |high: u64, low: u64| u128::from(high) << 64 | u128::from(low);
    rows.sort_unstable_by_key(
        |&Row {
             prefix: [a, b, c],
             at,
         }| (wide(a, b), wide(c, !(at as u64))),
    );
    let key = |row: &Row| row.decode(bytes).0;
    for alike in rows.chunk_by_mut(|a, b| a.prefix == b.prefix) {
        if alike[0].is_long() {
            alike.sort_unstable_by_key(|row| (key(row), !row.at));
        }
    }
    rows.dedup_by(|a, b| a.prefix == b.prefix && (!a.is_long() || key(a) == key(b)));
    rows.shrink_to_fit();
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The keys have common prefixes and trailing zeros, which the padding must not confuse.
        #[test]
        fn index_has_the_last_change_of_each_row_in_key_order(
            rows in prop::collection::vec((0..2_u32, 0..3_usize, 0..28_usize, 0..2_u8, any::<Option<u8>>()), 0..200),
        ) {
            let mut encoded = Encoded::default();
            let mut expected = BTreeMap::new();
            for group in rows.chunk_by(|a, b| a.0 == b.0) {
                let mut batch = WriteBatch::default();
                let partition = PartitionId(group[0].0);
                for &(_, table, zeros, last, value) in group {
                    let key = [vec![0; zeros], vec![last]].concat();
                    let table = Table::ALL[table];
                    let value = value.map(|byte| vec![byte]);
                    expected.insert(((Space::Types, partition, table), key.clone()), value.clone());
                    batch.changes.push((table, key, value));
                }
                encoded.add(Space::Types, partition, &batch);
            }
            let changes = Changes::from(encoded);
            let mut found = Vec::new();
            for (place, rows) in changes.tables() {
                found.extend(rows.map(|(key, value)| ((place, key.to_vec()), value.map(<[u8]>::to_vec))));
            }
            prop_assert_eq!(found, Vec::from_iter(expected));
        }

        #[test]
        fn arbitrary_bytes_are_indexed_or_refused(bytes in prop::collection::vec(0..4_u8, 0..40)) {
            let length = bytes.len();
            if let Some(changes) = Changes::new(bytes) {
                prop_assert!(changes.tables().flat_map(|(_, rows)| rows).count() <= length / 2);
            }
        }
    }
}
