//! The redb database of a store: opening it, and its transactions.
//!
//! The engine must commit atomically and in order, provide a consistent copy, and detect
//! corruption. redb checksums every page up to the file header, uses one file, adds only two
//! crates, and runs on the tests' simulated disk. fjall does not run there, limits keys to 65,535
//! bytes, and can silently discard acknowledged commits after one flipped bit. redb needs less CPU
//! time per write than fjall only with the write-ahead log. This command compares the two:
//!
//! ```sh
//! cargo run --release --manifest-path crates/bench/Cargo.toml --bin engines -- \
//!     --keys 1000000 --sets 1000000
//! ```
//!
//! Review three modules when you update redb. `pages` depends on its file format, `hold`
//! on the writes that it makes while opening a file, and `long_values` on its page sizes.

use redb::{
    CompactionMode, ReadTransaction, ReadableDatabase as _, StorageBackend, WriteTransaction,
};
use replica::storage::StorageError;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use super::backend::SwitchedBackend;
use super::changes::Changes;
use super::check::Commit;
use super::error::{AtPath as _, ReadError, StoreError, failure};
use super::hold::Hold;
use super::options::StoreOptions;
use super::pages::other_version;
use super::panics::caught;
use super::record::find_life;
use super::reserve::Reserve;
use super::state::Life;
use super::tables::put_rows;
use crate::system::lock;

/// The most rows and bytes in one transaction of [`Writer::apply_in_steps`]. They bound the pages
/// that a transaction copies, and the time for which its fsync delays those of the log.
const STEP_ROWS: usize = 8 << 10;
const STEP_BYTES: usize = 4 << 20;

/// An open database whose pages were checked.
pub(super) struct Database {
    redb: redb::Database,
    medium: Arc<dyn StorageBackend>,
    /// The number of completed reads, writes and syncs, which distinguishes a slow disk from a hung
    /// one.
    pub(super) operations: Arc<AtomicU64>,
    writing: Mutex<()>,
    damage: OnceLock<String>,
    path: PathBuf,
}

/// The exclusive right to change the database.
pub(super) struct Writer<'d> {
    database: &'d Database,
    _guard: MutexGuard<'d, ()>,
}

/// How durable a transaction is when it returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Durability {
    /// Synced once. If the last transaction before a crash is corrupt, redb takes it for incomplete
    /// and rolls it back.
    Synced,
    /// Synced twice, so that redb reports corruption instead. Later records of the log depend on it.
    Confirmed,
}

impl Database {
    /// Opens and checks the database, and returns it with the state of its last run. Nothing is
    /// written to `medium` unless `accept` succeeds too.
    pub(super) fn open<T>(
        path: &Path,
        medium: Arc<dyn StorageBackend>,
        reserve: &Arc<Reserve>,
        options: &StoreOptions,
        accept: impl FnOnce(&ReadTransaction, Life) -> Result<T, ReadError>,
    ) -> Result<(Self, Life, T), StoreError> {
        let length = medium.len().map_err(io::Error::from).at(path)?;
        // redb closes the medium when it refuses the file.
        let version = other_version(&*medium);
        let hold = Arc::new(Hold::new(length));
        let operations = Arc::default();
        let backend = SwitchedBackend {
            medium: Arc::clone(&medium),
            hold: Arc::clone(&hold),
            reserve: Arc::clone(reserve),
            operations: Arc::clone(&operations),
        };
        // After an unclean shutdown, redb checks every page while it opens the file.
        let was_checked = Arc::new(AtomicBool::new(false));
        let note = Arc::clone(&was_checked);
        let mut builder = redb::Database::builder();
        builder
            .set_cache_size(options.cache_bytes)
            .set_repair_callback(move |_| note.store(true, Ordering::Relaxed));
        let mut redb = guarded_open(path, || {
            builder
                .create_with_backend(backend)
                .at(path)
                .map_err(|e| e.unless_of_version(version))
        })?;
        let (life, accepted) = guarded_open(path, || {
            if !was_checked.load(Ordering::Relaxed) && !redb.check_integrity().at(path)? {
                return Err(StoreError::damaged(
                    path,
                    "pages and checksums do not match",
                ));
            }
            let life = find_life(&redb, path, options.owner)?;
            let accept = || accept(&redb.begin_read()?, life);
            Ok((life, accept().map_err(|e| StoreError::engine(path, e))?))
        })?;
        reserve.make_room(0, || hold.release(&*medium)).at(path)?;
        let database = Self {
            redb,
            medium,
            operations,
            writing: Mutex::default(),
            damage: OnceLock::new(),
            path: path.to_owned(),
        };
        Ok((database, life, accepted))
    }

    /// Returns a description of the first corruption that a read has found.
    pub(super) fn damage(&self) -> Option<&str> {
        self.damage.get().map(String::as_str)
    }

    pub(super) fn failure(&self, operation: &'static str, cause: impl Display) -> StorageError {
        failure(operation, &self.path, cause)
    }

    /// Returns the size of the file, or 0 if it cannot be determined.
    pub(super) fn file_bytes(&self) -> u64 {
        self.medium.len().unwrap_or(0)
    }

    /// Waits until no other thread changes the database.
    pub(super) fn writer(&self) -> Writer<'_> {
        Writer {
            database: self,
            _guard: lock(&self.writing),
        }
    }

    /// Runs a read, and records any corruption that it finds.
    pub(super) fn checked<T>(
        &self,
        read: impl FnOnce() -> Result<T, ReadError>,
    ) -> Result<T, StorageError> {
        let result = caught(read).unwrap_or_else(|cause| Err(ReadError::Damaged(gave_up(&cause))));
        result.map_err(|error| match error {
            ReadError::Damaged(cause) => {
                let cause = self.damage.get_or_init(|| cause);
                self.failure(
                    "reading the store",
                    format!("the store is corrupt: {cause}"),
                )
            }
            ReadError::Engine(error) => self.failure("reading the store", error),
            ReadError::Visitor(error) => error,
        })
    }

    pub(super) fn compact(&mut self) -> Result<(), StoreError> {
        guarded_open(&self.path, || {
            let compacted = self.redb.compact(CompactionMode::Balanced).map(drop);
            compacted.map_err(|e| StoreError::engine(&self.path, e))
        })
    }
}

impl Writer<'_> {
    /// Begins a read of the newest commit. The read may outlive the writer.
    pub(super) fn begin_read(&self) -> Result<ReadTransaction, ReadError> {
        Ok(self.database.redb.begin_read()?)
    }

    /// Finds the newest commit on the backend.
    pub(super) fn newest_commit(&self) -> Result<Commit, ReadError> {
        Commit::newest(&self.database.medium)
    }

    /// Runs one write transaction.
    pub(super) fn transact(
        &self,
        durability: Durability,
        change: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>,
    ) -> Result<(), StorageError> {
        let database = self.database;
        let written = caught(|| -> Result<(), redb::Error> {
            let mut transaction = database.redb.begin_write()?;
            transaction.set_two_phase_commit(durability == Durability::Confirmed);
            change(&transaction)?;
            Ok(transaction.commit()?)
        });
        let operation = "writing to the store";
        match written {
            Ok(written) => written.map_err(|error| database.failure(operation, error)),
            Err(cause) => {
                let damaged = format!("the store is corrupt: {}", gave_up(&cause));
                Err(StorageError::new(operation, damaged))
            }
        }
    }

    /// Writes changes that are durable elsewhere, in several synced transactions. Calls `report` with
    /// the number of rows that are done after each.
    pub(super) fn apply_in_steps(
        &self,
        changes: &Changes,
        report: &mut dyn FnMut(usize),
    ) -> Result<(), StorageError> {
        let tables = changes.tables();
        let mut rows = tables
            .flat_map(|(place, rows)| rows.map(move |row| (place, row)))
            .peekable();
        let mut done = 0;
        while rows.peek().is_some() {
            let last = done + STEP_ROWS;
            let mut bytes = 0;
            self.transact(Durability::Synced, |transaction| {
                while let Some(&(place, _)) = rows.peek()
                    && done < last
                    && bytes < STEP_BYTES
                {
                    let step = std::iter::from_fn(|| {
                        let has_room = done < last && bytes < STEP_BYTES;
                        let (_, (key, value)) = rows.next_if(|row| has_room && row.0 == place)?;
                        done += 1;
                        bytes += key.len() + value.map_or(0, <[u8]>::len);
                        Some((key, value))
                    });
                    put_rows(transaction, place, step)?;
                }
                Ok(())
            })?;
            report(done);
        }
        Ok(())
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

fn gave_up(cause: &str) -> String {
    format!("the storage engine panicked ({cause})")
}
