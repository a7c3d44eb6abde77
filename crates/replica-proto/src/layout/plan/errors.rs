//! Why a change is refused.

use crate::api::{MAX_NODES, NodeId, PartitionId};
use crate::layout::MAX_VERSION;
use crate::layout::planner::MAX_TEXT_BYTES;

/// The reason why a change is impossible or unsafe. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanError {
    /// The node is not a member.
    #[error("{0} is not a member of the cluster")]
    UnknownNode(NodeId),
    /// The node to add is a member.
    #[error("{0} is already a member of the cluster")]
    AlreadyMember(NodeId),
    /// The node to add has the ID of a former member.
    #[error("{0} was removed, and node IDs are not reused; choose a new ID")]
    RemovedId(NodeId),
    /// The ID of the node to add is 0 or above [`MAX_NODES`].
    #[error("the node ID is {}: it must be 1 to {MAX_NODES}", .0.0)]
    IdOutOfRange(NodeId),
    /// Two entries of the change contradict each other.
    #[error("the change {conflict} {node}")]
    Contradiction {
        /// The node that both entries name.
        node: NodeId,
        /// What the entries ask for, such as "both adds and removes".
        conflict: &'static str,
    },
    /// The change would leave fewer nodes than the replication factor.
    #[error(
        "the replication factor is {replication_factor}, and the number of nodes would be {nodes}; \
         add a node or lower the replication factor"
    )]
    TooFewNodes {
        /// The number of nodes that would remain.
        nodes: u32,
        /// The number of replicas of each partition.
        replication_factor: u32,
    },
    /// A quorum is 0 or above the replication factor.
    #[error("{name} is {quorum}: it must be 1 to {replication_factor}, the replication factor")]
    Quorum {
        /// `write_quorum` or `read_quorum`.
        name: &'static str,
        /// The size of the quorum.
        quorum: u32,
        /// The number of replicas of each partition.
        replication_factor: u32,
    },
    /// The named setting is 0.
    #[error("{0} must not be zero")]
    Zero(&'static str),
    /// The node's weight is 0.
    #[error("the weight of {0} must not be zero; to take all data off the node, remove it")]
    ZeroWeight(NodeId),
    /// A zone or an address is empty, is too long, or contains a control character.
    #[error(
        "the {name} of {node} must have 1 to {MAX_TEXT_BYTES} bytes and no control characters; it \
         has {bytes} bytes"
    )]
    Text {
        /// The node.
        node: NodeId,
        /// `zone` or `address`.
        name: &'static str,
        /// The length of the text.
        bytes: usize,
    },
    /// Two members would have the same address.
    #[error("{first} and {second} would both have the address {address}")]
    DuplicateAddress {
        /// The address.
        address: String,
        /// The member with the lower ID.
        first: NodeId,
        /// The member with the higher ID.
        second: NodeId,
    },
    /// Another change is running. Until it ends, a change may only cancel it, declare nodes dead,
    /// or set addresses or the copy rate.
    #[error("a change is still running in layout {version}; wait for it, or cancel it")]
    Running {
        /// The version of the layout.
        version: u32,
    },
    /// The node cannot be declared dead now. While partitions are being copied, only a node that
    /// the running layout change removes can be declared dead.
    #[error(
        "the running change does not remove {0}; cancel the change or wait for it, then declare \
         the node dead"
    )]
    NotLeaving(NodeId),
    /// There is nothing to cancel. A change can be cancelled only while a partition is copying.
    #[error("there is nothing to cancel: no partition is copying")]
    NothingToCancel,
    /// The change would leave the layout as it is.
    #[error("there is nothing to do: the change leaves the layout as it is")]
    NothingToDo,
    /// The nodes that are declared dead leave a partition with too few replicas, so acknowledged
    /// writes may be lost. See [`Change::accept_loss`](crate::layout::Change::accept_loss).
    #[error(
        "{partition} needs {needed} live replicas to keep every acknowledged write, and has \
         {live}; bring a node back, or accept the loss"
    )]
    WouldLoseWrites {
        /// The first partition with too few replicas.
        partition: PartitionId,
        /// The number of that partition's replicas that are not dead.
        live: u32,
        /// The number of live replicas that the partition needs.
        needed: u32,
    },
    /// Too many of the nodes that store the layout would be dead. Agreeing on a new layout needs a
    /// majority of those nodes.
    #[error(
        "only {live} of the {replicas} nodes that store the layout would be alive, which is not a \
         majority; start a node again under its old ID"
    )]
    NoLayoutMajority {
        /// The number of nodes that store the layout and are not dead.
        live: u32,
        /// The number of nodes that store the layout.
        replicas: u32,
    },
    /// The cluster has used up its layout versions.
    #[error("the layout has version {version}, and no change can start after {MAX_VERSION}")]
    VersionsExhausted {
        /// The version of the layout.
        version: u32,
    },
    /// The layout was decoded from damaged data.
    #[error("the layout is damaged; fetch it from the cluster again")]
    InvalidLayout,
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
    /// The cluster checked the plan by planning its change again, and got a different result. The
    /// plan was edited, or made for another cluster or by another software version. Nothing was
    /// changed.
    #[error("the plan was edited, or made for another cluster or by another version; plan again")]
    Mismatch,
    /// The change is impossible or unsafe in the current layout. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] PlanError),
    /// The node's layout cannot change, because the node gossips or was not started with
    /// [`Node::open`](crate::protocol::Node::open). Nothing was changed.
    #[error("this node has a fixed layout; start it with `Node::open`, and not in gossip mode")]
    Fixed,
    /// The nodes did not agree on the new layout within the timeout. The plan may still take
    /// effect.
    #[error(
        "a majority of the nodes that store the layout did not reply within {timeout_ms} ms; the \
         plan may still take effect, so check the layout's status"
    )]
    OutcomeUnknown {
        /// The request timeout in milliseconds.
        timeout_ms: u64,
    },
}
