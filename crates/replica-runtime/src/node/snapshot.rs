//! Backing up a running node.

use replica::StorageError;
use std::path::PathBuf;
use std::sync::Arc;

use super::{Error, Node};
use crate::disk::SnapshotReport;
use crate::host::Signal;
use crate::value::Value;

/// The reason why a node could not take a snapshot. The node's data is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The node is not running.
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
    /// A snapshot of each node is a backup of every write that was acknowledged before the first
    /// one began. To restore the cluster:
    ///
    /// 1. Create each node's data directory with [`restore_snapshot`](crate::disk::restore_snapshot).
    /// 2. Start all nodes with their usual settings.
    /// 3. Call [`accept_data_loss`](Self::accept_data_loss) on each, which gives up the later writes.
    ///
    /// # Errors
    /// Fails if the node is not running or has no data directory, if `path` exists, or if the copy
    /// fails. No partial snapshot is left at `path`.
    #[doc(alias = "backup")]
    pub async fn snapshot(
        &self,
        path: impl Into<PathBuf>,
    ) -> Result<SnapshotReport, SnapshotError> {
        let (path, engine) = (path.into(), &self.engine);
        let turn = Arc::clone(&engine.snapshots).lock_owned().await;
        self.signal(Signal::Save).await?;
        let store = engine.host.store().ok_or(SnapshotError::NoDirectory)?;
        let value_type = engine.service.identity().value_type;
        let copy = engine.runtime.spawn_blocking(move || {
            let _turn = turn;
            store.snapshot_of(value_type, &path)
        });
        Ok(copy.await.map_err(|_| Error::Stopped)??)
    }
}
