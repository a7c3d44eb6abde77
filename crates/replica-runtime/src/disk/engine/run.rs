//! The start and the end of a run, and compaction between runs.

use replica::api::PartitionId;
use replica::storage::{StorageError, WriteBatch};
use std::sync::Arc;

use super::{Engine, Front};
use crate::disk::changes::Encoded;
use crate::disk::database::{Durability, Writer};
use crate::disk::error::{AtPath as _, StoreError};
use crate::disk::journal::JOURNAL;
use crate::disk::log::{EarlierLog, Log};
use crate::disk::options::SyncPolicy;
use crate::disk::record::put_state;
use crate::disk::reserve::Room;
use crate::disk::space::Space;
use crate::disk::state::Life;
use crate::disk::tables::{clear, put_changes};
use crate::system::lock;

impl Engine {
    pub(in crate::disk) fn start(
        &self,
        batches: &[(Space, PartitionId, WriteBatch)],
        clears: bool,
    ) -> Result<(), StorageError> {
        let mut progress = lock(&self.progress);
        if progress.started {
            let cause = "the run was already started";
            return Err(StorageError::new("starting a run", cause));
        }
        let mut first = Encoded::default();
        for (space, partition, batch) in batches {
            first.add(*space, *partition, batch);
        }
        progress.attempt(|| match self.front() {
            // Continuing the log needs no free space. Applying it might.
            Front::LeftOver(_, Some(log)) if log.state.has_separate_slots && !clears => {
                self.use_log(Some(log), first)
            }
            _ => {
                self.start_in_tables(first, clears)?;
                self.use_log(None, Encoded::default())
            }
        })?;
        progress.started = true;
        Ok(())
    }

    /// Records a run whose data is all in the tables. The commits that the last run has left go
    /// there first, unless the run `clears` the store.
    ///
    /// This migrates a journal or a log of format 4. The store refers to it until the last
    /// transaction, and applying its changes again does no harm, so a crash loses nothing.
    fn start_in_tables(&self, first: Encoded, clears: bool) -> Result<(), StorageError> {
        self.counted(first, true, |first| {
            let writer = self.database.writer();
            if !clears {
                self.apply_left_over(&writer)?;
            }
            // The next log overwrites the old one, so redb must not roll this transaction back.
            writer.transact(Durability::Confirmed, |transaction| {
                if clears {
                    clear(transaction)?;
                }
                transaction.delete_table(JOURNAL)?;
                put_state(transaction, self.options.owner, self.running(), None)?;
                put_changes(transaction, &first.into())
            })?;
            *lock(&self.front) = Front::LeftOver(Arc::default(), None);
            Ok(())
        })
    }

    /// Opens the log, commits `first` to it, and then records that this run uses it. Only an earlier
    /// log can take a first commit, because the store already refers to it.
    fn use_log(&self, earlier: Option<EarlierLog>, first: Encoded) -> Result<(), StorageError> {
        let log = Log::open(
            &self.location,
            earlier,
            &self.options,
            &self.database,
            &self.reserve,
        );
        let log = Arc::new(log.map_err(|e| self.database.failure("opening the log", e))?);
        let writer = self.database.writer();
        *lock(&self.front) = Front::Log(Arc::clone(&log));
        drop(writer);
        if !first.is_empty() {
            self.write(first, true)?;
        }
        self.database
            .writer()
            .transact(Durability::Confirmed, |transaction| {
                put_state(
                    transaction,
                    self.options.owner,
                    self.running(),
                    Some(log.state()),
                )
            })
    }

    pub(in crate::disk) fn close(&self) -> Result<(), StorageError> {
        let mut progress = lock(&self.progress);
        if !progress.started {
            return Ok(());
        }
        self.settle(&mut progress)?;
        let closed = progress.attempt(|| self.end_run());
        // Remaining partition handles must not commit after this.
        progress.failed = true;
        closed
    }

    /// Records a clean shutdown, and applies the log to the tables, because a log record that
    /// became corrupt while the store is closed would lose every partition. On a full disk, the
    /// records stay in the log.
    fn end_run(&self) -> Result<(), StorageError> {
        let log = self.running_log();
        log.sync()?;
        log.join();
        let is_applied = self.room() == Room::Enough && log.checkpoint().is_ok();
        let kept = (!is_applied).then(|| log.state());
        let writer = self.database.writer();
        writer.transact(Durability::Synced, |transaction| {
            put_state(transaction, self.options.owner, Life::Closed, kept)
        })?;
        if is_applied {
            *lock(&self.front) = Front::LeftOver(Arc::default(), None);
            // The next log reuses a file that is left.
            let _removed = self.location.remove();
        }
        Ok(())
    }

    /// Moves the commits that the last run has left into the tables, and shrinks the file. A run
    /// that ends on a full disk leaves its deletes in the log.
    pub(in crate::disk) fn compact(&mut self) -> Result<(), StoreError> {
        let emptied = self.empty_front();
        emptied.map_err(std::io::Error::other).at(&self.path)?;
        self.location.remove().at(&self.path)?;
        let database = Arc::get_mut(&mut self.database);
        database.expect("no log was started").compact()
    }

    /// Applies the commits that the last run has left, and records that the tables are complete.
    fn empty_front(&self) -> Result<(), StorageError> {
        let writer = self.database.writer();
        self.apply_left_over(&writer)?;
        writer.transact(Durability::Confirmed, |transaction| {
            transaction.delete_table(JOURNAL)?;
            put_state(transaction, self.options.owner, self.found, None)
        })
    }

    /// Writes the commits that the last run has left to the tables. Their log or journal stays.
    fn apply_left_over(&self, writer: &Writer<'_>) -> Result<(), StorageError> {
        let Front::LeftOver(changes, log) = self.front() else {
            unreachable!("no run was started");
        };
        if let Some(log) = log {
            // The tables must never be ahead of the log on the disk.
            let synced = self.location.sync();
            synced.map_err(|e| self.database.failure("syncing the log", e))?;
            log.state.begin_checkpoint(writer, log.end)?;
        }
        writer.apply_in_steps(&changes, &mut |_| ())
    }

    const fn running(&self) -> Life {
        match self.options.policy {
            SyncPolicy::Always => Life::RunningSynced,
            SyncPolicy::Interval(_) | SyncPolicy::None => Life::RunningUnsynced,
        }
    }
}
