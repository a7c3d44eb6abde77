//! The options of a store.

use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

use crate::cluster::{ClusterId, StoreTerms};

/// Determines when commits are synced to disk.
///
/// | | Before the reply, a write is | A process crash loses | A power loss loses | After an unclean shutdown, the node |
/// |---|---|---|---|---|
/// | `Always` | synced | nothing | nothing | keeps its incarnation |
/// | `Interval` | in the process's memory | the writes since the last sync | the writes since the last sync | starts a new incarnation |
/// | `None` | passed to the operating system | nothing | possibly all of the node's data | starts a new incarnation |
///
/// A node that starts a new incarnation uses its remaining data to shorten recovery. It fetches
/// lost writes from the other nodes that acknowledged them. An acknowledged write is permanently
/// lost only if all nodes that acknowledged it lose it:
///
/// - under `Always`, if their disks fail;
/// - under `Interval`, if their processes crash within the same interval;
/// - under `None`, if they lose power before the operating system has flushed the write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Every commit is synced before it returns.
    Always,
    /// Commits are synced in batches, at most this long after they were made.
    ///
    /// The store is consistent after any crash.
    Interval(Duration),
    /// Commits are written but never synced. A power loss can corrupt the store, and the store
    /// detects this.
    None,
}

/// The cluster and node that a store belongs to. Opening another owner's store fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreOwner {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
}

/// The options for opening a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreOptions {
    /// The owner of the store.
    pub owner: StoreOwner,
    /// The cluster-wide settings under which the data is written. Snapshots record them.
    pub terms: Option<StoreTerms>,
    /// When commits are synced to disk.
    pub policy: SyncPolicy,
    /// The size of the file cache in bytes, in addition to the operating system's page cache.
    pub cache_bytes: usize,
    /// The size of the write-ahead log in bytes, between 64 KiB and 8
    /// GiB. A log of 64 MiB or more grows with the store, up to half of `reserve_bytes`. A
    /// checkpoint, which applies logged commits to the tables, reads about half of the log into
    /// memory.
    ///
    /// Under [`SyncPolicy::Interval`], this size also limits the bytes of commits that are buffered
    /// in memory until the next sync. Above the limit, a new commit waits until all buffered
    /// commits are on disk.
    pub waiting_bytes: usize,
    /// The free disk space in bytes that [`Store::has_room`](super::Store::has_room) requires.
    pub reserve_bytes: u64,
}

impl StoreOptions {
    /// Returns the options with the [default settings](StoreSettings::DEFAULT).
    pub const fn new(owner: StoreOwner) -> Self {
        let StoreSettings {
            policy,
            cache_bytes,
            waiting_bytes,
            reserve_bytes,
        } = StoreSettings::DEFAULT;
        Self {
            owner,
            terms: None,
            policy,
            cache_bytes,
            waiting_bytes,
            reserve_bytes,
        }
    }
}

/// The tunable part of [`StoreOptions`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreSettings {
    /// When commits are synced to disk.
    pub policy: SyncPolicy,
    /// The size of the file cache in bytes.
    pub cache_bytes: usize,
    /// The initial size of the write-ahead log in bytes. It also limits the bytes of commits that
    /// are buffered in memory until the next sync.
    pub waiting_bytes: usize,
    /// The free disk space in bytes below which the node rejects writes.
    pub reserve_bytes: u64,
}

impl StoreSettings {
    /// Syncs every commit, with 4 MiB of cache and a write-ahead log of 64 MiB. Rejects writes when
    /// less than 256 MiB of disk space is free.
    pub const DEFAULT: Self = Self {
        policy: SyncPolicy::Always,
        cache_bytes: 4 << 20,
        waiting_bytes: 64 << 20,
        reserve_bytes: 256 << 20,
    };

    pub(crate) const fn apply(self, options: StoreOptions) -> StoreOptions {
        StoreOptions {
            policy: self.policy,
            cache_bytes: self.cache_bytes,
            waiting_bytes: self.waiting_bytes,
            reserve_bytes: self.reserve_bytes,
            ..options
        }
    }
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self::DEFAULT
    }
}
