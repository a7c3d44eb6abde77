//! Making a data directory of a snapshot.

use redb::Database;
use replica::NodeId;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::create::{create_directory, create_file, holds_only, rename};
use super::engine::guarded_open;
use super::node_dir::{self, LOCK, MANIFEST, NodeDirError, STORE};
use super::record::note_life;
use super::snapshot::{SnapshotManifest, copy_bytes, read_snapshot_manifest};
use super::state::Life;
use super::{Standing, Store, StoreError, StoreOptions, StoreOwner};

/// Where in a data directory its store is until it is complete.
const PARTIAL: &str = "store.partial";

/// Why a snapshot cannot be restored. The snapshot is as it was, and the target fit for another attempt.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// There is something where the data directory is to be made.
    #[error("{path} is not an empty directory; restore the snapshot into a new or empty directory")]
    NotEmpty {
        /// The target.
        path: PathBuf,
    },
    /// The node that it is meant for owns other keys than the one that it was made of.
    #[error(
        "the snapshot has only the keys of {made_of}, but {meant_for} stores different keys; \
         restore that node's own snapshot, or start it without a snapshot"
    )]
    OtherKeys {
        /// Whose snapshot it is.
        made_of: NodeId,
        /// Whose it was to become.
        meant_for: NodeId,
    },
    /// The node that it is meant for is none of its cluster.
    #[error("there is no {meant_for}: the snapshot's cluster has nodes 1 to {nodes}")]
    NoSuchNode {
        /// Whose it was to become.
        meant_for: NodeId,
        /// How many nodes there are.
        nodes: u32,
    },
    /// The snapshot cannot be used, or not be copied.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The data directory cannot be written.
    #[error(transparent)]
    NodeDir(#[from] NodeDirError),
}

/// Restores a snapshot into a new data directory, for the node that it was made of, or for `owner`: another
/// node, or a node of a new cluster. The store gets its name once it is complete, and the manifest comes last.
///
/// The node does not go on as the incarnation that it was: it has shown others what the snapshot does not
/// hold. The snapshot is a head start, and the rest comes from the other nodes:
///
/// - **Some nodes are restored, enough others run.** A restored node takes a new incarnation, catches up, and
///   serves. Nothing is lost, nothing that was deleted comes back, however old the snapshot is.
/// - **No node is left but restored ones.** They wait, since none of them can know what was acknowledged.
///   An operator accepts the loss at one after the other, at the newest snapshot first. Then the cluster
///   holds what any of the restored snapshots held, less what another of them knows to be deleted or
///   overwritten. What was written after the snapshots is lost. A write is there if `K - W + 1` of the `K` owners of its
///   key began their snapshots after it was acknowledged by `W`.
/// - **As a new cluster.** The same, under a new cluster id, so that nodes of the old cluster that turn up
///   later are refused. Where every node holds every key one snapshot may be restored for each of them. The number of nodes stays.
///
/// # Errors
/// If the target holds anything, the snapshot is damaged or lacks keys of the node, or the system refuses.
pub fn restore_snapshot(
    snapshot: &Path,
    data_dir: &Path,
    owner: Option<StoreOwner>,
) -> Result<SnapshotManifest, RestoreError> {
    check_empty(data_dir)?;
    let manifest = read_snapshot_manifest(snapshot)?;
    let owner = owner.unwrap_or(manifest.owner);
    check_fits(&manifest, owner.node)?;
    let is_new = !data_dir.exists();
    create_directory(data_dir).map_err(|e| StoreError::io(data_dir, e))?;
    let _lock = node_dir::lock(data_dir)?;
    // Whoever held the lock until now may have filled it.
    check_empty(data_dir)?;
    // Within the directory: it may be a disk of its own, in whose place nothing can be put.
    let (partial, store) = (data_dir.join(PARTIAL), data_dir.join(STORE));
    let restored = copy_store(&partial, snapshot, &manifest, owner).and_then(|()| {
        rename(&partial, &store).map_err(|e| StoreError::io(&store, e))?;
        Ok(node_dir::write_restored(data_dir, owner, manifest.terms)?)
    });
    if restored.is_err() {
        // What cannot be removed does no harm. The manifest is there if only the sync of its name has failed.
        let _left = [data_dir.join(MANIFEST), partial, store].map(fs::remove_file);
        if is_new {
            let _left =
                fs::remove_file(data_dir.join(LOCK)).and_then(|()| fs::remove_dir(data_dir));
        }
    }
    restored.map(|()| manifest)
}

/// Copies the store of a snapshot, checks it, and gives it to its owner.
fn copy_store(
    to: &Path,
    snapshot: &Path,
    manifest: &SnapshotManifest,
    owner: StoreOwner,
) -> Result<(), RestoreError> {
    let from = snapshot.join(super::snapshot::STORE);
    let mut source = File::open(&from).map_err(|e| StoreError::io(&from, e))?;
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
    drop(store);
    if owner != manifest.owner {
        give_to(to, owner)?;
    }
    Ok(())
}

/// Makes the copy of a store the copy of somebody else's.
fn give_to(path: &Path, owner: StoreOwner) -> Result<(), StoreError> {
    guarded_open(path, || {
        let database = Database::open(path).map_err(|e| StoreError::opening(path, e))?;
        note_life(&database, owner, Life::Snapshot).map_err(|e| StoreError::engine(path, e))
    })
}

/// Checks that a snapshot has all keys of a node.
fn check_fits(manifest: &SnapshotManifest, meant_for: NodeId) -> Result<(), RestoreError> {
    let made_of = manifest.owner.node;
    match manifest.terms {
        Some(terms) if !(1..=terms.nodes).contains(&meant_for.0) => {
            let nodes = terms.nodes;
            Err(RestoreError::NoSuchNode { meant_for, nodes })
        }
        Some(terms) if terms.replication_factor < terms.nodes && meant_for != made_of => {
            Err(RestoreError::OtherKeys { made_of, meant_for })
        }
        _ => Ok(()),
    }
}

/// Checks that nothing is there but what a new file system has, or a restore has left that was cut short.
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
