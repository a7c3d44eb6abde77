//! The machines that nodes run on: their disks and clocks, and how they go down and come back.

use bytes::Bytes;
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::checks::Checked;
use super::stalls::Pause;
use super::{Disk, START_UNIX_MS, Simulation, counters_of};
use crate::sim::oracle::Simulated;
use crate::storage::CommitFault;
use replica_proto::api::{NodeId, PartitionId, RequestError, RequestId};
use replica_proto::layout::Layout;
use replica_proto::protocol::{Counters, Node, NodeReady, Now, Start};
use replica_proto::storage::{MemoryStorage, Storage, StorageError, Table, WriteBatch};

#[derive(Debug)]
pub(super) struct SimNode<P: Simulated> {
    pub(super) node: Option<Node<P>>,
    pub(super) storage: Disk,
    /// How far the node's physical clock is ahead of virtual time, in milliseconds.
    pub(super) skew_ms: i64,
    /// When the next timeout is queued for.
    pub(super) wakes_at: Option<u64>,
    /// How its next commit fails.
    pub(super) next_fault: Option<CommitFault>,
    /// The inputs that are queued while the node is paused.
    pub(super) pause: Option<Pause<P>>,
    /// The reading of the physical clock while it is frozen.
    pub(super) frozen_unix_ms: Option<u64>,
    /// The state of the partitions at the last check since the node started.
    pub(super) checked: Vec<Checked<P>>,
    /// Whether the node has lost an entry without noticing. Its invariants do not hold meanwhile.
    pub(super) is_damaged: bool,
    /// Whether the machine has stopped for good.
    pub(super) is_destroyed: bool,
    /// How often a node has restarted on the machine.
    restarts: u64,
    /// Whether a commit has failed since the node started.
    has_failed: bool,
    /// Which batches reach the disk when the node next adopts a layout.
    pub(super) next_adoption: Option<u8>,
    /// The node's layout after its last input.
    pub(super) layout: Option<Arc<Layout>>,
    /// The counters after the last input, by partition and by the version that created the seat.
    counters: BTreeMap<(PartitionId, Option<u32>), Counters>,
}

impl<P: Simulated> SimNode<P> {
    /// Creates a machine with an empty disk, on which no node runs yet.
    pub(super) const fn new() -> Self {
        Self {
            node: None,
            storage: BTreeMap::new(),
            skew_ms: 0,
            wakes_at: None,
            next_fault: None,
            pause: None,
            frozen_unix_ms: None,
            checked: Vec::new(),
            is_damaged: false,
            is_destroyed: false,
            restarts: 0,
            has_failed: false,
            next_adoption: None,
            layout: None,
            counters: BTreeMap::new(),
        }
    }

    /// Returns whether the node has replaced its layout during the last input.
    pub(super) fn has_new_layout(&self) -> bool {
        let now = self.node.as_ref().and_then(Node::layout);
        now.map(Arc::as_ptr) != self.layout.as_ref().map(Arc::as_ptr)
    }

    /// Commits the batches of one input, and returns whether all are durable. After a failure,
    /// replaces the outputs with the node's errors.
    pub(super) fn commit_all(&mut self, ready: &mut NodeReady<P>) -> bool {
        let committed = if self.has_new_layout() {
            self.next_adoption.take().unwrap_or(u8::MAX)
        } else {
            u8::MAX
        };
        let mut is_durable = true;
        let mut skips_rest = false;
        for (at, (partition, batch)) in ready.persist.iter().enumerate() {
            if skips_rest || committed >> (at % 8) & 1 == 0 {
                self.next_fault = Some(CommitFault::Gone);
            }
            if let (Err(error), Some(node)) = (self.commit(*partition, batch), &mut self.node) {
                let dropped = std::mem::take(&mut ready.outputs);
                node.handle_storage_failure(*partition, &error, dropped);
                ready.outputs.extend(node.take_ready().outputs);
                is_durable = false;
                // A driver must stop once the layout's batch has failed. The simulator continues,
                // to test that nodes cope anyway. They can only if the layout is durable elsewhere,
                // and for the only replica of the layout key, the failed commit was the agreement.
                let is_first = node.layout().is_some_and(|layout| layout.version() == 0);
                let replicas = self.layout.as_ref().map(|l| l.owners(PartitionId::LAYOUT));
                let is_sole_replica = replicas == Some(vec![node.config().node]);
                skips_rest |= (is_first || is_sole_replica) && *partition == PartitionId::LAYOUT;
            }
        }
        self.has_failed |= !is_durable;
        is_durable
    }

    /// Moves the counters of the partitions that the node has dropped to `past`.
    pub(super) fn note_dropped(&mut self, past: &mut Vec<Counters>) {
        let Some((node, layout)) = self.node.as_ref().and_then(|n| Some((n, n.layout()?))) else {
            return;
        };
        let seat = |partition| layout.assignment(partition)?.seat_of(node.config().node);
        let all = node.all_partitions();
        let now = all.map(|(id, held)| ((id, seat(id).map(|seat| seat.since)), held.counters()));
        let before = std::mem::replace(&mut self.counters, now.collect());
        let dropped = before
            .into_iter()
            .filter(|(seat, _)| !self.counters.contains_key(seat));
        past.extend(dropped.map(|(_, counters)| counters));
    }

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
        storage.commit(&fault.surviving(batch))?;
        Err(StorageError::new("commit", "injected fault"))
    }
}

impl<P: Simulated> Simulation<P> {
    /// Crashes `node`. The node loses its memory and keeps its disk. Its data therefore survives
    /// only if `Config::durable` is set.
    #[doc(alias = "crash")]
    pub fn fail(&mut self, node: NodeId) {
        // The queued inputs of a paused node are lost.
        self.end_pause(node);
        if let Some(machine) = self.nodes.get_mut(&node) {
            machine.next_fault = None;
            machine.next_adoption = None;
            machine.has_failed = false;
            let failed = machine.node.take();
            self.past.extend(failed.iter().flat_map(counters_of));
        }
        if let Some(layouts) = &mut self.layouts {
            layouts.note_crash(node);
        }
        let lost = self.asked.iter().filter(|(_, asked)| asked.node == node);
        let lost: Vec<RequestId> = lost.map(|(id, _)| *id).collect();
        for request in lost {
            // Nobody knows whether a write that was pending has taken effect.
            self.note_reply(request, Err(RequestError::NodeFailedUnderWrite(node)));
        }
    }

    /// Restarts `node` with an empty disk, so that it must recover its data from other replicas.
    pub fn recover(&mut self, node: NodeId) {
        let recovered = self.open_empty(node, Start::Recover);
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
        self.start_with(node, Start::Restore)
    }

    /// Restarts `node` from a disk that may be incomplete or out of date, using
    /// [`Node::recover_with`]. If the node rejects the disk, it stays down.
    ///
    /// # Errors
    /// Returns the reason why the node rejected the disk.
    pub fn recover_with(&mut self, node: NodeId) -> Result<(), StorageError> {
        self.start_with(node, Start::Recover)
    }

    fn start_with(&mut self, node: NodeId, start: Start) -> Result<(), StorageError> {
        let random = self.rng.random();
        if let Some(machine) = self.nodes.get(&node) {
            let started = self.open(
                node,
                start,
                Some(&machine.storage),
                random,
                self.now_of(node),
            )?;
            self.run_on(node, started);
        }
        Ok(())
    }

    /// Creates the state machine of `node` from `disk`, or without data. It does not run yet.
    pub(in crate::sim) fn open(
        &self,
        node: NodeId,
        start: Start,
        disk: Option<&Disk>,
        random: u64,
        now: Now,
    ) -> Result<Node<P>, StorageError> {
        let config = self.config.node.of_node(node, &self.config.peers);
        let storage = |partition| Some(disk?.get(&partition)? as &dyn Storage);
        let mut opened = match start {
            _ if self.layouts.is_some() => Node::open(config, start, storage, random, now)?,
            Start::Bootstrap => Node::bootstrap(config, random, now)?,
            _ if disk.is_none() || !config.durable => Node::recover(config, random, now)?,
            Start::Restore => Node::restore(config, storage, random, now)?,
            _ => Node::recover_with(config, storage, random, now)?,
        };
        opened.set_least_room(self.least_room_bytes);
        Ok(opened)
    }

    /// Creates the state machine of `node` without data.
    pub(super) fn open_empty(&mut self, node: NodeId, start: Start) -> Node<P> {
        let random = self.rng.random();
        self.open(node, start, None, random, self.now_of(node))
            .expect("a valid configuration")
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
            assert!(!P::BY_TIME, "{node} refuses its disk: {error}");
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

    /// Resumes a machine that was set aside, and discards its replacement.
    pub(in crate::sim) fn put_back(&mut self, node: NodeId, (state, disk): (Node<P>, Disk)) {
        self.fail(node);
        self.set_disk(node, disk);
        self.run_on(node, state);
    }

    pub(super) fn run_on(&mut self, node: NodeId, state: Node<P>) {
        if let Some(sim_node) = self.nodes.get_mut(&node) {
            sim_node.node = Some(state);
            sim_node.restarts += 1;
            sim_node.checked.clear();
            sim_node.counters.clear();
            sim_node.wakes_at = None;
            sim_node.layout = None;
        }
        self.after_input(node);
        self.connect(node);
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
        self.nodes.values_mut().for_each(|n| n.next_adoption = None);
        let nodes = self.nodes.iter_mut();
        let faults = nodes.filter_map(|(id, node)| Some((*id, node.next_fault.take()?)));
        faults.collect()
    }

    /// Whether the next commit of a node may leave a store that is refused.
    pub(in crate::sim) fn is_about_to_tear(&self, node: NodeId) -> bool {
        let fault = self.nodes.get(&node).and_then(|n| n.next_fault);
        matches!(fault, Some(CommitFault::Prefix(_)))
    }

    /// Returns whether a commit of `node` has failed since it started.
    pub(in crate::sim) fn has_failed(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|n| n.has_failed)
    }

    /// Returns a number that changes whenever `node` restarts, or `None` while it is down.
    #[cfg(feature = "documents")]
    pub(in crate::sim) fn process(&self, node: NodeId) -> Option<u64> {
        let running = self.nodes.get(&node).filter(|n| n.node.is_some());
        running.map(|n| n.restarts)
    }

    pub(in crate::sim) fn storage(&self, node: NodeId, id: PartitionId) -> Option<&MemoryStorage> {
        self.nodes.get(&node)?.storage.get(&id)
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

    /// Lets the recovering `node` finish recovery from fewer replicas than normal, at the risk of
    /// losing acknowledged writes. This simulates an operator command. See
    /// [`Node::handle_accept_loss`].
    pub fn accept_loss(&mut self, node: NodeId) {
        self.input(node, Node::handle_accept_loss);
    }

    /// Raises the garbage-collection watermark of `node` in a store whose clients supply the
    /// timestamps. See [`Node::handle_horizon`].
    pub fn raise_horizon(&mut self, node: NodeId, horizon: crdt::Timestamp) {
        self.input(node, |node, now| node.handle_horizon(horizon, now));
    }

    /// Returns the correct wall-clock time, in milliseconds since the Unix epoch.
    pub const fn unix_ms(&self) -> u64 {
        START_UNIX_MS + self.now_ms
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
