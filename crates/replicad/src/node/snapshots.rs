//! Takes the snapshots that clients request.

use replica_runtime::disk::SnapshotReport;
use replica_runtime::host::Signal;
use std::path::{Component, Path, PathBuf};

use super::backend::{NodeBackend, other};
use crate::backend::AdminError;

/// Saves all of a node's state, and then copies its store to the new directory `to`.
pub(super) async fn snapshot(of: NodeBackend, to: PathBuf) -> Result<SnapshotReport, AdminError> {
    let node = of.options.node();
    let to = place(of.options.snapshot_dir.as_deref(), &to).map_err(other)?;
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
    let made = tokio::task::spawn_blocking(move || store.snapshot(&to)).await;
    let report = made.map_err(other)?.map_err(other)?;
    tracing::info!(%node, path = %report.path.display(), "a snapshot was made");
    Ok(report)
}

/// Resolves the path that a client has given. If `allowed` is set, the path must be inside it.
fn place(allowed: Option<&Path>, to: &Path) -> Result<PathBuf, String> {
    let is_plain = |component| !matches!(component, Component::ParentDir | Component::CurDir);
    if !to.components().all(is_plain) || to.file_name().is_none() {
        return Err(format!(
            "{} is not a valid snapshot path: it must name a new directory and contain no `.` or \
             `..`",
            to.display()
        ));
    }
    match allowed {
        None if to.is_absolute() => Ok(to.to_owned()),
        None => Err(format!(
            "{} is not an absolute path; give an absolute path on the node's machine",
            to.display()
        )),
        Some(allowed) => {
            let path = allowed.join(to);
            if path.starts_with(allowed) && path != allowed {
                Ok(path)
            } else {
                Err(format!(
                    "snapshots of this node must be created inside {} (storage.snapshot_dir)",
                    allowed.display()
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_stays_where_it_is_allowed() {
        let place =
            |allowed: Option<&str>, to: &str| place(allowed.map(Path::new), Path::new(to)).ok();
        let is = |path: &str| Some(PathBuf::from(path));
        assert_eq!(place(None, "/backup/one"), is("/backup/one"));
        assert_eq!(place(None, "one"), None);
        assert_eq!(place(None, "/backup/../etc/one"), None);
        assert_eq!(place(None, "/"), None);
        assert_eq!(place(Some("/backup"), "one"), is("/backup/one"));
        assert_eq!(place(Some("/backup"), "/backup/one"), is("/backup/one"));
        for outside in ["/etc/one", "../one", "/backup", "", "/backup-2/one"] {
            assert_eq!(place(Some("/backup"), outside), None, "{outside}");
        }
    }
}
