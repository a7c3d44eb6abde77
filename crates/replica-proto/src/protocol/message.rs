//! The messages between the replicas of a partition.

pub(crate) mod batches;
mod hints;
mod runs;
mod values;
mod views;

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell, Dot};
use crdt::store::{Closed, Cut, Knowledge, Listing, OwnerView, Promises};
use crdt::{ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::{OperationAnswer, OperationId, StoredCell};

pub(crate) use batches::{BatchKind, batch_dots, batch_kind, bounded, extend_batch};
pub use hints::HintMessage;
pub use values::{map_values, visit_values};

/// A delta for one key or one key range of a store's map. Replicas exchange entries only in this
/// form.
#[doc(alias = "delta")]
pub type StoreListing<C = StoredCell> = Listing<Bytes, C>;

/// A replication [`Message`] with the header that accompanies every message: the sender's replica
/// ID, membership view and clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(
    serialize = "C: Cell + Serialize",
    deserialize = "C: Cell + serde::de::DeserializeOwned"
))]
pub struct Envelope<C = StoredCell> {
    /// The sender's replica ID, or `None` if the sender is recovering and has not chosen one yet.
    ///
    /// A node without an ID may only send [`Message::Hello`], or reply to a peer's `Hello` by
    /// reporting that its own recovery has not finished.
    pub from: Option<ReplicaId>,
    /// The sender's membership view, which records the known incarnations of each replica.
    ///
    /// The receiver merges the view before it processes the message. This prevents a quorum from
    /// combining an acknowledgement given before a replica lost its data with one given afterwards.
    #[serde(deserialize_with = "views::deserialize")]
    pub view: Arc<OwnerView>,
    /// The latest value of the sender's clock.
    pub clock: Timestamp,
    /// The body of the message.
    pub message: Message<C>,
}

/// A message between two replicas of a partition. The protocol tolerates the loss, duplication,
/// delay and reordering of any message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(
    serialize = "C: Cell + Serialize",
    deserialize = "C: Cell + serde::de::DeserializeOwned"
))]
#[non_exhaustive]
pub enum Message<C = StoredCell> {
    /// Replicates a write. The receiver merges the delta and replies with [`Message::Acknowledged`]
    /// or [`Message::Superseded`].
    Write {
        /// The dot that identifies the write to acknowledge.
        dot: Dot,
        /// The coordinator's current state of the written key, as a delta.
        listing: Arc<StoreListing<C>>,
        /// The idempotency keys of the pending writes that an acknowledgement of `dot` may
        /// complete, each with the dot of its write. A replica that acknowledges `dot` records
        /// them.
        operations: Vec<(OperationId, Dot)>,
    },
    /// Carries a delta that the receiver merges without replying. Used for read repair and for
    /// writes at level `One`.
    #[doc(alias = "read repair")]
    Repair {
        /// The sender's current state of one key, as a delta.
        listing: Arc<StoreListing<C>>,
    },
    /// Acknowledges a [`Message::Write`].
    ///
    /// The replica stores that write, or a later write by the same coordinator that replaced it. A
    /// replica also acknowledges a write if it knows that an atomic operation has read the write.
    Acknowledged {
        /// The dot of the acknowledged write.
        dot: Dot,
        /// The dot of the write that the replica stores: `dot` itself, or the later write that
        /// replaced it.
        held: Dot,
    },
    /// Replies to a [`Message::Write`] that has lost to another write at this replica.
    Superseded {
        /// The dot of the write that lost.
        dot: Dot,
        /// The greater of the winning write's timestamp and the replica's clock.
        time: Timestamp,
    },
    /// Asks a replica for its state of one key.
    Read {
        /// The number that the coordinator assigned to this read.
        read: u64,
        /// The key to read.
        key: Bytes,
        /// A digest of the dots that the coordinator stores for the key. A replica with the same
        /// digest can omit the data from its reply.
        held: u128,
        /// Whether the replica must send its state and causal context for the key even if the
        /// digests match.
        with_knowledge: bool,
        /// The idempotency key of a write that the coordinator will execute unless a replica
        /// reports it as already executed.
        operation: Option<OperationId>,
    },
    /// The reply to a [`Message::Read`].
    ReadAnswer {
        /// The number that the coordinator assigned to the read.
        read: u64,
        /// The replica's state of the key, or `None` if that state matches the coordinator's
        /// digest.
        listing: Option<Arc<StoreListing<C>>>,
        /// Whether the replica knows the queried write to have been executed. Set only if the read
        /// carried an idempotency key.
        operation: Option<OperationAnswer>,
    },
    /// Asks a replica to store the result of a linearizable read before the coordinator returns it.
    /// The replica merges the delta and replies with [`Message::WrittenBack`].
    WriteBack {
        /// The number that the coordinator assigned to the read.
        read: u64,
        /// The coordinator's state of the key, with its full causal context. The context lets the
        /// coordinator write back the absence of a value too.
        listing: Arc<StoreListing<C>>,
    },
    /// Confirms that the replica has stored the delta of a [`Message::WriteBack`].
    WrittenBack {
        /// The number that the coordinator assigned to the read.
        read: u64,
    },
    /// Asks a peer for its membership view and whether it has caught up. A node that has lost its
    /// replica ID sends this message first.
    Hello {
        /// The sender's boot ID, a random number chosen at each start. The reply echoes it, so that
        /// the sender can ignore replies addressed to an earlier start.
        life: u64,
        /// Whether the sender has restarted with its stored data and is waiting for peers to
        /// confirm that the data is current.
        returning: bool,
    },
    /// The reply to a [`Message::Hello`]. The requested membership view is in the [`Envelope`].
    HelloAnswer {
        /// The boot ID from the [`Message::Hello`] that this message replies to.
        life: u64,
        /// Whether the sender has caught up with the other replicas.
        reconciled: bool,
        /// Whether the sender had caught up before it restarted with its stored data, and is now
        /// waiting for peers to confirm that the data is current.
        returning: bool,
    },
    /// Carries a checksum of the sender's data, to detect corruption. Two replicas with the same
    /// causal context must have the same checksum.
    #[doc(alias = "checksum comparison")]
    Audit {
        /// A hash of the sender's causal context.
        digest: u128,
        /// The [checksum](crate::protocol::checksum()) of the sender's visible entries.
        checksum: u128,
    },
    /// Starts a gossip exchange with a digest of the sender's causal context. The receiver starts
    /// anti-entropy only if its own digest differs.
    Probe {
        /// A hash of the sender's causal context.
        digest: u128,
    },
    /// Starts an anti-entropy exchange: the sender reports its causal context and asks for the
    /// writes that it lacks.
    #[doc(alias = "anti-entropy")]
    SyncRequest {
        /// The sender's boot ID, as in [`Message::Hello`].
        life: u64,
        /// The sender's causal context.
        knowledge: Arc<Knowledge<Bytes>>,
        /// Whether the reply should include the missing entries. If `false`, the sender wants only
        /// the receiver's causal context.
        want_entries: bool,
        /// The most bytes of entries that the sender wants. A reply with more than
        /// [`chunk_bytes`](crate::api::Config::chunk_bytes) takes several messages.
        room: usize,
    },
    /// The reply to a [`Message::SyncRequest`].
    SyncAnswer(SyncAnswer<C>),
    /// Asks for the next chunks of a full state transfer.
    #[doc(alias = "state transfer")]
    TransferRequest {
        /// The lower bound of the first chunk's key range.
        from: Cut<Bytes>,
        /// The most bytes of entries that the sender wants.
        room: usize,
    },
    /// One chunk of a full state transfer, sent in reply to a [`Message::TransferRequest`].
    TransferAnswer {
        /// The lower bound of the chunk's key range.
        from: Cut<Bytes>,
        /// Deltas for consecutive key ranges that start at `from` and leave no gaps.
        listings: Vec<StoreListing<C>>,
        /// The lower bound of the next chunk, or `None` if this chunk is the last.
        next: Option<Cut<Bytes>>,
        /// The bound in the request whose reply this chunk ends, or `None` for any other chunk. Once
        /// a reply has ended, the receiver may ask again, even if further chunks are on their way.
        ends: Option<Cut<Bytes>>,
        /// The sealed incarnations that the sender knows of: previous incarnations whose surviving
        /// writes have reached every replica. Their other writes are permanently lost, so the
        /// causal contexts in `listings` may cover every dot of these incarnations, even dots that
        /// were never generated.
        closed: Arc<Closed>,
    },
    /// A message to or from a stand-in. Only requests at
    /// [`Level::Sloppy`](crate::api::Level::Sloppy) cause these messages.
    Hint(HintMessage<C>),
    /// Replicates a write to a large value by sending only the changes, not the whole value.
    ///
    /// A replica that has seen the events in `requires` treats the message like a
    /// [`Message::Write`]. Any other replica replies with [`Message::DeltaRefused`].
    Delta {
        /// The dot that identifies the write to acknowledge.
        dot: Dot,
        /// The events that the receiver must have seen for the key.
        requires: Arc<CausalContext>,
        /// The changes to the value since the events in `requires`.
        listing: Arc<StoreListing<C>>,
        /// The idempotency keys, as in [`Message::Write`].
        operations: Vec<(OperationId, Dot)>,
    },
    /// Replies to a [`Message::Delta`] whose required events have not arrived.
    DeltaRefused {
        /// The dot of the write.
        dot: Dot,
        /// The key of the write.
        key: Bytes,
        /// The events that the sender has seen for the key.
        known: Arc<CausalContext>,
    },
    /// Asks for a large value like [`Message::Read`]. The [`Message::ReadAnswer`] may contain only
    /// the changes that the coordinator lacks.
    ReadSince {
        /// The number that the coordinator assigned to this read.
        read: u64,
        /// The key to read.
        key: Bytes,
        /// The digest, as in [`Message::Read`].
        held: u128,
        /// Whether the replica must send its causal context for the key.
        with_knowledge: bool,
        /// The events that the coordinator has seen for the key.
        known: Arc<CausalContext>,
    },
    /// Starts a round of atomic operations, like the prepare phase of Paxos.
    ///
    /// The *ballot* is the timestamp at which the coordinator will write. A replica that accepts
    /// the ballot makes it the key's *fence*, and replies with [`Message::ReadAnswer`]. Otherwise
    /// the replica replies with [`Message::Refused`].
    ///
    /// The fence keeps the replica from acknowledging a write that the atomic operation may
    /// overwrite without having read it. The replica rejects a [`Message::WriteBack`] below the
    /// fence. It replies to a [`Message::Write`] below the fence with [`Message::Fenced`], except
    /// in these cases:
    ///
    /// - An atomic operation has read the write, and no other may have overwritten it unread. The
    ///   replica acknowledges the write.
    /// - The key still holds the write, and no atomic operation has read it. The replica
    ///   acknowledges the write.
    /// - The write has lost to another write, and no atomic operation has read it or overwritten it
    ///   unread. The replica replies with [`Message::Superseded`].
    ///
    /// If the reply to another node's write depends on a round that is still running, the replica
    /// first waits a limited time for the outcome of that round.
    Prepare {
        /// The number that the coordinator assigned to this round.
        read: u64,
        /// The key to read.
        key: Bytes,
        /// The digest, as in [`Message::Read`].
        held: u128,
        /// Whether the replica must send its state and causal context even if the digests match.
        with_knowledge: bool,
        /// The timestamp at which the coordinator will write.
        ballot: Timestamp,
        /// Whether the coordinator has abandoned the ballot. The replica then stops reserving the
        /// key for it, and does not reply.
        is_withdrawn: bool,
    },
    /// Rejects a [`Message::Prepare`] or a [`Message::WriteBack`] because it conflicts with the
    /// ballot (the write timestamp) of another atomic operation. A replica also rejects a `Prepare`
    /// whose ballot is further ahead of its clock than the drift bound allows.
    Refused {
        /// The number from the rejected message.
        read: u64,
        /// An upper bound on the ballots that the replica has promised for the key.
        fence: Timestamp,
    },
    /// Replies to a [`Message::Write`] that the replica has merged but cannot acknowledge, because
    /// it has promised a ballot (the *fence*) to an atomic operation.
    Fenced {
        /// The dot of the write.
        dot: Dot,
        /// What the replica knows about the fate of the write.
        report: FenceReport,
        /// The greatest of three timestamps: the highest ballot that the replica may have promised
        /// for the key, the timestamp of the key's entry, and the replica's clock.
        time: Timestamp,
    },
    /// A [`Message::SyncAnswer`] without entries, in a partition whose replicas have changed.
    ///
    /// The message carries the metadata that the requester needs before it serves the new *epoch*.
    /// An epoch begins with each layout version that changes the partition's replicas or quorums.
    Handover {
        /// The reply.
        answer: Box<SyncAnswer<C>>,
        /// Whether the sender has stopped serving, and has every write that it acknowledged in
        /// earlier epochs.
        is_sealed: bool,
        /// The sender's latest promises to atomic operations. Each consists of a key, the promised
        /// ballot and the ballot's coordinator.
        fences: Vec<(Bytes, Timestamp, ReplicaId)>,
    },
    /// Up to 64 [`Message::Write`]s with consecutive dots and without idempotency keys. See
    /// [`Node::batch_writes`](crate::protocol::Node::batch_writes).
    Writes {
        /// The dot of the first write.
        first: Dot,
        /// The delta of each write.
        listings: Vec<StoreListing<C>>,
    },
    /// Up to 64 [`Message::Acknowledged`]s with consecutive dots. In each of them, `held` equals
    /// `dot`.
    Acknowledgements {
        /// The first acknowledged dot.
        first: Dot,
        /// The number of dots.
        count: u8,
    },
    /// Up to 64 [`Message::Repair`]s. Only `replica-runtime` and `replicad` send this message.
    Repairs {
        /// The delta of each key. A delta also covers the writes that its value has replaced.
        listings: Vec<StoreListing<C>>,
    },
}

/// What a replica reports about a write that a fence keeps it from confirming.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FenceReport {
    /// An atomic operation may have overwritten the write unread. The timestamp is an upper bound
    /// on the ballots that the replica has promised for the key. For a write above it, the report
    /// means [`Message::Superseded`].
    Skipped(Timestamp),
    /// The replica made its promise before the write arrived, and so has never confirmed the write.
    Excluded,
    /// The replica cannot tell whether an atomic operation has read the write.
    Unknown,
}

/// A key, the latest ballot that was promised for it, and the ballot's coordinator.
pub(crate) type KeyFence = (Bytes, Timestamp, ReplicaId);

/// The reply to an anti-entropy request: the writes that the requester lacks, and the sender's
/// causal context at the time of the reply.
#[doc(alias = "anti-entropy")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(
    serialize = "C: Cell + Serialize",
    deserialize = "C: Cell + serde::de::DeserializeOwned"
))]
pub struct SyncAnswer<C = StoredCell> {
    /// The replica ID of the requester. A later incarnation of the same node must not rely on this
    /// reply.
    pub to: ReplicaId,
    /// The boot ID of the requester. The replica ID alone is not enough, because a node can restart
    /// from an older disk and keep its replica ID.
    pub life: u64,
    /// Whether the sender has caught up with the other replicas.
    pub reconciled: bool,
    /// Whether the sender had caught up before it restarted with its stored data, and is now
    /// waiting for peers to confirm that the data is current.
    pub returning: bool,
    /// The sender's causal context.
    pub knowledge: Arc<Knowledge<Bytes>>,
    /// Deltas with the writes that the requester lacks. The field `extent` says whether the deltas
    /// contain all of those writes.
    #[serde(with = "runs")]
    pub listings: Vec<StoreListing<C>>,
    /// How much of the requester's missing data is in `listings`.
    pub extent: Extent,
    /// Whether this is any part but the one that ends the reply. After that one, the receiver may ask
    /// again, even if further parts are on their way.
    pub is_continued: bool,
    /// The low watermarks of the sender and of the other replicas that it has heard from. Each is a
    /// lower bound on a replica's future timestamps. Present only in a complete reply.
    pub promises: Option<Promises>,
    /// Reports which previous incarnations the sender has fully received. Each value is the replica
    /// ID of an incarnation. The sender holds every write of the same replica's earlier
    /// incarnations, except permanently lost writes.
    ///
    /// The map's key is the upper 32 bits of the replica ID, which all incarnations of one replica
    /// share.
    pub retired: BTreeMap<u32, ReplicaId>,
    /// The sealed incarnations that the sender knows of: previous incarnations whose surviving
    /// writes have reached every replica. Their other writes are permanently lost, so the causal
    /// contexts in `listings` may cover every dot of these incarnations, even dots that were never
    /// generated.
    pub closed: Arc<Closed>,
    /// The idempotency keys that the sender remembers, each with the dot of its write. The dot is
    /// `None` if the sender has told another node that the write with this key was not executed.
    ///
    /// The list is filled only if the requester asked for the causal context without any entries. A
    /// recovering node sends such requests.
    pub operations: Vec<(OperationId, Option<Dot>)>,
    /// The sender's current clock reading, in milliseconds since the Unix epoch. It is 0 if the
    /// sender's clock does not follow physical time.
    pub unix_ms: u64,
    /// The sender's wall-clock time in milliseconds since the Unix epoch, which bounds the expiry
    /// of values. It is 0 if the policy has neither expiry nor atomic operations, and in a
    /// [`Message::Handover`].
    pub wall_clock_ms: u64,
    /// An upper bound on the ballots that the sender has promised. It need not cover the keys that
    /// a [`Message::Handover`] lists.
    pub fence: Timestamp,
}

/// How much of the requester's missing data a [`SyncAnswer`] contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extent {
    /// The reply contains all the missing data.
    Complete,
    /// The reply contains the first part of the missing data. Another request fetches more.
    Part,
    /// The requester needs a full state transfer. The sender's event log no longer covers all the
    /// missing writes.
    Truncated,
    /// The reply contains no entries, because the request asked only for the causal context.
    KnowledgeOnly,
}

impl<C> Message<C> {
    /// Returns the deltas that this message carries, or an empty slice if it carries none.
    pub fn listings(&self) -> &[StoreListing<C>] {
        match self {
            Self::Write { listing, .. }
            | Self::Delta { listing, .. }
            | Self::Repair { listing }
            | Self::WriteBack { listing, .. } => std::slice::from_ref(listing),
            Self::ReadAnswer { listing, .. } => {
                listing.as_deref().map_or(&[], std::slice::from_ref)
            }
            Self::SyncAnswer(answer) => &answer.listings,
            Self::Handover { answer, .. } => &answer.listings,
            Self::TransferAnswer { listings, .. }
            | Self::Writes { listings, .. }
            | Self::Repairs { listings } => listings,
            Self::Hint(hint) => hint.listing().map_or(&[], std::slice::from_ref),
            _ => &[],
        }
    }

    /// Returns whether the message carries new writes that the receiver has not asked for.
    pub(crate) const fn is_pushed_write(&self) -> bool {
        matches!(
            self,
            Self::Write { .. }
                | Self::Writes { .. }
                | Self::Delta { .. }
                | Self::Repair { .. }
                | Self::Repairs { .. }
        )
    }

    /// Returns the deltas mutably. A delta that other messages share is copied.
    fn listings_mut(&mut self) -> &mut [StoreListing<C>]
    where
        C: Clone,
    {
        match self {
            Self::Write { listing, .. }
            | Self::Delta { listing, .. }
            | Self::Repair { listing }
            | Self::WriteBack { listing, .. }
            | Self::ReadAnswer {
                listing: Some(listing),
                ..
            } => std::slice::from_mut(Arc::make_mut(listing)),
            Self::SyncAnswer(answer) => &mut answer.listings,
            Self::Handover { answer, .. } => &mut answer.listings,
            Self::TransferAnswer { listings, .. }
            | Self::Writes { listings, .. }
            | Self::Repairs { listings } => listings,
            Self::Hint(hint) => match hint.listing_mut() {
                Some(listing) => std::slice::from_mut(Arc::make_mut(listing)),
                None => &mut [],
            },
            _ => &mut [],
        }
    }
}

/// Returns whether a message is large or causes a large one, and no client waits for it.
pub const fn is_bulk<C>(message: &Message<C>) -> bool {
    match message {
        Message::Write { .. }
        | Message::Writes { .. }
        | Message::Acknowledgements { .. }
        | Message::Repair { .. }
        | Message::Repairs { .. }
        | Message::Acknowledged { .. }
        | Message::Superseded { .. }
        | Message::Read { .. }
        | Message::WriteBack { .. }
        | Message::WrittenBack { .. }
        | Message::Hint(_)
        | Message::Delta { .. }
        | Message::DeltaRefused { .. }
        | Message::ReadSince { .. }
        | Message::Prepare { .. }
        | Message::Refused { .. }
        | Message::Fenced { .. }
        | Message::ReadAnswer { .. } => false,
        Message::Hello { .. }
        | Message::HelloAnswer { .. }
        | Message::Audit { .. }
        | Message::Probe { .. }
        | Message::SyncRequest { .. }
        | Message::SyncAnswer(_)
        | Message::Handover { .. }
        | Message::TransferRequest { .. }
        | Message::TransferAnswer { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::store::MapReplica;

    #[test]
    fn each_message_shows_its_listings() {
        let mut replica = MapReplica::<Bytes, StoredCell>::new(ReplicaId(1));
        let written = replica.write(Bytes::from_static(b"k"), |cell, dot| {
            *cell = StoredCell::entry(dot, Timestamp(1), None);
        });
        let one = Arc::new(written.listing);
        let dot = written.dot;
        let read = 1;
        let listing = || Arc::clone(&one);
        let count = |mut message: Message| {
            let listings = message.listings().to_vec();
            assert!(listings.iter().all(|l| *l == *one));
            assert_eq!(message.listings_mut(), listings);
            listings.len()
        };
        let answer = |listings| SyncAnswer {
            to: ReplicaId(1),
            life: 1,
            reconciled: true,
            returning: false,
            knowledge: Arc::default(),
            listings,
            extent: Extent::Complete,
            is_continued: false,
            promises: None,
            retired: BTreeMap::new(),
            closed: Arc::default(),
            operations: Vec::new(),
            unix_ms: 0,
            wall_clock_ms: 0,
            fence: Timestamp(0),
        };
        let pair = || vec![(*one).clone(), (*one).clone()];
        let listing_write = Message::Write {
            dot,
            listing: listing(),
            operations: Vec::new(),
        };
        assert_eq!(count(listing_write), 1);
        assert_eq!(count(Message::Repair { listing: listing() }), 1);
        let listing_back = Message::WriteBack {
            read,
            listing: listing(),
        };
        assert_eq!(count(listing_back), 1);
        for (listing, expected) in [(Some(listing()), 1), (None, 0)] {
            let answer = Message::ReadAnswer {
                read,
                listing,
                operation: None,
            };
            assert_eq!(count(answer), expected);
        }
        assert_eq!(count(Message::SyncAnswer(answer(pair()))), 2);
        let transfer = Message::TransferAnswer {
            from: Cut::BelowAll,
            listings: pair(),
            next: None,
            ends: Some(Cut::BelowAll),
            closed: Arc::default(),
        };
        assert_eq!(count(transfer), 2);
        assert_eq!(
            count(Message::Hello {
                life: 1,
                returning: false
            }),
            0
        );
    }
}
