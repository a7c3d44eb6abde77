//! The redb database and its transactions, which a store and its partitions share.

use redb::WriteTransaction;
use redb::{Database, ReadableDatabase as _, StorageBackend};
use replica::{PartitionId, StorageError, Table, Visitor, WriteBatch};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

use super::backend::{SwitchedBackend, SyncSwitch};
use super::changes::Changes;
use super::create;
use super::entry::TableName;
use super::error::failure;
use super::hold::Hold;
use super::journal::Backlog;
use super::page_cache::PageCache;
use super::panics::caught;
use super::record::{find_life, put_state};
use super::reserve::Reserve;
use super::salvage::{Commit, other_version};
use super::state::Life;
use super::tables::{ReadError, View, clear};
use super::{Room, Space, StoreError, StoreMetrics, StoreOptions, SyncPolicy};

/// The database, its options and the state of the current run.
pub(super) struct Engine {
    database: Database,
    medium: Arc<dyn StorageBackend>,
    cache: PageCache,
    switch: SyncSwitch,
    reserve: Arc<Reserve>,
    progress: Mutex<Progress>,
    /// The changes that are in the journal but not yet in the tables. Only a writer locks it. Lock
    /// `progress` first if both are needed.
    backlog: Mutex<Backlog>,
    damage: OnceLock<String>,
    metrics: Mutex<StoreMetrics>,
    pub(super) path: PathBuf,
    pub(super) options: StoreOptions,
    /// The state of the last run, as recorded in the store.
    pub(super) found: Life,
}

/// The state of the current run.
#[derive(Debug, Default)]
struct Progress {
    started: bool,
    /// Whether a commit has failed, so that the state on disk is unknown.
    failed: bool,
    /// Whether some commit is neither synced nor being synced.
    is_unsynced: bool,
    /// Commits that have not been passed to redb yet. Only the interval policy buffers commits.
    waiting: Changes,
    /// The background thread that writes earlier commits.
    writing: Option<JoinHandle<Result<(), StorageError>>>,
}

impl Progress {
    fn check(&self) -> Result<(), StorageError> {
        if !self.failed {
            return Ok(());
        }
        let cause =
            "the store has failed or was closed, and accepts no writes until it is reopened";
        Err(StorageError::new("writing to the store", cause))
    }
}

impl Engine {
    pub(super) fn open(
        path: &Path,
        medium: impl StorageBackend,
        cache: PageCache,
        reserve: Reserve,
        options: StoreOptions,
    ) -> Result<Self, StoreError> {
        cache.reload().map_err(|e| StoreError::io(path, e))?;
        let length = medium.len().map_err(|e| StoreError::io(path, e))?;
        // redb closes the medium when it refuses the file.
        let version = other_version(&medium);
        let (switch, hold) = (SyncSwitch::new(true), Hold::new(length));
        let medium: Arc<dyn StorageBackend> = Arc::new(medium);
        let reserve = Arc::new(reserve);
        let backend = SwitchedBackend {
            medium: Arc::clone(&medium),
            switch: switch.clone(),
            hold: hold.clone(),
            reserve: Arc::clone(&reserve),
        };
        // After an unclean shutdown, redb checks every page while it opens the file.
        let was_checked = Arc::new(AtomicBool::new(false));
        let note = Arc::clone(&was_checked);
        let mut builder = Database::builder();
        builder
            .set_cache_size(options.cache_bytes)
            .set_repair_callback(move |_| note.store(true, Ordering::Relaxed));
        let mut database = guarded_open(path, || {
            builder
                .create_with_backend(backend)
                .map_err(|e| StoreError::opening(path, e).unless_of_version(version))
        })?;
        if !was_checked.load(Ordering::Relaxed) {
            guarded_open(path, || check_pages(&mut database, path))?;
        }
        let found = guarded_open(path, || find_life(&database, path, options.owner))?;
        let backlog = guarded_open(path, || read_journal(&database, path))?;
        reserve
            .make_room(0, || hold.release(&*medium))
            .map_err(|e| StoreError::io(path, e))?;
        Ok(Self {
            database,
            medium,
            cache,
            switch,
            reserve,
            progress: Mutex::default(),
            backlog: Mutex::new(backlog),
            damage: OnceLock::new(),
            metrics: Mutex::default(),
            path: path.to_owned(),
            options,
            found,
        })
    }

    pub(super) fn start(
        &self,
        batches: &[(Space, PartitionId, WriteBatch)],
        clears: bool,
    ) -> Result<(), StorageError> {
        let mut progress = self.progress();
        if progress.started {
            return Err(StorageError::new(
                "starting a run",
                "the run was already started",
            ));
        }
        let life = Life::running(self.options.policy);
        let mut first = Changes::default();
        for (space, partition, batch) in batches {
            first.add(*space, *partition, batch.clone());
        }
        self.write(&mut progress, true, |transaction, backlog| {
            if clears {
                clear(transaction)?;
                *backlog = Backlog::default();
            }
            put_state(transaction, self.options.owner, life)?;
            backlog.write(transaction, first, self.options.waiting_bytes)
        })?;
        progress.started = true;
        Ok(())
    }

    pub(super) fn commit(
        &self,
        batches: impl IntoIterator<Item = (Space, PartitionId, WriteBatch)>,
    ) -> Result<(), StorageError> {
        let mut progress = self.progress();
        if !progress.started {
            return Err(StorageError::new("commit", "the run was not started"));
        }
        self.reap(&mut progress, false)?;
        progress.check()?;
        for (space, partition, batch) in batches {
            progress.waiting.add(space, partition, batch);
        }
        if progress.waiting.is_empty() {
            return Ok(());
        }
        let syncs = match self.options.policy {
            SyncPolicy::Interval(_) => return self.settle_if_full(&mut progress),
            policy => policy == SyncPolicy::Always,
        };
        let changes = std::mem::take(&mut progress.waiting);
        self.write_down(&mut progress, syncs, changes)
    }

    fn settle_if_full(&self, progress: &mut Progress) -> Result<(), StorageError> {
        progress.is_unsynced = true;
        match progress.waiting.bytes() > self.options.waiting_bytes {
            true => self.settle(progress),
            false => Ok(()),
        }
    }

    /// Returns whether the next commit may wait for the disk.
    pub(super) fn waits(&self) -> bool {
        if !matches!(self.options.policy, SyncPolicy::Interval(_)) {
            return true;
        }
        match self.progress.try_lock() {
            // One batch is much smaller than the buffer.
            Ok(progress) => progress.waiting.bytes() > self.options.waiting_bytes / 2,
            // A reader that holds the lock first syncs the buffered commits.
            Err(_) => true,
        }
    }

    pub(super) fn sync(&self) -> Result<(), StorageError> {
        let mut progress = self.progress();
        progress.check()?;
        match progress.is_unsynced {
            true => self.settle(&mut progress),
            false => self.reap(&mut progress, true),
        }
    }

    /// Commits the changes, and starts to sync all commits in a background thread unless one is
    /// already running.
    pub(super) fn sync_soon(
        self: &Arc<Self>,
        batches: impl IntoIterator<Item = (Space, PartitionId, WriteBatch)>,
    ) -> Result<(), StorageError> {
        let mut progress = self.progress();
        self.reap(&mut progress, false)?;
        progress.check()?;
        for (space, partition, batch) in batches {
            progress.waiting.add(space, partition, batch);
        }
        if progress.waiting.is_empty() {
            return Ok(());
        }
        if progress.writing.is_some() {
            return self.settle_if_full(&mut progress);
        }
        let waiting = std::mem::take(&mut progress.waiting);
        progress.is_unsynced = false;
        let engine = Arc::clone(self);
        let limit = self.options.waiting_bytes;
        let write = move || {
            engine.transact(true, |transaction, backlog| {
                backlog.write(transaction, waiting, limit)
            })
        };
        let thread = std::thread::Builder::new()
            .name("store".into())
            .spawn(write);
        match thread {
            Ok(thread) => progress.writing = Some(thread),
            Err(error) => {
                progress.failed = true;
                return Err(StorageError::new("starting a thread", error));
            }
        }
        Ok(())
    }

    /// Waits for the background thread when the store is dropped. Buffered commits are discarded.
    pub(super) fn wait(&self) {
        // A caller that drops a store without closing it does not want the result.
        let _result = self.reap(&mut self.progress(), true);
    }

    /// Makes the buffered commits durable.
    fn settle(&self, progress: &mut Progress) -> Result<(), StorageError> {
        self.reap(progress, true)?;
        let waiting = std::mem::take(&mut progress.waiting);
        self.write_down(progress, true, waiting)
    }

    fn write_down(
        &self,
        progress: &mut Progress,
        syncs: bool,
        changes: Changes,
    ) -> Result<(), StorageError> {
        let limit = self.options.waiting_bytes;
        self.write(progress, syncs, |transaction, backlog| {
            backlog.write(transaction, changes, limit)
        })
    }

    /// Collects the result of the background thread if it has finished, or waits for it if `waits`
    /// is set.
    fn reap(&self, progress: &mut Progress, waits: bool) -> Result<(), StorageError> {
        let writing = progress
            .writing
            .take_if(|thread| waits || thread.is_finished());
        let Some(thread) = writing else {
            return Ok(());
        };
        let written = thread.join();
        let damaged = |_| {
            Err(StorageError::new(
                "writing to the store",
                "the writer thread panicked",
            ))
        };
        let written = written.unwrap_or_else(damaged);
        progress.failed |= written.is_err();
        written
    }

    pub(super) fn close(&self) -> Result<(), StorageError> {
        let mut progress = self.progress();
        if !progress.started {
            return Ok(());
        }
        self.reap(&mut progress, true)?;
        let waiting = std::mem::take(&mut progress.waiting);
        let closed = self.write(&mut progress, true, |transaction, backlog| {
            put_state(transaction, self.options.owner, Life::Closed)?;
            backlog.write(transaction, waiting, self.options.waiting_bytes)
        });
        if closed.is_ok() && self.room() == Room::Enough {
            // Empty the journal: a journal page that decays while the store is closed would lose
            // every partition. If the disk is full, the journal can stay, because it holds the same
            // data.
            let _tidied = self.write(&mut progress, true, |transaction, backlog| {
                backlog.carry_all(transaction)
            });
        }
        // Remaining partition handles must not commit after this.
        progress.failed = true;
        closed
    }

    /// Runs one write transaction. `change` returns the number of changed entries. If `syncs` is
    /// set, the transaction is durable on return.
    fn write(
        &self,
        progress: &mut Progress,
        syncs: bool,
        change: impl FnOnce(&WriteTransaction, &mut Backlog) -> Result<usize, redb::Error>,
    ) -> Result<(), StorageError> {
        progress.check()?;
        let written = self.transact(syncs, change);
        progress.failed = written.is_err();
        progress.is_unsynced = !syncs;
        written
    }

    fn transact(
        &self,
        syncs: bool,
        change: impl FnOnce(&WriteTransaction, &mut Backlog) -> Result<usize, redb::Error>,
    ) -> Result<(), StorageError> {
        let begun = Instant::now();
        let mut backlog = self.backlog();
        self.switch.set(syncs);
        let written = guarded("writing to the store", || {
            let write = || -> Result<usize, redb::Error> {
                let transaction = self.database.begin_write()?;
                let changes = change(&transaction, &mut backlog)?;
                transaction.commit()?;
                Ok(changes)
            };
            write().map_err(|e| failure("writing to the store", &self.path, e))
        });
        // Sync the writes that redb makes when it closes.
        self.switch.set(true);
        match &written {
            Ok(changes) => self
                .metrics()
                .count_commit(begun.elapsed(), *changes, syncs),
            Err(_) => self.metrics().commits_failed += 1,
        }
        written.map(drop)
    }

    pub(super) fn scan(
        &self,
        (space, partition, table): (Space, PartitionId, Table),
        visit: &mut Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.read(|view| view.scan(&TableName::new(space, partition, table), visit))
    }

    pub(super) fn verify(&self) -> Result<(), StorageError> {
        let reloaded = self.cache.reload();
        reloaded.map_err(|e| failure("syncing the store", &self.path, e))?;
        let newest = || Commit::newest(&self.medium);
        self.read_beside(newest, |_, commit| commit?.check())
    }

    /// Reads all committed data in one transaction, and records any corruption. It writes only the
    /// commits that wait for a sync, and does not block further commits.
    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(&View) -> Result<T, ReadError>,
    ) -> Result<T, StorageError> {
        self.read_beside(|| (), |view, ()| read(view))
    }

    /// Reads like `read`, and also calls `look` when the transaction begins. At that point, the
    /// transaction sees the newest commit on the backend.
    fn read_beside<M, T>(
        &self,
        look: impl FnOnce() -> M,
        read: impl FnOnce(&View, M) -> Result<T, ReadError>,
    ) -> Result<T, StorageError> {
        let mut progress = self.progress();
        if !progress.failed {
            self.reap(&mut progress, true)?;
            if !progress.waiting.is_empty() {
                self.settle(&mut progress)?;
            }
        }
        // Start-up reads each table separately, so reuse the journal that was already read.
        let as_read = (!progress.started && !progress.failed).then(|| self.backlog().as_read());
        let (transaction, found) = (self.database.begin_read(), look());
        drop(progress);
        let view = || {
            let transaction = transaction?;
            let later = match as_read {
                Some(later) => later,
                None => Backlog::read(&transaction)?.as_read(),
            };
            read(&View { transaction, later }, found)
        };
        let result = caught(view).unwrap_or_else(|cause| Err(ReadError::Damaged(gave_up(&cause))));
        result.map_err(|error| match error {
            ReadError::Damaged(cause) => {
                let cause = self.damage.get_or_init(|| cause);
                failure(
                    "reading the store",
                    &self.path,
                    format!("the store is corrupt: {cause}"),
                )
            }
            ReadError::Engine(error) => failure("reading the store", &self.path, error),
            ReadError::Visitor(error) => error,
        })
    }

    /// Checks the free disk space, and refills the reserve if there is enough.
    pub(super) fn has_room(&self) -> Room {
        let room = self.room();
        if room == Room::Enough {
            self.reserve.fill();
        }
        room
    }

    fn room(&self) -> Room {
        let reserve = self.options.reserve_bytes;
        let available = fs4::available_space(create::directory(&self.path));
        match available.map(|bytes| bytes.saturating_add(self.reserve.bytes())) {
            Ok(free) if free < reserve => Room::Low { free, reserve },
            _ => Room::Enough,
        }
    }

    pub(super) fn compact(&mut self) -> Result<(), StoreError> {
        let (path, database) = (&self.path, &mut self.database);
        guarded_open(path, || {
            database
                .compact()
                .map(drop)
                .map_err(|e| StoreError::engine(path, e.into()))
        })
    }

    pub(super) fn damage(&self) -> Option<&str> {
        self.damage.get().map(String::as_str)
    }

    pub(super) fn metrics(&self) -> MutexGuard<'_, StoreMetrics> {
        self.metrics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn read_journal(database: &Database, path: &Path) -> Result<Backlog, StoreError> {
    let transaction = database.begin_read();
    let transaction = transaction.map_err(|e| StoreError::engine(path, e.into()))?;
    Backlog::read(&transaction).map_err(|error| match error {
        ReadError::Damaged(cause) => StoreError::damaged(path, cause),
        ReadError::Engine(error) => StoreError::engine(path, error),
        ReadError::Visitor(error) => StoreError::damaged(path, error.to_string()),
    })
}

fn check_pages(database: &mut Database, path: &Path) -> Result<(), StoreError> {
    match database.check_integrity() {
        Ok(true) => Ok(()),
        Ok(false) => Err(StoreError::damaged(
            path,
            "pages and checksums do not match",
        )),
        Err(error) => Err(StoreError::opening(path, error)),
    }
}

/// Runs an operation that opens a possibly corrupt file. redb asserts some invariants of its pages.
/// A file that violates one must cause an error and must not end the process.
pub(super) fn guarded_open<T>(
    path: &Path,
    open: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    caught(open).unwrap_or_else(|cause| Err(StoreError::damaged(path, gave_up(&cause))))
}

fn guarded<T>(
    operation: &'static str,
    work: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    caught(work).unwrap_or_else(|cause| {
        let damaged = format!("the store is corrupt: {}", gave_up(&cause));
        Err(StorageError::new(operation, damaged))
    })
}

fn gave_up(cause: &str) -> String {
    format!("the storage engine panicked ({cause})")
}
