//! Machines that are presumed dead and replaced, and then return.

use super::Player;
use crate::sim::oracle::Simulated;
use replica_proto::api::NodeId;
use replica_proto::protocol::{Node, Partition};

impl<P: Simulated> Player<P> {
    /// Lets another machine serve as `node` for `ms`, and waits until the original notices. The
    /// original takes a new replica ID during the following faults.
    pub(super) fn stand_in(&mut self, node: NodeId, ms: u64) {
        self.at_rest(node, |player| {
            // No member contacts a node outside the layout, and nobody replaces such a machine.
            let layout = player.simulation.node(node).and_then(Node::layout);
            let is_member = layout.is_none_or(|layout| layout.member(node).is_some());
            if is_member && player.may_lose_data(node) {
                player.stand_in_at_rest(node, ms);
            }
        });
    }

    /// Runs until `is_done`, which may need a peer to tell `node` that its replica ID is fenced.
    /// Peers do not contact a node that seems unreachable, so such false hints end if necessary.
    pub(super) fn run_until_contacted(
        &mut self,
        node: NodeId,
        is_done: impl Fn(&Self) -> bool,
    ) -> bool {
        let limit_ms = self.schedule.settle_ms;
        if self.run_until(limit_ms, &is_done) {
            return true;
        }
        let misled = self.misled.iter().filter(|(_, other)| *other == node);
        let peers: Vec<NodeId> = misled.map(|(peer, _)| *peer).collect();
        for peer in &peers {
            self.simulation.hint(*peer, node, true);
        }
        let has_misled_all =
            peers.len() + 1 >= self.simulation.config().replication_factor as usize;
        has_misled_all && self.run_until(limit_ms, is_done)
    }

    fn stand_in_at_rest(&mut self, node: NodeId, ms: u64) {
        let limit_ms = self.schedule.settle_ms;
        let Some(original) = self.simulation.set_aside(node) else {
            return;
        };
        self.simulation.note_loss();
        self.simulation.recover(node);
        if !self.run_until(limit_ms, |player| player.is_up(node)) {
            self.violation(&format!("who stands in for {node} does not recover"));
        }
        self.simulation.run_for(ms);
        self.simulation.put_back(node, original);
        let names = |player: &Self| -> Vec<_> {
            let state = player.simulation.node(node).into_iter();
            let partitions = state.clone().flat_map(Node::partitions);
            let of_layout = state.filter_map(Node::layout_partition);
            let names = partitions.map(|(_, own)| own.incarnation());
            names.chain(of_layout.map(Partition::incarnation)).collect()
        };
        let old = names(self);
        let has_noticed =
            |player: &Self| names(player).iter().zip(&old).all(|(now, old)| now != old);
        if !self.run_until_contacted(node, has_noticed) {
            self.violation(&format!("{node} was replaced and serves as who it was"));
        }
        // The original may have issued removals under its old replica ID. It then discards its data,
        // so no other node may lose its own until that is over.
        if P::EXPIRES {
            self.simulation.run_rounds(limit_ms);
        }
    }
}
