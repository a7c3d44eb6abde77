//! One store for several event loops, each of which has a single partition.

use replica::api::PartitionId;
use replica::storage::{Storage, StorageError};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use super::{Batches, Disk};
use crate::disk::{Room, StoreReader};
use crate::system::{blocking, lock};

struct Shared {
    disk: Mutex<Box<dyn Disk>>,
    /// The error of the first commit that failed. No later commit may reach the store.
    failure: OnceLock<StorageError>,
    interval: Option<Duration>,
    /// Whether a commit can block at all.
    is_durable: bool,
}

/// A handle to a shared store, which commits all its changes to one partition. The last handle
/// closes the store.
pub(crate) struct SharedDisk {
    shared: Arc<Shared>,
    partition: PartitionId,
}

/// A source of further handles to a shared store, for as long as one handle exists.
pub(crate) struct DiskShares(Weak<Shared>);

impl SharedDisk {
    /// Returns the handle for partition 0, and the source of the other handles.
    pub(crate) fn new(disk: Box<dyn Disk>, is_durable: bool) -> (Self, DiskShares) {
        let shared = Arc::new(Shared {
            interval: disk.interval(),
            disk: Mutex::new(disk),
            failure: OnceLock::new(),
            is_durable,
        });
        let shares = DiskShares(Arc::downgrade(&shared));
        let partition = PartitionId(0);
        (Self { shared, partition }, shares)
    }

    /// Returns the stored data of this handle's partition. This may block.
    pub(crate) fn read(&self) -> Result<Option<Box<dyn Storage>>, StorageError> {
        self.lock().read_partition(self.partition)
    }

    /// Locks the store. Another handle may hold the lock for as long as the disk takes.
    fn lock(&self) -> MutexGuard<'_, Box<dyn Disk>> {
        let disk = &self.shared.disk;
        disk.try_lock().unwrap_or_else(|_| blocking(|| lock(disk)))
    }

    fn write(
        &self,
        mut batches: Batches,
        write: impl FnOnce(&mut dyn Disk, Batches) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        for (_, partition, _) in &mut batches {
            *partition = self.partition;
        }
        let mut disk = self.lock();
        let failure = &self.shared.failure;
        failure.get().cloned().map_or(Ok(()), Err)?;
        write(&mut **disk, batches).map_err(|error| failure.get_or_init(|| error).clone())
    }
}

impl DiskShares {
    pub(crate) fn share(&self, partition: PartitionId) -> Option<SharedDisk> {
        let shared = self.0.upgrade()?;
        Some(SharedDisk { shared, partition })
    }
}

impl Disk for SharedDisk {
    fn commit(&mut self, batches: Batches) -> Result<(), StorageError> {
        self.write(batches, |disk, batches| disk.commit(batches))
    }

    fn handle_up(&mut self) {
        self.lock().handle_up();
    }

    fn waits(&self) -> bool {
        // Another handle may be waiting for the disk.
        self.shared.is_durable
            && self
                .shared
                .disk
                .try_lock()
                .map_or(true, |disk| disk.waits())
    }

    fn room(&self) -> Room {
        self.lock().room()
    }

    fn interval(&self) -> Option<Duration> {
        self.shared.interval
    }

    fn sync_soon(&mut self, batches: Batches) -> Result<(), StorageError> {
        self.write(batches, |disk, batches| disk.sync_soon(batches))
    }

    fn reader(&self) -> Option<StoreReader> {
        self.lock().reader()
    }

    fn close(self: Box<Self>) -> Result<(), StorageError> {
        let last = Arc::into_inner(self.shared).and_then(|it| it.disk.into_inner().ok());
        last.map_or(Ok(()), Disk::close)
    }
}
