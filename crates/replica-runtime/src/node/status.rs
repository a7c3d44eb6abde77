//! The state of a node as plain data.

use replica::protocol::Counters;
use replica::{NodeId, Policy};
use serde::Serialize;
use std::collections::BTreeMap;

use super::{Engine, has_value};
use crate::cluster::ClusterId;
use crate::host::{Control, NodeState};
use crate::system::unix_ms;

/// A snapshot of one node, for monitoring. Returned by [`Node::status`](super::Node::status).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// The node's ID.
    pub node: NodeId,
    /// The node's lifecycle state.
    pub state: NodeState,
    /// The node's cluster, once it has joined one.
    pub cluster: Option<ClusterId>,
    /// A description of why this node or a peer needs an upgrade. It is set if data that this node
    /// recently received could not be decoded as its value type.
    ///
    /// This field and `Error::Outdated` clear once no such data has arrived for the request timeout
    /// plus four sync intervals, which is 7 seconds by default.
    pub outdated: Option<String>,
    /// What the cluster risks because a write needs at most half of its replicas, and how to change
    /// that. `None` with the default quorums of a new cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quorum_risk: Option<String>,
    /// The number of keys that hold a value on this node. Expired keys and deleted documents do not
    /// count.
    pub keys: usize,
    /// The number of deleted keys that are still stored as tombstones.
    pub tombstones: usize,
    /// The number of requests in flight that this node coordinates.
    pub pending_requests: usize,
    /// Whether the node is fetching data that it lacks, before it serves or while it serves.
    pub is_catching_up: bool,
    /// The bytes of entries that the node lacked and has fetched for its current partitions. The
    /// writes that coordinators send unasked do not count.
    pub fetched_new_bytes: u64,
    /// The bytes of fetched entries that the node already had when they arrived.
    pub fetched_duplicate_bytes: u64,
    /// Whether the node rejects writes because its disk is nearly full.
    pub is_disk_full: bool,
    /// Whether requests time out because the disk does not respond.
    pub is_disk_stalled: bool,
    /// Whether the node rejects writes or timestamps because its clock is ahead of most other nodes.
    pub is_clock_ahead: bool,
    /// The other members of the current layout. In a gossip cluster, the configured peers.
    pub peers: Vec<PeerStatus>,
    /// The further peers to which a gossip node has links, usually up to eight. See also
    /// [`Node::members`](super::Node::members).
    pub learned_peers: Vec<NodeId>,
    /// The open documents and the devices, on a node whose value type is `Documents`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync: Option<SyncStatus>,
}

/// The open documents of a node, and the devices of all its sync servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SyncStatus {
    /// The number of WebSocket connections, with or without an authorised document.
    pub connections: usize,
    /// The number of documents that are open for devices or for server code.
    pub open_documents: usize,
    /// The estimated memory of the open documents, in bytes.
    pub memory_bytes: usize,
    /// The number of refusals since the node started, by cause. A later version may add causes.
    ///
    /// - `origin`, `subprotocol`: the HTTP request of a connection.
    /// - `denied`, `undecided`: the result of the authorisation hook.
    /// - `read_only`: a change from a reader. Current clients send none.
    /// - `wrong_type`, `deleted`, `too_large`, `incompatible`: that `SyncError`.
    /// - `connections`, `connections_per_token`, `open_documents`, `total_memory_bytes`,
    ///   `total_buffer_bytes`: that field of `sync::Limits`.
    /// - `decoded_document`, `queued_output` and the like: the `what` of a `SyncError::OverLimit`.
    /// - `failure`: a document that the node could not read or store.
    pub refusals: BTreeMap<String, u64>,
}

/// What a node knows about one of its peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The peer's ID.
    pub node: NodeId,
    /// Whether messages flow in both directions.
    pub is_reachable: bool,
    /// Whether the peer is connected but unresponsive, so that requests avoid it.
    pub is_suspected: bool,
    /// The number of writes that the peer has reported and this node has not received. Always 0 in a
    /// gossip cluster.
    pub missing_writes: u64,
    /// Why the peer is unreachable, or how its value type, settings or cluster differ from this
    /// node's.
    pub trouble: Option<String>,
}

impl Status {
    pub(super) fn of<P: Policy>(engine: &Engine<P>) -> Self {
        let host = &engine.host;
        let service = &engine.service;
        let mut partitions = Vec::new();
        let mut is_catching_up = false;
        let mut counters = Counters::default();
        let mut risk = None;
        if let Some(mailbox) = service.mailbox() {
            let node = &mailbox.read().node;
            risk = quorum_risk(node);
            for (id, partition) in node.all_partitions() {
                let status = partition.status();
                is_catching_up |= status.is_catching_up;
                counters = counters.plus(status.counters);
                // The other fields omit the partitions that the node only copies or leaves.
                if node.partition(id).is_some() {
                    partitions.push(status);
                }
            }
        }
        let peer = |&node: &NodeId| {
            let lacks = partitions.iter().flat_map(|partition| &partition.lacks);
            let lacks = lacks.filter(|(from, _)| *from == node);
            let mismatch = service
                .mismatches
                .get(node)
                .map(|mismatch| mismatch.to_string());
            PeerStatus {
                node,
                is_reachable: host.is_reachable(node),
                is_suspected: host.is_suspected(node),
                missing_writes: lacks.fold(0, |sum, (_, writes)| sum.saturating_add(*writes)),
                trouble: mismatch.or_else(|| host.trouble(node)),
            }
        };
        let sync = SyncStatus::of(engine);
        Self {
            node: engine.id(),
            state: engine
                .start_error
                .get()
                .map_or_else(|| host.state(), |_| NodeState::Failed),
            cluster: host.cluster(),
            outdated: service.outdated.reason(),
            quorum_risk: risk,
            keys: key_count(engine, sync.is_some()),
            tombstones: partitions
                .iter()
                .map(|partition| partition.tombstones)
                .sum(),
            pending_requests: partitions.iter().map(|partition| partition.pending).sum(),
            is_catching_up,
            fetched_new_bytes: counters.fetched_new_bytes,
            fetched_duplicate_bytes: counters.fetched_duplicate_bytes,
            is_disk_full: host.control().is_some_and(Control::is_disk_full),
            is_disk_stalled: host.control().and_then(Control::disk_stall).is_some(),
            is_clock_ahead: host.control().is_some_and(Control::is_clock_ahead)
                || engine.checked_unix_ms().is_err(),
            peers: host.current_peers().iter().map(peer).collect(),
            learned_peers: service.notices.standing.borrow().learned_peers.clone(),
            sync,
        }
    }
}

impl SyncStatus {
    #[cfg(feature = "documents")]
    fn of<P: Policy>(engine: &Engine<P>) -> Option<Self> {
        use std::any::TypeId;
        use std::sync::atomic::Ordering::Relaxed;
        let resources = &engine.documents().resources;
        let holds_documents =
            TypeId::of::<P>() == TypeId::of::<replica::policies::chunks::Chunks>();
        holds_documents.then(|| Self {
            connections: resources.connections.load(Relaxed),
            open_documents: engine.documents().len(),
            memory_bytes: resources.memory.load(Relaxed),
            refusals: crate::system::lock(&resources.refusals).clone(),
        })
    }

    #[cfg(not(feature = "documents"))]
    const fn of<P: Policy>(_: &Engine<P>) -> Option<Self> {
        None
    }
}

/// Returns the [`Status::quorum_risk`] of the node's layout.
pub(super) fn quorum_risk<P: Policy>(node: &replica::protocol::Node<P>) -> Option<String> {
    let quorums = node.layout()?.quorums();
    let replicas = quorums.replication_factor;
    let write = quorums.write;
    let majority = replicas / 2 + 1;
    (write < majority).then(|| {
        format!(
            "a write is confirmed once {write} of its {replicas} replicas have it, and is lost if \
             that many nodes lose their data; to wait for a majority, apply the layout change \
             `Change::new().write_quorum({majority})`"
        )
    })
}

/// Counts the keys with a value. Scans a snapshot of each partition that has keys with deadlines,
/// or documents, whose deletion markers count as entries.
fn key_count<P: Policy>(engine: &Engine<P>, holds_documents: bool) -> usize {
    let Some(mailbox) = engine.service.mailbox() else {
        return 0;
    };
    let mut count = 0;
    let mut snapshots = Vec::new();
    let unix_ms = unix_ms();
    for (_, partition) in mailbox.read().node.partitions() {
        let replica = partition.replica();
        if holds_documents || partition.expiring_count() + partition.remains_count() > 0 {
            snapshots.push(replica.snapshot());
        } else {
            count += replica.map().entry_count() - replica.tombstone_count();
        }
    }
    let cells = snapshots.iter().flat_map(|map| map.visible());
    count
        + cells
            .filter(|(_, cell)| has_value::<P>(cell, unix_ms))
            .count()
}
