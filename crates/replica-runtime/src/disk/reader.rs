//! Read access to a store from other threads.

use replica::storage::StorageError;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::create;
use super::engine::Engine;
use super::metrics::StoreMetrics;
use super::reserve::Room;
use super::snapshot::SnapshotReport;

/// A handle that reads a store while another thread writes to it.
///
/// Each call sees the store as it was when the call began. Concurrent writes take additional space
/// in the file until the call ends.
#[derive(Clone)]
pub struct StoreReader {
    pub(super) engine: Arc<Engine>,
}

impl StoreReader {
    /// Checks the whole store for corruption, like [`Store::verify`](super::Store::verify).
    ///
    /// # Errors
    /// Fails if an entry is corrupt or cannot be read.
    pub fn verify(&self) -> Result<(), StorageError> {
        self.engine.verify()
    }

    /// Returns the counts of the store's commits.
    pub fn metrics(&self) -> StoreMetrics {
        self.engine.metrics().clone()
    }

    /// Returns a counter that grows while the store, or a snapshot of it, makes progress.
    pub(crate) fn operations(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.engine.database.operations)
    }

    /// Counts partitions that were lost from a corrupt predecessor of this store.
    pub(crate) fn count_lost(&self, partitions: u64) {
        self.engine.metrics().partitions_lost += partitions;
    }

    /// Returns the free bytes on the store's file system, or `None` if they cannot be determined.
    pub fn free_bytes(&self) -> Option<u64> {
        fs4::available_space(create::directory(&self.engine.path)).ok()
    }

    /// Checks the free disk space, like [`Store::has_room`](super::Store::has_room).
    pub fn has_room(&self) -> Room {
        self.engine.has_room()
    }

    /// Returns the size of the store's file in bytes.
    ///
    /// # Errors
    /// Fails if the file's metadata cannot be read.
    pub fn file_bytes(&self) -> io::Result<u64> {
        let path = &self.engine.path;
        let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", path.display()));
        Ok(std::fs::metadata(path).map_err(named)?.len())
    }

    /// Copies the store to a new directory, like [`Store::snapshot`](super::Store::snapshot).
    ///
    /// # Errors
    /// Fails if the store cannot be read or the copy cannot be written. Nothing is then left at
    /// `to`.
    pub fn snapshot(&self, to: &Path) -> Result<SnapshotReport, StorageError> {
        self.engine.snapshot(to, None)
    }

    /// Takes a [snapshot](Self::snapshot) that records the value type of a [`Node`](crate::Node).
    pub(crate) fn snapshot_of(
        &self,
        value_type: String,
        to: &Path,
    ) -> Result<SnapshotReport, StorageError> {
        self.engine.snapshot(to, Some(value_type))
    }
}

impl fmt::Debug for StoreReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreReader")
            .field("path", &self.engine.path)
            .finish_non_exhaustive()
    }
}
