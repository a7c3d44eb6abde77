//! Whether a node is part of the current layout, and whether its partitions have quorums.

use replica::NodeId;
use replica::layout::Layout;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node's place in a layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Membership {
    /// The node has joined, and no layout has added it yet.
    NotAdded,
    /// The node is part of the layout.
    Member,
    /// The node hands its partitions over to other nodes.
    Leaving,
    /// The node has left the layout.
    Removed,
}

impl Membership {
    pub(crate) fn of(node: NodeId, layout: &Layout) -> Self {
        match layout.member(node) {
            Some(_) if layout.is_leaving(node) => Self::Leaving,
            Some(_) => Self::Member,
            None if layout.removed().any(|removed| removed == node) => Self::Removed,
            None => Self::NotAdded,
        }
    }

    /// Returns a sentence for the node's log.
    pub(crate) const fn explanation(self) -> &'static str {
        match self {
            Self::NotAdded => {
                "this node forwards all requests until it is added with `replicad layout plan \
                 --add` and `replicad layout apply`"
            }
            Self::Member => "this node is a member of the cluster",
            Self::Leaving => {
                "this node is leaving the cluster; keep it running until it is removed"
            }
            Self::Removed => "this node was removed from the cluster and can be switched off",
        }
    }

    pub(crate) const fn note(self) -> Option<&'static str> {
        match self {
            Self::NotAdded => Some("not added yet"),
            Self::Member => None,
            Self::Leaving => Some("leaving"),
            Self::Removed => Some("removed, can be switched off"),
        }
    }
}

/// Counts the partitions in which too few replicas serve for a read or for a write.
pub(crate) fn partitions_without_quorum(layout: &Layout, serving: &[NodeId]) -> usize {
    let lacks_quorum = |partition: &replica::api::PartitionId| {
        let owners = layout.owners(*partition);
        let up = owners.iter().filter(|node| serving.contains(node)).count();
        let quorums = layout.quorums_of(*partition);
        quorums.is_some_and(|it| up < it.write.max(it.read) as usize)
    };
    layout.partitions().filter(lacks_quorum).count()
}

/// Counts the partitions in whose quorums each node counts.
pub(crate) fn partitions_by_node(layout: &Layout) -> BTreeMap<NodeId, usize> {
    let mut held = BTreeMap::new();
    for node in layout.partitions().flat_map(|it| layout.owners(it)) {
        *held.entry(node).or_default() += 1;
    }
    held
}
