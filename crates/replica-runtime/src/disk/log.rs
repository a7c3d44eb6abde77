//! The write-ahead log: commits that have not reached the tables yet.
//!
//! A commit is one append to the log and one fsync. A background thread makes *checkpoints*: it reads
//! the log back, and writes the last change of each row to the tables in key order. Many changes then
//! share a page, and the node keeps no copy of them in memory.
//!
//! Writing directly to redb would copy a B-tree page for nearly every changed key. In return, a
//! checkpoint writes each value a second time. The log holds the state after the join, so it cannot
//! reuse the bytes of a message.
//!
//! A checkpoint starts when three eighths of the log are in use, and takes about twice the size of
//! those changes in memory. Once the log is half full, commits slow to the checkpoint's pace. A
//! checkpoint may rewrite every page, so the log grows with the database.
//!
//! The contents of the store are its tables with the log applied in order. This also holds during a
//! checkpoint, because applying a change again does no harm.
//!
//! A commit that exceeds a quarter of the log goes directly to the tables, after a checkpoint.
//!
//! The log is not a library's because it must report corruption in its last records, and run on the
//! tests' simulated disk. fjall does neither, and `okaywal` advises against production use.

mod location;
mod ring;
#[cfg(test)]
mod tests;

use replica::storage::StorageError;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use super::changes::Changes;
use super::database::{Database, Durability, Writer};
use super::error::ReadError;
use super::options::{StoreOptions, StoreSettings, SyncPolicy};
use super::record::put_log;
use super::reserve::Reserve;
use super::state::{LogState, MAX_CAPACITY, MIN_CAPACITY};
use crate::system::lock;
pub(super) use location::{Location, log_path};
use ring::{Appender, RECORD_HEADER_BYTES, Ring};

/// A smaller log was chosen to save memory or disk space, and keeps its size.
const MIN_GROWING_CAPACITY: u64 = if cfg!(test) {
    MIN_CAPACITY
} else {
    StoreSettings::DEFAULT.waiting_bytes as u64
};

/// The log doubles when the database is more than this many times as large.
const MAX_DATABASE_RATIO: u64 = 16;

/// The log of a running store.
pub(super) struct Log {
    database: Arc<Database>,
    reserve: Arc<Reserve>,
    ring: Arc<Ring>,
    /// The state of the log when this run began.
    initial: LogState,
    /// Whether every append is synced.
    syncs: bool,
    appender: Mutex<Appender>,
    positions: Mutex<Positions>,
    /// Signals the progress or the end of a checkpoint.
    progressed: Condvar,
}

/// A log that the last run has left.
#[derive(Debug, Clone, Copy)]
pub(super) struct EarlierLog {
    pub(super) state: LogState,
    /// The end of the last valid record.
    pub(super) end: u64,
    /// Whether the run may have appended without syncing.
    pub(super) may_have_gaps: bool,
}

/// **Invariant.** `end - applied` is at most the capacity, so no record is overwritten before it is
/// applied.
#[derive(Debug, Default)]
struct Positions {
    /// The end of the last complete record.
    end: u64,
    /// The position that the store records as applied.
    applied: u64,
    /// The end of the latest checkpoint that has begun.
    applying: Option<u64>,
    /// Advances from `applied` as a checkpoint proceeds. Appends stay within half of the capacity from
    /// here, so a writer that is faster than the checkpoints waits briefly and often.
    credited: u64,
    is_checkpointing: bool,
    thread: Option<JoinHandle<()>>,
    /// The error of a failed checkpoint.
    failure: Option<StorageError>,
}

impl LogState {
    /// Returns whether the capacity can double at the end of a checkpoint, while appends continue.
    ///
    /// A position in an even lap has the same offset under both sizes, and appends stay within half
    /// of a lap from `applied`.
    const fn can_double(self) -> bool {
        self.applied % (2 * self.capacity) <= self.capacity / 2
    }

    /// Durably records that a checkpoint is about to write the changes up to `end` to the tables.
    pub(super) fn begin_checkpoint(
        mut self,
        writer: &Writer<'_>,
        end: u64,
    ) -> Result<(), StorageError> {
        self.applying = Some(end);
        writer.transact(Durability::Synced, |it| put_log(it, self))
    }
}

impl Log {
    /// Continues the log that an earlier run has left, or creates an empty one.
    pub(super) fn open(
        location: &Location,
        earlier: Option<EarlierLog>,
        options: &StoreOptions,
        database: &Arc<Database>,
        reserve: &Arc<Reserve>,
    ) -> io::Result<Self> {
        let medium = location.open()?;
        let mut capacity = (options.waiting_bytes as u64).clamp(MIN_CAPACITY, MAX_CAPACITY);
        while should_grow(capacity, database, reserve) {
            capacity *= 2;
        }
        let empty = LogState {
            id: getrandom::u64().map_err(io::Error::other)?,
            capacity,
            applied: 0,
            applying: Some(0),
            has_separate_slots: true,
        };
        let (initial, end) = earlier.map_or((empty, 0), |it| (it.state, it.end));
        let ring = Arc::new(Ring::new(medium, initial));
        let applied = initial.applied;
        let may_have_gaps = earlier.is_some_and(|it| it.may_have_gaps);
        let appender = Appender::open(&ring, Arc::clone(reserve), applied..end, may_have_gaps)?;
        Ok(Self {
            database: Arc::clone(database),
            reserve: Arc::clone(reserve),
            ring,
            initial,
            syncs: options.policy != SyncPolicy::None,
            appender: Mutex::new(appender),
            positions: Mutex::new(Positions {
                end,
                applied,
                applying: initial.applying.or(Some(end)),
                credited: applied,
                ..Positions::default()
            }),
            progressed: Condvar::new(),
        })
    }

    /// Returns what the store must record about this log.
    pub(super) fn state(&self) -> LogState {
        let positions = lock(&self.positions);
        LogState {
            applied: positions.applied,
            applying: positions.applying,
            capacity: self.ring.capacity(),
            ..self.initial
        }
    }

    /// Returns whether [`append`](Self::append) takes changes of this size.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        (bytes + RECORD_HEADER_BYTES) as u64 <= self.ring.capacity() / 4
    }

    /// Appends encoded changes. Waits while the log is too far ahead of the checkpoints.
    pub(super) fn append(
        self: &Arc<Self>,
        changes: &[u8],
        syncs: bool,
    ) -> Result<(), StorageError> {
        let mut appender = lock(&self.appender);
        let end = appender.end + (changes.len() + RECORD_HEADER_BYTES) as u64;
        let mut positions = lock(&self.positions);
        while positions.failure.is_none()
            && (end - positions.credited > self.ring.capacity() / 2
                || end - positions.applied > self.ring.capacity())
        {
            self.start_checkpoints(&mut positions)?;
            let woken = self.progressed.wait(positions);
            positions = woken.unwrap_or_else(PoisonError::into_inner);
        }
        positions.failure.clone().map_or(Ok(()), Err)?;
        drop(positions);
        let appended = appender.append(changes, syncs);
        appended.map_err(|error| self.database.failure("writing to the log", error))?;
        let mut positions = lock(&self.positions);
        positions.end = end;
        if self.is_due(&positions) {
            self.start_checkpoints(&mut positions)?;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<(), StorageError> {
        let synced = self.ring.sync();
        synced.map_err(|error| self.database.failure("syncing the log", error))
    }

    /// Returns the encoded changes that the tables lack. Holding `_writer` keeps checkpoints from
    /// freeing them meanwhile.
    pub(super) fn unapplied(&self, _writer: &Writer<'_>) -> Result<Vec<u8>, ReadError> {
        self.ring.read_end()?;
        self.ring.read(self.unapplied_positions())
    }

    /// Writes all changes in the log to the tables.
    pub(super) fn checkpoint(&self) -> Result<(), StorageError> {
        let writer = self.database.writer();
        let failure = lock(&self.positions).failure.clone();
        let done = failure.map_or_else(|| self.apply(&writer), Err);
        lock(&self.positions).failure = done.clone().err();
        self.progressed.notify_all();
        done
    }

    /// Waits until the background thread has ended. No append may run concurrently.
    pub(super) fn join(&self) {
        let thread = lock(&self.positions).thread.take();
        if let Some(thread) = thread {
            // The thread reports its errors through `failure`.
            let _ended = thread.join();
        }
    }

    /// A late start lets more changes share a page. An eighth of the log remains for the appends
    /// that arrive before the checkpoint's first step.
    fn is_due(&self, positions: &Positions) -> bool {
        let unapplied = positions.end - positions.applied;
        positions.failure.is_none() && unapplied >= self.ring.capacity() / 8 * 3
    }

    fn unapplied_positions(&self) -> std::ops::Range<u64> {
        let positions = lock(&self.positions);
        positions.applied..positions.end
    }

    /// Starts the background thread unless it is running.
    fn start_checkpoints(self: &Arc<Self>, positions: &mut Positions) -> Result<(), StorageError> {
        if !positions.is_checkpointing {
            let log = Arc::clone(self);
            let thread = thread::Builder::new()
                .name("store".into())
                .spawn(move || log.run_checkpoints());
            positions.thread = Some(thread.map_err(|e| StorageError::new("starting a thread", e))?);
            positions.is_checkpointing = true;
        }
        Ok(())
    }

    fn run_checkpoints(&self) {
        loop {
            let _reported_by_next_append = self.checkpoint();
            let mut positions = lock(&self.positions);
            if !self.is_due(&positions) {
                positions.is_checkpointing = false;
                // A large record may need another checkpoint before one is due.
                self.progressed.notify_all();
                return;
            }
        }
    }

    fn apply(&self, writer: &Writer<'_>) -> Result<(), StorageError> {
        let positions = self.unapplied_positions();
        if positions.is_empty() {
            return Ok(());
        }
        // The tables must never be ahead of the log on the disk.
        if !self.syncs {
            self.sync()?;
        }
        let read = || decode(self.ring.read(positions.clone())?);
        let changes = self.database.checked(read)?;
        lock(&self.positions).applying = Some(positions.end);
        self.state().begin_checkpoint(writer, positions.end)?;
        let length = positions.end - positions.start;
        writer.apply_in_steps(&changes, &mut |done| {
            let share = u128::from(length) * done as u128 / changes.len() as u128;
            lock(&self.positions).credited = positions.start + share as u64;
            self.progressed.notify_all();
        })?;
        let applied = positions.end;
        let mut state = LogState {
            applied,
            ..self.state()
        };
        let mut durability = Durability::Synced;
        if state.can_double() && should_grow(state.capacity, &self.database, &self.reserve) {
            state.capacity *= 2;
            durability = Durability::Confirmed;
        }
        writer.transact(durability, |it| put_log(it, state))?;
        let mut positions = lock(&self.positions);
        self.ring.set_capacity(state.capacity);
        positions.applied = applied;
        positions.credited = applied;
        Ok(())
    }
}

/// Returns whether a log should grow with its database. A checkpoint may rewrite every page, so its
/// work per logged byte is bounded only if the two sizes keep their ratio.
fn should_grow(capacity: u64, database: &Database, reserve: &Reserve) -> bool {
    // A checkpoint of the doubled log writes up to `capacity` bytes.
    (MIN_GROWING_CAPACITY..=MAX_CAPACITY / 2).contains(&capacity)
        && capacity * MAX_DATABASE_RATIO < database.file_bytes()
        && reserve.covers(capacity)
}

/// Indexes the changes that were read from a log or a journal.
pub(super) fn decode(bytes: Vec<u8>) -> Result<Changes, ReadError> {
    let malformed = || ReadError::Damaged("the changes in the log are malformed".into());
    Changes::new(bytes).ok_or_else(malformed)
}
