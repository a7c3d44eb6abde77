//! An open store: its commits under the sync policy, and its reads.

mod progress;
mod run;

use redb::{ReadTransaction, StorageBackend};
use replica::api::PartitionId;
use replica::storage::{StorageError, WriteBatch};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::changes::{Changes, Encoded};
use super::create::directory;
use super::database::{Database, Durability, Writer};
use super::error::{AtPath as _, ReadError, StoreError};
use super::journal;
use super::log::{self, EarlierLog, Location, Log};
use super::metrics::StoreMetrics;
use super::options::{StoreOptions, SyncPolicy};
use super::page_cache::PageCache;
use super::record::find_log;
use super::reserve::{Reserve, Room};
use super::space::Space;
use super::state::Life;
use super::tables::{View, put_changes};
use crate::system::lock;
use progress::Progress;

/// How long a background sync may run before the next one waits for it. A disk that hangs would
/// otherwise go unnoticed until the buffer is full.
const MAX_SYNC_TIME: Duration = Duration::from_secs(10);

/// The most bytes that are allocated in advance for the commits of a sync interval.
const RESERVED_BYTES: usize = 2 << 20;

/// The database, its log, its options and the state of the current run.
pub(super) struct Engine {
    pub(super) database: Arc<Database>,
    location: Location,
    cache: PageCache,
    reserve: Arc<Reserve>,
    progress: Mutex<Progress>,
    /// Changes only while the database's [`Writer`] is held.
    front: Mutex<Front>,
    metrics: Mutex<StoreMetrics>,
    pub(super) path: PathBuf,
    pub(super) options: StoreOptions,
    /// The state of the last run, as recorded in the store.
    pub(super) found: Life,
}

/// The place of the commits that the tables lack.
#[derive(Clone)]
enum Front {
    /// No run is in progress. The fields are the commits that the last run has not applied to the
    /// tables, and the log that holds them. Commits from a journal have no log.
    LeftOver(Arc<Changes>, Option<EarlierLog>),
    Log(Arc<Log>),
}

impl Engine {
    pub(super) fn open(
        path: &Path,
        medium: Arc<dyn StorageBackend>,
        location: Location,
        cache: PageCache,
        reserve: Reserve,
        options: StoreOptions,
    ) -> Result<Self, StoreError> {
        cache.reload().at(path)?;
        let reserve = Arc::new(reserve);
        let read_front = |transaction: &ReadTransaction, life| {
            let (changes, earlier) = match find_log(transaction)? {
                Some(state) => {
                    let (changes, end) = location.recover(state)?;
                    let may_have_gaps = life == Life::RunningUnsynced;
                    (
                        changes,
                        Some(EarlierLog {
                            state,
                            end,
                            may_have_gaps,
                        }),
                    )
                }
                None => (journal::read(transaction)?, None),
            };
            Ok(Front::LeftOver(Arc::new(log::decode(changes)?), earlier))
        };
        let (database, found, front) =
            Database::open(path, medium, &reserve, &options, read_front)?;
        Ok(Self {
            database: Arc::new(database),
            location,
            cache,
            reserve,
            progress: Mutex::default(),
            front: Mutex::new(front),
            metrics: Mutex::default(),
            path: path.to_owned(),
            options,
            found,
        })
    }

    pub(super) fn commit(
        &self,
        batches: impl IntoIterator<Item = (Space, PartitionId, WriteBatch)>,
    ) -> Result<(), StorageError> {
        let mut progress = lock(&self.progress);
        progress.add(batches)?;
        match self.options.policy {
            SyncPolicy::Interval(_) => self.settle_if_full(&mut progress),
            SyncPolicy::Always | SyncPolicy::None => self.settle(&mut progress),
        }
    }

    /// Returns whether the next commit may wait for the disk.
    pub(super) fn waits(&self) -> bool {
        if !matches!(self.options.policy, SyncPolicy::Interval(_)) {
            return true;
        }
        match self.progress.try_lock() {
            // One batch is much smaller than the buffer.
            Ok(progress) => {
                progress.waiting.bytes.len() > self.options.waiting_bytes / 2
                    || progress.is_writing_for(MAX_SYNC_TIME / 2)
            }
            // A reader that holds the lock first syncs the buffered commits.
            Err(_) => true,
        }
    }

    pub(super) fn sync(&self) -> Result<(), StorageError> {
        let mut progress = lock(&self.progress);
        progress.check()?;
        self.settle(&mut progress)?;
        if !std::mem::take(&mut progress.is_unsynced) {
            return Ok(());
        }
        progress.attempt(|| self.running_log().sync())
    }

    /// Commits the changes, and starts to sync all commits in a background thread unless one is
    /// already running.
    pub(super) fn sync_soon(
        self: &Arc<Self>,
        batches: impl IntoIterator<Item = (Space, PartitionId, WriteBatch)>,
    ) -> Result<(), StorageError> {
        let mut progress = lock(&self.progress);
        progress.add(batches)?;
        if progress.is_writing_for(MAX_SYNC_TIME) {
            progress.reap(true)?;
        }
        if progress.waiting.is_empty() {
            return Ok(());
        }
        if progress.writing.is_some() {
            return self.settle_if_full(&mut progress);
        }
        let engine = Arc::clone(self);
        let waiting = std::mem::take(&mut progress.waiting);
        // The next interval will probably be as busy as this one.
        progress
            .waiting
            .bytes
            .reserve(waiting.bytes.len().min(RESERVED_BYTES));
        let thread = std::thread::Builder::new().name("store".into());
        let thread = thread.spawn(move || engine.write(waiting, true));
        progress.failed = thread.is_err();
        let thread = thread.map_err(|e| StorageError::new("starting a thread", e))?;
        progress.writing = Some((thread, Instant::now()));
        Ok(())
    }

    /// Waits for the background threads when the store is dropped. Buffered commits are discarded.
    pub(super) fn wait(&self) {
        let mut progress = lock(&self.progress);
        // A caller that drops a store without closing it does not want the result.
        let _result = progress.reap(true);
        if let Front::Log(log) = self.front() {
            log.join();
        }
    }

    fn settle_if_full(&self, progress: &mut Progress) -> Result<(), StorageError> {
        if progress.waiting.bytes.len() > self.options.waiting_bytes {
            self.settle(progress)
        } else {
            Ok(())
        }
    }

    /// Writes the waiting commits, and syncs them unless the policy never syncs.
    fn settle(&self, progress: &mut Progress) -> Result<(), StorageError> {
        progress.reap(true)?;
        let waiting = std::mem::take(&mut progress.waiting);
        if waiting.is_empty() {
            return Ok(());
        }
        let syncs = self.options.policy != SyncPolicy::None;
        progress.is_unsynced = !syncs;
        progress.attempt(|| self.write(waiting, syncs))
    }

    /// Writes one commit: to the log if it fits, and otherwise to the tables.
    fn write(&self, changes: Encoded, syncs: bool) -> Result<(), StorageError> {
        let log = self.running_log();
        self.counted(changes, syncs, |changes| {
            if log.fits(changes.bytes.len()) {
                return log.append(&changes.bytes, syncs);
            }
            log.checkpoint()?;
            let writer = self.database.writer();
            writer.transact(Durability::Confirmed, |it| put_changes(it, &changes.into()))
        })
    }

    /// Runs a commit, and adds it to the metrics.
    fn counted(
        &self,
        changes: Encoded,
        syncs: bool,
        commit: impl FnOnce(Encoded) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let begun = Instant::now();
        let rows = changes.rows;
        let written = commit(changes);
        match written {
            Ok(()) => self.metrics().count_commit(begun.elapsed(), rows, syncs),
            Err(_) => self.metrics().commits_failed += 1,
        }
        written
    }

    pub(super) fn verify(&self) -> Result<(), StorageError> {
        let reloaded = self.cache.reload().and_then(|()| self.location.reload());
        reloaded.map_err(|e| self.database.failure("syncing the store", e))?;
        self.read_beside(|writer| writer.newest_commit(), |_, commit| commit.check())
    }

    /// Reads all committed data as of one moment, and records any corruption. It writes only the
    /// commits that wait for a sync, and does not block further commits.
    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(&View) -> Result<T, ReadError>,
    ) -> Result<T, StorageError> {
        self.read_beside(|_| Ok(()), |view, ()| read(view))
    }

    /// Reads like `read`, and also calls `look` while the view has the newest commit on the backend.
    fn read_beside<M, T>(
        &self,
        look: impl FnOnce(&Writer<'_>) -> Result<M, ReadError>,
        read: impl FnOnce(&View, M) -> Result<T, ReadError>,
    ) -> Result<T, StorageError> {
        let mut progress = lock(&self.progress);
        if !progress.failed {
            self.settle(&mut progress)?;
        }
        drop(progress);
        self.database.checked(|| {
            let writer = self.database.writer();
            let transaction = writer.begin_read()?;
            let found = look(&writer)?;
            let later = match self.front() {
                Front::LeftOver(changes, _) => changes,
                Front::Log(log) => Arc::new(log::decode(log.unapplied(&writer)?)?),
            };
            drop(writer);
            read(&View { transaction, later }, found)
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
        let available = fs4::available_space(directory(&self.path));
        match available.map(|bytes| bytes.saturating_add(self.reserve.bytes())) {
            Ok(free) if free < reserve => Room::Low { free, reserve },
            _ => Room::Enough,
        }
    }

    pub(super) fn metrics(&self) -> MutexGuard<'_, StoreMetrics> {
        lock(&self.metrics)
    }

    fn front(&self) -> Front {
        lock(&self.front).clone()
    }

    fn running_log(&self) -> Arc<Log> {
        match self.front() {
            Front::Log(log) => log,
            Front::LeftOver(..) => unreachable!("only a run writes, and a run has a log"),
        }
    }
}
