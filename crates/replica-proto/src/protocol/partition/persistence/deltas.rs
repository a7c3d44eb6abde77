//! The stored deltas of large values, and their merge into the stored cells.
//!
//! Each change is one row until the rows outweigh the value. The bytes per write are thus constant
//! on average, and a value takes up to twice its size on disk.

use bytes::Bytes;
use crdt::Lattice as _;
use crdt::causal::{CausalContext, Cell};
use std::collections::BTreeMap;

use crate::storage::StorageError;

/// The prefix of a delta's key in [`Table::Meta`](crate::storage::Table::Meta). The delta's number
/// follows, in big-endian order.
const DELTA: &[u8] = b"delta ";

/// The deltas that were read from storage.
#[derive(Default)]
pub(super) struct StoredDeltas<C> {
    /// The deltas of each key whose cell has not been read yet, in the order of their numbers.
    pending: BTreeMap<Bytes, Vec<(C, CausalContext)>>,
    numbers: BTreeMap<Bytes, Vec<u64>>,
}

impl<C: Cell> StoredDeltas<C> {
    /// Adds a row: a key, the events that the change added, and all events that it touched.
    pub(super) fn push(&mut self, number: u64, (key, cell, claim): (Bytes, C, CausalContext)) {
        self.numbers.entry(key.clone()).or_default().push(number);
        self.pending.entry(key).or_default().push((cell, claim));
    }

    /// Merges the deltas of `key` into its stored cell.
    pub(super) fn apply(&mut self, key: &[u8], mut cell: C) -> Result<C, StorageError> {
        let Some(deltas) = self.pending.remove(key) else {
            return Ok(cell);
        };
        let invalid = |error| StorageError::new("reading the stored deltas", error);
        cell.validate().map_err(invalid)?;
        let mut known: CausalContext = cell.dot_ranges().collect();
        for (delta, claim) in deltas {
            delta.validate().map_err(invalid)?;
            cell.join(&known, &delta, &claim);
            known.join(&claim);
        }
        Ok(cell)
    }

    /// Returns the numbers of each key's deltas. Fails if a delta belongs to no cell.
    pub(super) fn into_rows(self) -> Result<BTreeMap<Bytes, Vec<u64>>, StorageError> {
        match self.pending.len() {
            0 => Ok(self.numbers),
            keys => Err(StorageError::new(
                "reading the stored deltas",
                format!("{keys} keys have deltas but no stored value"),
            )),
        }
    }
}

pub(super) fn row_key(number: u64) -> Vec<u8> {
    [DELTA, &number.to_be_bytes()].concat()
}

pub(super) fn number_of(row_key: &[u8]) -> Option<u64> {
    let number = row_key.strip_prefix(DELTA)?.try_into().ok()?;
    Some(u64::from_be_bytes(number))
}
