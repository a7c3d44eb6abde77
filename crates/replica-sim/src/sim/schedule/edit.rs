//! The parts of a layout change, as data that can be printed and minimised.

use replica_proto::api::NodeId;
use replica_proto::layout::Change;

/// One part of the [`Change`] that a [`Step::Plan`](super::Step::Plan) describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Edit {
    /// Adds a node.
    Add(NodeId),
    /// Removes a node after it has handed over its data.
    Remove(NodeId),
    /// Gives the partitions of the first node to the second, which is new.
    Replace(NodeId, NodeId),
    /// Declares a node dead, whether or not it still runs.
    Dead(NodeId),
    /// Puts a node into the zone with this name.
    Zone(NodeId, char),
    /// Sets the weight of a node.
    Weight(NodeId, u32),
    /// Sets the replication factor.
    ReplicationFactor(u32),
    /// Sets the write quorum and the read quorum.
    Quorums(u32, u32),
    /// Limits the rate of copying, in bytes per second.
    CopyRate(u64),
    /// Cancels the running change. The earlier edits of the same plan are ignored.
    Cancel,
}

impl Edit {
    /// Returns the change that consists of `edits`.
    pub(in crate::sim) fn change(edits: &[Self]) -> Change {
        edits
            .iter()
            .fold(Change::new(), |change, edit| match *edit {
                Self::Add(node) => change.add(node),
                Self::Remove(node) => change.remove(node),
                Self::Replace(old, new) => change.replace(old, new),
                Self::Dead(node) => change.dead(node),
                Self::Zone(node, zone) => change.zone(node, zone.to_string()),
                Self::Weight(node, weight) => change.weight(node, weight),
                Self::ReplicationFactor(replicas) => change.replication_factor(replicas),
                Self::Quorums(write, read) => change.write_quorum(write).read_quorum(read),
                Self::CopyRate(bytes) => change.copy_bytes_per_second(bytes),
                Self::Cancel => Change::cancel(),
            })
    }

    /// Returns the node that this edit declares dead.
    pub(in crate::sim) const fn dead(&self) -> Option<NodeId> {
        match self {
            Self::Dead(node) => Some(*node),
            _ => None,
        }
    }
}
