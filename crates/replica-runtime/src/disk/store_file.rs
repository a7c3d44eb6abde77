//! Opens a store file and handles corruption.
//!
//! A corrupt store is quarantined under another name, and its intact partitions move to a new
//! store.

use redb::backends::FileBackend;
use replica::api::PartitionId;
use replica::protocol::Start;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::create::{create_file, rename, with_suffix};
use super::error::{AtPath as _, DAMAGED_STORES, StoreError};
use super::log::{Location, log_path};
use super::options::StoreOptions;
use super::original;
use super::record::LAYOUT;
use super::salvage::{Place, Salvage};
use super::space::Space;
use super::state::Standing;
use super::store::{Store, incomplete_path};

/// The path and options of a store, with methods to open or quarantine it.
#[derive(Debug, Clone)]
pub struct StoreFile {
    path: PathBuf,
    options: StoreOptions,
}

/// An open store, and the result of any quarantine.
#[derive(Debug)]
pub struct OpenedStore {
    /// The store. It is new if the file was missing or corrupt.
    pub store: Store,
    /// The quarantined file, if the store was corrupt.
    pub put_aside: Option<PutAside>,
}

/// A corrupt store that was quarantined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutAside {
    /// The new path of the corrupt file.
    pub path: PathBuf,
    /// A description of the corruption.
    pub cause: String,
    /// The partitions that were copied to the new store. All other partitions have lost their data.
    /// If the write-ahead log was corrupt, the copied partitions lack the first corrupt commit and
    /// all later ones.
    pub saved: BTreeSet<(Space, PartitionId)>,
}

impl StoreFile {
    /// Creates a handle for the store at `path`. The file need not exist.
    pub fn new(path: &Path, options: StoreOptions) -> Self {
        Self {
            path: path.to_owned(),
            options,
        }
    }

    /// Returns how a node starts from the store, which may have been copied since it was last
    /// marked as the original.
    pub(crate) fn start(&self) -> Start {
        original::start(&self.path)
    }

    /// Returns whether a salvage may have lost commits, and the node has not been up since.
    pub(crate) fn is_incomplete(&self) -> bool {
        incomplete_path(&self.path).exists()
    }

    /// Marks the store as the original. A failure, such as a full disk, does not stop the node.
    pub(crate) fn mark_original(&self) {
        if let Err(error) = original::mark(&self.path) {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "cannot mark the store as the original, so the next start may take it for a copy"
            );
        }
    }

    /// Opens or creates the store. A corrupt store is [quarantined](Self::put_aside) first.
    ///
    /// # Errors
    /// Fails if the store cannot be opened for a reason other than corruption, or cannot be
    /// quarantined.
    pub fn open(&self) -> Result<OpenedStore, StoreError> {
        let open = |put_aside| {
            let store = Store::open(&self.path, self.options)?;
            Ok(OpenedStore { store, put_aside })
        };
        match open(None) {
            Err(StoreError::Damaged { cause, .. }) => open(Some(self.put_aside(&cause)?)),
            opened => opened,
        }
    }

    /// Quarantines a corrupt store and salvages its intact partitions.
    ///
    /// Call this if opening the store or [`Store::damage`] reports corruption, and drop the store
    /// first. The new store holds every intact partition and the old store's record of how the node
    /// last stopped. If nothing is intact, no store is left.
    ///
    /// A crash during this call leaves either the corrupt store in place or no store.
    ///
    /// # Errors
    /// Fails if [`DAMAGED_STORES`] files are already quarantined, if the disk has no space for the
    /// intact partitions, or if an I/O operation fails.
    pub fn put_aside(&self, cause: &str) -> Result<PutAside, StoreError> {
        let aside = self.free_name(cause)?;
        let partial = with_suffix(&self.path, "saved");
        let saved = self.save(&partial)?;
        rename(&self.path, &aside).at(&self.path)?;
        let log = log_path(&self.path);
        if log.exists() {
            rename(&log, &log_path(&aside)).at(&log)?;
        }
        if saved.is_some() {
            rename(&partial, &self.path).at(&partial)?;
        }
        Ok(PutAside {
            path: aside,
            cause: cause.to_owned(),
            saved: saved.unwrap_or_default(),
        })
    }

    fn free_name(&self, cause: &str) -> Result<PathBuf, StoreError> {
        for number in 1..=DAMAGED_STORES {
            let aside = with_suffix(&self.path, &format!("damaged-{number}"));
            if !aside.try_exists().at(&aside)? {
                return Ok(aside);
            }
        }
        Err(StoreError::DamagedAgain {
            path: self.path.clone(),
            cause: cause.to_owned(),
        })
    }

    /// Builds a store from the intact partitions, if there are any.
    fn save(&self, to: &Path) -> Result<Option<BTreeSet<Place>>, StoreError> {
        let damaged = File::open(&self.path).at(&self.path)?;
        let damaged = FileBackend::new(damaged);
        let log = Location::File(log_path(&self.path));
        let owner = self.options.owner;
        let Some(salvage) = Salvage::of(Arc::new(damaged), &log, &self.path, owner)? else {
            return Ok(None);
        };
        let file = create_file(to).at(to)?;
        let medium = FileBackend::new(file);
        let standing = salvage.life.standing();
        let had_layout = salvage.has_layout;
        let saved = salvage.save(medium, to)?;
        if matches!(standing, Standing::HeadStart(_)) || (had_layout && !saved.contains(&LAYOUT)) {
            // The renames that follow sync the directory.
            let marker = incomplete_path(&self.path);
            create_file(&marker).at(&marker)?;
        }
        Ok(Some(saved))
    }
}
