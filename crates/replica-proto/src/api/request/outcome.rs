//! The results of successful requests.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{CausalContext, Dot};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

use super::{Floor, Level};
use crate::api::{Mode, StoredCell};

/// The result of a successful [`Request`](super::Request).
#[doc(alias = "response")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(
    serialize = "C: Serialize",
    deserialize = "C: crdt::causal::Cell + serde::de::DeserializeOwned"
))]
#[non_exhaustive]
pub enum Outcome<C = StoredCell> {
    /// The result of a read.
    Read {
        /// The key's CRDT state. It is empty (the lattice's bottom) if the key is absent.
        cell: C,
        /// The writes that this read observed. Use them as the causal context of a write that
        /// replaces the values read. The session's later reads must also observe them.
        seen: Floor,
        /// The writes that every replica of the key has. A session can remove them from its token.
        stable: Arc<CausalContext>,
        /// The number of replicas whose replies were merged, including the coordinator.
        owners: usize,
        /// The consistency guarantees that this read met.
        met: Met,
    },
    /// The result of a write.
    Written {
        /// The timestamp of `event`.
        timestamp: Timestamp,
        /// The dot of this write, or of the write that had already won over it at the coordinator.
        /// `None` if there was nothing to change.
        event: Option<Dot>,
        /// The writes that the session's later reads must observe.
        seen: Floor,
        /// The writes that every replica of the key has. A session can remove them from its token.
        stable: Arc<CausalContext>,
        /// Whether the write changed the key. With caller-supplied timestamps, this is `false` for
        /// a write that is older than the one at any replica that has replied.
        ///
        /// The meaning is weaker when a retry finds an earlier attempt that was made at level `One`
        /// or with a caller-supplied timestamp. The field is then `true` only if no other write,
        /// earlier or later, is known to have won over that attempt.
        took_effect: bool,
        /// The number of replicas that have stored the write, including the coordinator.
        acknowledged: usize,
        /// The consistency guarantees that this write met.
        met: Met,
    },
    /// The result of a [`Command::Execute`](super::Command::Execute).
    Executed {
        /// The operation's reply, as the policy encoded it.
        reply: Bytes,
        /// The mode that the request asked for.
        mode: Mode,
        /// Whether the operation changed the key at the coordinator.
        took_effect: bool,
        /// The writes that the session's later requests must observe.
        seen: Floor,
        /// The writes that every replica of the key has. A session can remove them from its token.
        stable: Arc<CausalContext>,
        /// The consistency guarantees that the operation met.
        met: Met,
    },
}

/// The consistency guarantees that an [`Outcome`] met.
///
/// They are never weaker than the request asked for. A request that cannot meet its guarantees
/// fails instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Met {
    /// The consistency level that was met.
    pub level: Level,
    /// Whether the request carried session dependencies (a non-empty [`Floor`]).
    ///
    /// If so, a read observed all of the dependencies. A write was ordered after them, unless the
    /// caller supplied its timestamp.
    pub session: bool,
}

impl Met {
    /// Returns the guarantees that a request with this consistency level and these session
    /// dependencies asks for.
    pub fn asked(level: Level, floor: &Floor) -> Self {
        Self {
            level,
            session: !floor.is_bottom(),
        }
    }
}

impl fmt::Display for Met {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.level {
            Level::One => "one",
            Level::Quorum => "quorum",
            Level::All => "all",
            Level::Linearizable => "linearizable",
            Level::Sloppy => "sloppy",
        };
        let session = if self.session {
            ", after the session"
        } else {
            ""
        };
        write!(f, "{level}{session}")
    }
}

impl<C> Outcome<C> {
    /// Returns the consistency guarantees that the request met.
    pub const fn met(&self) -> Met {
        match self {
            Self::Read { met, .. } | Self::Written { met, .. } | Self::Executed { met, .. } => *met,
        }
    }

    /// Returns the reply of a [`Command::Execute`](super::Command::Execute), or `None` for any
    /// other command.
    pub const fn reply(&self) -> Option<&Bytes> {
        match self {
            Self::Executed { reply, .. } => Some(reply),
            Self::Read { .. } | Self::Written { .. } => None,
        }
    }

    /// Returns whether the request was allowed to change the key.
    pub const fn is_write(&self) -> bool {
        !matches!(
            self,
            Self::Read { .. }
                | Self::Executed {
                    mode: Mode::Read,
                    ..
                }
        )
    }

    /// Returns the writes that the request observed. A session adds them to its causal
    /// dependencies.
    pub const fn seen(&self) -> &Floor {
        match self {
            Self::Read { seen, .. } | Self::Written { seen, .. } | Self::Executed { seen, .. } => {
                seen
            }
        }
    }

    /// Returns the writes in the key's partition that every replica has. See
    /// [`Partition::stable`](crate::protocol::Partition::stable).
    pub const fn stable(&self) -> &Arc<CausalContext> {
        match self {
            Self::Read { stable, .. }
            | Self::Written { stable, .. }
            | Self::Executed { stable, .. } => stable,
        }
    }
}

impl Outcome {
    /// Returns the value found by a read in a last-writer-wins store. Returns `None` if the key is
    /// absent or deleted, or if the request was a write.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Read { cell, .. } => cell.value(),
            Self::Written { .. } | Self::Executed { .. } => None,
        }
    }

    /// Returns the timestamp of the value or tombstone that a read found, or the timestamp with
    /// which a write took effect.
    pub fn timestamp(&self) -> Option<Timestamp> {
        match self {
            Self::Read { cell, .. } => cell.timestamp(),
            Self::Written { timestamp, .. } => Some(*timestamp),
            Self::Executed { .. } => None,
        }
    }
}
