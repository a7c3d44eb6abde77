//! Which nodes hold a key.

use serde::{Deserialize, Serialize};
use std::fmt;
use twox_hash::XxHash3_64;

use crate::api::NodeId;

/// Identifies a partition (shard) of the key space, numbered from 0. Each partition has its own
/// state, clock and replica set.
#[doc(alias = "shard")]
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct PartitionId(pub u32);

impl PartitionId {
    /// The partition that stores the cluster's [layout](crate::layout). It holds no keys of
    /// clients.
    pub const LAYOUT: Self = Self(u32::MAX);
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::LAYOUT => f.write_str("the layout partition"),
            Self(number) => write!(f, "partition {number}"),
        }
    }
}

/// The fixed mapping of keys to partitions and of partitions to nodes.
///
/// A key's hash selects its partition. Rendezvous hashing selects the partition's replicas: they
/// are the `K` nodes with the highest score for that partition, ordered by score.
///
/// The mapping depends only on the number of nodes `N`, the replication factor `K` and the number
/// of partitions `P`, so every node computes the same replicas. Each node stores about `P * K / N`
/// partitions.
///
/// The hash functions are stable across releases. Both are XXH3-64 with seed 0. The key hash is
/// computed over the key. The score is computed over the partition ID and the node ID, as
/// little-endian 32-bit integers.
///
/// Source: Thaler, Ravishankar, *Using Name-Based Mappings to Increase Hit Rates*, 1998.
///
/// ```
/// use replica::api::Placement;
/// use replica::NodeId;
///
/// let placement = Placement::new(100, 3, 1024);
/// let owners = placement.owners(placement.partition_of(b"key"));
/// assert_eq!(owners.len(), 3);
/// assert!(owners.iter().all(|NodeId(node)| (1..=100).contains(node)));
/// ```
#[doc(alias = "sharding", alias = "rendezvous hashing")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placement {
    nodes: u32,
    replication_factor: u32,
    partitions: u32,
}

impl Placement {
    /// Creates the placement of `partitions` partitions on `nodes` nodes, with `replication_factor`
    /// replicas of each partition.
    ///
    /// # Panics
    /// Panics if `partitions` is 0.
    pub const fn new(nodes: u32, replication_factor: u32, partitions: u32) -> Self {
        assert!(partitions > 0, "a store has at least one partition");
        Self {
            nodes,
            replication_factor,
            partitions,
        }
    }

    /// Returns all partition IDs in ascending order.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partitions).map(PartitionId)
    }

    /// Returns the partition that contains `key`.
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        if self.partitions == 1 {
            return PartitionId(0);
        }
        let hash = u128::from(XxHash3_64::oneshot(key));
        // The upper part of hash times partitions: uniform for any number of partitions.
        PartitionId(((hash * u128::from(self.partitions)) >> 64) as u32)
    }

    /// Returns the replicas of `partition`, most preferred first. Takes `O(N log N)` time for `N`
    /// nodes.
    #[doc(alias = "replicas", alias = "replica set", alias = "preference list")]
    pub fn owners(&self, partition: PartitionId) -> Vec<NodeId> {
        let score = |node: &NodeId| {
            let p = partition.0.to_le_bytes();
            let n = node.0.to_le_bytes();
            XxHash3_64::oneshot(&[p, n].concat())
        };
        let mut nodes: Vec<NodeId> = (1..=self.nodes).map(NodeId).collect();
        nodes.sort_by_cached_key(|node| std::cmp::Reverse((score(node), node.0)));
        nodes.truncate(self.replication_factor as usize);
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_placement_is_the_frozen_one() {
        let placement = Placement::new(5, 3, 16);
        assert_eq!(placement.partition_of(b""), PartitionId(2));
        assert_eq!(placement.partition_of(b"key"), PartitionId(11));
        assert_eq!(Placement::new(5, 3, 1).partition_of(b"key"), PartitionId(0));
        assert_eq!(PartitionId(7).to_string(), "partition 7");
        let owners = placement.owners(PartitionId(7));
        assert_eq!(owners, [4, 5, 3].map(NodeId));
    }

    #[test]
    fn nodes_own_about_as_much_as_each_other() {
        let placement = Placement::new(100, 3, 4096);
        let mut owned = BTreeMap::<NodeId, u32>::new();
        for partition in placement.partitions() {
            let mut owners = placement.owners(partition);
            owners
                .iter()
                .for_each(|o| *owned.entry(*o).or_default() += 1);
            owners.sort();
            owners.dedup();
            assert_eq!(owners.len(), 3, "distinct");
        }
        assert_eq!(owned.len(), 100);
        // 123 on average; the standard deviation is 11.
        assert!(owned.values().all(|count| (70..180).contains(count)));
    }

    #[test]
    fn a_node_more_takes_only_what_becomes_its_own() {
        let few = Placement::new(9, 3, 256);
        let more = Placement::new(10, 3, 256);
        for partition in few.partitions() {
            let before = few.owners(partition);
            let after = more.owners(partition);
            let gone = before.iter().filter(|owner| !after.contains(owner)).count();
            assert_eq!(gone, usize::from(after.contains(&NodeId(10))));
        }
    }
}
