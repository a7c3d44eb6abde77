//! The layout in the form that a node's partitions follow.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::{NodeId, PartitionId};
use crate::layout::Layout;
use crate::protocol::partition::Placing;

/// A layout as one node knows it, with all that the node's partitions need in order to follow it.
#[derive(Debug, Clone)]
pub struct Known {
    /// The layout itself.
    pub layout: Arc<Layout>,
    /// The members, or none while the layout is layout 0.
    members: Arc<[NodeId]>,
    /// Whether a change is running in any partition.
    pub is_changing: bool,
    /// Whether the node has lost its layout, and has yet to hear from all members of this one.
    pub(crate) is_doubted: bool,
}

impl Known {
    /// Prepares `layout` for the partitions of one node.
    pub fn new(layout: Arc<Layout>, is_doubted: bool) -> Self {
        let members = layout.members().filter(|_| layout.version() > 0);
        Self {
            members: members.map(|(node, _)| node).collect(),
            is_changing: layout.is_changing(),
            is_doubted,
            layout,
        }
    }

    /// Returns whether partitions that follow `other` have nothing to learn from this.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.layout, &other.layout) && self.is_doubted == other.is_doubted
    }

    /// Returns what `partition` needs to know, or `None` if it does not exist.
    pub fn placing<'k>(
        &'k self,
        partition: PartitionId,
        unreachable: &'k BTreeSet<NodeId>,
    ) -> Option<Placing<'k>> {
        let assignment = self.layout.assignment(partition)?;
        let is_first = assignment.epoch == 0 && assignment.is_settled();
        Some(Placing {
            version: self.layout.version(),
            assignment,
            is_configured: is_first && partition != PartitionId::LAYOUT,
            members: &self.members,
            unreachable,
            is_doubted: self.is_doubted,
        })
    }
}
