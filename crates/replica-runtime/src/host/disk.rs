//! The interface between an actor and its store.

use replica::api::PartitionId;
use replica::storage::{Storage, StorageError};
use std::time::Duration;

use super::Batches;
use crate::disk::{Room, Space, Store, StoreReader};

/// The storage to which a node's [event loop](super::Actor) commits its changes.
///
/// The default implementations of the methods suit a store that syncs every commit and never fills
/// up.
pub trait Disk: Send {
    /// Applies the changes in one transaction, as durably as the store's sync policy says.
    ///
    /// # Errors
    /// Fails if the changes were not applied, or may not have been. The node stops serving.
    fn commit(&mut self, batches: Batches) -> Result<(), StorageError>;

    /// Tells the store that the node has started to serve requests, and has therefore recovered any
    /// data that it had lost. The event loop calls this once.
    fn handle_up(&mut self) {}

    /// Returns whether the next commit may block.
    fn waits(&self) -> bool {
        true
    }

    /// Returns whether there is space for writes.
    fn room(&self) -> Room {
        Room::Enough
    }

    /// Returns how long changes may stay in memory, or `None` if every commit is synced.
    fn interval(&self) -> Option<Duration> {
        None
    }

    /// Commits the changes, and starts to sync everything that was committed.
    ///
    /// # Errors
    /// Fails if this commit or an earlier sync has failed.
    fn sync_soon(&mut self, batches: Batches) -> Result<(), StorageError> {
        self.commit(batches)
    }

    /// Returns a handle for snapshots, verification and metrics, if this is a [`Store`].
    fn reader(&self) -> Option<StoreReader> {
        None
    }

    /// Returns the stored data of a partition of the first keyspace, if the store can have any.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    fn read_partition(
        &self,
        partition: PartitionId,
    ) -> Result<Option<Box<dyn Storage>>, StorageError> {
        let _ = partition;
        Ok(None)
    }

    /// Syncs everything, and records that the node stopped cleanly.
    ///
    /// # Errors
    /// Fails if some changes may not be durable.
    fn close(self: Box<Self>) -> Result<(), StorageError> {
        Ok(())
    }
}

impl Disk for Store {
    fn commit(&mut self, batches: Batches) -> Result<(), StorageError> {
        Self::commit(self, batches)
    }

    fn handle_up(&mut self) {
        self.mark_complete();
    }

    fn waits(&self) -> bool {
        Self::waits(self)
    }

    fn room(&self) -> Room {
        self.has_room()
    }

    fn interval(&self) -> Option<Duration> {
        Self::interval(self)
    }

    fn sync_soon(&mut self, batches: Batches) -> Result<(), StorageError> {
        Self::sync_soon(self, batches)
    }

    fn reader(&self) -> Option<StoreReader> {
        Some(Self::reader(self))
    }

    fn read_partition(
        &self,
        partition: PartitionId,
    ) -> Result<Option<Box<dyn Storage>>, StorageError> {
        Ok(Some(Box::new(self.partition(Space::Strings, partition))))
    }

    fn close(self: Box<Self>) -> Result<(), StorageError> {
        Self::close(*self)
    }
}
