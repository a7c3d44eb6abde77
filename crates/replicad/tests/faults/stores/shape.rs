//! The size of a cluster, and what follows from it by the documentation of the stores.

use replica::api::Placement;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::messages::Store;

/// The default request timeout.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) const KIB: usize = 1 << 10;
pub(super) const MIB: usize = 1 << 20;

/// The default number of partitions for each node of a sharded store.
const PARTITIONS_PER_NODE: u32 = 4;

/// The share of a link that carries data: a packet of 1,514 bytes has 1,448, and may be answered by
/// one of 66.
const PAYLOAD_SHARE: f64 = 1_448.0 / (1_514.0 + 66.0);

#[derive(Debug, Clone, Copy)]
pub(super) struct Shape {
    pub(super) store: Store,
    pub(super) nodes: u32,
}

impl Shape {
    pub(super) const fn ids(self) -> RangeInclusive<u32> {
        1..=self.nodes
    }

    pub(super) fn replication_factor(self) -> u32 {
        match self.store {
            Store::Timestamped => self.nodes.div_ceil(2),
            Store::Causal => self.nodes.min(3),
            _ => self.nodes,
        }
    }

    pub(super) fn is_sharded(self) -> bool {
        self.replication_factor() < self.nodes
    }

    pub(super) const fn keeps_siblings(self) -> bool {
        matches!(self.store, Store::Sibling | Store::GossipSibling)
    }

    /// Returns whether requests run at level `One` by default.
    pub(super) const fn needs_one_replica(self) -> bool {
        !matches!(self.store, Store::Majority | Store::Timestamped)
    }

    pub(super) fn replicas(self, key: &str) -> Vec<u32> {
        if !self.is_sharded() {
            return self.ids().collect();
        }
        let placement = self.placement();
        let replicas = placement.owners(placement.partition_of(key.as_bytes()));
        replicas.into_iter().map(|node| node.0).collect()
    }

    fn placement(self) -> Placement {
        let partitions = PARTITIONS_PER_NODE * self.nodes;
        Placement::new(self.nodes, self.replication_factor(), partitions)
    }

    /// Returns how often a value must cross a link, on average: once to each other replica, and
    /// once more if the contacted node is not a replica.
    pub(super) fn transfers(self) -> f64 {
        let replicas = f64::from(self.replication_factor());
        replicas - replicas / f64::from(self.nodes)
    }

    /// Returns the writes per second that fill all links, without any overhead.
    pub(super) fn capacity(self, mbit: u32, value_bytes: usize) -> f64 {
        f64::from(self.nodes) * bytes_per_second(mbit) / (self.transfers() * value_bytes as f64)
    }

    /// Returns the writes per second that fill the link of the node with the most keys, over TCP.
    pub(super) fn usable_capacity(self, mbit: u32, value_bytes: usize) -> f64 {
        let placement = self.placement();
        let partitions_of = |node| {
            let owners = placement.partitions().flat_map(|it| placement.owners(it));
            owners.filter(|owner| owner.0 == node).count()
        };
        let most = self.ids().map(partitions_of).max().expect("a node");
        let average = f64::from(PARTITIONS_PER_NODE * self.replication_factor());
        self.capacity(mbit, value_bytes) * PAYLOAD_SHARE * average / most as f64
    }
}

pub(super) fn bytes_per_second(mbit: u32) -> f64 {
    f64::from(mbit) * 1e6 / 8.0
}
