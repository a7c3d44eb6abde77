//! The parts and the errors of a scan of the whole cluster.

use replica::api::PartitionId;
use replica::{NodeId, RequestError};
use serde::{Deserialize, Serialize};

use super::KeyPage;

/// One node's contribution to a key scan of the whole cluster: a page of its keys, and the
/// partitions from which it listed them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodePage {
    pub(crate) page: KeyPage,
    pub(crate) partitions: Vec<ListedPartition>,
}

/// A partition as the node that lists it knows it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ListedPartition {
    pub(crate) id: PartitionId,
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) read_quorum: u32,
}

/// The reason why the keys of the cluster cannot be listed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScanError {
    /// The connected node does not serve.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// Too few replicas of a partition have listed their keys.
    #[error(
        "the command must cover all keys, but {replied} of the {needed} needed replicas of \
         partition {} replied; the others are down or catching up; \
         retry later, or add LOCAL to SCAN for the keys of this node",
        .partition.0
    )]
    #[non_exhaustive]
    TooFewReplicas {
        /// The first such partition.
        partition: PartitionId,
        /// The replicas that have listed their keys.
        replied: usize,
        /// The replicas that the consistency level requires.
        needed: usize,
    },
}
