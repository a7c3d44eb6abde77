//! Creates a data directory from a snapshot.

use redb::Database;
use replica::api::PartitionId;
use replica::{Config, NodeId};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::create::{create_directory, create_file, holds_only, rename};
use super::database::guarded_open;
use super::error::{AtPath as _, StoreError};
use super::node_dir::{self, LOCK, MANIFEST, NodeDirError, STORE};
use super::options::{StoreOptions, StoreOwner};
use super::record::note_life;
use super::snapshot::{ManifestFile, SnapshotManifest, copy_bytes, read_manifest_file};
use super::state::{Life, Standing};
use super::store::Store;

/// The name of the store in a data directory until the copy is complete.
const PARTIAL: &str = "store.partial";

/// An error from restoring a snapshot. The snapshot is unchanged, and the restore can be retried
/// with the same target.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The target exists and is not an empty directory.
    #[error("{path} is not an empty directory; restore the snapshot into a new or empty directory")]
    NotEmpty {
        /// The target.
        path: PathBuf,
    },
    /// The target node holds different keys than the node from which the snapshot was taken.
    #[error(
        "the snapshot has only the keys of {made_of}, but {meant_for} stores different keys; \
         restore that node's own snapshot, or start it without a snapshot"
    )]
    OtherKeys {
        /// The node from which the snapshot was taken.
        made_of: NodeId,
        /// The target node.
        meant_for: NodeId,
    },
    /// The target node is not a member of the snapshot's cluster.
    #[error("there is no {meant_for}: the snapshot's cluster has nodes 1 to {nodes}")]
    NoSuchNode {
        /// The target node.
        meant_for: NodeId,
        /// The number of nodes in the cluster.
        nodes: u32,
    },
    /// The snapshot is invalid or cannot be copied.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The data directory cannot be written.
    #[error(transparent)]
    NodeDir(#[from] NodeDirError),
}

/// Restores a snapshot into a new data directory.
///
/// By default, the new directory belongs to the node from which the snapshot was taken. Pass
/// `owner` to restore it for another node, or for a node of a new cluster. The store file is copied
/// under a temporary name and renamed once it is complete. The directory's manifest is written
/// last.
///
/// The snapshot's data and its cluster layout may both be out of date. The node gets the current
/// layout from its peers. It starts a new incarnation, because its previous incarnation may have
/// sent peers writes that the snapshot lacks. The snapshot shortens recovery, and the other nodes
/// supply the rest:
///
/// - **Enough other nodes are running.** The restored node catches up and then serves. No write is
///   lost and no deleted key reappears, however old the snapshot is.
/// - **Only restored nodes are left.** They wait, because none of them knows which writes were
///   acknowledged. An operator must tell the nodes to accept the possible loss of such writes, one
///   node at a time, starting with the node that has the newest snapshot. The cluster then holds
///   the data of all snapshots, except values that any snapshot records as deleted or overwritten.
///   Writes made after the snapshots are lost. A write that `W` replicas acknowledged survives if
///   `K - W + 1` of its key's `K` replicas began their snapshots after the acknowledgement.
/// - **The nodes form a new cluster.** This works like the previous case, but the new cluster ID
///   makes the nodes reject members of the old cluster. If every node holds every key, one snapshot
///   can be restored for all nodes. The new cluster has the members of the snapshots' layout.
///
/// # Errors
/// Fails if `data_dir` is not empty, if the snapshot is corrupt or lacks keys that the restored
/// node must hold, or if an I/O operation fails.
pub fn restore_snapshot(
    snapshot: &Path,
    data_dir: &Path,
    owner: Option<StoreOwner>,
) -> Result<SnapshotManifest, RestoreError> {
    check_empty(data_dir)?;
    let ManifestFile {
        manifest,
        value_type,
    } = read_manifest_file(snapshot)?;
    let owner = owner.unwrap_or(manifest.owner);
    let is_new = !data_dir.exists();
    create_directory(data_dir).at(data_dir)?;
    let _lock = node_dir::lock(data_dir)?;
    // The previous holder of the lock may have filled the directory.
    check_empty(data_dir)?;
    // Stage the copy inside the directory, which may be a mount point and cannot be replaced.
    let partial = data_dir.join(PARTIAL);
    let store = data_dir.join(STORE);
    let restored = copy_store(&partial, snapshot, &manifest, owner).and_then(|()| {
        rename(&partial, &store).at(&store)?;
        Ok(node_dir::write_restored(
            data_dir,
            owner,
            manifest.terms,
            value_type,
        )?)
    });
    if restored.is_err() {
        // Files that cannot be removed are harmless. The manifest exists if only the directory sync
        // failed.
        let _left = [data_dir.join(MANIFEST), partial, store].map(fs::remove_file);
        if is_new {
            let _left =
                fs::remove_file(data_dir.join(LOCK)).and_then(|()| fs::remove_dir(data_dir));
        }
    }
    restored.map(|()| manifest)
}

/// Copies the store of a snapshot, checks the copy, and assigns it to its owner.
fn copy_store(
    to: &Path,
    snapshot: &Path,
    manifest: &SnapshotManifest,
    owner: StoreOwner,
) -> Result<(), RestoreError> {
    let from = snapshot.join(super::snapshot::STORE);
    let mut source = File::open(&from).at(&from)?;
    let copied = create_file(to).and_then(|mut target| {
        let copied = copy_bytes(&mut source, &mut target)?;
        target.sync_all()?;
        Ok(copied)
    });
    let (bytes, checksum) = copied.map_err(|e| {
        // Either file may be at fault.
        let cause = format!("cannot copy from {}: {e}", from.display());
        StoreError::io(to, io::Error::new(e.kind(), cause))
    })?;
    if (bytes, &checksum) != (manifest.bytes, &manifest.checksum) {
        let cause = format!(
            "found {bytes} bytes with checksum {checksum}, but expected {} bytes with checksum {}",
            manifest.bytes, manifest.checksum
        );
        return Err(StoreError::damaged(&from, cause).into());
    }
    let store = Store::open(to, StoreOptions::new(manifest.owner))?;
    if !matches!(store.standing(), Standing::HeadStart(_)) {
        return Err(
            StoreError::damaged(&from, "the file is a node's live store, not a snapshot").into(),
        );
    }
    check_fits(&store, &from, manifest, owner.node)?;
    drop(store);
    if owner != manifest.owner {
        give_to(to, owner)?;
    }
    Ok(())
}

/// Changes the owner recorded in a copied store.
fn give_to(path: &Path, owner: StoreOwner) -> Result<(), StoreError> {
    guarded_open(path, || {
        let database = Database::open(path).at(path)?;
        note_life(&database, owner, Life::Snapshot).map_err(|e| StoreError::engine(path, e))
    })
}

/// Checks that `store`, the copy of the snapshot at `path`, has all keys of a node.
fn check_fits(
    store: &Store,
    path: &Path,
    manifest: &SnapshotManifest,
    meant_for: NodeId,
) -> Result<(), RestoreError> {
    let made_of = manifest.owner.node;
    // Only gossip nodes have IDs above `MAX_NODES`, and each of them has all keys.
    let may_differ = meant_for != made_of && made_of.0 <= replica::api::MAX_NODES;
    let Some(terms) = manifest.terms.filter(|_| may_differ) else {
        return Ok(());
    };
    let mut config = Config::new(made_of, terms.nodes);
    terms.configure(&mut config);
    let layout = store.layout(&config);
    let layout = layout.map_err(|error| StoreError::damaged(path, error))?;
    if layout.version() == 0 && layout.member(meant_for).is_none() {
        return Err(RestoreError::NoSuchNode {
            meant_for,
            nodes: terms.nodes,
        });
    }
    let is_shared = |id: PartitionId| {
        let owners = layout.owners(id);
        owners.contains(&made_of) && owners.contains(&meant_for)
    };
    if layout.partitions().all(is_shared) {
        Ok(())
    } else {
        Err(RestoreError::OtherKeys { made_of, meant_for })
    }
}

/// Checks that the target holds only the entries of a new file system or of an interrupted restore.
fn check_empty(path: &Path) -> Result<(), RestoreError> {
    match holds_only(path, &["lost+found", LOCK, PARTIAL, "node.json.new"]) {
        Ok(true) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotADirectory => {
            Err(StoreError::io(path, error).into())
        }
        _ => Err(RestoreError::NotEmpty {
            path: path.to_owned(),
        }),
    }
}
