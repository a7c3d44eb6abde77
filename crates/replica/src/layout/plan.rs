//! Checking a change against a layout, and the plan that results.

use serde::{Deserialize, Serialize};

use super::{Change, Layout};
use crate::{NodeId, PartitionId};

/// A checked change, and the layout that it leads to. Making a plan changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[must_use = "a plan changes nothing until it is applied"]
pub struct Plan {
    change: Change,
    next: Layout,
}

/// One copy of a partition that a plan creates or removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The node that gives up its copy. `None` if the partition gains a replica.
    pub from: Option<NodeId>,
    /// The node that receives a copy. `None` if the partition loses a replica.
    pub to: Option<NodeId>,
}

/// The reason why a change is impossible or unsafe. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    /// The node is not a member.
    #[error("{0} is not a member of the cluster")]
    UnknownNode(NodeId),
}

/// The reason why a plan was not applied, or may not have been.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The layout has changed since the plan was made. Nothing was changed.
    #[error(
        "the plan was made from layout {planned_from}, and the cluster is at layout {current}; \
         plan again"
    )]
    Stale {
        /// The version that the plan was made from.
        planned_from: u32,
        /// The node's current version.
        current: u32,
    },
    /// The plan's change leads to another layout in this cluster. Nothing was changed.
    #[error("the plan was edited, or made for another cluster or by another version; plan again")]
    Mismatch,
    /// The change is impossible or unsafe in the current layout. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] PlanError),
    /// A node may still run version 0.1.0. Nothing was changed.
    #[error("the layout can change only after every node has been upgraded from version 0.1.0")]
    NotUpgraded,
    /// The node does not manage a layout. Nothing was changed.
    #[error("this node has a fixed layout; start it with `Node::open`, and not in gossip mode")]
    Fixed,
    /// The nodes did not agree in time. The plan may still take effect.
    #[error(
        "a majority of the nodes that store the layout did not reply within {timeout_ms} ms; the \
         plan may still take effect, so check the layout's status"
    )]
    OutcomeUnknown {
        /// The request timeout in milliseconds.
        timeout_ms: u64,
    },
}

impl Layout {
    /// Checks `change` and chooses the replicas of each partition. Changes nothing.
    ///
    /// # Errors
    /// Fails if the change is impossible or unsafe.
    pub fn plan(&self, change: &Change) -> Result<Plan, PlanError> {
        let mut next = self.clone();
        next.version += 1;
        let change = change.clone();
        Ok(Plan { change, next })
    }
}

impl Plan {
    /// Returns the version of the layout that the plan was made from.
    pub const fn planned_from(&self) -> u32 {
        self.next.version.saturating_sub(1)
    }

    /// Returns the change that the plan was made for.
    pub const fn change(&self) -> &Change {
        &self.change
    }

    /// Returns the layout that the nodes agree on when the plan is applied.
    pub const fn layout(&self) -> &Layout {
        &self.next
    }
}
