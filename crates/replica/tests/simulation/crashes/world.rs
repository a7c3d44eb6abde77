//! Nodes on storage that breaks, and a bag of messages in flight.

use bytes::Bytes;
use replica::protocol::{Now, Partition, State};
use replica::sim::{Action, History, Operation};
use replica::storage::{
    CommitFault, CrashFault, FaultyStorage, MemoryStorage, Storage, StorageError, Table, WriteBatch,
};
use replica::{Command, Config, Level, Lww, NodeId, Outcome, Request};
use std::collections::BTreeMap;

use crate::bench::{Bench, Mode};

/// Number of nodes.
pub(crate) const NODES: u32 = 3;

/// Rounds of a sync interval each, after which a cluster without faults has come to rest.
const ROUNDS: usize = 40;

/// Deliveries of one round after which it counts as a flood.
const FLOOD: usize = 20_000;

/// What happened, to see that a run was not vacuous.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tally {
    pub(crate) acknowledged: u64,
    pub(crate) values_read: u64,
    pub(crate) restarts: u64,
    pub(crate) failed_commits: u64,
    pub(crate) lost_commits: u64,
    pub(crate) noticed: u64,
}

/// Three nodes, their disks, what is in flight, and what clients have seen.
pub(crate) struct World {
    bench: Bench<Lww, FaultyStorage>,
    pub(crate) history: History,
    pending: BTreeMap<u64, Operation>,
    pub(crate) tally: Tally,
}

impl World {
    /// Creates nodes that hedge their reads, as in the runtime and the server.
    pub(crate) fn new() -> Self {
        Self::bootstrap(Mode::Shipped)
    }

    /// Creates nodes that do not hedge their reads.
    pub(crate) fn unhedged() -> Self {
        Self::bootstrap(Mode::Unhedged)
    }

    fn bootstrap(mode: Mode) -> Self {
        let mut config = Config::new(NodeId(1), NODES);
        config.durable = true;
        // A restarted node serves at once, so it must detect a loss without its peers'
        // confirmation.
        config.restart_patience_ms = 0;
        let new_disk = || FaultyStorage::new(MemoryStorage::default()).expect("an empty disk");
        let mut bench = Bench::bootstrap(config, mode, new_disk);
        // The invariants need not hold on disks that break their contract.
        bench.checks = false;
        bench.max_deliveries = FLOOD;
        for disk in bench.disks.values_mut() {
            disk.flush().expect("memory takes everything");
        }
        Self {
            bench,
            history: History::default(),
            pending: BTreeMap::new(),
            tally: Tally::default(),
        }
    }

    pub(crate) fn disk(&mut self, node: u32) -> &mut FaultyStorage {
        self.bench
            .disks
            .get_mut(&node)
            .expect("a disk for each node")
    }

    /// The node's state machine; `None` while it is down.
    pub(crate) fn node(&self, node: u32) -> Option<&Partition> {
        self.bench.nodes.get(&node)
    }

    pub(crate) fn is_up(&self, node: u32) -> bool {
        self.node(node).is_some_and(|p| p.state() == State::Up)
    }

    /// Records the replies and the failed commits since the last call.
    fn collect(&mut self) {
        self.tally.failed_commits += std::mem::take(&mut self.bench.failed_commits);
        for (request, result) in std::mem::take(&mut self.bench.replies) {
            let operation = self.pending.remove(&request);
            let operation = operation.unwrap_or_else(|| panic!("{request} answered twice"));
            self.record(operation, result.ok());
        }
    }

    fn record(&mut self, mut operation: Operation, outcome: Option<Outcome>) {
        match outcome {
            Some(read @ Outcome::Read { .. }) => {
                let value = read.value().cloned();
                self.tally.values_read += u64::from(value.is_some());
                operation.action = Action::Read(value);
                operation.completed = Some(self.history.tick());
            }
            Some(_) => {
                self.tally.acknowledged += 1;
                operation.completed = Some(self.history.tick());
            }
            // A read that failed says nothing; a write that failed may still take effect.
            None if matches!(operation.action, Action::Read(_)) => return,
            None => {}
        }
        self.history.push(operation);
    }

    /// A request at level `Quorum`: a write, or with `None` a delete.
    pub(crate) fn write(&mut self, node: u32, key: &'static str, value: Option<String>) {
        let key = Bytes::from_static(key.as_bytes());
        let value = value.map(Bytes::from);
        let command = match value.clone() {
            Some(value) => Command::put(key.clone(), value),
            None => Command::delete(key.clone()),
        };
        self.request(node, key, Action::Write(value), command);
    }

    /// A read at level `Quorum`.
    pub(crate) fn read(&mut self, node: u32, key: &'static str) {
        let key = Bytes::from_static(key.as_bytes());
        self.request(node, key.clone(), Action::Read(None), Command::Get { key });
    }

    fn request(&mut self, node: u32, key: Bytes, action: Action, command: Command) {
        if self.node(node).is_none() {
            return;
        }
        let invoked = self.history.tick();
        let id = self.bench.ask(node, Request::new(command, Level::Quorum));
        let operation = Operation {
            node: NodeId(node),
            key,
            action,
            invoked,
            completed: None,
        };
        self.pending.insert(id, operation);
        self.collect();
    }

    /// Delivers one of the messages in flight; with `keep`, a copy of it.
    pub(crate) fn deliver(&mut self, which: usize, keep: bool) {
        if self.bench.bag.is_empty() {
            return;
        }
        let at = which % self.bench.bag.len();
        let flight = self.bench.bag.remove(at);
        if keep {
            self.bench.bag.push(flight.clone());
        }
        self.bench.arrive(flight);
        self.collect();
    }

    /// Delivers what goes between these nodes until nothing does.
    pub(crate) fn run(&mut self, among: &[u32]) {
        self.bench.run(|flight| flight.among(among));
        self.collect();
    }

    /// Loses one of the messages in flight.
    pub(crate) fn lose(&mut self, which: usize) {
        if !self.bench.bag.is_empty() {
            self.bench.bag.remove(which % self.bench.bag.len());
        }
    }

    /// Loses everything in flight, and gives up on all requests.
    pub(crate) fn give_up(&mut self) {
        for _ in 0..2 {
            self.bench.bag.clear();
            self.pass(2 * self.bench.config.request_timeout_ms);
        }
        self.bench.bag.clear();
        assert!(self.pending.is_empty(), "a request was never answered");
    }

    /// Time passes.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.bench.now_ms += ms;
        for node in 1..=NODES {
            self.bench.feed(node, Partition::handle_timeout);
        }
        self.collect();
    }

    /// The node stops; its disk keeps, for now, what it has in its cache.
    pub(crate) fn stop(&mut self, node: u32) {
        self.bench.nodes.remove(&node);
        self.bench.down.insert(node);
        let (lost, kept) = std::mem::take(&mut self.pending)
            .into_iter()
            .partition(|(_, operation)| operation.node == NodeId(node));
        self.pending = kept;
        let lost: BTreeMap<u64, Operation> = lost;
        for operation in lost.into_values() {
            self.record(operation, None);
        }
    }

    /// The node stops, its disk crashes, and the node starts with what is left.
    pub(crate) fn restart(&mut self, node: u32, fault: CrashFault) -> Result<(), StorageError> {
        self.come_back(node, fault, Partition::restore)
    }

    /// Restarts a node like [`restart`](Self::restart), but under a new replica ID.
    pub(crate) fn restart_as_new(
        &mut self,
        node: u32,
        fault: CrashFault,
    ) -> Result<(), StorageError> {
        self.come_back(node, fault, Partition::recover_with)
    }

    /// The disk of a node holds what the disk of another did, from now on.
    pub(crate) fn copy_disk(&mut self, from: u32, to: u32) {
        let mut copy = MemoryStorage::default();
        for table in Table::ALL {
            let mut batch = WriteBatch::default();
            let read = self.disk(from).scan(table, &mut |key, value| {
                let change = (table, key.to_vec(), Some(value.to_vec()));
                batch.changes.push(change);
                Ok(())
            });
            read.and_then(|()| copy.commit(&batch))
                .expect("memory is read and takes everything");
        }
        let disk = FaultyStorage::new(copy).expect("it is read");
        self.bench.disks.insert(to, disk);
    }

    /// An operator accepts loss at a node.
    pub(crate) fn accept_loss(&mut self, node: u32) {
        self.bench.accept_loss(node);
        self.collect();
    }

    fn come_back(
        &mut self,
        node: u32,
        fault: CrashFault,
        start: impl FnOnce(Config, &dyn Storage, u64, Now) -> Result<Option<Partition>, StorageError>,
    ) -> Result<(), StorageError> {
        self.stop(node);
        self.disk(node).crash(fault)?;
        let (config, random, now) = self.bench.start(node);
        let disk = self.bench.disks.get(&node).expect("a disk for each node");
        let restored = start(config.clone(), disk, random, now)?;
        let partition = match restored {
            Some(restored) => restored,
            None => Partition::recover(config, random, now).expect("it is valid"),
        };
        self.tally.restarts += 1;
        self.bench.install(node, partition);
        self.collect();
        Ok(())
    }

    /// Makes the node's next commit fail.
    pub(crate) fn fail_commit(&mut self, node: u32, fault: CommitFault) {
        self.disk(node).fail_next_commit(fault);
    }

    /// Commits that were to fail no longer will.
    pub(crate) fn heal_disks(&mut self) {
        self.bench.disks.values_mut().for_each(FaultyStorage::heal);
    }

    /// Every node that is up talks to the others for some intervals.
    pub(crate) fn talk(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.pass(self.bench.config.sync_interval_ms);
            self.run(&[1, 2, 3]);
        }
    }

    /// Restarts all failed nodes, asserts that they converge, and records their final values.
    pub(crate) fn settle(&mut self, keys: &[&'static str]) {
        self.heal_disks();
        self.restart_failed();
        self.talk(ROUNDS);
        assert!(self.pending.is_empty(), "a request was never answered");
        for node in 1..=NODES {
            assert!(self.is_up(node), "node {node}: {:?}", self.node(node));
            for key in keys {
                let value = self.shown(node, key);
                let key = Bytes::from_static(key.as_bytes());
                self.history.push_final_read(NodeId(node), key, value);
            }
        }
        for key in keys {
            let shown = [1, 2, 3].map(|node| self.shown(node, key));
            assert!(shown.iter().all(|s| *s == shown[0]), "{key}: {shown:?}");
        }
    }

    fn restart_failed(&mut self) {
        for node in 1..=NODES {
            let state = self.node(node).map(Partition::state);
            if matches!(state, None | Some(State::StorageFailed)) {
                let restarted = self.restart(node, CrashFault::Clean);
                restarted.expect("a clean crash leaves a store that is read");
            }
        }
    }

    /// What a node shows for a key.
    pub(crate) fn shown(&self, node: u32, key: &str) -> Option<Bytes> {
        let map = self.node(node)?.replica().map();
        map.get(key.as_bytes())?.value().cloned()
    }
}
