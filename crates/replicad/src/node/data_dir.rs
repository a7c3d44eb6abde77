//! The data directory of a cluster on this machine.
//!
//! ```text
//! replicad-data/
//!   starting          a first start is under way: nothing has been acknowledged yet
//!   cluster.json      what the directory holds; written once the nodes' first state is durable
//!   node-1/store      the store of node 1; a damaged one is put aside as store.damaged-1
//!   node-2/failed     node 2 was taken down: it has no data, and stays down until it is recovered
//! ```

use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::{create_directory, create_file, sync_directory};

/// Version of the layout; another one is refused.
const FORMAT: u32 = 1;

/// Why a data directory cannot be used. Nothing in it was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataDirError {
    /// A file operation failed.
    #[error("{path}: {cause}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The manifest, `cluster.json`, cannot be parsed.
    #[error("{path} is corrupt: {cause}")]
    Manifest {
        /// The manifest.
        path: PathBuf,
        /// The message of the JSON parser.
        cause: String,
    },
    /// The directory was made by another version.
    #[error("{path} has format {found}; this program reads format {FORMAT}")]
    Format {
        /// The manifest.
        path: PathBuf,
        /// The format version in the manifest.
        found: u32,
    },
    /// The directory belongs to a cluster of another size.
    #[error(
        "{path} belongs to a cluster of {found} nodes, not {asked}; start with --nodes {found}"
    )]
    Nodes {
        /// The manifest.
        path: PathBuf,
        /// The number of nodes in the manifest.
        found: u32,
        /// The requested number of nodes.
        asked: u32,
    },
    /// The directory is not empty, but has no manifest. It holds unrelated files, or its manifest
    /// was lost.
    #[error(
        "{path} is not empty but has no {name}: either it is not a data directory or its {name} \
         was lost; the directory was not modified",
        name = MANIFEST
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
    },
}

/// The name of the manifest.
const MANIFEST: &str = "cluster.json";

/// An opened data directory.
#[derive(Debug, Clone)]
pub(super) struct DataDir {
    path: PathBuf,
    cluster: ClusterId,
}

#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    format: u32,
    nodes: u32,
    /// Early directories name none, and their stores are all of cluster 0.
    cluster: Option<ClusterId>,
}

impl DataDir {
    /// Opens the directory, and also returns whether it has never held a cluster.
    pub(super) fn open(path: &Path, nodes: u32) -> Result<(Self, bool), DataDirError> {
        let mut dir = Self {
            path: path.to_owned(),
            cluster: ClusterId::random(),
        };
        create_directory(path).map_err(io_error(path))?;
        let manifest = dir.manifest();
        let text = match fs::read_to_string(&manifest) {
            Ok(text) => text,
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                dir.begin()?;
                return Ok((dir, true));
            }
            Err(e) => return Err(io_error(&manifest)(e)),
        };
        let held: Manifest = serde_json::from_str(&text).map_err(|e| DataDirError::Manifest {
            path: manifest.clone(),
            cause: e.to_string(),
        })?;
        if held.format != FORMAT {
            return Err(DataDirError::Format {
                path: manifest,
                found: held.format,
            });
        }
        if held.nodes != nodes {
            return Err(DataDirError::Nodes {
                path: manifest,
                found: held.nodes,
                asked: nodes,
            });
        }
        dir.cluster = held.cluster.unwrap_or(ClusterId(0));
        Ok((dir, false))
    }

    /// Returns the cluster's ID, by which a snapshot of another cluster is recognised.
    pub(super) const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Durably marks the directory as starting for the first time. Until
    /// [`establish`](Self::establish), no write is acknowledged, so an interrupted start can begin
    /// again. Stores with neither the mark nor a manifest may hold data, and are left alone.
    fn begin(&self) -> Result<(), DataDirError> {
        let mark = self.starting();
        if mark.exists() {
            return Ok(());
        }
        let mut entries = fs::read_dir(&self.path).map_err(io_error(&self.path))?;
        if entries.next().is_some() {
            return Err(DataDirError::Foreign {
                path: self.path.clone(),
            });
        }
        let write = || create_file(&mark)?.sync_all().and_then(|()| self.sync());
        write().map_err(io_error(&mark))
    }

    /// Durably records that the directory holds a cluster.
    pub(super) fn establish(&self, nodes: u32) -> Result<(), DataDirError> {
        let text = serde_json::json!(Manifest {
            format: FORMAT,
            nodes,
            cluster: Some(self.cluster),
        })
        .to_string();
        let manifest = self.manifest();
        let mark = self.starting();
        // The mark becomes the manifest in one step: there is no moment with neither or both.
        let write = || {
            let mut file = create_file(&mark)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&mark, &manifest)?;
            self.sync()
        };
        write().map_err(io_error(&manifest))
    }

    /// Makes the names in the directory durable.
    fn sync(&self) -> io::Result<()> {
        sync_directory(&self.path)
    }

    fn starting(&self) -> PathBuf {
        self.path.join("starting")
    }

    /// Returns the path of a node's store, and creates its directory.
    pub(super) fn store(&self, node: NodeId) -> Result<PathBuf, DataDirError> {
        let dir = self.node(node);
        create_directory(&dir).map_err(io_error(&dir))?;
        Ok(dir.join("store"))
    }

    /// Syncs the directory entries of a node's new store, so that they survive a power loss.
    pub(super) fn settle(&self, node: NodeId) -> Result<(), DataDirError> {
        let dir = self.node(node);
        let synced = sync_directory(&dir).and_then(|()| self.sync());
        synced.map_err(io_error(&dir))
    }

    /// Whether a node has a store.
    pub(super) fn has_store(&self, node: NodeId) -> bool {
        self.node(node).join("store").exists()
    }

    /// Removes a node's store.
    pub(super) fn remove_store(&self, node: NodeId) -> Result<(), DataDirError> {
        remove(&self.node(node).join("store"))
    }

    /// Whether a node was taken down and not recovered.
    pub(super) fn is_failed(&self, node: NodeId) -> bool {
        self.node(node).join("failed").exists()
    }

    /// Notes that a node was taken down, or that it was recovered.
    pub(super) fn set_failed(&self, node: NodeId, failed: bool) -> Result<(), DataDirError> {
        let dir = self.node(node);
        let mark = dir.join("failed");
        if failed {
            create_directory(&dir)
                .and_then(|()| create_file(&mark).map(drop))
                .map_err(io_error(&mark))
        } else {
            remove(&mark)
        }
    }

    /// The directory itself.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn manifest(&self) -> PathBuf {
        self.path.join(MANIFEST)
    }

    fn node(&self, node: NodeId) -> PathBuf {
        self.path.join(format!("node-{}", node.0))
    }
}

fn remove(path: &Path) -> Result<(), DataDirError> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(io_error(path)(e)),
        _ => Ok(()),
    }
}

/// Returns a function that adds `path` to an I/O error.
fn io_error(path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    move |cause| DataDirError::Io {
        path: path.to_owned(),
        cause,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_of_another_cluster_is_refused() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("data");
        let (dir, is_new) = DataDir::open(&path, 3).expect("a new directory");
        assert!(is_new);
        dir.establish(3).expect("a manifest");
        assert!(!DataDir::open(&path, 3).expect("the same cluster").1);
        let refused = DataDir::open(&path, 5)
            .expect_err("another size")
            .to_string();
        assert!(refused.contains("--nodes 3"), "{refused}");
        fs::write(path.join(MANIFEST), r#"{"format": 9, "nodes": 3}"#).expect("written");
        assert!(matches!(
            DataDir::open(&path, 3),
            Err(DataDirError::Format { found: 9, .. })
        ));
        fs::write(path.join(MANIFEST), "{").expect("written");
        assert!(matches!(
            DataDir::open(&path, 3),
            Err(DataDirError::Manifest { .. })
        ));
    }

    #[test]
    fn stores_without_a_manifest_are_left_alone_and_an_interrupted_start_is_made_again() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("data");
        let (dir, _) = DataDir::open(&path, 3).expect("a new directory");
        fs::write(dir.store(NodeId(1)).expect("a place"), "half a store").expect("written");
        assert!(
            DataDir::open(&path, 3).expect("interrupted").1,
            "it is still new"
        );
        dir.establish(3).expect("a manifest");
        fs::remove_file(path.join(MANIFEST)).expect("removed");
        assert!(matches!(
            DataDir::open(&path, 3),
            Err(DataDirError::Foreign { .. })
        ));
        assert!(dir.has_store(NodeId(1)));
    }

    #[test]
    fn directory_with_unrelated_files_is_refused() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        fs::write(temporary.path().join("thesis.txt"), "text").expect("written");
        assert!(matches!(
            DataDir::open(temporary.path(), 3),
            Err(DataDirError::Foreign { .. })
        ));
    }
}
