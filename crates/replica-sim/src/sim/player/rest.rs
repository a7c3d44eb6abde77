//! Makes the cluster quiescent, for faults that it tolerates only without requests in flight.

use crdt::causal::Dot;

use super::Player;
use crate::sim::oracle::Simulated;
use replica_proto::api::NodeId;
use replica_proto::layout::Layout;
use std::sync::Arc;

impl<P: Simulated> Player<P> {
    /// Suspends network and disk faults, injects `fault` once the cluster is quiescent, and resumes
    /// the faults. Does nothing while a node is down or paused, or in a gossip store.
    pub(super) fn at_rest(&mut self, node: NodeId, fault: impl FnOnce(&mut Self)) {
        let gossips = self.simulation.config().gossip.is_some();
        if gossips || !self.down.is_empty() || !self.paused().is_empty() {
            return;
        }
        // A change does not end before an operator has dealt with a member without a machine.
        let machines: Vec<NodeId> = self.simulation.node_ids().collect();
        let lacks_machine = |l: &Arc<Layout>| l.members().any(|(n, _)| !machines.contains(&n));
        if !machines.contains(&node) || self.simulation.layout().is_some_and(lacks_machine) {
            return;
        }
        let network = std::mem::take(&mut self.simulation.network);
        let capacity = self.simulation.capacity.take();
        let limit_ms = self.schedule.settle_ms;
        let faults = self.simulation.heal_disks();
        // Before it hears from its peers, the node would reuse its lost dots for a forwarded
        // request. Writes that no peer has seen would be lost with its disk.
        let is_quiet = |player: &Self| {
            let mut nodes = player.simulation.node_ids();
            player.simulation.is_layout_settled()
                && player.simulation.is_idle()
                && nodes.all(|node| player.is_up(node))
        };
        let is_safe = |player: &Self| is_quiet(player) && player.is_known_by_others(node);
        let mut may_go_on = self.run_until(limit_ms, is_quiet);
        let backlog_ms = self.simulation.queues.backlog_ms(self.simulation.now_ms());
        self.simulation.run_for(backlog_ms + network.longest_ms());
        may_go_on &= self.run_until(limit_ms, is_safe);
        self.follow_layout();
        if may_go_on && (!self.schedule.manages_layout() || self.tolerates_loss(node)) {
            fault(self);
        }
        self.simulation.network = network;
        self.simulation.capacity = capacity;
        for (other, fault) in faults.into_iter().filter(|(other, _)| *other != node) {
            self.fail_commit(other, fault);
        }
    }

    /// Returns whether each write of `node` has reached another replica.
    fn is_known_by_others(&self, node: NodeId) -> bool {
        let Some(state) = self.simulation.node(node) else {
            return false;
        };
        state.partitions().all(|(partition, own)| {
            let Some(id) = own.incarnation() else {
                return true;
            };
            if self.schedule.manages_layout() && state.owners(partition).len() == 1 {
                return true;
            }
            (1..=own.replica().own_counter())
                .all(|counter| self.witnesses(node, partition, Dot::new(id, counter)) > 0)
        })
    }
}
