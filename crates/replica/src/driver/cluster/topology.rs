//! Node failures, recovery and network partitions.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::RecoverError;
use super::engine::Engine;
use super::machine::Machine;
use super::shard::{Shard, ShardState, lock};
use super::subscription::Queue;
use replica_proto::api::{NodeId, Policy};
use replica_proto::internal::{CopyPace, Known};
use replica_proto::protocol::{Now, Partition, State};

/// The state that changes with the layout and with the nodes that are up.
#[derive(Debug, Default)]
pub(super) struct Topology {
    /// When each node that is down has failed.
    pub(super) failed_at_ms: BTreeMap<NodeId, u64>,
    /// When each node may request its next chunk, during a layout change.
    pub(super) paces: BTreeMap<NodeId, CopyPace>,
}

impl<P: Policy> Engine<P> {
    pub(super) fn fail(&self, node: NodeId) {
        self.take_down(node, Shard::end);
    }

    pub(super) fn stop(&self, node: NodeId) {
        self.take_down(node, Shard::stop);
    }

    fn take_down(&self, node: NodeId, end: fn(&Shard<P>, &mut ShardState<P>)) {
        let machine = self.machine(node);
        let mut topology = lock(&self.topology);
        machine.set_up(false);
        self.reset_stand_in(machine, false);
        for shard in machine.shards() {
            let mut state = shard.enter();
            end(shard, &mut state);
            self.release_and_run(shard, state);
        }
        if machine.shards().is_empty() {
            lock(&machine.subscribers).tell_of_failure();
        }
        self.announce(&mut topology);
    }

    pub(super) fn recover(&self, node: NodeId, accepts_loss: bool) -> Result<(), RecoverError> {
        let machine = self.machine(node);
        let mut topology = lock(&self.topology);
        let shards = machine.shards();
        let has_failed = !machine.is_up() || shards.iter().any(|shard| shard.look().has_failed);
        let mut states = shards.iter().map(|shard| shard.see(Partition::state));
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
            for shard in machine.shards() {
                self.input(shard, Partition::handle_accept_loss);
            }
        }
        Ok(())
    }

    /// Refuses a recovery that could not finish now, because too few replicas serve.
    fn check_sources(&self, machine: &Machine<P>) -> Result<(), RecoverError> {
        let layout = self.layout();
        let node = machine.id;
        for (id, (_, assignment)) in layout.partitions().zip(layout.assignments()) {
            let state = |node| self.shard(node, id)?.see(Partition::state);
            let set = &assignment.set;
            let is_kept = self
                .shard(node, id)
                .is_some_and(|shard| shard.look().stopped.is_some());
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

    /// Restarts the shards of a node. A stopped shard resumes with its state machine. A shard that
    /// has lost its data starts to recover, if the node is still a replica of its partition.
    fn restart(&self, machine: &Machine<P>) {
        for shard in machine.shards() {
            let mut state = shard.enter();
            if let Some(kept) = state.stopped.take() {
                state.start(*kept);
                state.owes_all_keys = true;
            } else if state.has_failed {
                state.has_failed = false;
                // After a layout change, `follow` starts the partition.
                if !self.has_changed() {
                    let recovered =
                        Partition::recover(shard.config.clone(), self.random(), self.now());
                    state.start(recovered.expect("the configuration was valid at the start"));
                }
            } else {
                // A panic has spared this partition, but the subscribers have discarded its keys.
                state.owes_all_keys = true;
            }
            self.release_and_run(shard, state);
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
        for shard in machine.shards() {
            let mut state = shard.enter();
            let is_first = state.subscribers.is_empty();
            state.subscribers.add(&queue);
            if state.has_failed {
                queue.fail();
            }
            if let Some(partition) = state.partition.as_mut().filter(|_| is_first) {
                partition.watch_changes(true);
            }
            // Messages may have arrived in the inbox meanwhile.
            self.release_and_run(shard, state);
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
        let mut shards = up.flat_map(Machine::shards);
        if shards.any(|shard| shard.peek().is_some_and(|state| state.has_failed)) {
            self.announce(&mut topology);
        }
    }

    /// Returns whether `node` may count on `peer`, as far as the nodes are notified of faults.
    pub(super) fn reaches(&self, node: NodeId, peer: NodeId) -> bool {
        self.machine(peer).is_up() && !self.links.is_partitioned(node, peer)
    }

    /// Tells every node which other nodes it can reach.
    fn announce(&self, topology: &mut Topology) {
        let now = self.now();
        let now_ms = now.elapsed_ms;
        // A node that is copying data may now be able to reach a source, so let it retry at the
        // next tick.
        let rate = self.layout().copy_bytes_per_second();
        for pace in topology.paces.values_mut() {
            pace.follow(false, rate, now);
        }
        for machine in self.machines() {
            if machine.is_up()
                && machine
                    .shards()
                    .iter()
                    .all(|shard| !shard.look().has_failed)
            {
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
        for shard in self.shards() {
            let others = any.iter();
            let others = others.filter(|node| **node != shard.node && !shard.peers.contains(node));
            for peer in others.chain(&shard.peers).copied() {
                let reachable = self.reaches(shard.node, peer);
                self.input(shard, |partition, now| {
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
                let mut shards = owners.filter_map(|owner| self.shard(owner, partition));
                let mut first = None;
                shards.all(|shard| {
                    let agrees = shard.see(|partition| {
                        let knowledge = partition.replica().knowledge();
                        partition.state() == State::Up
                            && first.get_or_insert_with(|| knowledge.clone()) == knowledge
                    });
                    agrees.unwrap_or(true)
                })
            })
    }

    /// Passes an input to a state machine, and delivers the resulting messages. Returns `None` if
    /// the shard has no state machine.
    pub(super) fn input<T>(
        &self,
        shard: &Shard<P>,
        feed: impl FnOnce(&mut Partition<P>, Now) -> T,
    ) -> Option<T> {
        let mut state = shard.enter();
        let now = self.now();
        let result = state.partition.as_mut().map(|p| feed(p, now));
        self.release_and_run(shard, state);
        result
    }
}
