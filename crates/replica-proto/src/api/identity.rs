//! Nodes, and the incarnations under which they write.
//!
//! # Reserved IDs
//!
//! Node IDs start at 1, so no node writes under a replica ID below 2^32. These IDs have a fixed
//! meaning in messages, session tokens or stored data:
//!
//! | Replica ID | Constant | Meaning |
//! |---|---|---|
//! | 0 | `local_state::NO_ID` | the node has no replica ID yet |
//! | 0 | `NO_REPLICA` in `replicad` | the marker that tells the two encodings of a record apart |
//! | 0 | `Anchor::ROOT` in `crdt` | the root of a sequence |
//! | 0 | `syncable::NODE` in `crdt` | a delta in a document's log came from a node |
//! | 1 | `epochs::WRITER` | the epochs that a session depends on |
//! | 2 | `contexts::MARKS` | the events that an abbreviated causal context omits |
//! | 3 | `forwarded::DIGESTS` | the digest of the events that a forwarded request may omit |
//! | 4 | `forwarded::NUMBERS` | the number of the mark that replaces those events |
//!
//! One partition ID is reserved too: [`PartitionId::LAYOUT`](crate::api::PartitionId::LAYOUT),
//! which is `u32::MAX`, stores the cluster's layout.

use crdt::ReplicaId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The bits of a position that hold the node ID.
const NODE_BITS: u32 = 10;

/// Identifies a node of the cluster. IDs start at 1, and the ID of a removed node is not reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub u32);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}", self.0)
    }
}

/// Builds the replica ID under which one incarnation of `node` writes.
///
/// The upper 32 bits are the node ID. The next 16 bits are the incarnation `number`, and the lowest
/// 16 bits are `random`.
///
/// A node that starts without its previous state takes a higher incarnation number, so it never
/// reuses a dot. The random bits distinguish two starts that chose the same number.
#[doc(alias = "replica id")]
pub fn incarnation(node: NodeId, number: u16, random: u16) -> ReplicaId {
    ReplicaId(u64::from(node.0) << 32 | u64::from(number) << 16 | u64::from(random))
}

/// Extracts the node ID from the replica ID of one of its incarnations.
///
/// The node ID is the lowest 10 bits of the replica ID's upper half. If the node became a replica
/// of the partition through a [layout change](crate::layout), the other 22 bits of that half hold
/// the layout version in which it did.
pub fn node_of(replica: ReplicaId) -> NodeId {
    node_at(position_of(replica))
}

/// Returns the position in a membership view of the seat that `node` got in layout `since`.
pub(crate) const fn position(node: NodeId, since: u32) -> u32 {
    since << NODE_BITS | node.0
}

/// Returns the position of the seat at which `replica` writes.
pub const fn position_of(replica: ReplicaId) -> u32 {
    (replica.0 >> 32) as u32
}

/// Returns the node whose seat has this position.
pub(crate) const fn node_at(position: u32) -> NodeId {
    NodeId(position & ((1 << NODE_BITS) - 1))
}

/// Returns the layout version that created the seat with this position.
pub(crate) const fn since_at(position: u32) -> u32 {
    position >> NODE_BITS
}

/// Builds a replica ID like [`incarnation`], at the seat with this position.
pub(crate) fn incarnation_at(position: u32, number: u16, random: u16) -> ReplicaId {
    incarnation(NodeId(position), number, random)
}

/// Extracts the incarnation number from a replica ID built by [`incarnation`].
pub fn incarnation_number(replica: ReplicaId) -> u16 {
    (replica.0 >> 16 & 0xffff) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_id_yields_its_node_and_incarnation_number() {
        for (node, number) in [(1, 0), (7, 3), (1_023, 0xffff)] {
            let id = incarnation(NodeId(node), number, 0xa5a5);
            assert_eq!(
                (node_of(id), incarnation_number(id)),
                (NodeId(node), number)
            );
        }
        assert_eq!(NodeId(7).to_string(), "node 7");
    }

    #[test]
    fn a_later_incarnation_is_larger_whatever_its_random_bits() {
        let old = incarnation(NodeId(7), 3, 0xffff);
        let new = incarnation(NodeId(7), 4, 0);
        assert!(old < new);
        assert_eq!((node_of(old), incarnation_number(old)), (NodeId(7), 3));
    }
}
