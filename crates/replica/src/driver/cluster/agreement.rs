//! Remembers that all replicas of a partition are equal, so that a quorum read needs only one lock.
//!
//! Taking a read lock writes to memory that all readers share, which makes them wait for each other.
//! These counters are only read for as long as no replica changes.

use crate::driver::threading::{AtomicU64, Ordering};

/// The counters of one replica. They have their own cache line, apart from the replica's lock.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct Agreement {
    /// How often the replica has been locked for writing.
    changes: AtomicU64,
    /// One more than the sum of the peers' `changes` when all were equal to this replica. Zero if
    /// this replica has changed since. The counters only grow, so an equal sum means that none has.
    agreed_at: AtomicU64,
}

impl Agreement {
    /// The caller holds the replica's write lock, and has changed nothing yet.
    pub(super) fn note_change(&self) {
        // Only the holder of that lock stores this counter.
        self.changes.store(self.changes() + 1, Ordering::Release);
        self.agreed_at.store(0, Ordering::Relaxed);
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// The caller holds the replica's read lock. It has read the peers' `changes`, and afterwards
    /// their states under their locks.
    pub(super) fn note_agreed(&self, peers_changes: u64) {
        self.agreed_at.store(peers_changes + 1, Ordering::Release);
    }

    /// Returns whether the replicas are still equal. The caller holds the replica's read lock.
    pub(super) fn holds(&self, peers_changes: u64) -> bool {
        self.agreed_at.load(Ordering::Acquire) == peers_changes + 1
    }
}
