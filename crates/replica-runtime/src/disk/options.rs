//! How a store is kept.

use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

use super::ClusterId;
use crate::cluster::StoreTerms;

/// When what is committed reaches the disk.
///
/// | | before the reply | an ended process loses | lost power loses | after an unclean stop the node |
/// |---|---|---|---|---|
/// | `Always` | synced | nothing | nothing | goes on as it was |
/// | `Interval` | in this process's memory | what came since the last sync | the same | takes a new incarnation, its data a head start |
/// | `None` | with the operating system | nothing | all that the node held, possibly | takes a new incarnation, its data a head start |
///
/// What a node loses is still at the other nodes that acknowledged it, and comes back from them. An
/// acknowledged write is lost for good if all nodes that acknowledged it lose it: under `Always` their
/// disks must break; under `Interval` their processes must end within the same interval; under `None` they
/// must lose power before their systems have written it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Every commit is on the disk when it returns.
    Always,
    /// Commits are synced together, at most this long after they were made, if whoever runs the store asks for it in time
    /// ([`Store::sync_soon`](super::Store::sync_soon)). The store is consistent after every crash.
    Interval(Duration),
    /// Commits are written and never synced. After lost power the store may be damaged, which is noticed.
    None,
}

/// Whose store it is. A store of somebody else is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreOwner {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
}

/// How a store is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreOptions {
    /// Whose it is.
    pub owner: StoreOwner,
    /// What its data is written under, for its snapshots to say.
    pub terms: Option<StoreTerms>,
    /// When commits reach the disk.
    pub policy: SyncPolicy,
    /// Bytes of the file that are kept in memory, beside what the operating system keeps.
    pub cache_bytes: usize,
    /// Bytes of commits that are held in memory until they are carried over from the journal to their tables; up to
    /// twice as many are. With [`SyncPolicy::Interval`] also of those that have to be synced: above it, a
    /// commit waits until all are on the disk.
    pub waiting_bytes: usize,
    /// Bytes that have to be free on the file system for [`Store::has_room`](super::Store::has_room).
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
    /// When commits reach the disk.
    pub policy: SyncPolicy,
    /// The size of the file cache in bytes.
    pub cache_bytes: usize,
    /// The bytes of commits that may wait in memory.
    pub waiting_bytes: usize,
    /// The free disk space in bytes below which the node rejects writes.
    pub reserve_bytes: u64,
}

impl StoreSettings {
    /// Syncs every commit, with 64 MiB of cache, 64 MiB of waiting commits and a reserve of 256 MiB.
    pub const DEFAULT: Self = Self {
        policy: SyncPolicy::Always,
        cache_bytes: 64 << 20,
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
