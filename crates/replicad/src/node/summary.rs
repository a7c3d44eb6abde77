//! The counts of a node at one moment.
//!
//! `REPLICAD STATUS`, verification, the metrics and the status page all read a [`Summary`]. Taking
//! one visits each partition, but hashes no entries.

use replica::NodeId;
use replica::protocol::{Counters, Status};
use std::collections::{BTreeMap, BTreeSet};

use crate::model::store::Space;

/// The counts of both keyspaces.
pub(super) struct Summary {
    /// The keys that hold a value. A key in both keyspaces counts twice.
    pub(super) keys: usize,
    /// The deleted counters, sets and hashes whose metadata is still stored.
    pub(super) removed_records: usize,
    /// In the order of [`Space::ALL`].
    pub(super) spaces: [SpaceSummary; 2],
}

/// The counts of one keyspace.
pub(super) struct SpaceSummary {
    pub(super) space: Space,
    pub(super) partitions: Vec<Status>,
    /// The partitions that the node only copies or leaves.
    pub(super) moving: Vec<Status>,
    /// The keys that have a deadline.
    pub(super) expiring: usize,
    pub(super) forwards_sent_again: u64,
    pub(super) counters: Counters,
}

impl Summary {
    /// Iterates over the partitions of both keyspaces.
    pub(super) fn partitions(&self) -> impl Iterator<Item = &Status> {
        self.spaces.iter().flat_map(|space| &space.partitions)
    }

    /// Iterates over the partitions of both keyspaces, including those in a layout change.
    pub(super) fn all_partitions(&self) -> impl Iterator<Item = &Status> {
        self.partitions()
            .chain(self.spaces.iter().flat_map(|space| &space.moving))
    }

    /// Returns, for each peer, the number of writes that the peer has reported and this node lacks.
    pub(super) fn lacks(&self) -> BTreeMap<NodeId, u64> {
        let mut lacks = BTreeMap::<NodeId, u64>::new();
        for (node, events) in self.partitions().flat_map(|status| &status.lacks) {
            let sum = lacks.entry(*node).or_default();
            *sum = sum.saturating_add(*events);
        }
        lacks
    }

    /// Returns the peers whose data differed from this node's in the latest audit.
    pub(super) fn disagreeing(&self) -> BTreeSet<NodeId> {
        let peers = self.partitions().flat_map(|status| &status.disagreeing);
        peers.copied().collect()
    }
}
