//! The machines that nodes run on: their disks and clocks, and how they go down and come back.

use bytes::Bytes;
use rand::RngExt as _;
use std::collections::BTreeMap;

use super::checks::Checked;
use super::stalls::Pause;
use super::{Disk, Simulation, counters_of};
use crate::sim::oracle::Simulated;
use crate::storage::CommitFault;
use crate::{
    Config, MemoryStorage, Node, NodeId, Now, PartitionId, RequestError, RequestId, Storage as _,
    StorageError, Table, WriteBatch,
};

#[derive(Debug)]
pub(super) struct SimNode<P: Simulated> {
    pub(super) node: Option<Node<P>>,
    pub(super) storage: BTreeMap<PartitionId, MemoryStorage>,
    /// How far the node's physical clock is ahead of virtual time, in milliseconds.
    pub(super) skew_ms: i64,
    /// When the next timeout is queued for.
    pub(super) wakes_at: Option<u64>,
    /// How its next commit fails.
    pub(super) next_fault: Option<CommitFault>,
    /// What has waited for it since it was paused.
    pub(super) pause: Option<Pause<P>>,
    /// What its physical clock shows while it stands still.
    pub(super) frozen_unix_ms: Option<u64>,
    /// What its partitions held when it was checked last, if that was since it started.
    pub(super) checked: Vec<Checked<P>>,
    /// Whether it lacks an entry and has not found out yet: so long no invariant holds of it.
    pub(super) is_damaged: bool,
}

impl<P: Simulated> SimNode<P> {
    /// Makes a batch durable, or a part of it if the commit is to fail.
    pub(super) fn commit(
        &mut self,
        partition: PartitionId,
        batch: &WriteBatch,
    ) -> Result<(), StorageError> {
        let storage = self.storage.entry(partition).or_default();
        let Some(fault) = self.next_fault.take() else {
            return storage.commit(batch);
        };
        let kept = match fault {
            CommitFault::Gone => 0,
            CommitFault::Whole => batch.changes.len(),
            CommitFault::Prefix(kept) => kept.min(batch.changes.len()),
        };
        let changes = batch.changes[..kept].to_vec();
        storage.commit(&WriteBatch { changes })?;
        Err(StorageError::new("commit", "injected fault"))
    }
}

impl<P: Simulated> Simulation<P> {
    /// Crashes `node`. The node keeps its disk, so it loses all its data only if it is not
    /// configured to be durable.
    #[doc(alias = "crash")]
    pub fn fail(&mut self, node: NodeId) {
        // What has waited for it is lost with it.
        drop(self.end_pause(node));
        let failed = self.nodes.get_mut(&node).and_then(|n| {
            n.next_fault = None;
            n.node.take()
        });
        self.past.extend(failed.iter().flat_map(counters_of));
        let lost = self.asked.iter().filter(|(_, asked)| asked.node == node);
        let lost: Vec<RequestId> = lost.map(|(id, _)| *id).collect();
        for request in lost {
            // Nobody knows whether a write that was pending has taken effect.
            self.note_reply(request, Err(RequestError::NodeFailedUnderWrite(node)));
        }
    }

    /// Restarts `node` with an empty disk, so that it must recover its data from other replicas.
    pub fn recover(&mut self, node: NodeId) {
        let (config, random, now) = (self.node_config(node), self.rng.random(), self.now_of(node));
        let recovered = Node::recover(config, random, now).expect("a valid configuration");
        self.set_disk(node, Disk::new());
        self.run_on(node, recovered);
    }

    /// Restarts `node` from its disk. If the disk is empty, the node recovers its data from other
    /// replicas.
    ///
    /// # Panics
    /// Panics if the disk holds invalid data.
    pub fn restart(&mut self, node: NodeId) {
        let restarted = self.try_restart(node);
        restarted.unwrap_or_else(|error| panic!("the disk of {node} is refused: {error}"));
    }

    /// Restarts `node` from a disk that may be corrupt. If the node rejects the disk, it stays
    /// down.
    ///
    /// # Errors
    /// Returns the reason why the node rejected the disk.
    pub fn try_restart(&mut self, node: NodeId) -> Result<(), StorageError> {
        self.start_with(node, |config, disk, random, now| {
            let storage = |partition| Some(disk.get(&partition)? as &dyn crate::Storage);
            Node::restore(config, storage, random, now)
        })
    }

    /// Restarts `node` from a disk that may be incomplete or out of date, using
    /// [`Node::recover_with`]. If the node rejects the disk, it stays down.
    ///
    /// # Errors
    /// Returns the reason why the node rejected the disk.
    pub fn recover_with(&mut self, node: NodeId) -> Result<(), StorageError> {
        self.start_with(node, |config, disk, random, now| {
            let storage = |partition| Some(disk.get(&partition)? as &dyn crate::Storage);
            Node::recover_with(config, storage, random, now)
        })
    }

    fn start_with(
        &mut self,
        node: NodeId,
        start: impl FnOnce(Config, &Disk, u64, Now) -> Result<Node<P>, StorageError>,
    ) -> Result<(), StorageError> {
        let (config, random, now) = (self.node_config(node), self.rng.random(), self.now_of(node));
        let Some(sim_node) = self.nodes.get_mut(&node) else {
            return Ok(());
        };
        let started = match config.durable {
            true => start(config, &sim_node.storage, random, now)?,
            false => Node::recover(config, random, now)?,
        };
        self.run_on(node, started);
        Ok(())
    }

    /// Starts a node again, with the entry of a key gone from its disk.
    pub(in crate::sim) fn restart_without(&mut self, node: NodeId, key: &Bytes) {
        self.fail(node);
        let partition = self.config.node.placement().partition_of(key);
        if let Some(sim_node) = self.nodes.get_mut(&node) {
            let changes = vec![(Table::Cells, key.to_vec(), None)];
            sim_node.is_damaged = sim_node.commit(partition, &WriteBatch { changes }).is_ok();
        }
        // A node refuses a disk that has the deltas of a value without the value.
        if let Err(error) = self.try_restart(node) {
            assert!(self.is_ever_upgraded, "{node} refuses its disk: {error}");
            self.nodes.entry(node).and_modify(|n| n.is_damaged = false);
            self.recover(node);
        }
    }

    /// Whether a node has not found out yet that it was [started without an entry](Self::restart_without).
    pub(in crate::sim) fn is_damaged(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|n| n.is_damaged)
    }

    /// Takes a machine away as it is, memory and disk. No request may wait for it.
    pub(in crate::sim) fn set_aside(&mut self, node: NodeId) -> Option<(Node<P>, Disk)> {
        let sim_node = self.nodes.get_mut(&node)?;
        Some((sim_node.node.take()?, std::mem::take(&mut sim_node.storage)))
    }

    /// Lets a machine that was set aside go on. Whatever was in its place is gone.
    pub(in crate::sim) fn put_back(&mut self, node: NodeId, (state, disk): (Node<P>, Disk)) {
        self.fail(node);
        self.set_disk(node, disk);
        self.run_on(node, state);
    }

    fn run_on(&mut self, node: NodeId, mut state: Node<P>) {
        if self.starts_upgraded {
            state.handle_upgraded();
        }
        if let Some(sim_node) = self.nodes.get_mut(&node) {
            sim_node.node = Some(state);
            sim_node.checked.clear();
            sim_node.wakes_at = None;
        }
        self.after_input(node);
    }

    /// Makes the next commit of `node` fail with `fault`. A crash of the node before that commit
    /// cancels the fault.
    ///
    /// The node stops serving after the failed commit. Call [`fail`](Self::fail) and then
    /// [`try_restart`](Self::try_restart) to restart it with the part of the commit that reached
    /// the disk.
    pub fn fail_next_commit(&mut self, node: NodeId, fault: CommitFault) {
        if let Some(sim_node) = self.nodes.get_mut(&node) {
            sim_node.next_fault = Some(fault);
        }
    }

    /// Cancels all scheduled commit failures, and returns each cancelled fault with its node.
    pub fn heal_disks(&mut self) -> Vec<(NodeId, CommitFault)> {
        let nodes = self.nodes.iter_mut();
        let faults = nodes.filter_map(|(id, node)| Some((*id, node.next_fault.take()?)));
        faults.collect()
    }

    /// Whether the next commit of a node may leave a store that is refused.
    pub(in crate::sim) fn is_about_to_tear(&self, node: NodeId) -> bool {
        let fault = self.nodes.get(&node).and_then(|n| n.next_fault);
        matches!(fault, Some(CommitFault::Prefix(_)))
    }

    /// Returns a snapshot of the disk of `node`. Use [`set_disk`](Self::set_disk) to restore it
    /// later.
    pub fn disk(&self, node: NodeId) -> Option<Disk> {
        self.nodes.get(&node).map(|n| n.storage.clone())
    }

    /// Replaces the disk of `node`, as if an operator had restored a disk image.
    pub fn set_disk(&mut self, node: NodeId, disk: Disk) {
        if let Some(sim_node) = self.nodes.get_mut(&node) {
            sim_node.storage = disk;
        }
    }

    /// Sets the physical clock of `node` to run `skew_ms` milliseconds ahead of virtual time. A
    /// negative value sets it behind.
    pub fn set_skew(&mut self, node: NodeId, skew_ms: i64) {
        if let Some(sim_node) = self.nodes.get_mut(&node) {
            sim_node.skew_ms = skew_ms;
        }
    }

    /// Lets the recovering `node` finish recovery from fewer replicas than normal, as an operator
    /// command would. See [`Node::handle_accept_loss`].
    pub fn accept_loss(&mut self, node: NodeId) {
        self.input(node, |node, now| node.handle_accept_loss(now));
    }

    /// Raises the garbage-collection watermark of `node` in a store whose clients supply the
    /// timestamps. See [`Node::handle_horizon`].
    pub fn raise_horizon(&mut self, node: NodeId, horizon: crdt::Timestamp) {
        self.input(node, |node, now| node.handle_horizon(horizon, now));
    }

    /// Tells `node` that all nodes are upgraded, unless it is down or paused. See
    /// [`Node::handle_upgraded`].
    pub fn upgrade(&mut self, node: NodeId) {
        self.is_ever_upgraded = true;
        if !self.is_paused(node) {
            self.input(node, |node, _| node.handle_upgraded());
        }
    }

    /// Calls [`upgrade`](Self::upgrade) for every node, and again whenever a node starts.
    pub fn upgrade_all(&mut self) {
        self.starts_upgraded = true;
        self.node_ids().for_each(|node| self.upgrade(node));
    }

    /// Returns the correct wall-clock time, in milliseconds since the Unix epoch.
    pub const fn unix_ms(&self) -> u64 {
        self.now_at(0).unix_ms
    }

    /// Iterates over the readings of the nodes' wall clocks.
    pub(in crate::sim) fn clocks_ms(&self) -> impl Iterator<Item = u64> + '_ {
        self.node_ids().map(|node| self.now_of(node).unix_ms)
    }

    /// Tells `node` that the peer `other` is reachable or unreachable. The hint does not change the
    /// network and need not be true.
    pub fn hint(&mut self, node: NodeId, other: NodeId, reachable: bool) {
        self.input(node, |node, now| {
            node.handle_reachable(other, reachable, now);
        });
    }
}
