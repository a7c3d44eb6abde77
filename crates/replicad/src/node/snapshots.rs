//! Takes the snapshots that clients request.

use replica_runtime::disk::SnapshotReport;
use replica_runtime::host::Signal;
use std::path::{Component, Path, PathBuf};

use super::backend::{NodeBackend, other};
use crate::backend::AdminError;

/// Where snapshots go in the data directory, unless `storage.snapshot_dir` is set.
const DEFAULT_DIRECTORY: &str = "snapshots";

/// Saves all of a node's state, and then copies its store to the new directory `to`.
pub(super) async fn snapshot(of: NodeBackend, to: PathBuf) -> Result<SnapshotReport, AdminError> {
    let node = of.options.node();
    let default = || of.options.data_dir.join(DEFAULT_DIRECTORY);
    let allowed = of.options.snapshot_dir.clone().unwrap_or_else(default);
    let allowed = std::path::absolute(allowed).map_err(other)?;
    let to = place(&allowed, &to).map_err(other)?;
    let store = of.cluster.store(node).ok_or_else(|| {
        other("the node has no store: it has not joined a cluster yet, or it has failed")
    })?;
    let _permit = of.snapshotting.try_acquire().map_err(|_| {
        other("another snapshot of this node is in progress; retry when it has finished")
    })?;
    // A node that has stopped has saved everything too.
    if let Some(inbox) = of.cluster.inbox(node) {
        inbox.control().apply(Signal::Save).await;
    }
    // A configured directory that is missing may be on a disk that is not mounted.
    let is_default = of.options.snapshot_dir.is_none();
    let made = tokio::task::spawn_blocking(move || {
        if is_default {
            replica_runtime::disk::create_directory(&allowed).map_err(other)?;
        }
        store.snapshot(&to).map_err(other)
    });
    let report = made.await.map_err(other)??;
    tracing::info!(%node, path = %report.path.display(), "a snapshot was made");
    Ok(report)
}

/// Resolves the path that a client has given. It must be inside `allowed`.
fn place(allowed: &Path, to: &Path) -> Result<PathBuf, String> {
    let is_plain = |component| !matches!(component, Component::ParentDir | Component::CurDir);
    if !to.components().all(is_plain) || to.file_name().is_none() {
        return Err(format!(
            "{} is not a valid snapshot path: it must name a new directory and contain no `.` or \
             `..`",
            to.display()
        ));
    }
    let path = allowed.join(to);
    if path.starts_with(allowed) && path != allowed {
        Ok(path)
    } else {
        Err(format!(
            "snapshots of this node must be created inside {}; give only a name, or change \
             storage.snapshot_dir",
            allowed.display()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_stays_where_it_is_allowed() {
        let place = |to: &str| place(Path::new("/backup"), Path::new(to)).ok();
        for inside in ["one", "/backup/one"] {
            assert_eq!(place(inside), Some(PathBuf::from("/backup/one")));
        }
        for outside in [
            "/",
            "/backup/../etc",
            "/etc/one",
            "../one",
            "/backup",
            "",
            "/backup-2/one",
        ] {
            assert_eq!(place(outside), None, "{outside}");
        }
    }
}
