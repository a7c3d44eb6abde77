//! One node of the cluster: its shards, and the state that does not belong to a partition.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use super::shard::{Shard, lock};
use super::subscription::Subscribers;
use crate::driver::threading::{AtomicBool, Mutex, Ordering};
use replica_proto::api::{Config, NodeId, PartitionId, Policy};
use replica_proto::protocol::StandIn;

/// A node. Nodes and their shards are never removed, so a request finds its shard without a lock.
#[derive(Debug)]
pub(super) struct Machine<P: Policy> {
    pub(super) id: NodeId,
    pub(super) config: Config,
    /// A shard for each partition of which the node has ever been a replica, indexed by partition
    /// ID.
    shards: Box<[OnceLock<Box<Shard<P>>>]>,
    /// The partitions that have a shard.
    partitions: Mutex<BTreeSet<PartitionId>>,
    /// Changes only while the topology is locked.
    is_up: AtomicBool,
    /// All subscribers of the node. Each shard has a copy of the list.
    pub(super) subscribers: Mutex<Subscribers>,
    /// `None` while the node is down, and if the store has no sloppy quorums.
    pub(super) stand_in: Mutex<Option<StandIn<P>>>,
}

impl<P: Policy> Machine<P> {
    /// Creates a node that is up and has no shard.
    pub(super) fn new(config: Config) -> Self {
        Self {
            id: config.node,
            shards: (0..config.partitions).map(|_| OnceLock::new()).collect(),
            config,
            partitions: Mutex::default(),
            is_up: AtomicBool::new(true),
            subscribers: Mutex::default(),
            stand_in: Mutex::default(),
        }
    }

    pub(super) fn shard(&self, partition: PartitionId) -> Option<&Shard<P>> {
        Some(self.shards.get(partition.0 as usize)?.get()?)
    }

    /// Returns the shards in ascending order of partition.
    pub(super) fn shards(&self) -> Vec<&Shard<P>> {
        let partitions = lock(&self.partitions);
        partitions.iter().filter_map(|id| self.shard(*id)).collect()
    }

    /// Returns the shard of `partition`. If there is none, creates one without a state machine. The
    /// caller must have locked the topology.
    pub(super) fn ensure_shard(&self, partition: PartitionId) -> &Shard<P> {
        if let Some(shard) = self.shard(partition) {
            return shard;
        }
        let subscribers = lock(&self.subscribers).copy();
        let shard = self.shards[partition.0 as usize].get_or_init(|| {
            let config = Config {
                partition,
                ..self.config.clone()
            };
            Box::new(Shard::new(config, subscribers))
        });
        lock(&self.partitions).insert(partition);
        shard
    }

    /// Returns whether the node is up, serving or not.
    pub(super) fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Acquire)
    }

    pub(super) fn set_up(&self, is_up: bool) {
        self.is_up.store(is_up, Ordering::Release);
    }
}
