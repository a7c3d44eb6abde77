//! Where a store keeps its log.

use redb::StorageBackend;
use redb::backends::FileBackend;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::ring::Ring;
use crate::disk::create::{directory, private_file, sync_directory, with_suffix};
use crate::disk::error::ReadError;
use crate::disk::page_cache::PageCache;
use crate::disk::state::LogState;

/// The place of a log, which may not exist.
#[derive(Debug)]
pub(in crate::disk) enum Location {
    File(PathBuf),
    Medium(Arc<dyn StorageBackend>),
}

/// Returns the path of the log that belongs to the store at `store`.
pub(in crate::disk) fn log_path(store: &Path) -> PathBuf {
    with_suffix(store, "log")
}

impl Location {
    /// Returns the encoded changes that the tables lack, and the position of their end.
    pub(in crate::disk) fn recover(&self, state: LogState) -> Result<(Vec<u8>, u64), ReadError> {
        let missing = || ReadError::Damaged("the log is missing".into());
        self.ring(state)?
            .ok_or_else(missing)?
            .recover(state.applied)
    }

    /// Returns the usable changes of a corrupt or missing log. See [`Ring::salvage`].
    pub(in crate::disk) fn salvage(&self, state: LogState) -> Result<Option<Vec<u8>>, ReadError> {
        match self.ring(state)? {
            Some(ring) => ring.salvage(state),
            None => Ok((state.applying == Some(state.applied)).then(Vec::new)),
        }
    }

    fn ring(&self, state: LogState) -> io::Result<Option<Ring>> {
        let medium: Arc<dyn StorageBackend> = match self {
            Self::File(path) if path.try_exists()? => {
                self.reload()?;
                Arc::new(FileBackend::new(private_file().open(path)?))
            }
            Self::Medium(medium) => Arc::clone(medium),
            Self::File(_) => return Ok(None),
        };
        Ok(Some(Ring::new(medium, state)))
    }

    /// Makes the next read of the log come from the disk. See [`PageCache`].
    pub(in crate::disk) fn reload(&self) -> io::Result<()> {
        match self {
            Self::File(path) if path.try_exists()? => PageCache::of(path)?.reload(),
            _ => Ok(()),
        }
    }

    /// Makes the records that an earlier run has left durable.
    pub(in crate::disk) fn sync(&self) -> io::Result<()> {
        Ok(self.open()?.sync_data()?)
    }

    /// Opens or creates the medium of the log.
    pub(super) fn open(&self) -> io::Result<Arc<dyn StorageBackend>> {
        match self {
            Self::File(path) => {
                let file = private_file().create(true).truncate(false).open(path)?;
                sync_directory(directory(path))?;
                Ok(Arc::new(FileBackend::new(file)))
            }
            Self::Medium(medium) => Ok(Arc::clone(medium)),
        }
    }

    /// Frees the space of a log that the store no longer refers to.
    pub(in crate::disk) fn remove(&self) -> io::Result<()> {
        match self {
            Self::File(path) => match fs::remove_file(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                removed => removed,
            },
            Self::Medium(medium) => Ok(medium.set_len(0)?),
        }
    }
}
