//! The errors with which a request can fail.

use crdt::Timestamp;
use crdt::causal::CausalContext;
use serde::{Deserialize, Serialize};

use super::Level;
use crate::api::{NodeId, PartitionId};

/// The reason why a request failed.
///
/// Some errors leave the outcome of a write unknown. Use [`may_take_effect`](Self::may_take_effect)
/// to check for that.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RequestError {
    /// Too few replicas are reachable to meet the consistency level, so the request failed without
    /// waiting for its timeout.
    ///
    /// A write that had already started may still take effect. The replicas that acknowledged it
    /// keep it and replicate it to the others.
    #[doc(alias = "no quorum", alias = "unavailable")]
    #[error(
        "no majority: {acknowledged} of the {needed} needed nodes answered{}",
        if *.may_take_effect { "; the write may still take effect" } else { "" }
    )]
    NoMajority {
        /// The number of replicas that replied, including the coordinator.
        acknowledged: usize,
        /// The number of replies required.
        needed: usize,
        /// Whether the request was a write that at least one node has stored.
        may_take_effect: bool,
    },
    /// The node cannot determine whether an earlier attempt of this write was executed. This
    /// attempt changed nothing.
    ///
    /// There are two causes:
    ///
    /// - A retry found no record of the write, but a replica that did not reply or has lost its
    ///   data may have executed it.
    /// - A forwarded write was delayed for so long that the receiving replica no longer caches its
    ///   replies from that time.
    ///
    /// The client can retry again with the same idempotency key. It can also submit the write with
    /// a new idempotency key, but then both writes may take effect.
    #[doc(alias = "indeterminate")]
    #[error(
        "the outcome of the write is unknown: {denied} of {owners} replicas report it as not \
         executed and the others cannot confirm that; the write may still take effect"
    )]
    OutcomeUnknown {
        /// The number of replicas that reported the write as not executed, including the
        /// coordinator.
        denied: usize,
        /// The number of replicas of the key.
        owners: usize,
    },
    /// The write has an idempotency key, but the store does not support them: it is in gossip mode,
    /// or [`Config::operation_memory`](crate::api::Config::operation_memory) is 0. Nothing was
    /// changed.
    #[error(
        "this store does not support idempotency keys: it uses gossip, or `operation_memory` is 0"
    )]
    OperationsForgotten,
    /// The node that received the request is down. Nothing was changed.
    #[error("{0} has failed and serves nothing until it is recovered")]
    NodeFailed(NodeId),
    /// The node that received the request is still catching up with the other replicas, for example
    /// after losing its data. Nothing was changed.
    #[error(
        "{node} is recovering: it has caught up with {reconciled} of the {needed} required \
         replicas; use another node"
    )]
    Recovering {
        /// The recovering node.
        node: NodeId,
        /// The number of replicas that the node has caught up with.
        reconciled: usize,
        /// The number of replicas that the node must catch up with.
        needed: usize,
    },
    /// The node's storage failed, and the node serves no requests until it is restarted. A write
    /// that was in flight may still take effect.
    #[error("storage of {node} failed ({cause}); a write in flight may still take effect")]
    StorageFailed {
        /// The node whose storage failed.
        node: NodeId,
        /// The error message from the storage.
        cause: String,
    },
    /// The key exceeds the size limit. Nothing was changed.
    #[error("key of {size} bytes is over the limit of {limit}")]
    KeyTooLarge {
        /// The size of the key in bytes.
        size: usize,
        /// The configured limit in bytes.
        limit: usize,
    },
    /// The value exceeds the size limit. Nothing was changed.
    #[error("value of {size} bytes is over the limit of {limit}")]
    ValueTooLarge {
        /// The size of the value in bytes.
        size: usize,
        /// The configured limit in bytes.
        limit: usize,
    },
    /// The node has too many requests in flight. Nothing was changed.
    #[error("{pending} requests are pending, the limit is {limit}; try again later")]
    Overloaded {
        /// The number of requests in flight.
        pending: usize,
        /// [`Config::max_pending`](crate::api::Config::max_pending), or the limit of a driver's
        /// queue.
        limit: usize,
    },
    /// The write would need a timestamp that is further ahead of this node's wall clock than the
    /// drift bound allows.
    ///
    /// There are two causes:
    ///
    /// - The session has seen such a timestamp. Nothing was changed.
    /// - Another replica has a version of the key with such a timestamp, and this node has not
    ///   received that version yet. If the write was already sent to that replica,
    ///   `may_take_effect` is `true`.
    #[error(
        "the write needs a timestamp {ahead_ms} ms ahead of this node's clock, but the drift bound \
         is {bound_ms} ms; check the nodes' clocks{}",
        if *.may_take_effect {
            "; the write may still take effect, but lose to that timestamp"
        } else { "" }
    )]
    TimestampAhead {
        /// How far the timestamp is ahead of this node's wall clock, in milliseconds.
        ahead_ms: u64,
        /// The drift bound, in milliseconds.
        bound_ms: u64,
        /// Whether the write was already issued once, lost to a higher timestamp, and could not be
        /// reissued. The first attempt may still take effect.
        may_take_effect: bool,
    },
    /// The session depends on writes that are missing from every replica that replied in time.
    /// Nothing was changed.
    #[error(
        "the session has seen {missing} writes in {partition} that the {answered} replicas that \
         replied do not have yet (the first is {first}); try again later"
    )]
    SessionUnmet {
        /// The partition of the requested key.
        partition: PartitionId,
        /// The number of missing writes.
        missing: u64,
        /// The dot of the first missing write, as text.
        first: String,
        /// The number of replicas that replied, including the coordinator.
        answered: usize,
    },
    /// The session depends on writes that are permanently lost: the node that issued them lost its
    /// data, and no other replica has them. Nothing was changed.
    ///
    /// To continue the session without these writes, remove them from its token with
    /// [`Token::prune`](crate::api::Token::prune).
    #[error(
        "the session has seen writes in {partition} that are permanently lost: {lost}; remove them \
         from the session token or start a new session"
    )]
    SessionLost {
        /// The partition of the lost writes.
        partition: PartitionId,
        /// The dots of the lost writes. Boxed to keep the error type small.
        lost: Box<CausalContext>,
    },
    /// The store uses caller-supplied timestamps, but the write has none. Nothing was changed.
    #[error(
        "this store orders writes by caller-supplied timestamps, but the write has no timestamp"
    )]
    TimestampNeeded,
    /// The store assigns its own timestamps, but the caller supplied one. Nothing was changed.
    #[error("this store assigns its own timestamps; send the write without a timestamp")]
    TimestampNotTaken,
    /// The caller-supplied timestamp is at or below the garbage-collection watermark (the
    /// *horizon*). Tombstones up to the watermark may already have been removed, so the store
    /// rejects such writes. Nothing was changed.
    #[error(
        "timestamp {timestamp} is not above the horizon {horizon} (the garbage-collection \
         watermark); use a higher timestamp"
    )]
    TimestampBelowHorizon {
        /// The timestamp of the rejected write.
        timestamp: Timestamp,
        /// The current garbage-collection watermark.
        horizon: Timestamp,
    },
    /// The session token's timestamp is implausibly far ahead of this node's Lamport clock. The
    /// token is forged or comes from another store. Nothing was changed.
    #[error(
        "the session token's timestamp is {lead} ticks ahead of this node's clock, the limit is \
         {limit}; start a new session"
    )]
    TokenAhead {
        /// How far the token's timestamp is ahead of the clock, in ticks.
        lead: u64,
        /// The configured limit, [`Config::max_token_lead`](crate::api::Config::max_token_lead).
        limit: u64,
    },
    /// Level `Linearizable` was requested from a store that merges concurrent writes or keeps them
    /// as siblings. Such a store has no total order of writes. Nothing was changed.
    #[error(
        "level Linearizable is not available because this store merges concurrent writes or keeps \
         them as siblings; use another level"
    )]
    WritesHaveNoOrder,
    /// Level `Linearizable` was requested from a store that uses caller-supplied timestamps. In
    /// such a store, a later write loses to an earlier write that has a higher timestamp. Nothing
    /// was changed.
    #[error(
        "level Linearizable is not available because this store orders writes by caller-supplied \
         timestamps; use another level"
    )]
    TimestampsAreNotMoments,
    /// Level `Linearizable` was requested, but the configured quorums do not overlap. The level
    /// requires `R + W > K` and `2W > K`. Nothing was changed.
    #[error(
        "level Linearizable requires R + W > K and 2W > K, but the replication factor K is {k}, \
         the write quorum W is {w} and the read quorum R is {r}"
    )]
    LevelNotOffered {
        /// The replication factor, `K`.
        k: u32,
        /// The write quorum, `W`.
        w: u32,
        /// The read quorum, `R`.
        r: u32,
    },
    /// A consistency level other than `One` was requested from a store in gossip mode, which has no
    /// quorums. Nothing was changed.
    #[error("a gossip store supports only level One, not {level:?}")]
    GossipsOnly {
        /// The requested consistency level.
        level: Level,
    },
    /// The node that received the request does not store the key, and could not reach any replica
    /// to forward the request to. Nothing was changed unless `may_take_effect` is `true`.
    #[error(
        "no replica of {partition} replied{}",
        if *.may_take_effect { "; the write may still take effect" } else { "" }
    )]
    Unreachable {
        /// The partition of the requested key.
        partition: PartitionId,
        /// Whether the request was a write that a replica may have stored.
        may_take_effect: bool,
    },
    /// No later timestamp is left. Either the node's clock has reached its maximum, or the caller
    /// gave a value the timestamp `u64::MAX`, which no delete could exceed. Nothing was changed
    /// unless `may_take_effect` is `true`.
    #[error(
        "no timestamp is left: the timestamp of a value must be below {}{}",
        u64::MAX,
        if *.may_take_effect { "; the write may still take effect" } else { "" }
    )]
    ClockExhausted {
        /// Whether the write was already issued once, lost to a higher timestamp, and could not be
        /// reissued. The first attempt may still take effect.
        may_take_effect: bool,
    },
    /// The node's free disk space is below its reserve. The node rejects writes until space is
    /// freed, but still serves reads. Nothing was changed.
    #[doc(alias = "disk full")]
    #[error(
        "{node} is rejecting writes: its disk has {free} bytes free, less than the reserve of \
         {reserve} bytes; free disk space or use another node"
    )]
    NoRoom {
        /// The node that is low on disk space.
        node: NodeId,
        /// The free disk space in bytes.
        free: u64,
        /// The disk space in bytes that the node keeps in reserve.
        reserve: u64,
    },
    /// The request timed out, although enough replicas appeared to be reachable. A write may still
    /// take effect, as with [`NoMajority`](Self::NoMajority).
    ///
    /// An overloaded node also fails a request early, and without effect, if it could not start in time.
    #[doc(alias = "timeout")]
    #[error(
        "the deadline has passed: {}{}",
        describe_replies(*.answered, *.needed),
        if *.may_take_effect { "; the write may still take effect" } else { "" }
    )]
    Deadline {
        /// The number of replicas that replied, including the coordinator. For a forwarded request
        /// this is 0, because only the coordinator's reply counts and it did not arrive.
        answered: usize,
        /// The number of replies required.
        needed: usize,
        /// Whether the request was a write that a replica may have stored.
        may_take_effect: bool,
    },
    /// The values of the writes queued on this node exceed the queue's memory limit. Nothing was
    /// changed.
    #[error(
        "{waiting} bytes of values are queued on this node, the limit is {limit}; try again later"
    )]
    TooMuchWaiting {
        /// The total size of the queued values in bytes, including the value of this request.
        waiting: usize,
        /// The configured limit, in bytes.
        limit: usize,
    },
    /// The node that received a write, or the replica that it forwarded the write to, failed before
    /// replying. The write may still take effect.
    ///
    /// A read in the same situation fails with [`NodeFailed`](Self::NodeFailed).
    #[error("{0} has failed before replying; the write may still take effect")]
    NodeFailedUnderWrite(NodeId),
    /// The node's clock is far ahead of the clocks of most other nodes. Nothing was changed.
    ///
    /// The node rejects writes until its clock is corrected. Otherwise they would win over all
    /// other writes until the other clocks caught up. It serves reads, except of the values that
    /// have expired by its clock. A node that has issued a timestamp with the wrong clock also needs a
    /// restart.
    #[doc(alias = "clock skew")]
    #[error(
        "{node} has rejected the request: its clock is {ahead_ms} ms ahead of most other nodes, and the \
         drift bound is {bound_ms} ms; use another node, or correct its clock and restart it"
    )]
    ClockAhead {
        /// The node whose clock is ahead.
        node: NodeId,
        /// How far the node's clock is ahead, in milliseconds.
        ahead_ms: u64,
        /// The drift bound, in milliseconds.
        bound_ms: u64,
    },
    /// The write would grow the key's state beyond
    /// [`Config::max_cell_bytes`](crate::api::Config::max_cell_bytes), because siblings have
    /// accumulated or a CRDT value has grown. Nothing was changed.
    ///
    /// The store still accepts writes that do not increase the size of the key's state.
    #[error(
        "the write would grow the key's siblings or CRDT state to {size} bytes, the limit is \
         {limit}; replace or remove existing values first"
    )]
    CellTooLarge {
        /// The size in bytes that the key's state would have after the write.
        size: usize,
        /// The configured limit in bytes.
        limit: usize,
    },
    /// The request cannot use [`Level::Sloppy`], because it has an idempotency key or the store
    /// does not use caller-supplied timestamps. Nothing was changed.
    #[error(
        "level Sloppy requires a store with caller-supplied timestamps and a request without an \
         idempotency key; use another level"
    )]
    SloppyNotOffered,
    /// A [`Command::Execute`](crate::api::Command::Execute) had an idempotency key or used
    /// [`Level::Sloppy`]. Nothing was changed.
    #[error("an operation that returns a reply cannot have an idempotency key or use level Sloppy")]
    ExecuteNotOffered,
    /// The store's policy does not [offer](crate::api::Policy::OFFERS_ATOMIC) atomic operations,
    /// or the store replicates by gossip. Nothing was changed.
    #[error(
        "compare-and-set needs a cluster with quorums, not gossip, and a value type that offers it, \
         such as `LastWriterWins`"
    )]
    AtomicNotOffered,
    /// Too few replicas confirmed the write, because a concurrent [atomic
    /// operation](crate::api::Mode::Atomic) may have overwritten the write without reading it. The
    /// write may still take effect.
    ///
    /// An atomic operation that has changed the key also fails with this error if its coordinator
    /// abandons the round, for example because of a competing atomic operation.
    ///
    /// A retry also fails with this error if the original write has since been overwritten and the
    /// key's partition has ever run an atomic operation.
    #[doc(alias = "contention")]
    #[error("a compare-and-set may have interrupted the write; the write may still take effect")]
    Preempted,
    /// A [layout change](crate::layout) is moving the partition, and no replica could take the
    /// request before its timeout. Nothing was changed.
    #[error("{partition} is moving to other nodes, and none took the request in time; try again")]
    Moving {
        /// The partition of the key.
        partition: PartitionId,
    },
    /// The application's [`CausalWrite`](crate::api::CausalWrite) or [`Policy`](crate::api::Policy)
    /// panicked while it executed the request. Nothing was changed, and the node keeps serving.
    #[error("the application's code panicked, and the request changed nothing: {message}")]
    Panicked {
        /// The start of the panic's message.
        message: String,
    },
    /// A gossip node's clock is behind those of most of its peers by more than the drift bound, so the
    /// deadline of a write could have passed already. Nothing was changed.
    #[error(
        "{node} has rejected the write: its clock is {behind_ms} ms behind most other nodes, and the \
         drift bound is {bound_ms} ms; correct its clock or use another node"
    )]
    ClockBehind {
        /// The node whose clock is behind.
        node: NodeId,
        /// How far the node's clock is behind, in milliseconds.
        behind_ms: u64,
        /// The drift bound, in milliseconds.
        bound_ms: u64,
    },
}

impl RequestError {
    /// Returns whether nothing was changed, and the request may succeed at another replica.
    #[doc(hidden)]
    pub const fn is_of_one_owner(&self) -> bool {
        matches!(
            self,
            Self::NodeFailed(_)
                | Self::Recovering { .. }
                | Self::Moving { .. }
                | Self::NoRoom { .. }
                | Self::ClockAhead { .. }
                | Self::NoMajority {
                    may_take_effect: false,
                    ..
                }
        )
    }

    /// Returns `true` if a write that failed with this error may still take effect.
    pub const fn may_take_effect(&self) -> bool {
        match self {
            Self::NoMajority {
                may_take_effect, ..
            }
            | Self::Deadline {
                may_take_effect, ..
            }
            | Self::Unreachable {
                may_take_effect, ..
            }
            | Self::TimestampAhead {
                may_take_effect, ..
            }
            | Self::ClockExhausted { may_take_effect } => *may_take_effect,
            Self::StorageFailed { .. }
            | Self::Preempted
            | Self::OutcomeUnknown { .. }
            | Self::NodeFailedUnderWrite(_) => true,
            _ => false,
        }
    }

    /// Returns this error for a write that has already produced an event, and so may take effect.
    #[must_use]
    pub(crate) fn of_a_write_made_before(mut self) -> Self {
        match &mut self {
            Self::TimestampAhead {
                may_take_effect, ..
            }
            | Self::NoMajority {
                may_take_effect, ..
            }
            | Self::Deadline {
                may_take_effect, ..
            }
            | Self::ClockExhausted { may_take_effect } => *may_take_effect = true,
            Self::Panicked { .. } => return Self::Preempted,
            _ => {}
        }
        self
    }
}

/// Leaves out the counts of a timeout that has no real ones, because the request was still waiting
/// for its own node or for the node that it was forwarded to.
fn describe_replies(answered: usize, needed: usize) -> String {
    match (answered, needed) {
        (0, 1) => "the request did not complete in time".to_owned(),
        _ => format!("{answered} of the {needed} needed nodes answered"),
    }
}
