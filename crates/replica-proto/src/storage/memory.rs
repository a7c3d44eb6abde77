//! Storage in memory.

use std::collections::BTreeMap;

use super::{Storage, StorageError, Table, Visitor, WriteBatch};

/// The values by table and key.
pub type Entries = BTreeMap<(Table, Vec<u8>), Vec<u8>>;

/// An in-memory [`Storage`] for tests and simulations. Committed data lasts until the
/// `MemoryStorage` is dropped.
#[derive(Debug, Clone, Default)]
pub struct MemoryStorage {
    entries: Entries,
}

impl Storage for MemoryStorage {
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError> {
        apply(&mut self.entries, batch);
        Ok(())
    }

    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError> {
        let entries = self.entries.range((table, Vec::new())..);
        for ((_, key), value) in entries.take_while(|((t, _), _)| *t == table) {
            visit(key, value)?;
        }
        Ok(())
    }
}

/// Applies the changes of `batch` in order.
pub fn apply(entries: &mut Entries, batch: &WriteBatch) {
    for (table, key, value) in &batch.changes {
        match value {
            Some(value) => entries.insert((*table, key.clone()), value.clone()),
            None => entries.remove(&(*table, key.clone())),
        };
    }
}
