//! Node failures, recovery and network partitions.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::RecoverError;
use super::cell::{NodeCell, NodeState, lock};
use super::engine::Engine;
use super::layouts::Chunk;
use super::machine::Machine;
use super::subscription::Queue;
use replica_proto::api::{NodeId, Policy};
use replica_proto::internal::{Known, LayoutInternals as _, QuorumsInternals as _};
use replica_proto::protocol::{Now, Partition, State};

/// The state that changes with the layout and with the nodes that are up.
#[derive(Debug, Default)]
pub(super) struct Topology {
    /// When each node that is down has failed.
    pub(super) failed_at_ms: BTreeMap<NodeId, u64>,
    /// The latest chunk of each node that copies.
    pub(super) chunks: BTreeMap<NodeId, Chunk>,
}

impl<P: Policy> Engine<P> {
    pub(super) fn fail(&self, node: NodeId) {
        self.take_down(node, NodeCell::end);
    }

    pub(super) fn stop(&self, node: NodeId) {
        self.take_down(node, NodeCell::stop);
    }

    fn take_down(&self, node: NodeId, end: fn(&NodeCell<P>, &mut NodeState<P>)) {
        let machine = self.machine(node);
        let mut topology = lock(&self.topology);
        machine.set_up(false);
        self.reset_stand_in(machine, false);
        for cell in machine.cells() {
            let mut state = cell.enter();
            end(cell, &mut state);
            self.release_and_run(cell, state);
        }
        if machine.cells().is_empty() {
            lock(&machine.subscribers).tell_of_failure();
        }
        self.announce(&mut topology);
    }

    pub(super) fn recover(&self, node: NodeId, accepts_loss: bool) -> Result<(), RecoverError> {
        let machine = self.machine(node);
        let mut topology = lock(&self.topology);
        let cells = machine.cells();
        let has_failed = !machine.is_up() || cells.iter().any(|cell| cell.look().has_failed);
        let mut states = cells.iter().map(|cell| cell.see(Partition::state));
        let is_recovering =
            !has_failed && states.any(|s| matches!(s, Some(State::Recovering | State::Returning)));
        if !has_failed && !is_recovering {
            return Err(RecoverError::NotFailed(node));
        }
        if is_recovering && !accepts_loss {
            return Err(RecoverError::Recovering(node));
        }
        if !accepts_loss && self.config.gossip.is_none() {
            self.check_sources(machine)?;
        }
        if has_failed {
            self.restart(machine);
        }
        self.announce(&mut topology);
        if accepts_loss {
            for cell in machine.cells() {
                self.input(cell, Partition::handle_accept_loss);
            }
        }
        Ok(())
    }

    /// Refuses a recovery that could not finish now, because too few replicas serve.
    fn check_sources(&self, machine: &Machine<P>) -> Result<(), RecoverError> {
        let layout = self.layout();
        let node = machine.id;
        for (id, (_, assignment)) in layout.partitions().zip(layout.assignments()) {
            let state = |node| self.cell(node, id)?.see(Partition::state);
            let set = &assignment.set;
            let is_kept = self
                .cell(node, id)
                .is_some_and(|cell| cell.look().stopped.is_some());
            if !set.contains(node) || state(node).is_some() || is_kept {
                continue;
            }
            let reconciled = set.nodes().filter(|n| state(*n) == Some(State::Up)).count();
            let needed = set.quorums().config().sources_needed();
            if reconciled < needed {
                return Err(RecoverError::TooFewSources {
                    node,
                    reconciled,
                    needed,
                });
            }
        }
        Ok(())
    }

    /// Gives each failed cell of a node the state machine that it has kept, or else an empty one
    /// if the node has a seat there.
    fn restart(&self, machine: &Machine<P>) {
        for cell in machine.cells() {
            let mut state = cell.enter();
            if let Some(kept) = state.stopped.take() {
                state.start(*kept);
                state.owes_all_keys = true;
            } else if state.has_failed {
                state.has_failed = false;
                // After a layout change, `follow` starts the partition.
                if !self.has_changed() {
                    let recovered =
                        Partition::recover(cell.config.clone(), self.random(), self.now());
                    state.start(recovered.expect("the configuration was valid at the start"));
                }
            } else {
                // A panic has spared this partition, but the subscribers have discarded its keys.
                state.owes_all_keys = true;
            }
            self.release_and_run(cell, state);
        }
        self.reset_stand_in(machine, true);
        if self.has_changed() {
            self.follow(machine, &Known::new(self.layout(), false));
        }
        machine.set_up(true);
    }

    /// A queue of the keys with a prefix that change at a node.
    pub(super) fn subscribe(&self, node: NodeId, prefix: Bytes, limit: usize) -> Arc<Queue> {
        let queue = Arc::new(Queue::new(node, prefix, limit));
        let machine = self.machine(node);
        let _topology = lock(&self.topology);
        lock(&machine.subscribers).add(&queue);
        if !machine.is_up() {
            queue.fail();
        }
        for cell in machine.cells() {
            let mut state = cell.enter();
            let is_first = state.subscribers.is_empty();
            state.subscribers.add(&queue);
            if state.has_failed {
                queue.fail();
            }
            if let Some(partition) = state.partition.as_mut().filter(|_| is_first) {
                partition.watch_changes(true);
            }
            // Messages may have arrived in the inbox meanwhile.
            self.release_and_run(cell, state);
        }
        queue
    }

    pub(super) fn partition(&self, one: &[NodeId], other: &[NodeId]) {
        let mut topology = lock(&self.topology);
        for a in one {
            for b in other.iter().filter(|b| *b != a) {
                self.links
                    .partition(self.machine(*a).id, self.machine(*b).id);
            }
        }
        self.announce(&mut topology);
    }

    pub(super) fn heal(&self) {
        let mut topology = lock(&self.topology);
        self.links.heal();
        self.announce(&mut topology);
    }

    /// Announces the nodes that have failed by a panic. Waits for no lock: a busy node is up.
    pub(super) fn announce_failures(&self) {
        let Ok(mut topology) = self.topology.try_lock() else {
            return;
        };
        let up = self.machines().filter(|machine| machine.is_up());
        let mut cells = up.flat_map(Machine::cells);
        if cells.any(|cell| cell.peek().is_some_and(|state| state.has_failed)) {
            self.announce(&mut topology);
        }
    }

    /// Returns whether `node` may count on `peer`, as far as the nodes are notified of faults.
    pub(super) fn reaches(&self, node: NodeId, peer: NodeId) -> bool {
        self.machine(peer).is_up() && !self.links.is_partitioned(node, peer)
    }

    /// Tells every node which other nodes it can reach.
    fn announce(&self, topology: &mut Topology) {
        let now_ms = self.now().elapsed_ms;
        for machine in self.machines() {
            if machine.is_up() && machine.cells().iter().all(|cell| !cell.look().has_failed) {
                topology.failed_at_ms.remove(&machine.id);
            } else {
                machine.set_up(false);
                topology.failed_at_ms.entry(machine.id).or_insert(now_ms);
            }
        }
        // Any node may stand in for a replica, and any node may be one after a layout change.
        let any: Vec<NodeId> = if self.has_changed() {
            self.machines().map(|machine| machine.id).collect()
        } else {
            self.stand_ins().map(|machine| machine.id).collect()
        };
        for cell in self.cells() {
            let others = any.iter();
            let others = others.filter(|node| **node != cell.node && !cell.peers.contains(node));
            for peer in others.chain(&cell.peers).copied() {
                let reachable = self.reaches(cell.node, peer);
                self.input(cell, |partition, now| {
                    partition.handle_reachable(peer, reachable, now);
                });
            }
        }
    }

    /// Returns whether all running replicas serve and have equal causal contexts. Contexts for key
    /// ranges may remain, for dots that only a lost incarnation had.
    pub(super) fn is_settled(&self) -> bool {
        let layout = self.layout();
        !layout.is_changing()
            && !self.is_handing_off()
            && layout.partitions().all(|partition| {
                let owners = layout.owners(partition).into_iter();
                let mut cells = owners.filter_map(|owner| self.cell(owner, partition));
                let mut first = None;
                cells.all(|cell| {
                    let agrees = cell.see(|partition| {
                        let knowledge = partition.replica().knowledge();
                        partition.state() == State::Up
                            && first.get_or_insert_with(|| knowledge.clone()) == knowledge
                    });
                    agrees.unwrap_or(true)
                })
            })
    }

    /// Passes an input to a state machine, and delivers the resulting messages. Returns `None` if
    /// the cell has no state machine.
    pub(super) fn input<T>(
        &self,
        cell: &NodeCell<P>,
        feed: impl FnOnce(&mut Partition<P>, Now) -> T,
    ) -> Option<T> {
        let mut state = cell.enter();
        let now = self.now();
        let result = state.partition.as_mut().map(|p| feed(p, now));
        self.release_and_run(cell, state);
        result
    }
}
