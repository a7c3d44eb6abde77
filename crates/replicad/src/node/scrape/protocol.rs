//! The names and descriptions of the protocol's counters.

use replica::Counters;

type ProtocolCounter = (&'static str, &'static str, fn(&Counters) -> u64);

pub(super) const PROTOCOL: [ProtocolCounter; 33] = [
    (
        "protocol_writes_minted_again",
        "Writes reissued with a higher timestamp after losing to another write",
        |c| c.writes_minted_again,
    ),
    (
        "protocol_superseded_answers",
        "Writes reported as superseded by a later write",
        |c| c.superseded_answers,
    ),
    (
        "protocol_read_repairs",
        "Replicas updated by read repair",
        |c| c.read_repairs,
    ),
    (
        "protocol_fenced_messages",
        "Messages rejected because they came from a previous incarnation of the sender or had \
         impossible contents",
        |c| c.fenced_messages,
    ),
    (
        "protocol_truncated_answers",
        "Synchronisation requests that could not be served from the replication log",
        |c| c.truncated_answers,
    ),
    (
        "protocol_cut_answers",
        "Synchronisation replies that reached their size limit and were continued in another reply",
        |c| c.cut_answers,
    ),
    (
        "protocol_transfer_chunks",
        "Chunks of full state transfers merged",
        |c| c.transfer_chunks,
    ),
    ("protocol_tombstones_purged", "Tombstones purged", |c| {
        c.tombstones_purged
    }),
    (
        "protocol_incarnations",
        "Times a partition started a new incarnation",
        |c| c.incarnations,
    ),
    (
        "protocol_exceptions_left",
        "Messages that left a key range with additional causal context",
        |c| c.exceptions_left,
    ),
    (
        "protocol_write_backs",
        "Linearizable reads that wrote their result back to the replicas",
        |c| c.write_backs,
    ),
    (
        "protocol_probes_differed",
        "Anti-entropy probes that found a peer with a different causal context",
        |c| c.probes_differed,
    ),
    (
        "protocol_names_given_up",
        "Times a partition started a new incarnation without data loss, because a peer reported \
         writes or incarnations of it that it did not know",
        |c| c.names_given_up,
    ),
    (
        "protocol_incarnations_retired",
        "Times a partition drained previous incarnations, that is, received all their surviving \
         writes",
        |c| c.incarnations_retired,
    ),
    (
        "protocol_incarnations_closed",
        "Previous incarnations sealed after all replicas had drained them",
        |c| c.incarnations_closed,
    ),
    (
        "protocol_audits_passed",
        "Checksum comparisons in which a peer with the same causal context had the same data",
        |c| c.audits_passed,
    ),
    (
        "protocol_audits_failed",
        "Checksum comparisons in which a peer with the same causal context had different data",
        |c| c.audits_failed,
    ),
    (
        "protocol_damages_given_up",
        "Times a partition was discarded and fetched again because most replicas had different \
         data",
        |c| c.damages_given_up,
    ),
    (
        "protocol_old_disks_given_up",
        "Times a partition was discarded and fetched again because the node started from a disk \
         that predates a data loss",
        |c| c.old_disks_given_up,
    ),
    (
        "protocol_acknowledgements_dropped",
        "Acknowledgements discarded because their sender later lost its data",
        |c| c.acknowledgements_dropped,
    ),
    (
        "protocol_session_waits",
        "Requests that had to wait for writes that their session had already seen",
        |c| c.session_waits,
    ),
    (
        "protocol_messages_sent_again",
        "Request messages resent to replicas because no reply arrived in time",
        |c| c.messages_sent_again,
    ),
    (
        "protocol_times_ahead",
        "Timestamps from other nodes that were ahead of the local clock by more than the drift \
         bound",
        |c| c.times_ahead,
    ),
    (
        "protocol_refused_by_clock",
        "Writes rejected because this node's clock was ahead of most other replicas' clocks",
        |c| c.refused_by_clock,
    ),
    (
        "protocol_returns_confirmed",
        "Times a partition restarted with its data and peers confirmed that the data was current",
        |c| c.returns_confirmed,
    ),
    (
        "protocol_returns_unconfirmed",
        "Times a partition restarted with its data and stopped waiting for peers to confirm that \
         the data was current",
        |c| c.returns_unconfirmed,
    ),
    (
        "protocol_atomic_rounds",
        "Rounds of compare-and-set that this node completed as their coordinator",
        |c| c.atomic_rounds,
    ),
    (
        "protocol_ballots_refused",
        "Rounds of compare-and-set that were restarted because of contention",
        |c| c.ballots_refused,
    ),
    (
        "protocol_fenced_writes",
        "Writes that this replica did not confirm because a compare-and-set had started",
        |c| c.fenced_writes,
    ),
    (
        "protocol_deltas_sent",
        "Writes to large values that were sent as a delta",
        |c| c.deltas_sent,
    ),
    (
        "protocol_deltas_refused",
        "Deltas that this replica could not merge because it lacked an earlier write",
        |c| c.deltas_refused,
    ),
    (
        "protocol_keys_expired",
        "Expired keys that this node removed",
        |c| c.keys_expired,
    ),
    (
        "protocol_remains_forgotten",
        "Deleted counters whose metadata this node removed",
        |c| c.remains_forgotten,
    ),
];
