//! What is looked at from outside: whether the cluster has settled, and whether the invariants hold.

use bytes::Bytes;
use crdt::Lattice as _;
use crdt::causal::CausalContext;
use crdt::store::{Closed, Knowledge, Listing};
use std::collections::BTreeSet;

use super::{Round, Simulation, held_by};
use crate::sim::network::Network;
use crate::sim::oracle::{Oracle as _, Simulated, check_pair};
use replica_proto::api::{NodeId, PartitionId};
use replica_proto::protocol::{Message, Node, NodeOutput, Partition, State};

/// All of a partition that is compared with the oracle and with other owners. No snapshot of its map: that would keep it from
/// ever being changed in place.
#[derive(Debug)]
pub(super) struct Checked<P: Simulated> {
    entries: Vec<(Bytes, P::Cell)>,
    knowledge: Knowledge<Bytes>,
    closed: Closed,
}

impl<P: Simulated> Checked<P> {
    fn of(partition: &Partition<P>) -> Self {
        let replica = partition.replica();
        let entries = replica.map().entries();
        Self {
            entries: entries
                .map(|(key, cell)| (key.clone(), cell.clone()))
                .collect(),
            knowledge: replica.knowledge().clone(),
            closed: Closed::clone(replica.closed()),
        }
    }

    /// Whether the partition holds the same, and is sound in itself.
    fn holds_for(&self, partition: &Partition<P>) -> bool {
        let replica = partition.replica();
        let entries = self.entries.iter().map(|(key, cell)| (key, cell));
        self.knowledge == *replica.knowledge()
            && self.closed == **replica.closed()
            && entries.eq(replica.map().entries())
            && replica.check_invariants().is_ok()
    }
}

impl<P: Simulated> Simulation<P> {
    /// Resets the network to its fault-free default and runs until the cluster has converged.
    /// Returns `false` if that takes longer than `limit_ms`.
    ///
    /// This does not restart nodes. The cluster cannot converge while a replica is down.
    pub fn settle(&mut self, limit_ms: u64) -> bool {
        self.network = Network::default();
        self.run_rounds(limit_ms).1
    }

    /// Runs one sync interval at a time until the cluster has converged or `limit_ms` has passed.
    /// Network faults stay in effect.
    ///
    /// The cluster has converged when no request is pending and all replicas of each partition are
    /// serving with the same causal context. Returns the statistics of each interval, and whether
    /// the cluster converged.
    pub fn run_rounds(&mut self, limit_ms: u64) -> (Vec<Round>, bool) {
        let end_ms = self.now_ms + limit_ms;
        let mut rounds = Vec::new();
        loop {
            let settled = self.is_settled();
            if settled || self.now_ms >= end_ms {
                return (rounds, settled);
            }
            let bytes = self.bytes;
            let messages = self.messages;
            self.run_for(self.config.node.sync_interval_ms);
            rounds.push(Round {
                behind: self.owners_behind(),
                bytes: self.bytes - bytes,
                messages: self.messages - messages,
            });
        }
    }

    /// Whether all requests have been answered.
    pub(in crate::sim) fn is_idle(&self) -> bool {
        self.asked.is_empty()
    }

    /// How many owners lack something that another owner of the partition knows of all keys.
    fn owners_behind(&self) -> usize {
        let mut behind = 0;
        for partition in self.owners.keys() {
            let bases = || {
                self.up_owners(*partition)
                    .map(|p| p.replica().knowledge().base())
            };
            let all = bases().fold(CausalContext::default(), CausalContext::joined);
            behind += bases().filter(|base| **base != all).count();
        }
        behind
    }

    fn is_settled(&self) -> bool {
        // Where nobody knows the members nobody can tell who is dead, and exceptions may name their events.
        let gossips = self.config.node.gossip.is_some();
        let is_quiet = |p: &Partition<P>| {
            let exceptions = p.replica().knowledge().exception_count();
            p.state() == State::Up && (gossips || exceptions == 0)
        };
        let is_equal = |(partition, owners): (&PartitionId, &Vec<NodeId>)| {
            let up: Vec<_> = self.up_owners(*partition).collect();
            up.len() == owners.len()
                && up
                    .iter()
                    .all(|p| is_quiet(p) && p.replica().knowledge() == up[0].replica().knowledge())
        };
        let mut nodes = self.nodes.values().filter_map(|n| n.node.as_ref());
        let has_hints = nodes.any(|node| node.stand_in().hint_count() > 0);
        let is_idle = self.asked.is_empty() && !has_hints && self.is_layout_settled();
        is_idle && self.owners.iter().all(is_equal)
    }

    /// Checks the invariants at every node and between the replicas of each partition. Failures are
    /// added to [`violations`](Self::violations).
    pub fn check_all(&mut self) {
        for node in self.node_ids() {
            self.check(node);
        }
    }

    /// Reads every key in the history at each of its running replicas, and then checks the whole
    /// history.
    ///
    /// Call this after the cluster has converged. Failures are added to
    /// [`violations`](Self::violations).
    pub fn check_final(&mut self) {
        let keys: BTreeSet<Bytes> = self
            .history
            .operations()
            .iter()
            .map(|op| op.key.clone())
            .collect();
        let placement = self.config.node.placement();
        for key in keys {
            let partition = placement.partition_of(&key);
            for node in self.owners.get(&partition).cloned().unwrap_or_default() {
                let Some(owner) = self.node(node).and_then(|n| n.partition(partition)) else {
                    continue;
                };
                match owner.cell_local(&key) {
                    Ok(cell) => {
                        let value = cell.and_then(P::shown);
                        self.history.push_final_read(node, key.clone(), value);
                    }
                    Err(error) => self
                        .violations
                        .push(format!("{node} does not serve: {error}")),
                }
            }
        }
        if let Err(found) = self.history.check() {
            self.violations.extend(found);
        }
    }

    /// Returns the CRDT state of `key` at each of its replicas that is running.
    pub fn held(&self, key: &Bytes) -> Vec<(NodeId, P::Cell)> {
        let partition = self.config.node.placement().partition_of(key);
        let up = self.up_owners(partition);
        up.map(|owner| {
            let cell = owner.replica().map().get(key).cloned();
            (owner.config().node, cell.unwrap_or_default())
        })
        .collect()
    }

    /// Whether the invariants are checked after every step.
    pub(in crate::sim) const fn checks_every_step(&self) -> bool {
        self.config.checks_every_step
    }

    /// Tells the oracles the keys of the events in a node's outgoing and held messages.
    pub(super) fn note_sent(&mut self, id: NodeId, outputs: &[NodeOutput<P>]) {
        let sent = outputs.iter().filter_map(|output| match output {
            NodeOutput::Send { message, .. } => Some(message),
            NodeOutput::Reply { .. } => None,
        });
        let node = self.nodes.get(&id).and_then(|it| it.node.as_ref());
        for message in sent.chain(node.into_iter().flat_map(Node::held_messages)) {
            let Some((partition, envelope)) = message.envelope() else {
                continue;
            };
            let listings = envelope.message.listings();
            if listings.len() > 1 && !matches!(envelope.message, Message::Repairs { .. }) {
                continue;
            }
            for listing in listings {
                if let Listing::Key(listing) = listing {
                    let oracle = self.oracles.entry(partition).or_default();
                    for dot in listing.covered() {
                        oracle.note_sent(*dot, listing.key());
                    }
                }
            }
        }
    }

    /// The oracle has to see every event before logs are trimmed.
    pub(super) fn note_minted(&mut self, id: NodeId) {
        let node = self.nodes.get(&id).and_then(|n| n.node.as_ref());
        for (partition, state) in node.into_iter().flat_map(Node::all_partitions) {
            // Nobody has seen, or ever will see, what could not be made durable.
            if state.state() == State::StorageFailed {
                continue;
            }
            let oracle = self.oracles.entry(partition).or_default();
            if let Err(violation) = oracle.note_minted(state) {
                let now_ms = self.now_ms;
                self.violations.push(format!("at {now_ms} ms: {violation}"));
            }
        }
    }

    /// Checks a node after a step. Most steps change nothing that it holds: then it still agrees with the oracle, and whoever has
    /// changed since was compared with it.
    pub(super) fn check_step(&mut self, id: NodeId) {
        let Some(machine) = self.nodes.get_mut(&id) else {
            return;
        };
        let partitions = || machine.node.iter().flat_map(Node::all_partitions);
        let mut checked = machine.checked.iter();
        if !partitions().all(|(_, now)| checked.next().is_some_and(|then| then.holds_for(now))) {
            machine.checked = partitions().map(|(_, now)| Checked::of(now)).collect();
            self.check(id);
        }
    }

    /// Checks one node: I1, I4 and I5, and I3 between it and every other owner. Where not every step is
    /// checked, only the owner after it.
    pub(in crate::sim) fn check(&mut self, id: NodeId) {
        self.note_minted(id);
        let sound = |id| self.nodes.get(&id).filter(|n| !n.is_damaged)?.node.as_ref();
        let Some(node) = sound(id) else {
            return;
        };
        // While the layout changes, any machine may hold a partition.
        let machines = self.layout().map(|_| self.node_ids().collect::<Vec<_>>());
        let mut found = Vec::new();
        for (partition, state) in node.all_partitions() {
            if state.state() == State::StorageFailed {
                continue;
            }
            let oracle = self.oracles.entry(partition).or_default();
            let own = oracle.check_node(state);
            let owners = self.owners.get(&partition).map_or(&[][..], Vec::as_slice);
            let owners = machines.as_deref().unwrap_or(owners);
            let others = owners.len().saturating_sub(1);
            let others = if self.config.checks_every_step {
                others
            } else {
                others.min(1)
            };
            let after = owners.iter().position(|owner| *owner == id);
            let after = after.map_or(0, |at| at + 1);
            let others = owners.iter().cycle().skip(after).take(others);
            let others = others.filter_map(|other| held_by(sound(*other)?, partition));
            let pairs = others.map(|other| check_pair(state, other));
            found.extend(pairs.chain([own]).filter_map(Result::err));
        }
        for violation in found {
            self.violations
                .push(format!("at {} ms: {violation}", self.now_ms));
        }
    }
}
