//! Nodes, and the incarnations under which they write.

use crdt::ReplicaId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identifies a node by its position in the cluster's fixed list of nodes, starting at 1.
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

/// Extracts the node ID from a replica ID built by [`incarnation`].
pub fn node_of(replica: ReplicaId) -> NodeId {
    NodeId((replica.0 >> 32) as u32)
}

/// Extracts the incarnation number from a replica ID built by [`incarnation`].
pub fn incarnation_number(replica: ReplicaId) -> u16 {
    (replica.0 >> 16 & 0xffff) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_gives_back_what_it_was_made_of() {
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
        let (old, new) = (
            incarnation(NodeId(7), 3, 0xffff),
            incarnation(NodeId(7), 4, 0),
        );
        assert!(old < new);
        assert_eq!((node_of(old), incarnation_number(old)), (NodeId(7), 3));
    }
}
