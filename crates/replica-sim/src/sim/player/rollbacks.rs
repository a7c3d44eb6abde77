//! Rolls disks back, and checks that the nodes notice.

use crdt::ReplicaId;
use crdt::causal::{CausalContext, Dot};

use super::Player;
use crate::sim::oracle::Simulated;
use crate::sim::simulation::Disk;
use replica_proto::api::{NodeId, PartitionId};
use replica_proto::internal::position_of;
use replica_proto::protocol::{Now, Partition, Start, State};

impl<P: Simulated> Player<P> {
    /// Restarts a node from an older image of its disk. If a write quorum has one of its later
    /// writes, this may happen at any time, like any loss of data. Otherwise the rollback is
    /// undetectable and the node's acknowledgements may be in flight, so the cluster must be
    /// quiescent.
    pub(super) fn roll_back(&mut self, node: NodeId) {
        let gossips = self.simulation.config().gossip.is_some();
        let Some(image) = self.images.get(&node).cloned() else {
            return;
        };
        if gossips || !self.down.is_empty() {
            return;
        }
        if self.may_lose_data(node) && self.is_shown_to_be_older(node, &image) {
            return self.roll_back_under_way(node, image);
        }
        self.at_rest(node, |player| player.roll_back_at_rest(node, image));
    }

    fn restart_from(&mut self, node: NodeId, image: Disk) {
        self.simulation.fail(node);
        self.simulation.set_disk(node, image);
        self.simulation.restart(node);
        self.disk_faults.rollbacks += 1;
    }

    fn roll_back_at_rest(&mut self, node: NodeId, image: Disk) {
        let before = self.knowledge_of_others(node);
        self.simulation.note_loss();
        self.restart_from(node, image);
        let must_notice = self.must_notice(node);
        if !self.run_until_contacted(node, |player| player.has_caught_up(node, &before)) {
            self.violation(&format!("{node} was rolled back and has not caught up"));
        }
        for (partition, id) in must_notice {
            let now = self
                .partition(node, partition)
                .and_then(Partition::incarnation);
            self.disk_faults.rollbacks_noticed += 1;
            if now == Some(id) {
                self.violation(&format!("{node} was rolled back and has not noticed"));
            }
        }
    }

    fn roll_back_under_way(&mut self, node: NodeId, image: Disk) {
        self.note_loss(node);
        self.restart_from(node, image);
        self.disk_faults.rollbacks_under_way += 1;
        let partitions = self.simulation.partitions_of(node);
        let older = partitions.filter_map(|(p, own)| Some((node, p, own.incarnation()?)));
        self.rolled_back.extend(older);
    }

    /// Returns whether, in each of the node's partitions, a write quorum has a write under the
    /// node's replica ID that the image lacks.
    fn is_shown_to_be_older(&self, node: NodeId, image: &Disk) -> bool {
        if !self.is_layout_at_rest() {
            return false;
        }
        let restored = self
            .simulation
            .open(node, Start::Restore, Some(image), 0, Now::default());
        let (Ok(older), Some(state)) = (restored, self.simulation.node(node)) else {
            return false;
        };
        // After its restart timeout, a node serves without confirmation.
        let waits = self.simulation.config().restart_patience_ms == u64::MAX;
        let everybody_has_data = self.simulation.node_ids().all(|node| self.has_data(node));
        waits
            && older.layout() == state.layout()
            && everybody_has_data
            && state.partitions().all(|(partition, own)| {
                let Some((older, id)) = older.partition(partition).zip(own.incarnation()) else {
                    return false;
                };
                let quorums = self
                    .simulation
                    .layout()
                    .and_then(|l| l.quorums_of(partition));
                let write_quorum = quorums.map_or(state.config().write_quorum, |q| q.write);
                let others_needed = write_quorum as usize - 1;
                let is_shown = |counter| {
                    self.witnesses(node, partition, Dot::new(id, counter)) >= others_needed.max(1)
                };
                let mut since = older.replica().own_counter() + 1..=own.replica().own_counter();
                older.incarnation() == Some(id) && since.any(is_shown)
            })
    }

    /// Checks that no rolled-back replica serves under its old ID, and forgets those with a new ID.
    pub(super) fn check_rolled_back(&mut self) {
        let mut serving = Vec::new();
        let simulation = &self.simulation;
        self.rolled_back.retain(|(node, partition, id)| {
            let Some(state) = simulation.node(*node) else {
                return true;
            };
            let own = state.partition(*partition);
            let is_same = own.is_some_and(|own| own.incarnation() == Some(*id));
            if is_same && own.is_some_and(|own| own.state() == State::Up) {
                serving.push(*node);
            }
            is_same
        });
        for node in serving {
            self.violation(&format!("{node} was rolled back and serves as who it was"));
        }
    }

    /// Returns the writes that each other replica has seen. Omits the lost dots of sealed
    /// incarnations, because the replicas seal at different times.
    fn knowledge_of_others(&self, node: NodeId) -> Vec<(PartitionId, CausalContext)> {
        let written = |(partition, other): (PartitionId, &Partition<P>)| {
            let known = other.replica().knowledge().base();
            let lost = other.replica().closed().lost_of(known);
            (partition, known.difference(&lost))
        };
        self.others(node).map(written).collect()
    }

    fn has_caught_up(&self, node: NodeId, others: &[(PartitionId, CausalContext)]) -> bool {
        self.is_up(node)
            && others.iter().all(|(partition, known)| {
                self.partition(node, *partition)
                    .is_some_and(|own| own.replica().knowledge().base() >= known)
            })
    }

    /// Returns the partitions, with the node's replica IDs, in which a peer has seen later writes
    /// or a later incarnation of `node`.
    fn must_notice(&self, node: NodeId) -> Vec<(PartitionId, ReplicaId)> {
        let own = self.simulation.partitions_of(node);
        own.filter_map(|(partition, own)| {
            let id = own.incarnation()?;
            let mut others = self.others(node).filter(|(p, _)| *p == partition);
            let is_outdated = others.any(|(_, other)| {
                let shown = other.replica().knowledge().base().last_counter(id);
                shown > own.replica().own_counter() || other.view().is_fenced(position_of(id), id)
            });
            is_outdated.then_some((partition, id))
        })
        .collect()
    }
}
