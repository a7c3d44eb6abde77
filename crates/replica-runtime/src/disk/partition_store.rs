//! One partition of a store, as a [`Storage`].

use replica::api::PartitionId;
use replica::storage::{Storage, StorageError, Table, Visitor, WriteBatch};
use std::sync::Arc;

use super::engine::Engine;
use super::entry::TableName;
use super::space::Space;

/// The tables of one partition of a [`Store`](super::Store), from which a node can be restored.
///
/// Under [`SyncPolicy::Always`](super::SyncPolicy::Always), it satisfies every rule of [`Storage`].
/// Under the other policies, it satisfies every rule except durability: a crash can lose recent
/// commits. To commit to many partitions at once, use [`Store::commit`](super::Store::commit).
pub struct PartitionStore {
    pub(super) engine: Arc<Engine>,
    pub(super) space: Space,
    pub(super) partition: PartitionId,
}

impl Storage for PartitionStore {
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError> {
        self.engine
            .commit([(self.space, self.partition, batch.clone())])
    }

    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError> {
        let name = TableName::new(self.space, self.partition, table);
        self.engine.read(|view| view.scan(&name, visit))
    }
}

impl std::fmt::Debug for PartitionStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PartitionStore")
            .field("space", &self.space)
            .field("partition", &self.partition)
            .finish_non_exhaustive()
    }
}
