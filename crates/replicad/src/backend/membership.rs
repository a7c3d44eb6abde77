//! Whether a node is part of the current layout, and whether its partitions have quorums.

use replica::NodeId;
use replica::layout::Layout;
use std::collections::BTreeMap;

use super::NodeStatus;

/// A node's place in a layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Membership {
    NotAdded,
    Member,
    Leaving,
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

impl NodeStatus {
    /// Returns a note if the node is leaving the cluster, was removed, or has not been added yet.
    pub fn membership(&self) -> Option<&'static str> {
        let all = [
            Membership::NotAdded,
            Membership::Leaving,
            Membership::Removed,
        ];
        let mut notes = all.into_iter().filter_map(Membership::note);
        notes.find(|note| self.context.split("; ").any(|part| part == *note))
    }

    /// Notes the node's membership. Call this before [`with_impairments`](Self::with_impairments).
    pub(crate) fn with_membership(mut self, membership: Membership) -> Self {
        if let Some(note) = membership.note() {
            self.context += "; ";
            self.context += note;
        }
        self
    }
}
