//! Durable storage for the state of a node.

pub(crate) mod memory;

pub use memory::MemoryStorage;

use std::fmt;

/// One of the tables in which a node stores its state. Each table maps byte strings to byte
/// strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Table {
    /// The data: maps each key to its encoded CRDT state.
    Cells,
    /// The event log: maps each dot (replica ID and counter, big-endian) to the key that the write
    /// changed.
    Log,
    /// The metadata, stored under named keys: replica ID, causal context, clock, membership view
    /// and low watermarks.
    Meta,
}

impl Table {
    /// All three tables.
    pub const ALL: [Self; 3] = [Self::Cells, Self::Log, Self::Meta];
}

/// A list of changes that a [`Storage`] must commit atomically.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// The changes, in order. Each consists of a table, a key, and the new value or `None` to
    /// remove the key.
    pub changes: Vec<(Table, Vec<u8>, Option<Vec<u8>>)>,
}

impl WriteBatch {
    /// Combines two batches into one that has the effect of `first` and then `second`.
    pub(crate) fn chain(first: Option<Self>, second: Option<Self>) -> Option<Self> {
        let (mut first, second) = match (first, second) {
            (Some(first), Some(second)) => (first, second),
            (first, second) => return first.or(second),
        };
        let rows = second.changes.iter().map(|(table, key, _)| (*table, key));
        let replaced: std::collections::BTreeSet<_> = rows.collect();
        first
            .changes
            .retain(|(table, key, _)| !replaced.contains(&(*table, key)));
        first.changes.extend(second.changes);
        Some(first)
    }
}

/// The error returned when a storage operation fails.
///
/// The node must not send any reply or message that depends on the failed operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{operation}: {cause}")]
pub struct StorageError {
    /// The operation that failed, for example `"commit"`.
    pub operation: &'static str,
    /// The error message of the storage backend.
    pub cause: String,
}

impl StorageError {
    /// Creates an error that reports that `operation` failed because of `cause`.
    pub fn new(operation: &'static str, cause: impl fmt::Display) -> Self {
        Self {
            operation,
            cause: cause.to_string(),
        }
    }
}

/// The callback that [`Storage::scan`] calls with each key and value.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), StorageError> + 'a;

/// A storage backend that keeps one durable, ordered map for each [`Table`].
///
/// Calls come from one thread at a time and may block.
///
/// # Contract
///
/// A *crash* is a process exit or a power loss at any moment, after which the storage is reopened.
/// An implementation MUST follow these rules, which `conformance::check` tests:
///
/// - **S1, atomic.** After a crash, either all changes of a batch are present or none are.
/// - **S2, durable.** A batch whose `commit` returned `Ok` survives every later crash. Passing the
///   bytes to the operating system without an fsync is not enough.
/// - **S3, ordered.** If a batch survives a crash, every batch committed before it survives too.
/// - **S4, failed commits.** If `commit` returns an error, no change of the batch may be visible
///   until the storage is reopened. After reopening, either all its changes are present or none
///   are. The caller MUST NOT commit again before reopening, because the state that the next batch
///   would build on is unknown. An implementation may reject such a commit.
/// - **S5, scans.** A scan visits exactly the entries that result from the batches committed so
///   far. It visits each key once, in ascending lexicographic byte order (a prefix sorts first). It
///   stops at the visitor's first error and returns that error. Unreadable data must cause an
///   error, never a shorter scan.
/// - **S6, any bytes.** Keys and values are arbitrary byte strings and may be empty. A batch may be
///   empty. The changes of a batch apply in order, so the last change to a key wins. Removing an
///   absent key has no effect.
/// - **S7, tables.** Tables are independent: the same key in two tables identifies two entries.
///
/// # Consequences of a violation
///
/// The protocol does not compensate for a backend that violates these rules.
///
/// A node that has lost its latest commits detects the loss when it first contacts its peers, but
/// only if they know of lost writes that this node issued. Lost acknowledgements of other nodes'
/// writes cannot be detected, so an acknowledged write may end up on too few replicas. If the fsync
/// policy is weaker than S2, a node that did not shut down cleanly must therefore be
/// [recovered](crate::protocol::Partition::recover) like a node that has lost its data.
///
/// [`Partition::restore`](crate::protocol::Partition::restore) rejects the storage if it detects a
/// violation of S1. It cannot detect a violation of S3.
#[doc(alias = "storage backend")]
pub trait Storage: Send + fmt::Debug {
    /// Applies all changes of `batch` atomically and makes them durable.
    ///
    /// # Errors
    /// Fails if the batch is not durable, or if its durability is uncertain.
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError>;

    /// Calls `visit` for every entry of `table`, in ascending key order.
    ///
    /// # Errors
    /// Stops at the first error from the storage or from `visit`, and returns that error.
    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError>;
}

impl From<crate::api::ConfigError> for StorageError {
    fn from(error: crate::api::ConfigError) -> Self {
        Self::new("configuration", error)
    }
}
