//! What a node must learn from a member before it can join a cluster.

use replica::api::MAX_NODES;
use replica::{Config, NodeId};
use serde::{Deserialize, Serialize};

use super::{ClusterId, StoreTerms};

/// The ID, the settings and the members of a cluster, which a member sends to a node that wants to
/// join.
///
/// A node that stores an invitation belongs to the cluster. It forwards all requests to other nodes
/// until the [layout](replica::layout) assigns partitions to it. An invitation is not a secret: the
/// transport decides which nodes may connect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Invitation {
    /// The cluster's ID.
    pub cluster: ClusterId,
    /// The settings with which the cluster was created. Later layout changes do not alter them.
    pub terms: StoreTerms,
    /// The name of the value type that the cluster's [`Node`](crate::Node)s replicate, or `None` in
    /// a cluster of the Redis server.
    pub value_type: Option<String>,
    /// The layout version of the member that issued the invitation. The joining node is not ready
    /// until it has learned this version.
    pub layout_version: u32,
    /// The nodes in the inviting member's layout, and their addresses if they are known.
    pub members: Vec<(NodeId, Option<String>)>,
}

/// The reason why a node could not join a cluster. Nothing was changed on either side.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The member did not reply.
    #[error(
        "cannot reach {seed} to join its cluster: {cause}; give the peer address of a running member"
    )]
    Unreachable {
        /// The address that was dialled.
        seed: String,
        /// The error of the last attempt.
        cause: String,
    },
    /// The cluster name or a certificate was rejected, or the address does not belong to a node.
    #[error("cannot join the cluster of {seed}: {reason}")]
    Refused {
        /// The address that was dialled.
        seed: String,
        /// The reason.
        reason: String,
    },
    /// The member has not joined a cluster or loaded its data yet, or it has stopped.
    #[error("the member is not running in a cluster; try again later, or ask another member")]
    NotReady,
    /// The cluster replicates by gossip or has fixed members, so it issues no invitations.
    #[error(
        "the cluster replicates by gossip or has fixed members; list its nodes as peers instead"
    )]
    Fixed,
    /// The ID is out of range.
    #[error("{0} cannot join: a node ID must be between 1 and {MAX_NODES}")]
    InvalidId(NodeId),
    /// A node with this ID was removed or declared dead.
    #[error(
        "{0} was removed from the cluster, and IDs are not reused; join with a new ID and another directory"
    )]
    Removed(NodeId),
    /// A running node has this ID.
    #[error("{0} is already running in the cluster; stop that node, or join with a new ID")]
    InUse(NodeId),
    /// The joining node has the data of another cluster.
    #[error(
        "the node's data belongs to cluster {ours}, but the member belongs to cluster {theirs}; \
         keep the data, which may be the last copy, and join a member of its own cluster"
    )]
    OtherCluster {
        /// The cluster of the joining node's data.
        ours: ClusterId,
        /// The member's cluster.
        theirs: ClusterId,
    },
}

impl Invitation {
    /// Copies the node count, the replication factor, the quorums and the partition count with
    /// which the cluster was created into `config`.
    pub const fn configure(&self, config: &mut Config) {
        self.terms.configure(config);
    }

    /// Returns the members other than `node` whose addresses are known.
    pub fn peers(&self, node: NodeId) -> Vec<(NodeId, String)> {
        let others = self.members.iter().filter(|(id, _)| *id != node);
        others
            .filter_map(|(id, address)| Some((*id, address.clone()?)))
            .collect()
    }

    /// Returns whether an invitation from a peer has valid terms, ordered IDs and printable text.
    pub(crate) fn is_valid(&self) -> bool {
        let mut config = Config::new(NodeId(1), 1);
        self.configure(&mut config);
        let addresses = self.members.iter().flat_map(|(_, address)| address);
        let mut texts = addresses.chain(&self.value_type);
        let mut ids = self.members.iter().map(|(id, _)| id.0);
        config.validate().is_ok()
            && texts.all(|text| !text.contains(char::is_control))
            && ids.clone().is_sorted_by(|a, b| a < b)
            && ids.all(|id| (1..=MAX_NODES).contains(&id))
    }
}

impl JoinError {
    /// Returns whether a later attempt can succeed without an operator. A member needs a moment to
    /// notice that the previous process of a node has ended.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::NotReady | Self::InUse(_)
        )
    }
}
