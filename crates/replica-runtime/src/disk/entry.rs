//! The layout of a partition's entries in redb tables.
//!
//! Each table of each partition is a redb table named `space/partition/table`. redb checks its
//! pages only on request, so each value is followed by a checksum of the table name, the key and
//! the value. A read therefore detects an altered or misplaced entry.
//!
//! A partition has three tables in postcard format: its keys and values, its event log, and its
//! metadata. The cluster's layout is one more partition. A set or hash is one row. Once it reaches
//! 1 KiB, a write stores only a delta in the metadata table, which the node merges at start-up.

use redb::TableDefinition;
use replica::api::PartitionId;
use replica::storage::Table;
use twox_hash::XxHash3_64;

use super::space::Space;

/// The size of the checksum that follows each value.
const CHECKSUM_BYTES: usize = 8;

/// A redb table.
pub(super) type Entries<'n> = TableDefinition<'n, &'static [u8], &'static [u8]>;

/// A table that is open for writing.
pub(super) type OpenTable<'t> = redb::Table<'t, &'static [u8], &'static [u8]>;

/// The name suffix of the companion table that holds the remainders of [large
/// values](super::long_values).
const RESTS: &str = "/rests";

/// The contents of a stored entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece<'v> {
    /// The first piece of a split value.
    Head(&'v [u8]),
    /// A whole value, or the remainder of a split value.
    Last(&'v [u8]),
}

/// The name of a table of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableName {
    name: String,
    seed: u64,
}

impl TableName {
    pub(super) fn new(space: Space, partition: PartitionId, table: Table) -> Self {
        let table = match table {
            Table::Cells => "cells",
            Table::Log => "log",
            _ => "meta",
        };
        Self::of(format!("{space}/{}/{table}", partition.0))
    }

    /// Returns the table's partition, or `None` if it belongs to no partition.
    pub(super) fn place(&self) -> Option<(Space, PartitionId)> {
        let (space, rest) = self.name.split_once('/')?;
        let (partition, _) = rest.split_once('/')?;
        let space = Space::ALL
            .into_iter()
            .find(|known| known.as_str() == space)?;
        let partition = PartitionId(partition.parse().ok()?);
        let name = self.name.strip_suffix(RESTS).unwrap_or(&self.name);
        let is_one = |table| Self::new(space, partition, table).name == name;
        Table::ALL
            .into_iter()
            .any(is_one)
            .then_some((space, partition))
    }

    /// Wraps the full name of a table.
    pub(super) fn of(name: impl Into<String>) -> Self {
        let name: String = name.into();
        let seed = XxHash3_64::oneshot(name.as_bytes());
        Self { name, seed }
    }

    /// Returns the name of the companion table for the remainders of large values.
    pub(super) fn of_rests(&self) -> Self {
        Self::of(self.name.clone() + RESTS)
    }

    pub(super) fn is_of_rests(&self) -> bool {
        self.name.ends_with(RESTS)
    }

    pub(super) fn as_str(&self) -> &str {
        &self.name
    }

    pub(super) fn definition(&self) -> Entries<'_> {
        TableDefinition::new(&self.name)
    }

    /// Returns the stored form of a value: the value and its checksum.
    pub(super) fn seal(&self, key: &[u8], value: &[u8]) -> Vec<u8> {
        let mut sealed = Vec::new();
        self.seal_into(key, value, &mut sealed);
        sealed
    }

    /// Replaces the contents of `sealed` with the stored form of a value.
    pub(super) fn seal_into(&self, key: &[u8], value: &[u8], sealed: &mut Vec<u8>) {
        sealed.clear();
        sealed.reserve_exact(value.len() + CHECKSUM_BYTES);
        sealed.extend_from_slice(value);
        sealed.extend_from_slice(&self.checksum(key, value).to_le_bytes());
    }

    /// Returns the stored form of a split value's head. All bits of its checksum are inverted.
    pub(super) fn seal_head(&self, key: &[u8], head: &[u8]) -> Vec<u8> {
        [head, &(!self.checksum(key, head)).to_le_bytes()].concat()
    }

    /// Returns the whole value in a stored entry, or `None` if the checksum does not match.
    pub(super) fn open<'v>(&self, key: &[u8], stored: &'v [u8]) -> Option<&'v [u8]> {
        match self.open_piece(key, stored)? {
            Piece::Last(value) => Some(value),
            Piece::Head(_) => None,
        }
    }

    /// Returns the contents of a stored entry, or `None` if the checksum does not match.
    pub(super) fn open_piece<'v>(&self, key: &[u8], stored: &'v [u8]) -> Option<Piece<'v>> {
        let (bytes, checksum) = stored.split_last_chunk::<CHECKSUM_BYTES>()?;
        match u64::from_le_bytes(*checksum) ^ self.checksum(key, bytes) {
            0 => Some(Piece::Last(bytes)),
            u64::MAX => Some(Piece::Head(bytes)),
            _ => None,
        }
    }

    fn checksum(&self, key: &[u8], value: &[u8]) -> u64 {
        let key = XxHash3_64::oneshot_with_seed(self.seed, key);
        XxHash3_64::oneshot_with_seed(key, value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_which_partition_it_is_a_table_of() {
        for place in [
            (Space::Strings, PartitionId(0)),
            (Space::Types, PartitionId(4095)),
        ] {
            for table in Table::ALL {
                let name = TableName::new(place.0, place.1, table);
                assert_eq!([name.place(), name.of_rests().place()], [Some(place); 2]);
            }
        }
        for name in [
            "store",
            "",
            "strings/1",
            "strings/01/log",
            "strings/+1/log",
            "more/1/log",
            "types/1/logs",
        ] {
            assert_eq!(TableName::of(name).place(), None, "{name}");
        }
    }

    #[test]
    fn an_entry_opens_only_under_its_table_and_key_and_unaltered() {
        let name = TableName::new(Space::Strings, PartitionId(3), Table::Cells);
        assert_eq!(name.as_str(), "strings/3/cells");
        for (key, value) in [("", ""), ("key", ""), ("", "value"), ("key", "value")] {
            let key = key.as_bytes();
            let value = value.as_bytes();
            let stored = name.seal(key, value);
            assert_eq!(name.open(key, &stored), Some(value));
            assert_eq!(name.open(b"another", &stored), None);
            let other = TableName::new(Space::Types, PartitionId(3), Table::Cells);
            assert_eq!(other.open(key, &stored), None);
            for bit in 0..stored.len() * 8 {
                let mut altered = stored.clone();
                altered[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(name.open(key, &altered), None, "bit {bit}");
            }
            assert_eq!(name.open(key, &stored[1..]), None);
        }
    }
}
