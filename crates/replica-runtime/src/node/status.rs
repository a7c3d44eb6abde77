//! The state of a node as plain data.

use replica::protocol::{Counters, Partition};
use replica::{NodeId, Policy};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use super::Engine;
use super::collections::Collection;
use super::entries::value_at;
use super::service::NodeService;
use crate::cluster::ClusterId;
use crate::host::{Control, Mailbox, NodeState};

/// A snapshot of one node, for monitoring. Returned by [`Node::status`](super::Node::status).
///
/// The counts of keys, events, bytes and requests are those of the handle's own collection.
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
    /// Under gossip, the number of deleted and expired keys that wait for the end of their grace period.
    pub unswept_keys: usize,
    /// The number of writes in the log from which peers catch up.
    pub log_events: usize,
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
    /// Whether a gossip node rejects writes because its clock is behind most other nodes.
    pub is_clock_behind: bool,
    /// The other members of the current layout. Under gossip, the peers to which the node has or wants
    /// a link.
    pub peers: Vec<PeerStatus>,
    /// The further peers to which a gossip node has links, usually up to eight. See also
    /// [`Node::members`](super::Node::members).
    pub learned_peers: Vec<NodeId>,
    /// The named [collections](super::Node::collection) that the node has opened.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub collections: Vec<CollectionStatus>,
    /// The open documents and the devices, on a node whose value type is `Documents`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync: Option<SyncStatus>,
}

/// One named collection of a gossip node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CollectionStatus {
    /// The collection's name.
    pub name: String,
    /// The kind and name of its value type.
    pub value_type: String,
    /// Whether it has once caught up with the members that have it.
    pub has_synced: bool,
    /// See [`Status::keys`].
    pub keys: usize,
    /// See [`Status::unswept_keys`].
    pub unswept_keys: usize,
    /// See [`Status::log_events`].
    pub log_events: usize,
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
    ///
    /// Over TCP, a node notices a silent peer within 1.5 s of sending it a message. With more than
    /// eight peers, it can take longer on an idle connection.
    pub is_reachable: bool,
    /// Whether the peer is connected but unresponsive, so that requests avoid it.
    pub is_suspected: bool,
    /// The number of writes that the peer has reported and this node has not received.
    pub missing_writes: u64,
    /// How far the peer's clock is ahead of this node's, in milliseconds. A negative number says that it is
    /// behind. `None` until the peer has reported it, and for a value type that uses no wall clock.
    pub clock_offset_ms: Option<i64>,
    /// Why the peer is unreachable, or how its value type, settings or cluster differ from this
    /// node's.
    pub trouble: Option<String>,
}

impl Status {
    #[inline(never)] // See `compiling`.
    pub(super) fn of<P: Policy>(engine: &Engine<P>) -> Self {
        let host = &engine.host;
        let service = &engine.service;
        let mut partitions = Vec::new();
        let mut is_catching_up = false;
        let mut counters = Counters::default();
        let mut risk = None;
        let mut is_clock_behind = false;
        if let Some(mailbox) = service.mailbox() {
            let node = &mailbox.read().node;
            risk = quorum_risk(node);
            for (id, partition) in node.all_partitions() {
                let status = partition.status();
                is_clock_behind |= partition.clock_behind_ms().is_some();
                is_catching_up |= status.is_catching_up;
                counters = counters.plus(status.counters);
                // The other fields omit the partitions that the node only copies or leaves.
                if node.partition(id).is_some() {
                    partitions.push(status);
                }
            }
        }
        let standing = service.notices.standing.borrow().clone();
        let linked = standing.learned_peers.iter().chain(&standing.watched);
        let peers: BTreeSet<NodeId> = host.current_peers().iter().chain(linked).copied().collect();
        let peer = |&node: &NodeId| {
            let mut offsets = partitions.iter().flat_map(|it| &it.clock_offsets);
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
                clock_offset_ms: offsets.find(|(of, _)| *of == node).map(|(_, ms)| *ms),
                trouble: mismatch.or_else(|| host.trouble(node)),
            }
        };
        let controls = host.controls();
        let has_failed = engine.start_error.get().is_some()
            || (engine.has_failed() && host.state() != NodeState::Stopped);
        let collections = engine.collections.all();
        Self {
            node: engine.id(),
            state: if has_failed {
                NodeState::Failed
            } else {
                host.state()
            },
            cluster: host.cluster(),
            outdated: service.outdated.reason(),
            quorum_risk: risk,
            keys: key_count(service),
            unswept_keys: unswept_count(service),
            log_events: partitions.iter().map(|it| it.log_events).sum(),
            tombstones: partitions
                .iter()
                .map(|partition| partition.tombstones)
                .sum(),
            pending_requests: partitions.iter().map(|partition| partition.pending).sum(),
            is_catching_up,
            fetched_new_bytes: counters.fetched_new_bytes,
            fetched_duplicate_bytes: counters.fetched_duplicate_bytes,
            is_disk_full: host.control().is_some_and(Control::is_disk_full),
            is_disk_stalled: controls.iter().any(|it| it.disk_stall().is_some()),
            is_clock_ahead: controls.iter().any(Control::is_clock_ahead)
                || engine.checked_unix_ms().is_err(),
            is_clock_behind: is_clock_behind
                || collections.iter().any(|it| it.keys.is_clock_behind()),
            peers: peers.iter().map(peer).collect(),
            learned_peers: standing.learned_peers,
            collections: collections.iter().map(|it| it.keys.describe(it)).collect(),
            sync: SyncStatus::of(engine),
        }
    }
}

impl CollectionStatus {
    pub(super) fn of<P: Policy>(service: &NodeService<P>, collection: &Collection) -> Self {
        Self {
            name: collection.name.clone(),
            value_type: collection.value_type.clone(),
            has_synced: collection.has_synced.load(Relaxed),
            keys: key_count(service),
            unswept_keys: unswept_count(service),
            log_events: sum(service, |it| it.replica().log().len()),
        }
    }
}

impl SyncStatus {
    #[cfg(feature = "documents")]
    fn of<P: Policy>(engine: &Engine<P>) -> Option<Self> {
        let resources = &engine.documents().resources;
        holds_documents::<P>().then(|| Self {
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

#[cfg(feature = "documents")]
fn holds_documents<P: Policy>() -> bool {
    std::any::TypeId::of::<P>() == std::any::TypeId::of::<replica::policies::chunks::Chunks>()
}

#[cfg(not(feature = "documents"))]
const fn holds_documents<P: Policy>() -> bool {
    false
}

fn unswept_count<P: Policy>(service: &NodeService<P>) -> usize {
    sum(service, Partition::unswept_count)
}

/// Adds up a number over the partitions that the node replicates.
fn sum<P: Policy>(service: &NodeService<P>, count: impl Fn(&Partition<P>) -> usize) -> usize {
    let machine = service.mailbox().map(Mailbox::read);
    machine.map_or(0, |it| it.node.partitions().map(|(_, it)| count(it)).sum())
}

/// Counts the keys with a value. Scans a snapshot of a partition if its counters cannot tell, as with
/// documents, whose deletion markers count as entries.
fn key_count<P: Policy>(service: &NodeService<P>) -> usize {
    let Some(mailbox) = service.mailbox() else {
        return 0;
    };
    let mut count = 0;
    let mut snapshots = Vec::new();
    let unix_ms = service.clock.unix_ms();
    for (_, partition) in mailbox.read().node.partitions() {
        let replica = partition.replica();
        // A last-writer-wins value expires as a whole. Of any other value, later writes may stay.
        let may_stay = !P::BY_TIME && partition.expiring_count() > 0;
        if holds_documents::<P>() || may_stay || partition.remains_count() > 0 {
            snapshots.push(replica.snapshot());
        } else {
            let absent = replica.tombstone_count() + partition.expired_count(unix_ms);
            count += replica.map().entry_count().saturating_sub(absent);
        }
    }
    let cells = snapshots.iter().flat_map(|map| map.visible());
    count
        + cells
            .filter(|(_, cell)| value_at::<P>(cell, unix_ms).is_some())
            .count()
}
