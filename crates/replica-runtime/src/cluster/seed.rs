//! The node at a seed's address.

use replica::NodeId;
use serde::{Deserialize, Serialize};

/// A gossip node's reply to the question of who it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seed {
    pub(crate) node: NodeId,
    /// The address that the node advertises.
    pub(crate) address: String,
    /// The ID of the node that asks, if this one is, or is connected to, another process with that ID.
    pub(crate) twin: Option<NodeId>,
}
