//! The errors of a data directory.

use replica::NodeId;
use std::io;
use std::path::PathBuf;

use super::{FORMAT, MANIFEST};
use crate::cluster::{ClusterId, TermsDifference};
use crate::disk::error::StoreError;

/// An error from using a data directory. The directory is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeDirError {
    /// An I/O operation failed.
    #[error("{path}: {cause}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// Another process is using the directory.
    #[error("{path} is in use by another process")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The manifest is corrupt.
    #[error("{path} is corrupt: {cause}")]
    Manifest {
        /// The manifest.
        path: PathBuf,
        /// A description of the corruption.
        cause: String,
    },
    /// The directory has a format that this version does not support.
    #[error("{path} has format {found}; this program reads format {FORMAT}")]
    Format {
        /// The manifest.
        path: PathBuf,
        /// The format version of the directory.
        found: u32,
    },
    /// The directory belongs to another node.
    #[error("{path} belongs to {found}, not to {expected}")]
    Node {
        /// The manifest.
        path: PathBuf,
        /// The node recorded in the manifest.
        found: NodeId,
        /// The expected node.
        expected: NodeId,
    },
    /// The directory belongs to another cluster.
    #[error("{path} belongs to cluster {found}, not to {expected}")]
    Cluster {
        /// The manifest.
        path: PathBuf,
        /// The cluster recorded in the manifest.
        found: ClusterId,
        /// The expected cluster.
        expected: ClusterId,
    },
    /// The data was written under different cluster-wide settings, and the current ones would
    /// misinterpret it.
    #[error(
        "{path} was written with different settings: {difference}; restore the old setting, or \
         start a new cluster and load the data into it"
    )]
    Terms {
        /// The manifest.
        path: PathBuf,
        /// The first setting that differs. `theirs` is the value under which the data was written.
        difference: TermsDifference,
    },
    /// The data has another value type than the node.
    #[error("{path} holds {stored:?}, but this node stores {given:?}; use another directory")]
    ValueType {
        /// The manifest.
        path: PathBuf,
        /// The value type of the data.
        stored: String,
        /// The value type of the node.
        given: String,
    },
    /// The new read quorum is so small that reads could miss writes that were already acknowledged.
    #[error(
        "{path}: existing writes were acknowledged by {write_quorum} nodes, so a read quorum \
         below {read_quorum} may miss them. Change the quorums in two steps: start all nodes \
         with the new store.write_quorum and store.read_quorum = {read_quorum}, wait until \
         `replicad verify` reports that all nodes hold the same data, and then lower \
         store.read_quorum. If only this node had the old quorums, by mistake, only this node \
         needs the two restarts"
    )]
    Quorums {
        /// The manifest.
        path: PathBuf,
        /// The previous write quorum.
        write_quorum: u32,
        /// The previous read quorum.
        read_quorum: u32,
    },
    /// The directory is not empty and has no manifest. It holds other files, or a node whose
    /// manifest was lost.
    #[error(
        "{path} is not empty but has no {name}: either it is not a data directory or its {name} \
         was lost; the directory was not modified",
        name = MANIFEST
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
    },
    /// The node is not part of a cluster yet.
    #[error("{path} is not part of a cluster yet")]
    NoCluster {
        /// The directory.
        path: PathBuf,
    },
    /// The store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
}
