//! The names and descriptions of the protocol's counters.

use replica::protocol::Counters;

type ProtocolCounter = (&'static str, &'static str, fn(&Counters) -> u64);

/// Exports each listed field of [`Counters`] as the metric `protocol_<field>`, with its help text.
macro_rules! exported {
    ($($field:ident: $help:literal,)+) => {
        [$((concat!("protocol_", stringify!($field)), $help, |counters| counters.$field)),+]
    };
}

pub(super) const PROTOCOL: [ProtocolCounter; 35] = exported! {
    writes_minted_again: "Writes reissued with a higher timestamp after losing to another write",
    superseded_answers: "Writes reported as superseded by a later write",
    read_repairs: "Replicas updated by read repair",
    fenced_messages:
        "Messages rejected because they came from a previous incarnation of the sender or had \
         impossible contents",
    truncated_answers: "Synchronisation requests that could not be served from the replication log",
    cut_answers:
        "Synchronisation replies that reached their size limit and were continued in another reply",
    transfer_chunks: "Chunks of full state transfers merged",
    tombstones_purged: "Tombstones purged",
    incarnations: "Times a partition started a new incarnation",
    exceptions_left: "Messages that left a key range with additional causal context",
    write_backs: "Linearizable reads that wrote their result back to the replicas",
    probes_differed: "Anti-entropy probes that found a peer with a different causal context",
    names_given_up:
        "Times a partition started a new incarnation without data loss, because a peer reported \
         writes or incarnations of it that it did not know; indicates a bug or a compromised \
         node",
    incarnations_retired:
        "Times a partition drained previous incarnations, that is, received all their surviving \
         writes",
    incarnations_closed: "Previous incarnations sealed after all replicas had drained them",
    audits_passed:
        "Checksum comparisons in which a peer with the same causal context had the same data",
    audits_failed:
        "Checksum comparisons in which a peer with the same causal context had different data",
    damages_given_up:
        "Times a partition was discarded and fetched again because most replicas had different \
         data",
    old_disks_given_up:
        "Times a partition was discarded and fetched again because the node started from a disk \
         that predates a data loss",
    acknowledgements_dropped: "Acknowledgements discarded because their sender later lost its data",
    session_waits: "Requests that had to wait for writes that their session had already seen",
    messages_sent_again: "Request messages resent to replicas because no reply arrived in time",
    times_ahead:
        "Timestamps from other nodes that were ahead of the local clock by more than the drift \
         bound",
    refused_by_clock:
        "Writes rejected because this node's clock was ahead of most other replicas' clocks",
    returns_confirmed:
        "Times a partition restarted with its data and peers confirmed that the data was current",
    returns_unconfirmed:
        "Times a partition restarted with its data and stopped waiting for peers to confirm that \
         the data was current",
    atomic_rounds: "Rounds of compare-and-set that this node completed as their coordinator",
    ballots_refused: "Rounds of compare-and-set that were restarted because of contention",
    fenced_writes: "Writes that this replica did not confirm because a compare-and-set had started",
    deltas_sent: "Writes to large values that were sent as a delta",
    deltas_refused: "Deltas that this replica could not merge because it lacked an earlier write",
    keys_expired: "Expired keys that this node removed",
    remains_forgotten: "Deleted counters, sets and hashes whose metadata this node removed",
    fetched_new_bytes:
        "Bytes of entries that this node lacked and fetched from its peers; falls when a partition \
         moves away",
    fetched_duplicate_bytes: "Bytes of fetched entries that this node already had",
};
