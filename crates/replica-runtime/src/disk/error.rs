//! The errors of a store.

use redb::DatabaseError;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use super::options::StoreOwner;
use replica::storage::StorageError;

/// The maximum number of corrupt store files that a node keeps in quarantine, renamed with the
/// suffix `damaged-N`. At this limit, quarantining another file fails until an operator moves the
/// old files away.
pub const DAMAGED_STORES: u32 = 4;

/// An error from opening, copying or quarantining a store. The store's data is preserved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// An I/O operation failed.
    #[error("{path}: {cause}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// Another process has the store open.
    #[error("{path} is in use by another process")]
    InUse {
        /// The file.
        path: PathBuf,
    },
    /// The store is corrupt, and can only be quarantined.
    #[error("{path} is corrupt: {cause}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the corruption.
        cause: String,
    },
    /// The store has a format that this version does not support.
    #[error("{path} has format {found}; this program reads format {expected}")]
    Format {
        /// The file.
        path: PathBuf,
        /// The format version of the file.
        found: u32,
        /// The format version of this program.
        expected: u32,
    },
    /// The file is intact but is not a store, or it predates the first release.
    #[error("{path} is not a store that this version can open; the file was not modified")]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// The store belongs to another node or another cluster.
    #[error(
        "{path} belongs to {} of cluster {}, not to {} of cluster {}; check the node's ID, the \
         cluster name and the data directory",
        found.node, found.cluster, expected.node, expected.cluster
    )]
    Owner {
        /// The file.
        path: PathBuf,
        /// The owner recorded in the store.
        found: StoreOwner,
        /// The expected owner.
        expected: StoreOwner,
    },
    /// The store is corrupt, and the limit on quarantined stores has been reached.
    #[error(
        "{path} is corrupt ({cause}) and cannot be quarantined, because {DAMAGED_STORES} \
         quarantined stores already exist: check the disk, move the store.damaged-* files away, and \
         restart the node"
    )]
    DamagedAgain {
        /// The file.
        path: PathBuf,
        /// A description of the corruption.
        cause: String,
    },
    /// An operation on the open store failed.
    #[error("{path}: {cause}")]
    Failed {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        cause: StorageError,
    },
    /// The store has a file format that this program's version of redb cannot read.
    #[error(
        "{path} has redb file format {found}, which this version cannot read; run the \
         version that wrote the file, or move the file away so that the node fetches its data \
         from the other nodes. The file was not modified"
    )]
    EngineFormat {
        /// The file.
        path: PathBuf,
        /// The version of redb's format in the file.
        found: u8,
    },
}

impl StoreError {
    /// Replaces a report of corruption if the file has another `version` of redb's format. redb
    /// reports both in the same way.
    pub(super) fn unless_of_version(self, version: Option<u8>) -> Self {
        match (self, version) {
            (Self::Damaged { path, .. }, Some(found)) => Self::EngineFormat { path, found },
            (error, _) => error,
        }
    }

    /// Converts an error that redb returned after it opened the file.
    pub(super) fn engine(path: &Path, error: impl Into<ReadError>) -> Self {
        match error.into() {
            ReadError::Damaged(cause) => Self::damaged(path, cause),
            ReadError::Visitor(error) => Self::damaged(path, error),
            ReadError::Engine(redb::Error::Io(cause)) => Self::io(path, cause),
            ReadError::Engine(error) => Self::Failed {
                path: path.to_owned(),
                cause: StorageError::new("reading the store", error),
            },
        }
    }

    pub(super) fn damaged(path: &Path, cause: impl Display) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            cause: cause.to_string(),
        }
    }

    pub(super) fn io(path: &Path, cause: io::Error) -> Self {
        Self::Io {
            path: path.to_owned(),
            cause,
        }
    }
}

/// A result whose error concerns one file of a store.
pub(super) trait AtPath<T> {
    /// Converts the error to one that names `path`.
    fn at(self, path: &Path) -> Result<T, StoreError>;
}

impl<T> AtPath<T> for io::Result<T> {
    fn at(self, path: &Path) -> Result<T, StoreError> {
        self.map_err(|cause| StoreError::io(path, cause))
    }
}

/// The result of opening a file with redb. An error that only wrong bytes can cause counts as
/// corruption. Other I/O errors do not.
impl<T> AtPath<T> for Result<T, DatabaseError> {
    fn at(self, path: &Path) -> Result<T, StoreError> {
        self.map_err(|error| match error {
            DatabaseError::DatabaseAlreadyOpen => StoreError::InUse { path: path.into() },
            DatabaseError::UpgradeRequired(format) => StoreError::damaged(
                path,
                format!("the file has redb format {format}, which no release uses"),
            ),
            DatabaseError::Storage(redb::StorageError::Io(cause)) if !is_damage(&cause) => {
                StoreError::io(path, cause)
            }
            error => StoreError::damaged(path, error),
        })
    }
}

/// Why a read ended early.
#[derive(Debug)]
pub(super) enum ReadError {
    /// The data is corrupt.
    Damaged(String),
    /// redb or the operating system returned an error.
    Engine(redb::Error),
    /// The visitor returned an error.
    Visitor(StorageError),
}

impl<E: Into<redb::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        match error.into() {
            redb::Error::Corrupted(cause) => Self::Damaged(cause),
            redb::Error::Io(cause) if is_damage(&cause) => Self::Damaged(cause.to_string()),
            error => Self::Engine(error),
        }
    }
}

/// Returns the error of an operation on an open store or a snapshot, with the path that it
/// concerns.
pub(super) fn failure(operation: &'static str, path: &Path, cause: impl Display) -> StorageError {
    StorageError::new(operation, format!("{}: {cause}", path.display()))
}

/// Returns whether an I/O error means that a file is corrupt, as opposed to inaccessible.
pub(super) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof)
}

/// Returns whether a read error means that the disk or the file system has lost the bytes.
///
/// The same error from a write or an fsync says nothing about the data in the file. Any other
/// read error is no sign of corruption, and stops the node from starting.
pub(super) fn is_unreadable(error: &io::Error) -> bool {
    #[cfg(unix)]
    use rustix::io::Errno;
    let lost: &[i32] = &[
        #[cfg(unix)]
        Errno::IO.raw_os_error(),
        // File systems report wrong checksums and invalid metadata with these two.
        #[cfg(target_os = "linux")]
        Errno::BADMSG.raw_os_error(),
        #[cfg(target_os = "linux")]
        Errno::UCLEAN.raw_os_error(),
    ];
    error
        .raw_os_error()
        .is_some_and(|code| lost.contains(&code))
}
