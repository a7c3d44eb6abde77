//! Backing up a running node.

use replica::storage::StorageError;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use tokio::sync::oneshot;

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
    /// 3. Call [`accept_data_loss`](Self::accept_data_loss) on each node, starting with the newest
    ///    snapshot, to accept the loss of the writes that the snapshots lack.
    ///
    /// # Errors
    /// Fails if the node is not running or has no data directory, if `path` exists, or if the copy
    /// fails. No partial snapshot is left at `path`. Also fails if the disk does not respond. In
    /// that case the copy may still complete in the background. [`shutdown`](Self::shutdown) waits
    /// for every copy in progress, including such a one, unless the copy hangs.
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
        engine.mailbox()?;
        for control in engine.host.controls() {
            control
                .apply(Signal::Save)
                .await
                .then_some(())
                .ok_or(Error::Stopped)?;
        }
        let home = engine.host.home().ok_or(Error::Stopped)?;
        let store = engine.host.store().ok_or(SnapshotError::NoDirectory)?;
        let snapshots = Arc::clone(&engine.snapshots);
        let value_type = engine.collections.identity.value_type.clone();
        let (done, copied) = oneshot::channel();
        let copy = move || {
            let turn = snapshots.blocking_lock();
            let _cancelled = done.send(store.snapshot_of(value_type, &path));
            // The last reader writes to the store as it closes, so the directory is unlocked last.
            drop((store, turn, home));
        };
        // A runtime cannot be dropped while one of its own threads hangs.
        let thread = thread::Builder::new().name("snapshot".into()).spawn(copy);
        thread.map_err(|error| StorageError::new("starting a thread", error))?;
        Ok(copied.await.map_err(|_| Error::Stopped)??)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LastWriterWins;
    use crate::disk::{NodeDir, NodeDirError};
    use replica::NodeId;
    use std::net::TcpListener;
    use std::path::Path;
    use std::time::{Duration, Instant};
    use tokio::time::{sleep, timeout};

    /// Only a hang takes this long.
    const LIMIT: Duration = Duration::from_secs(90);

    const PAUSE: Duration = Duration::from_millis(10);

    fn is_locked(directory: &Path) -> bool {
        let opened = NodeDir::open(directory, NodeId(1));
        matches!(opened, Err(NodeDirError::InUse { .. }))
    }

    async fn start(directory: &Path) -> Node<LastWriterWins<u32>> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let builder = Node::builder(1).listener(listener).data_dir(directory);
        let node = builder.start().await.expect("it starts");
        node.ready().await.expect("it serves");
        node
    }

    /// Starts a snapshot that hangs until the returned guard is dropped.
    async fn hung_snapshot<V: Value>(node: &Node<V>, path: PathBuf) -> impl Drop + use<V> {
        let snapshots = &node.engine.snapshots;
        let turn = Arc::clone(snapshots).lock_owned().await;
        let users = Arc::strong_count(snapshots);
        let copier = node.clone();
        tokio::spawn(async move { copier.snapshot(path).await });
        while Arc::strong_count(snapshots) == users {
            sleep(PAUSE).await;
        }
        turn
    }

    #[tokio::test]
    async fn shutdown_returns_while_a_snapshot_hangs_and_the_lock_stays_until_it_ends() {
        let root = tempfile::tempdir().expect("a directory");
        let [data, copy] = ["data", "copy"].map(|name| root.path().join(name));
        let node = start(&data).await;
        let hang = hung_snapshot(&node, copy.clone()).await;
        let ended = timeout(LIMIT, node.shutdown()).await.expect("it returns");
        ended.expect("a node without peers has nothing to hand over");
        assert!(is_locked(&data));
        drop(hang);
        let unlocked = async {
            while is_locked(&data) {
                sleep(PAUSE).await;
            }
        };
        timeout(LIMIT, unlocked).await.expect("it is unlocked");
        assert!(copy.join("snapshot.json").exists());
    }

    #[tokio::test]
    async fn shutdown_waits_beyond_its_limit_while_the_store_makes_progress() {
        let root = tempfile::tempdir().expect("a directory");
        let data = root.path().join("data");
        let node = start(&data).await;
        let store = node.engine.host.store().expect("it has a directory");
        let hang = hung_snapshot(&node, root.path().join("copy")).await;
        let earlier = root.path().join("earlier");
        let slow_work = thread::spawn(move || {
            let started = Instant::now();
            while started.elapsed() < Duration::from_secs(7) {
                store.snapshot(&earlier).expect("copied");
                std::fs::remove_dir_all(&earlier).expect("removed");
                thread::sleep(20 * PAUSE);
            }
            drop((store, hang));
        });
        let ended = timeout(LIMIT, node.shutdown()).await.expect("it returns");
        ended.expect("a node without peers has nothing to hand over");
        assert!(!is_locked(&data));
        slow_work.join().expect("no panic");
    }
}
