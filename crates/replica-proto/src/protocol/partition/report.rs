//! The types in which a partition reports its state and its counters.

use crdt::ReplicaId;

#[cfg(doc)]
use super::Partition;
use crate::api::NodeId;

/// Declares [`Counters`] and its sum from one list of fields.
macro_rules! counters {
    ($($(#[$doc:meta])* $field:ident,)*) => {
        /// Counts of the less common protocol events at one partition.
        ///
        /// The counts are used for metrics. Tests also use them to confirm that a code path was
        /// exercised.
        #[doc(alias = "metrics")]
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Counters {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl Counters {
            /// Returns the field-by-field sum of `self` and `other`.
            #[must_use]
            pub const fn plus(self, other: Self) -> Self {
                Self { $($field: self.$field + other.$field,)* }
            }
        }
    };
}

counters! {
    /// Number of times this node reissued a write with a higher timestamp because the write had
    /// lost to another one.
    writes_minted_again,
    /// Number of writes for which this replica told the coordinator that another write had
    /// superseded them.
    superseded_answers,
    /// Number of read repairs that this node sent to out-of-date replicas.
    read_repairs,
    /// Number of messages rejected because a newer incarnation has replaced the sender, or because
    /// the message was invalid.
    fenced_messages,
    /// Number of anti-entropy requests that this node could not serve from its event log. The peer
    /// then needs a full state transfer.
    truncated_answers,
    /// Number of anti-entropy replies that reached their size limit and held only part of the
    /// missing data.
    cut_answers,
    /// Number of chunks that this node merged during full state transfers.
    transfer_chunks,
    /// Number of tombstones garbage-collected.
    tombstones_purged,
    /// Number of times this node took a new replica ID.
    incarnations,
    /// Number of times this node gave up its replica ID and rejoined without a full recovery,
    /// because it had lost no data. The node does this when a message attributes to it a write that
    /// it did not issue, or a later incarnation than its current one.
    names_given_up,
    /// Number of merged deltas that increased [`Status::exceptions`]: the number of key ranges for
    /// which this node has seen dots that it has not yet seen for the whole partition.
    exceptions_left,
    /// Number of linearizable reads that wrote their result back to a quorum before replying.
    write_backs,
    /// Number of times a gossip peer sent a digest of its causal context (a *probe*) that differed
    /// from this node's digest. The node then requests the entries that it lacks from that peer.
    probes_differed,
    /// Number of times this node established that it holds all surviving writes of the replicas'
    /// previous incarnations.
    incarnations_retired,
    /// Number of previous incarnations sealed. An incarnation is sealed once every replica holds
    /// all of its surviving writes.
    incarnations_closed,
    /// Number of checksum comparisons in which a peer with the same causal context also had the
    /// same data.
    audits_passed,
    /// Number of checksum comparisons in which a peer with the same causal context had different
    /// data. One of the two replicas is then corrupt.
    audits_failed,
    /// Number of times this node discarded all its data because a majority of the replicas agreed
    /// on a different checksum.
    damages_given_up,
    /// Number of times this node discarded all its data because it had started from an outdated
    /// disk. Such a disk holds writes that the cluster has since declared permanently lost, for
    /// example because the disk was thought to be destroyed.
    old_disks_given_up,
    /// Number of acknowledgements discarded because the replica that sent them has since lost its
    /// data.
    acknowledgements_dropped,
    /// Number of write requests whose idempotency key showed that the write had already been
    /// executed.
    operations_found,
    /// Number of write requests for which this node first asked the other replicas whether they
    /// knew the idempotency key.
    operations_asked_about,
    /// Number of retried writes that this node executed, after every replica confirmed that the
    /// first attempt had not been executed.
    operations_begun,
    /// Number of times this node rejoined with its stored data and peers confirmed that the data
    /// was current.
    returns_confirmed,
    /// Number of times this node rejoined with its stored data, timed out waiting for peers to
    /// confirm the data, and began to serve anyway.
    returns_unconfirmed,
    /// Number of requests that had to wait because this node had not yet received the session's
    /// causal dependencies.
    session_waits,
    /// Number of request messages retransmitted because no reply arrived in time.
    messages_sent_again,
    /// Number of received timestamps, from peers' clocks or from entries, that were ahead of this
    /// node's wall clock by more than the [drift bound](crate::api::ClockKind::Hybrid). The local
    /// clock did not advance to them.
    times_ahead,
    /// Number of writes rejected because this node's clock was too far ahead of a majority of the
    /// replicas.
    refused_by_clock,
    /// Number of consensus rounds for [atomic operations](crate::api::Mode::Atomic), such as
    /// compare-and-set, that this node completed as the coordinator. One round can serve several
    /// operations on the same key.
    atomic_rounds,
    /// Number of consensus rounds for [atomic operations](crate::api::Mode::Atomic), such as
    /// compare-and-set, that this node restarted as the coordinator, usually because of competing
    /// operations.
    ballots_refused,
    /// Number of writes and write-backs that this replica did not acknowledge because it had
    /// promised an [atomic operation](crate::api::Mode::Atomic), such as a compare-and-set, to
    /// acknowledge no write ordered before that operation.
    fenced_writes,
    /// Number of writes to large values that this node sent as a delta.
    deltas_sent,
    /// Number of writes to large values that arrived as a delta, and that this replica rejected
    /// because it lacked an earlier write on which the delta depends.
    deltas_refused,
    /// Number of expired keys that this node removed.
    keys_expired,
    /// Number of deleted keys whose leftover metadata ([remains](crate::api::Policy::has_remains))
    /// this node removed.
    remains_forgotten,
    /// Bytes of entries that this node lacked, and fetched by anti-entropy, gossip or a
    /// full state transfer. The writes that coordinators send unasked do not count.
    fetched_new_bytes,
    /// Bytes of entries that this node fetched although it had them when they arrived.
    fetched_duplicate_bytes,
}

/// The lifecycle state of a partition on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The node serves requests.
    Up,
    /// The node has lost data and is catching up from other replicas. It serves no requests.
    Recovering,
    /// The node has restarted with its stored data. Before it serves requests, it waits for other
    /// replicas to confirm that the data is current.
    #[doc(alias = "rejoining")]
    Returning,
    /// A commit has failed. The node serves no requests until it is restarted.
    StorageFailed,
    /// A [layout change](crate::layout) has given the partition new replicas or quorums. The node
    /// fetches the last writes of the previous replicas, and requests wait meanwhile.
    Entering,
    /// The node fetches the data because it will become a replica. It forwards requests.
    Copying,
    /// The node is no longer a replica. It hands over its last writes, and forwards requests.
    Leaving,
}

/// A snapshot of one partition on one node, for monitoring. Returned by [`Partition::status`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Status {
    /// The node that this snapshot describes.
    pub node: NodeId,
    /// The lifecycle state of the partition on this node.
    pub state: State,
    /// The replica ID under which the node issues writes, or `None` if it has not chosen one yet.
    pub incarnation: Option<ReplicaId>,
    /// The causal context that is common to all keys at this node.
    pub context: crdt::causal::CausalContext,
    /// The dots in `context` that every replica has received, excluding permanently lost writes.
    /// See [`Partition::stable`].
    pub stable: crdt::causal::CausalContext,
    /// Number of key ranges for which the node has seen dots that are not yet in
    /// [`context`](Self::context), the causal context common to all keys.
    pub exceptions: usize,
    /// Number of keys that hold a value or a tombstone.
    pub entries: usize,
    /// Number of tombstones that the node stores.
    pub tombstones: usize,
    /// Number of entries in the event log, which maps dots to keys for anti-entropy.
    pub log_events: usize,
    /// For each peer that has reported its causal context, the number of dots that the peer has and
    /// this node lacks.
    #[doc(alias = "replication lag")]
    pub lacks: Vec<(NodeId, u64)>,
    /// For each peer that has reported its clock, how far that is ahead of this node's wall clock, in
    /// milliseconds.
    pub clock_offsets: Vec<(NodeId, i64)>,
    /// The peers that had the same causal context as this node but different data in the latest
    /// checksum comparison.
    ///
    /// Either those peers or this node are corrupt. If a majority of the replicas agree with each
    /// other, the corrupt replica repairs itself.
    pub disagreeing: Vec<NodeId>,
    /// Number of reads and writes in flight at this coordinator.
    pub pending: usize,
    /// The progress of recovery: the number of replicas that this node has caught up with, and the
    /// number required. `None` if the node is neither recovering nor rejoining.
    pub recovery: Option<(usize, usize)>,
    /// Whether the node is fetching data that it lacks: before it serves, or while it serves and
    /// lacks more than one reply can carry. A gossip node that starts without its data is catching
    /// up until it has all that one peer has.
    ///
    /// [`Counters::fetched_new_bytes`] shows the progress.
    pub is_catching_up: bool,
    /// The counters of protocol events, such as read repairs and retransmissions.
    pub counters: Counters,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plus_adds_each_counter_to_the_same_counter() {
        let numbered = |by: u64| Counters {
            atomic_rounds: 50 * by,
            ballots_refused: 51 * by,
            fenced_writes: 52 * by,
            deltas_sent: 53 * by,
            deltas_refused: 54 * by,
            keys_expired: 55 * by,
            remains_forgotten: 56 * by,
            fetched_new_bytes: 57 * by,
            fetched_duplicate_bytes: 58 * by,
            writes_minted_again: by,
            superseded_answers: 2 * by,
            read_repairs: 3 * by,
            fenced_messages: 4 * by,
            truncated_answers: 5 * by,
            cut_answers: 6 * by,
            transfer_chunks: 7 * by,
            tombstones_purged: 8 * by,
            incarnations: 9 * by,
            exceptions_left: 10 * by,
            write_backs: 11 * by,
            probes_differed: 12 * by,
            incarnations_retired: 13 * by,
            incarnations_closed: 14 * by,
            audits_passed: 15 * by,
            audits_failed: 16 * by,
            damages_given_up: 17 * by,
            acknowledgements_dropped: 18 * by,
            operations_found: 19 * by,
            operations_asked_about: 20 * by,
            operations_begun: 21 * by,
            returns_confirmed: 22 * by,
            returns_unconfirmed: 23 * by,
            session_waits: 24 * by,
            messages_sent_again: 25 * by,
            times_ahead: 28 * by,
            refused_by_clock: 29 * by,
            names_given_up: 26 * by,
            old_disks_given_up: 27 * by,
        };
        assert_eq!(numbered(1).plus(numbered(100)), numbered(101));
    }
}
