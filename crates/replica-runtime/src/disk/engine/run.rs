//! The start and the end of a run, the start of its log, and compaction between runs.

use replica::api::PartitionId;
use replica::storage::{StorageError, WriteBatch};
use std::sync::Arc;

use super::{Engine, Front};
use crate::disk::changes::{Changes, Encoded};
use crate::disk::database::Durability;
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
            Front::LeftOver(_, earlier @ Some(_)) if !clears => self.use_log(earlier, first),
            Front::LeftOver(journal, _) if !clears => self.start_in_tables(Some(&journal), first),
            _ => self.start_in_tables(None, first),
        })?;
        progress.started = true;
        Ok(())
    }

    /// Begins a run without a log. Applies `journal`, or removes all data if there is none.
    fn start_in_tables(
        &self,
        journal: Option<&Changes>,
        first: Encoded,
    ) -> Result<(), StorageError> {
        self.counted(first, true, |first| {
            let writer = self.database.writer();
            if let Some(journal) = journal {
                writer.apply_in_steps(journal, &mut |_| ())?;
            }
            writer.transact(Durability::Synced, |transaction| {
                if journal.is_none() {
                    clear(transaction)?;
                }
                transaction.delete_table(JOURNAL)?;
                put_state(transaction, self.options.owner, self.running(), None)?;
                put_changes(transaction, &first.into())
            })?;
            *lock(&self.front) = Front::Journal(0);
            Ok(())
        })
    }

    /// Makes later commits go to a new log, unless there is one already.
    pub(in crate::disk) fn start_log(&self) -> Result<(), StorageError> {
        let mut progress = lock(&self.progress);
        progress.add([])?;
        progress.reap(true)?;
        match self.log() {
            Some(_) => Ok(()),
            None => progress.attempt(|| {
                self.apply_journal(&self.database.writer())?;
                self.use_log(None, Encoded::default())
            }),
        }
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
        let Some(log) = log.map_err(|e| self.database.failure("opening the log", e))? else {
            return Ok(());
        };
        let log = Arc::new(log);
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

    /// Records a clean shutdown, and moves the log or the journal into the tables. A record that decays
    /// while the store is closed would lose every partition. On a full disk, the records stay.
    fn end_run(&self) -> Result<(), StorageError> {
        let mut kept = None;
        if let Some(log) = self.log() {
            log.sync()?;
            log.join();
            if self.room() != Room::Enough || log.checkpoint().is_err() {
                kept = Some(log.state());
            }
        }
        let writer = self.database.writer();
        writer.transact(Durability::Synced, |transaction| {
            put_state(transaction, self.options.owner, Life::Closed, kept)
        })?;
        if self.room() == Room::Enough {
            let _stays_after_a_failure = self.apply_journal(&writer);
        }
        if kept.is_none() {
            let mut front = lock(&self.front);
            if let Front::Log(_) = *front {
                *front = Front::Journal(0);
            }
            // The next log reuses a file that is left.
            let _removed = self.location.remove();
        }
        Ok(())
    }

    /// Moves the commits that the last run has left into the tables, and shrinks the file. A run
    /// that ends on a full disk leaves its deletes in the log.
    pub(in crate::disk) fn compact(&mut self) -> Result<(), StoreError> {
        let applied = self.apply_left_over();
        applied.map_err(std::io::Error::other).at(&self.path)?;
        self.location.remove().at(&self.path)?;
        let database = Arc::get_mut(&mut self.database);
        database.expect("no log was started").compact()
    }

    fn apply_left_over(&self) -> Result<(), StorageError> {
        let Front::LeftOver(changes, log) = self.front() else {
            unreachable!("no run was started");
        };
        let writer = self.database.writer();
        if let Some(log) = log {
            log.state.begin_checkpoint(&writer, log.end)?;
        }
        writer.apply_in_steps(&changes, &mut |_| ())?;
        writer.transact(Durability::Confirmed, |transaction| {
            transaction.delete_table(JOURNAL)?;
            put_state(transaction, self.options.owner, self.found, None)
        })
    }

    const fn running(&self) -> Life {
        match self.options.policy {
            SyncPolicy::Always => Life::RunningSynced,
            SyncPolicy::Interval(_) | SyncPolicy::None => Life::RunningUnsynced,
        }
    }
}
