//! The state of a node as plain data.

use replica::{NodeId, Policy};
use serde::Serialize;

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
    /// The number of keys that hold a value on this node. Expired keys do not count.
    pub keys: usize,
    /// The number of deleted keys that are still stored as tombstones.
    pub tombstones: usize,
    /// The number of requests in flight that this node coordinates.
    pub pending_requests: usize,
    /// Whether the node rejects writes because its disk is nearly full.
    pub is_disk_full: bool,
    /// Whether requests time out because the disk does not respond.
    pub is_disk_stalled: bool,
    /// Whether the node rejects writes because its clock is ahead of most other nodes.
    pub is_clock_ahead: bool,
    /// The other members of the current layout. In a gossip cluster, the configured peers.
    pub peers: Vec<PeerStatus>,
    /// The further reachable peers that a gossip node has learned from other nodes.
    pub learned_peers: Vec<NodeId>,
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
        let (host, service) = (&engine.host, &engine.service);
        let partitions: Vec<replica::Status> = service.mailbox().map_or_else(Vec::new, |mailbox| {
            mailbox
                .read()
                .node
                .partitions()
                .map(|(_, partition)| partition.status())
                .collect()
        });
        let peer = |&node: &NodeId| {
            let lacks = partitions.iter().flat_map(|partition| &partition.lacks);
            let lacks = lacks.filter(|(from, _)| *from == node);
            let mismatch = service.mismatch(node).map(|mismatch| mismatch.to_string());
            PeerStatus {
                node,
                is_reachable: host.is_reachable(node),
                is_suspected: host.is_suspected(node),
                missing_writes: lacks.fold(0, |sum, (_, writes)| sum.saturating_add(*writes)),
                trouble: mismatch.or_else(|| host.trouble(node)),
            }
        };
        Self {
            node: host.node(),
            state: engine
                .start_error
                .get()
                .map_or_else(|| host.state(), |_| NodeState::Failed),
            cluster: host.cluster(),
            outdated: service.outdated.reason(),
            keys: key_count(engine),
            tombstones: partitions
                .iter()
                .map(|partition| partition.tombstones)
                .sum(),
            pending_requests: partitions.iter().map(|partition| partition.pending).sum(),
            is_disk_full: host.control().is_some_and(Control::is_disk_full),
            is_disk_stalled: host.control().and_then(Control::disk_stall).is_some(),
            is_clock_ahead: host.control().is_some_and(Control::is_clock_ahead),
            peers: host.current_peers().iter().map(peer).collect(),
            learned_peers: service.notices.learned_peers(),
        }
    }
}

/// Counts the keys with a value. Scans a snapshot of each partition that has keys with deadlines.
fn key_count<P: Policy>(engine: &Engine<P>) -> usize {
    let Some(mailbox) = engine.service.mailbox() else {
        return 0;
    };
    let (mut count, mut snapshots, unix_ms) = (0, Vec::new(), unix_ms());
    for (_, partition) in mailbox.read().node.partitions() {
        let replica = partition.replica();
        match partition.expiring_count() + partition.remains_count() {
            0 => count += replica.map().entry_count() - replica.tombstone_count(),
            _ => snapshots.push(replica.snapshot()),
        }
    }
    let cells = snapshots.iter().flat_map(|map| map.visible());
    count
        + cells
            .filter(|(_, cell)| has_value::<P>(cell, unix_ms))
            .count()
}
