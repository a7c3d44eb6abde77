//! One node of the cluster: its cells, and the state that does not belong to a partition.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use super::cell::{NodeCell, lock};
use super::subscription::Subscribers;
use crate::driver::threading::{AtomicBool, Mutex, Ordering};
use replica_proto::api::{Config, NodeId, PartitionId, Policy};
use replica_proto::protocol::StandIn;

/// A node. Nodes and their cells are never removed, so a request finds its cell without a lock.
#[derive(Debug)]
pub(super) struct Machine<P: Policy> {
    pub(super) id: NodeId,
    pub(super) config: Config,
    /// By partition ID, a cell for each partition in which the node has ever had a seat.
    cells: Box<[OnceLock<Box<NodeCell<P>>>]>,
    /// The partitions that have a cell.
    partitions: Mutex<BTreeSet<PartitionId>>,
    /// Changes only while the topology is locked.
    is_up: AtomicBool,
    /// All subscribers of the node. Each cell has a copy of the list.
    pub(super) subscribers: Mutex<Subscribers>,
    /// `None` while the node is down, and if the store has no sloppy quorums.
    pub(super) stand_in: Mutex<Option<StandIn<P>>>,
}

impl<P: Policy> Machine<P> {
    /// Creates a node that is up and has no cell.
    pub(super) fn new(config: Config) -> Self {
        Self {
            id: config.node,
            cells: (0..config.partitions).map(|_| OnceLock::new()).collect(),
            config,
            partitions: Mutex::default(),
            is_up: AtomicBool::new(true),
            subscribers: Mutex::default(),
            stand_in: Mutex::default(),
        }
    }

    pub(super) fn cell(&self, partition: PartitionId) -> Option<&NodeCell<P>> {
        Some(self.cells.get(partition.0 as usize)?.get()?)
    }

    /// Returns the cells in ascending order of partition.
    pub(super) fn cells(&self) -> Vec<&NodeCell<P>> {
        let partitions = lock(&self.partitions);
        partitions.iter().filter_map(|id| self.cell(*id)).collect()
    }

    /// Returns the cell of `partition`, and creates it vacant if there is none. The caller must have
    /// locked the topology.
    pub(super) fn ensure_cell(&self, partition: PartitionId) -> &NodeCell<P> {
        if let Some(cell) = self.cell(partition) {
            return cell;
        }
        let subscribers = lock(&self.subscribers).copy();
        let cell = self.cells[partition.0 as usize].get_or_init(|| {
            let config = Config {
                partition,
                ..self.config.clone()
            };
            Box::new(NodeCell::new(config, subscribers))
        });
        lock(&self.partitions).insert(partition);
        cell
    }

    /// Returns whether the node is up, serving or not.
    pub(super) fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Acquire)
    }

    pub(super) fn set_up(&self, is_up: bool) {
        self.is_up.store(is_up, Ordering::Release);
    }
}
