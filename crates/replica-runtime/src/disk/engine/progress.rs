//! The commits of a run that are buffered or being written, and whether any has failed.

use replica::api::PartitionId;
use replica::storage::{StorageError, WriteBatch};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::disk::changes::Encoded;
use crate::disk::space::Space;

/// The state of the current run.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) started: bool,
    /// Whether a commit has failed, so that the state on disk is unknown.
    pub(super) failed: bool,
    /// Whether some commit was written without a sync.
    pub(super) is_unsynced: bool,
    /// Commits that have not been written yet. Only the interval policy buffers commits.
    pub(super) waiting: Encoded,
    /// The background thread that writes earlier commits, and when it started.
    pub(super) writing: Option<(JoinHandle<Result<(), StorageError>>, Instant)>,
}

impl Progress {
    pub(super) fn check(&self) -> Result<(), StorageError> {
        if !self.failed {
            return Ok(());
        }
        let cause =
            "the store has failed or was closed, and accepts no writes until it is reopened";
        Err(StorageError::new("writing to the store", cause))
    }

    /// Returns whether the background thread has been running for longer than `limit`.
    pub(super) fn is_writing_for(&self, limit: Duration) -> bool {
        let writing = self.writing.as_ref();
        writing.is_some_and(|(thread, since)| !thread.is_finished() && since.elapsed() > limit)
    }

    /// Runs a write, unless an earlier one has failed.
    pub(super) fn attempt(
        &mut self,
        write: impl FnOnce() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.check()?;
        let written = write();
        self.failed = written.is_err();
        written
    }

    /// Collects the result of the background thread if it has finished, or waits for it if `waits`
    /// is set.
    pub(super) fn reap(&mut self, waits: bool) -> Result<(), StorageError> {
        let Some((thread, _)) = self.writing.take_if(|(it, _)| waits || it.is_finished()) else {
            return Ok(());
        };
        let panicked = |_| StorageError::new("writing to the store", "the writer thread panicked");
        let written = thread.join().map_err(panicked).flatten();
        self.failed |= written.is_err();
        written
    }

    /// Adds a commit to the waiting ones.
    pub(super) fn add(
        &mut self,
        batches: impl IntoIterator<Item = (Space, PartitionId, WriteBatch)>,
    ) -> Result<(), StorageError> {
        if !self.started {
            return Err(StorageError::new("commit", "the run was not started"));
        }
        self.reap(false)?;
        self.check()?;
        for (space, partition, batch) in batches {
            self.waiting.add(space, partition, &batch);
        }
        Ok(())
    }
}
