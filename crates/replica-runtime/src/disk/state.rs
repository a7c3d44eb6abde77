//! The store's state record, and the start-up state that follows from it.

use serde::{Deserialize, Serialize};

use super::options::StoreOwner;

/// The version of the table layout. Version 1 has no journal, and version 2 has no split values.
pub(super) const FORMAT: u32 = 3;

/// The version while the store refers to a log. A program that would miss the commits in the log
/// rejects this version. Version 4 has a log without [separate
/// slots](LogState::has_separate_slots).
pub(super) const FORMAT_WITH_LOG: u32 = 5;

/// The limits of a log's size, in bytes. The length of a record has 32 bits.
pub(super) const MIN_CAPACITY: u64 = 64 << 10;
pub(super) const MAX_CAPACITY: u64 = 8 << 30;

/// The start-up state of a store, which determines how a node may use the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The store is new. The node recovers, or an operator bootstraps it.
    Empty,
    /// The store holds everything that the node has acknowledged or sent to a peer. The node keeps
    /// its incarnation.
    Intact,
    /// The store may lack writes that the node has acknowledged or sent to a peer. The node must
    /// start a new incarnation, and the data only shortens its recovery.
    HeadStart(HeadStart),
}

/// The reason why a node's stored data may lack writes that the node has acknowledged or sent to a
/// peer. The node must then start a new incarnation (take a new replica ID), and uses the data only
/// to shorten its recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeadStart {
    /// The node did not shut down cleanly while its sync policy was not `Always`. This reason also
    /// applies if corruption has destroyed the stored cluster layout or a part of the write-ahead
    /// log.
    UncleanStop,
    /// The store was restored from a snapshot.
    Restored,
}

/// The store's state record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoreState {
    pub(super) format: u32,
    pub(super) owner: StoreOwner,
    pub(super) life: Life,
}

/// The lifecycle state of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Life {
    /// The store was created and never started.
    New,
    /// A run under `Always` has not been closed.
    RunningSynced,
    /// A run under a weaker policy has not been closed, or a salvage has lost the layout or commits.
    RunningUnsynced,
    /// The last run was closed.
    Closed,
    /// The store is a snapshot's copy.
    Snapshot,
}

impl Life {
    pub(super) const fn standing(self) -> Standing {
        match self {
            Self::New => Standing::Empty,
            Self::RunningSynced | Self::Closed => Standing::Intact,
            Self::RunningUnsynced => Standing::HeadStart(HeadStart::UncleanStop),
            Self::Snapshot => Standing::HeadStart(HeadStart::Restored),
        }
    }
}

/// What the store records about its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogState {
    pub(super) id: u64,
    /// The size of the ring in bytes.
    pub(super) capacity: u64,
    /// The position up to which the tables have all changes.
    pub(super) applied: u64,
    /// The position behind which the tables have no change. It is above `applied` during a
    /// checkpoint. Version 0.1.1 stores neither this field nor the next.
    pub(super) applying: Option<u64>,
    /// Whether each slot has a sector of its own. This is false only in a store of format 4.
    pub(super) has_separate_slots: bool,
}

impl LogState {
    /// Decodes a stored state, or returns `None` if it is invalid.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        // The zeros stand for the fields that version 0.1.1 lacks.
        let state = postcard::from_bytes(&[bytes, &[0, 0]].concat());
        state.ok().filter(Self::is_valid)
    }

    fn is_valid(&self) -> bool {
        (MIN_CAPACITY..=MAX_CAPACITY).contains(&self.capacity) && self.applied < 1 << 63
    }
}
