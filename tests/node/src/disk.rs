//! A storage backend whose commits can be slowed down while the node runs.

use replica_runtime::replica::storage::{
    MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch,
};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The duration of a commit, in milliseconds.
pub(crate) static COMMIT_MS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Default)]
pub(crate) struct AdjustableDisk(MemoryStorage);

impl Storage for AdjustableDisk {
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError> {
        let start = Instant::now();
        while start.elapsed() < Duration::from_millis(COMMIT_MS.load(Relaxed)) {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.0.commit(batch)
    }

    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError> {
        self.0.scan(table, visit)
    }
}
