//! Backing up a running node.

use replica::storage::StorageError;
use std::path::PathBuf;
use std::sync::Arc;

use super::{Error, Node, Value};
use crate::disk::SnapshotReport;
use crate::host::Signal;

/// The reason why a node could not take a snapshot. The node's data is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The node is not running, or its disk does not respond.
    #[error(transparent)]
    Node(#[from] Error),
    /// The node keeps its data in memory or in a custom storage.
    #[error("only a node with a data directory can take a snapshot; see `Builder::data_dir`")]
    NoDirectory,
    /// The path exists, the store cannot be read, or the copy cannot be written.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl<V: Value> Node<V> {
    /// Copies this node's data to the new directory `path`, while the node serves requests.
    ///
    /// To back up the cluster, take a snapshot of each node. Together, the snapshots hold every
    /// write that was acknowledged before the first snapshot began. To restore the cluster:
    ///
    /// 1. Create each node's data directory with [`restore_snapshot`](crate::disk::restore_snapshot).
    /// 2. Start all nodes with their usual settings.
    /// 3. Call [`accept_data_loss`](Self::accept_data_loss) on each node, to accept the loss of the
    ///    writes that the snapshots lack.
    ///
    /// # Errors
    /// Fails if the node is not running or has no data directory, if `path` exists, or if the copy
    /// fails. No partial snapshot is left at `path`. Also fails if the disk does not respond. In
    /// that case the copy may still complete in the background. [`shutdown`](Self::shutdown) waits
    /// for every copy in progress, including such a one.
    #[doc(alias = "backup")]
    pub async fn snapshot(
        &self,
        path: impl Into<PathBuf>,
    ) -> Result<SnapshotReport, SnapshotError> {
        let path = path.into();
        tokio::select! {
            copied = self.copy_store(path) => copied,
            error = self.engine.stalled() => Err(error.into()),
        }
    }

    async fn copy_store(&self, path: PathBuf) -> Result<SnapshotReport, SnapshotError> {
        let engine = &self.engine;
        self.signal(Signal::Save).await?;
        engine.host.store().ok_or(SnapshotError::NoDirectory)?;
        let host = Arc::clone(&engine.host);
        let snapshots = Arc::clone(&engine.snapshots);
        let value_type = engine.service.identity().value_type;
        let copy = engine.runtime.spawn_blocking(move || {
            let _turn = snapshots.blocking_lock();
            let store = host.store().ok_or(Error::Stopped)?;
            Ok(store.snapshot_of(value_type, &path)?)
        });
        copy.await.map_err(|_| Error::Stopped)?
    }
}
