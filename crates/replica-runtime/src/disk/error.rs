//! Why a store cannot be used.

use redb::DatabaseError;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use super::{DAMAGED_STORES, StoreOwner};
use replica::StorageError;

/// Why a store cannot be opened, copied or put aside. What it held is still there.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The system refused.
    #[error("{path}: {cause}")]
    Io {
        /// The file.
        path: PathBuf,
        /// What the system said.
        cause: io::Error,
    },
    /// Another process has it open.
    #[error("{path} is in use by another process")]
    InUse {
        /// The file.
        path: PathBuf,
    },
    /// Its bytes are not those that were written: it can only be put aside.
    #[error("{path} is corrupt: {cause}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// How that shows.
        cause: String,
    },
    /// It was made by another version.
    #[error("{path} has format {found}; this program reads format {expected}")]
    Format {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The format of this program.
        expected: u32,
    },
    /// It is sound and no store of this program, or one of a version before the first release.
    #[error("{path} is not a store that this version can open; the file was not modified")]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// It belongs to another node or another cluster.
    #[error(
        "{path} belongs to {} of cluster {}, not to {} of cluster {}",
        found.node, found.cluster, expected.node, expected.cluster
    )]
    Owner {
        /// The file.
        path: PathBuf,
        /// Whose it is.
        found: StoreOwner,
        /// Whose it was expected to be.
        expected: StoreOwner,
    },
    /// It is damaged, and too many damaged stores lie beside it already.
    #[error(
        "{path} is corrupt ({cause}) and cannot be quarantined, because {DAMAGED_STORES} \
         quarantined stores already exist: check the disk, remove the store.damaged-* files, and \
         restart the node"
    )]
    DamagedAgain {
        /// The file.
        path: PathBuf,
        /// How the damage shows.
        cause: String,
    },
    /// The store was open and failed.
    #[error("{path}: {cause}")]
    Failed {
        /// The file.
        path: PathBuf,
        /// What failed.
        cause: StorageError,
    },
    /// It has a file format that this program's version of redb cannot read.
    #[error(
        "{path} has redb file format {found}, which this version cannot read; run the \
         version that wrote the file, or move the file away so that the node fetches its data \
         from the other nodes. The file was not modified"
    )]
    EngineFormat {
        /// The file.
        path: PathBuf,
        /// The version of its format.
        found: u8,
    },
}

impl StoreError {
    /// What the engine said about a file that it opened. What can only come from wrong bytes is damage;
    /// what the system refuses is not.
    pub(super) fn opening(path: &Path, error: DatabaseError) -> Self {
        let path = path.to_owned();
        match error {
            DatabaseError::DatabaseAlreadyOpen => Self::InUse { path },
            DatabaseError::UpgradeRequired(format) => Self::Damaged {
                path,
                cause: format!("the file has redb format {format}, which no release uses"),
            },
            DatabaseError::Storage(redb::StorageError::Io(cause)) if !is_damage(&cause) => {
                Self::Io { path, cause }
            }
            error => Self::Damaged {
                path,
                cause: error.to_string(),
            },
        }
    }

    /// Replaces a report of corruption if the file has another `version` of redb's format. redb
    /// reports both in the same way.
    pub(super) fn unless_of_version(self, version: Option<u8>) -> Self {
        match (self, version) {
            (Self::Damaged { path, .. }, Some(found)) => Self::EngineFormat { path, found },
            (error, _) => error,
        }
    }

    /// What the engine said later.
    pub(super) fn engine(path: &Path, error: redb::Error) -> Self {
        let path = path.to_owned();
        match error {
            redb::Error::Corrupted(cause) => Self::Damaged { path, cause },
            redb::Error::Io(cause) if is_damage(&cause) => Self::Damaged {
                path,
                cause: cause.to_string(),
            },
            redb::Error::Io(cause) => Self::Io { path, cause },
            error => Self::Failed {
                path,
                cause: StorageError::new("reading the store", error),
            },
        }
    }

    pub(super) fn damaged(path: &Path, cause: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            cause: cause.into(),
        }
    }

    pub(super) fn foreign(path: &Path) -> Self {
        Self::Foreign {
            path: path.to_owned(),
        }
    }

    pub(super) fn io(path: &Path, cause: io::Error) -> Self {
        Self::Io {
            path: path.to_owned(),
            cause,
        }
    }
}

/// Returns the error of an operation on an open store or a snapshot, with the path that it concerns.
pub(super) fn failure(operation: &'static str, path: &Path, cause: impl Display) -> StorageError {
    StorageError::new(operation, format!("{}: {cause}", path.display()))
}

/// Whether the system's error says that a file is not what it should be, rather than out of reach.
pub(super) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof)
}

/// Whether the error of a read means that the disk or the file system has lost these bytes.
///
/// The same error of a write or an fsync says nothing about the data in the file.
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
