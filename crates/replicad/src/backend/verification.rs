//! The report of `replicad verify`, which checks that all replicas have the same data.

use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use crate::backend::NodeState;
use crate::model::store::Space;

/// One node's checksums, and the result of checking its store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVerification {
    /// The ID of the node.
    pub node: NodeId,
    /// Whether the node serves requests.
    pub state: NodeState,
    /// The checksums of the node's partitions. The list is empty if the node could not report them.
    pub partitions: Vec<PartitionSum>,
    /// The result of checking the node's store.
    pub store: StoreVerdict,
}

/// The result of reading a node's whole store to check for corruption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StoreVerdict {
    /// No check was requested, or the node has no store.
    Unchecked,
    /// Every entry was read and is intact.
    Sound,
    /// The store cannot be read, for the given reason.
    Damaged(String),
    /// The store was not checked, because another verification is in progress.
    Busy,
}

/// The checksums of one partition on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSum {
    /// The keyspace of the partition.
    pub space: Space,
    /// The ID of the partition.
    pub partition: u32,
    /// A hexadecimal hash of the partition's causal context: the set of writes that the node has
    /// seen. Two replicas with the same hash must have the same `checksum` if `exceptions` is 0 on
    /// both.
    pub known: String,
    /// The number of key ranges in which the node has seen writes that are not in the
    /// partition-wide causal context. The hash in `known` does not cover those writes.
    pub exceptions: usize,
    /// A hexadecimal checksum of the partition's data.
    pub checksum: String,
}

/// The result of comparing the replicas of every partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterVerification {
    /// The worst verdict on any partition or store.
    pub outcome: Verdict,
    /// The partitions whose verdict is not [`Verdict::Equal`].
    pub unequal: Vec<PartitionVerdict>,
    /// The report of each node.
    pub nodes: Vec<NodeVerification>,
}

/// The result of comparing the replicas of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionVerdict {
    /// The keyspace of the partition.
    pub space: Space,
    /// The ID of the partition.
    pub partition: u32,
    /// Whether the replicas agree.
    pub verdict: Verdict,
    /// The replicas of the partition.
    pub owners: Vec<NodeId>,
}

/// Whether replicas agree. The variants are ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// All replicas have the same data.
    Equal,
    /// The data differs, and some replicas have not yet received all writes.
    Behind,
    /// At least one replica did not report.
    Incomplete,
    /// Replicas that have seen the same writes have different data, or a store is corrupt.
    Damaged,
}

impl ClusterVerification {
    /// Compares the checksums in `nodes`. Each item of `owners` names a partition to compare: its
    /// keyspace, its ID and its replicas.
    pub fn compare(
        nodes: Vec<NodeVerification>,
        owners: impl IntoIterator<Item = (Space, u32, Vec<NodeId>)>,
    ) -> Self {
        let sums: BTreeMap<(Space, u32, NodeId), &PartitionSum> = nodes
            .iter()
            .flat_map(|node| {
                let of = |sum: &PartitionSum| (sum.space, sum.partition, node.node);
                node.partitions.iter().map(move |sum| (of(sum), sum))
            })
            .collect();
        let mut unequal = Vec::new();
        for (space, partition, owners) in owners {
            let held: Vec<_> = owners
                .iter()
                .map(|owner| sums.get(&(space, partition, *owner)).copied())
                .collect();
            let verdict = verdict(&held);
            if verdict != Verdict::Equal {
                unequal.push(PartitionVerdict {
                    space,
                    partition,
                    verdict,
                    owners,
                });
            }
        }
        let of_stores = nodes.iter().map(|node| match node.store {
            StoreVerdict::Damaged(_) => Verdict::Damaged,
            StoreVerdict::Busy => Verdict::Incomplete,
            StoreVerdict::Unchecked | StoreVerdict::Sound => Verdict::Equal,
        });
        let of_partitions = unequal.iter().map(|partition| partition.verdict);
        let worst = of_stores.chain(of_partitions).max();
        Self {
            outcome: worst.unwrap_or(Verdict::Equal),
            unequal,
            nodes,
        }
    }
}

fn verdict(held: &[Option<&PartitionSum>]) -> Verdict {
    let said: Vec<&PartitionSum> = held.iter().copied().flatten().collect();
    let mut by_knowledge: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for sum in said.iter().filter(|sum| sum.exceptions == 0) {
        by_knowledge
            .entry(&sum.known)
            .or_default()
            .insert(&sum.checksum);
    }
    let checksums: BTreeSet<&str> = said.iter().map(|sum| &sum.checksum[..]).collect();
    if by_knowledge.values().any(|checksums| checksums.len() > 1) {
        Verdict::Damaged
    } else if said.len() < held.len() {
        Verdict::Incomplete
    } else if checksums.len() > 1 {
        Verdict::Behind
    } else {
        Verdict::Equal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u32, known: &str, exceptions: usize, checksum: &str) -> NodeVerification {
        NodeVerification {
            node: NodeId(id),
            state: NodeState::Up,
            partitions: vec![PartitionSum {
                space: Space::Strings,
                partition: 0,
                known: known.into(),
                exceptions,
                checksum: checksum.into(),
            }],
            store: StoreVerdict::Unchecked,
        }
    }

    fn outcome(nodes: Vec<NodeVerification>) -> Verdict {
        let owners = vec![NodeId(1), NodeId(2), NodeId(3)];
        ClusterVerification::compare(nodes, [(Space::Strings, 0, owners)]).outcome
    }

    #[test]
    fn different_checksums_mean_damage_only_under_equal_causal_contexts() {
        let one = || node(1, "k", 0, "a");
        let two = || node(2, "k", 0, "a");
        assert_eq!(
            outcome(vec![one(), two(), node(3, "k", 0, "a")]),
            Verdict::Equal
        );
        assert_eq!(
            outcome(vec![one(), two(), node(3, "j", 0, "a")]),
            Verdict::Equal
        );
        assert_eq!(
            outcome(vec![one(), two(), node(3, "j", 0, "b")]),
            Verdict::Behind
        );
        assert_eq!(
            outcome(vec![one(), two(), node(3, "k", 1, "b")]),
            Verdict::Behind
        );
        assert_eq!(
            outcome(vec![one(), two(), node(3, "k", 0, "b")]),
            Verdict::Damaged
        );
        assert_eq!(outcome(vec![one(), two()]), Verdict::Incomplete);
        assert_eq!(outcome(vec![one(), node(2, "k", 0, "b")]), Verdict::Damaged);
    }

    #[test]
    fn a_damaged_store_is_worse_than_everything() {
        let mut three = node(3, "k", 0, "a");
        three.store = StoreVerdict::Damaged("a page".into());
        let nodes = vec![node(1, "k", 0, "a"), node(2, "k", 0, "a"), three];
        assert_eq!(outcome(nodes), Verdict::Damaged);
    }
}
