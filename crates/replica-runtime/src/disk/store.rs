//! The store of a node: a database file and its log.
//!
//! A [`Store`] commits one batch of changes, across all partitions of both keyspaces, atomically
//! (group commit). [`PartitionStore`] exposes one partition as a [`replica::storage::Storage`],
//! from which a node can be restored.
//!
//! # Start-up state
//!
//! The store records which node it belongs to and how that node last stopped, in the same
//! transactions as the data. From this record, [`Store::standing`] tells three cases apart:
//!
//! - The data is complete. The node keeps its incarnation, and so its replica ID, unless it uses
//!   gossip or the store may be a copy.
//! - The data may lack writes. The node starts a new incarnation, and uses the data only to shorten
//!   its recovery.
//! - The store has no data.
//!
//! The second case covers a restored snapshot, and a shutdown that may have lost acknowledged
//! writes. The store detects both from its record, regardless of the current configuration.
//!
//! # Corruption
//!
//! The store checks every page when it is opened, and every entry when it is read. An entry's
//! checksum covers its key and value, and a scan also checks the number and order of entries.
//! Corruption is reported as a distinct error. [`StoreFile`](super::StoreFile) then quarantines the
//! file and builds a new store from the intact partitions. The other partitions recover as they do
//! after any data loss.

use redb::Database;
use redb::backends::FileBackend;
use replica::api::PartitionId;
use replica::layout::Layout;
use replica::protocol::{Node, Now, Start};
use replica::storage::{Storage, StorageError, WriteBatch};
use replica::{Config, Lww};
use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::create::{create_file, rename, with_suffix};
use super::database::guarded_open;
use super::engine::Engine;
use super::error::{AtPath as _, StoreError};
use super::log::{Location, log_path};
use super::medium::{Backend, Custom};
use super::options::{StoreOptions, SyncPolicy};
use super::page_cache::PageCache;
use super::partition_store::PartitionStore;
use super::reader::StoreReader;
use super::record::note_life;
use super::reserve::{Reserve, Room};
use super::snapshot::SnapshotReport;
use super::space::Space;
use super::state::{Life, Standing};

/// The database file and the write-ahead log that hold all data of a node.
///
/// Use a store in this order:
///
/// 1. Call [`open`](Self::open).
/// 2. Check the [`standing`](Self::standing), and read the data through
///    [`partition`](Self::partition).
/// 3. Call [`start`](Self::start) once, with the node's initial state. Earlier commits are
///    rejected.
/// 4. Call [`commit`](Self::commit) for each batch of changes.
/// 5. Call [`close`](Self::close).
///
/// A commit is one append to the write-ahead log, the file with the suffix `.log`. A background
/// thread updates the tables. Closing removes the log. If the log is left behind, for example by a
/// crash, the next run continues it.
pub struct Store {
    engine: Arc<Engine>,
}

impl Store {
    /// Opens the store at `path` and checks every page, or creates an empty store if there is none.
    ///
    /// Opening changes neither the data nor the store's record of how the node last stopped.
    ///
    /// # Errors
    /// Fails if the file is in use, is corrupt, has an unsupported format or has another owner, or
    /// if an I/O operation fails.
    pub fn open(path: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        if !path.try_exists().at(path)? {
            create(path, &options)?;
        }
        let file = File::options().read(true).write(true).open(path).at(path)?;
        if file.metadata().at(path)?.len() == 0 {
            // redb would silently turn an empty file into a new store.
            return Err(StoreError::damaged(path, "the file is empty"));
        }
        let medium = FileBackend::new(file);
        let reserve = Reserve::open(with_suffix(path, "reserve"), options.reserve_bytes);
        let cache = PageCache::of(path).at(path)?;
        let log = Location::File(log_path(path));
        let engine = Arc::new(Engine::open(
            path,
            Arc::new(medium),
            log,
            cache,
            reserve,
            options,
        )?);
        Ok(Self { engine })
    }

    /// Opens a store on two custom backends instead of files: `medium` for its tables, and `log`
    /// for its write-ahead log. The backends must hold a store or be empty.
    ///
    /// `path` appears in errors, and selects the file system that [`has_room`](Self::has_room)
    /// checks.
    ///
    /// # Errors
    /// Fails in the same cases as [`open`](Self::open).
    pub fn open_media(
        path: &Path,
        medium: impl Backend,
        log: impl Backend,
        options: StoreOptions,
    ) -> Result<Self, StoreError> {
        let engine = Arc::new(Engine::open(
            path,
            Arc::new(Custom(medium)),
            Location::Medium(Arc::new(Custom(log))),
            PageCache::default(),
            Reserve::default(),
            options,
        )?);
        Ok(Self { engine })
    }

    /// Shrinks the store file at `path` by releasing its unused space to the file system.
    ///
    /// If a write-ahead log exists, this first applies its commits to the store and removes the
    /// log. The data and the [start-up state](Self::standing) do not change. Takes time linear in
    /// the size of the file.
    ///
    /// # Errors
    /// Fails in the same cases as [`open`](Self::open).
    pub fn compact(path: &Path, options: StoreOptions) -> Result<(), StoreError> {
        let mut store = Self::open(path, options)?;
        let engine = Arc::get_mut(&mut store.engine).expect("it was shared with nobody yet");
        engine.compact()
    }

    /// Returns the start-up state that the store had when it was opened.
    #[must_use = "a node that keeps an identity which its store does not vouch for loses acknowledged writes"]
    pub fn standing(&self) -> Standing {
        self.engine.found.standing()
    }

    /// Returns `true` if the store was [closed](Self::close) cleanly after it was last
    /// [started](Self::start), or if it has never been started.
    pub fn was_closed_properly(&self) -> bool {
        !matches!(
            self.engine.found,
            Life::RunningSynced | Life::RunningUnsynced
        )
    }

    /// Returns the tables of one partition.
    pub fn partition(&self, space: Space, partition: PartitionId) -> PartitionStore {
        PartitionStore {
            engine: Arc::clone(&self.engine),
            space,
            partition,
        }
    }

    /// Reads the stored layout, which may be out of date. `config` describes layout 0.
    pub(crate) fn layout(&self, config: &Config) -> Result<Layout, StorageError> {
        let config = Config {
            durable: true,
            ..config.clone()
        };
        let own = self.partition(Space::Strings, PartitionId::LAYOUT);
        let stored = |id| (id == PartitionId::LAYOUT).then_some(&own as &dyn Storage);
        // The policy does not matter, because the node gets no keys.
        let node = Node::<Lww>::open(config, Start::Recover, stored, 0, Now::default())?;
        let first = || Layout::first(node.config());
        Ok(node.layout().map_or_else(first, |it| Layout::clone(it)))
    }

    /// Begins a *run*, the period until [`close`](Self::close) in which the store accepts commits.
    /// `batches` must hold the changes that the node made while starting up, for *all* partitions
    /// of both keyspaces.
    ///
    /// The batches are written in one transaction, which is synced under every sync policy and also
    /// records that a run has begun. A crash before the transaction completes leaves the start-up
    /// state unchanged. Once it has completed, a restarted node may keep the replica IDs that
    /// `batches` stored, if the [start-up state](Self::standing) allows the node to keep its
    /// incarnation.
    ///
    /// # Errors
    /// Fails if the state could not be made durable, or if the log cannot be created.
    pub fn start(
        &mut self,
        batches: &[(Space, PartitionId, WriteBatch)],
    ) -> Result<(), StorageError> {
        self.engine.start(batches, false)
    }

    /// Removes all stored data and begins a run like [`start`](Self::start). This is for a node
    /// that does not use the existing data.
    ///
    /// # Errors
    /// Fails if the state could not be made durable, or if the log cannot be created.
    pub fn start_empty(
        &mut self,
        batches: &[(Space, PartitionId, WriteBatch)],
    ) -> Result<(), StorageError> {
        self.engine.start(batches, true)
    }

    /// Removes the mark of a salvage that may have lost commits.
    pub(crate) fn mark_complete(&self) {
        let path = incomplete_path(&self.engine.path);
        if path.exists()
            && let Err(error) = std::fs::remove_file(&path)
        {
            tracing::warn!(path = %path.display(), %error, "cannot remove the file");
        }
    }

    /// Commits changes to any number of partitions in one transaction. The store's sync policy
    /// decides whether the commit is synced to disk before this call returns.
    ///
    /// # Errors
    /// Fails if the changes were not committed or the outcome is unknown. The store then accepts no
    /// more commits until it is reopened.
    pub fn commit(
        &mut self,
        batches: impl IntoIterator<Item = (Space, PartitionId, WriteBatch)>,
    ) -> Result<(), StorageError> {
        self.engine.commit(batches)
    }

    /// Returns whether the next [`commit`](Self::commit) may wait for the disk.
    ///
    /// A commit does not wait if the policy buffers it in memory and the buffer has enough space.
    pub fn waits(&self) -> bool {
        self.engine.waits()
    }

    /// Makes all commits durable.
    ///
    /// # Errors
    /// Fails if the commits could not be made durable.
    pub fn sync(&mut self) -> Result<(), StorageError> {
        self.engine.sync()
    }

    /// Returns the sync interval, if the policy has one: the time for which a commit may stay in
    /// memory.
    ///
    /// The caller must enforce it by calling [`sync_soon`](Self::sync_soon).
    pub fn interval(&self) -> Option<Duration> {
        match self.engine.options.policy {
            SyncPolicy::Interval(interval) => Some(interval),
            SyncPolicy::Always | SyncPolicy::None => None,
        }
    }

    /// Commits changes, and starts to sync all commits in the background.
    ///
    /// The store accepts further commits during the sync. If an earlier sync is still running, this
    /// call commits the changes without starting another sync. If that earlier sync has already run
    /// for 10 s, this call waits for it to finish. If the sync fails, the next commit returns the
    /// error.
    ///
    /// # Errors
    /// Fails if an earlier sync has failed, or if the changes had to wait for the disk and could
    /// not be written.
    pub fn sync_soon(
        &mut self,
        batches: impl IntoIterator<Item = (Space, PartitionId, WriteBatch)>,
    ) -> Result<(), StorageError> {
        self.engine.sync_soon(batches)
    }

    /// Reads and checks every entry, to find corruption that occurred after the store was opened.
    ///
    /// On Linux, this first syncs the file and drops it from the page cache.
    ///
    /// # Errors
    /// Fails if an entry is corrupt or cannot be read.
    pub fn verify(&mut self) -> Result<(), StorageError> {
        self.engine.verify()
    }

    /// Copies the current contents of the store, including unsynced commits, to a new directory.
    ///
    /// Every entry is checked, and `to` appears only when the copy is complete and durable. To take
    /// a snapshot while the node runs, use [`reader`](Self::reader).
    ///
    /// # Errors
    /// Fails if the store cannot be read or the copy cannot be written. Nothing is then left at
    /// `to`.
    pub fn snapshot(&self, to: &Path) -> Result<SnapshotReport, StorageError> {
        self.engine.snapshot(to, None)
    }

    /// Returns a handle through which other threads can read the store concurrently.
    pub fn reader(&self) -> StoreReader {
        StoreReader {
            engine: Arc::clone(&self.engine),
        }
    }

    /// Returns a description of any corruption found since the store was opened.
    ///
    /// A failed read does not always mean corruption: the error can also come from the disk, or
    /// from the callback that the caller passed to a scan. Use this method to decide whether the
    /// store must be quarantined.
    pub fn damage(&self) -> Option<&str> {
        self.engine.database.damage()
    }

    /// Checks whether the file system has enough free space for writes.
    ///
    /// If the free space cannot be determined, it counts as enough. A full disk then shows up as a
    /// failed commit.
    pub fn has_room(&self) -> Room {
        self.engine.has_room()
    }

    /// Ends a run: makes all commits durable and records a clean shutdown.
    ///
    /// # Errors
    /// Fails if the data could not be made durable. The store is still closed, and the shutdown
    /// counts as unclean.
    pub fn close(self) -> Result<(), StorageError> {
        self.engine.close()
    }
}

impl Drop for Store {
    /// Waits until nothing more is written to the file.
    fn drop(&mut self) {
        self.engine.wait();
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("path", &self.engine.path)
            .field("options", &self.engine.options)
            .field("found", &self.engine.found)
            .finish_non_exhaustive()
    }
}

/// Creates an empty store at `path`. The file gets its name, durably, only when it is complete. Any
/// file with that name was therefore once a valid store.
fn create(path: &Path, options: &StoreOptions) -> Result<(), StoreError> {
    let partial = with_suffix(path, "new");
    let file = create_file(&partial).at(&partial)?;
    guarded_open(&partial, || {
        let backend = FileBackend::new(file);
        let database = Database::builder()
            .create_with_backend(backend)
            .at(&partial)?;
        note_life(&database, options.owner, Life::New).map_err(|e| StoreError::engine(&partial, e))
    })?;
    rename(&partial, path).at(path)
}

/// Returns the path of the empty file that marks `store` as
/// [incomplete](super::StoreFile::is_incomplete).
pub(super) fn incomplete_path(store: &Path) -> PathBuf {
    with_suffix(store, "incomplete")
}
