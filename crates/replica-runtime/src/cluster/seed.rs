//! The reply that identifies the gossip node at a seed's address.

use replica::NodeId;
use serde::{Deserialize, Serialize};

/// A gossip node's reply to a node that has contacted it as a seed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seed {
    pub(crate) node: NodeId,
    /// The address that the node advertises.
    pub(crate) address: String,
    /// The ID of the asking node, if another process uses that ID too. The other process is the
    /// seed itself or one of the seed's peers.
    pub(crate) twin: Option<NodeId>,
}
