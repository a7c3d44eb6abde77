//! The errors of an `LwwReplica`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::clock::{ClockError, HybridClock};

/// The reason why a call of an [`LwwReplica`](super::LwwReplica) failed.
///
/// The map is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LwwReplicaError {
    /// A member's ID does not fit into a timestamp.
    #[error("the member ID {0} is too large; use IDs from 0 to {max}", max = HybridClock::MAX_SLOT)]
    IdTooLarge(u16),
    /// The ID is not in the set of members.
    #[error("replica {id} is not one of the members {members:?}")]
    NotAMember {
        /// The unknown ID.
        id: u16,
        /// The members of this replica's set.
        members: Vec<u16>,
    },
    /// The sender of a message was created with another set of members.
    #[error("the sender has the members {theirs:?}, but this replica has {ours:?}")]
    DifferentMembers {
        /// The members of this replica's set.
        ours: Vec<u16>,
        /// The members of the sender's set.
        theirs: Vec<u16>,
    },
    /// The sender of a message belongs to another [group](super::LwwReplica::in_group). It is a
    /// replica of another map, or was restored from a backup of an earlier set of members.
    #[error(
        "the sender is in {}, but this replica is in {}; if either was restored from a backup of \
         an earlier group, start it empty and call `recover`",
        describe(*.theirs),
        describe(*.ours)
    )]
    DifferentGroup {
        /// The group of this replica, if it has one.
        ours: Option<u64>,
        /// The group of the sender, if it has one.
        theirs: Option<u64>,
    },
    /// The message was made for another member, so it may omit entries that this one lacks.
    #[error("the message is for replica {to}, but this is replica {id}")]
    WrongRecipient {
        /// The member that the message was made for.
        to: u16,
        /// The ID of this replica.
        id: u16,
    },
    /// This replica has sent a message from a newer state than it has now. It refuses writes and
    /// messages until it starts to [`recover`](super::LwwReplica::recover).
    #[error(
        "this replica has restarted without its latest state, or shares its ID with another; \
         call `recover` with a new random number, and repeat the writes since the restart"
    )]
    StateLost,
    /// An earlier recovery of this member had the same nonce.
    #[error("an earlier recovery has used the nonce {0}; pass a random number")]
    NonceReused(u64),
    /// A recovering replica cannot write yet.
    #[error("this replica cannot write until it has recovered from the members {waiting_for:?}")]
    Recovering {
        /// The members whose writes have yet to arrive.
        waiting_for: Vec<u16>,
    },
    /// The two replicas disagree about a member's writes.
    ///
    /// The replicas then send their whole maps and purge nothing, until a pause in the writes shows
    /// that they agree.
    #[error(
        "this replica differs from replica {peer}, because a member restarted without its latest \
         state and did not call `recover`; further messages repair the difference, but cannot \
         restore writes that a purge has dropped meanwhile"
    )]
    Diverged {
        /// The sender of the message.
        peer: u16,
    },
    /// The time is after the year 2159, probably because it is not in milliseconds.
    #[error("{0}; pass the time in milliseconds since 1970")]
    Clock(ClockError),
    /// The record is from the log of another member, group or set of members.
    #[error(
        "the record is from another member, group or set of members; its member has the ID {id}"
    )]
    ForeignLog {
        /// The ID of the member that made the record.
        id: u16,
    },
    /// The record does not follow the snapshot and the records that were replayed before it.
    #[error(
        "the record does not follow this replica's state, because an earlier record is missing or \
         the snapshot is from another log; call `recover`, save a snapshot and empty the log"
    )]
    GapInLog,
}

fn describe(group: Option<u64>) -> String {
    group.map_or_else(|| "no group".into(), |group| format!("group {group}"))
}
