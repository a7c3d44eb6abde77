//! Disks that silently lose an entry. A checksum comparison must find the loss.

use bytes::Bytes;
use crdt::causal::Cell as _;

use super::Player;
use crate::sim::oracle::Simulated;
use replica_proto::api::NodeId;

impl<P: Simulated> Player<P> {
    /// Removes an entry from a node's disk, and waits until the node notices. The node then
    /// recovers during the following faults.
    pub(super) fn damage(&mut self, node: NodeId, key: &Bytes) {
        let config = self.simulation.config();
        if config.durable && config.audit_interval_ms > 0 && self.is_outvoted(key) {
            self.at_rest(node, |player| player.damage_at_rest(node, key));
        }
    }

    /// Returns whether the other replicas of `key` are a majority against a damaged one.
    fn is_outvoted(&self, key: &Bytes) -> bool {
        let partition = self.simulation.config().placement().partition_of(key);
        self.simulation.owners[&partition].len() > 2
    }

    fn damage_at_rest(&mut self, node: NodeId, key: &Bytes) {
        let limit_ms = self.schedule.settle_ms;
        // A read would take the missing entry for a delete, even a read that continues after its
        // reply.
        let has_ended = self.run_until(limit_ms, |player| !player.simulation.has_pending());
        let under_way_ms = self.simulation.network.longest_ms();
        self.simulation.run_for(under_way_ms + 1);
        // A replica that is behind could copy the loss.
        let (_, is_settled) = self.simulation.run_rounds(limit_ms);
        let mut held = self.simulation.held(key).into_iter();
        // Expiry would remove the entry everywhere before an audit finds the damage.
        let stays = |cell: &P::Cell| P::deadline(cell).is_none() && !P::has_remains(cell);
        let shows = held.any(|(owner, cell)| owner == node && cell.is_visible() && stays(&cell));
        if !has_ended
            || !is_settled
            || !shows
            || !self.is_outvoted(key)
            || !self.may_lose_data(node)
        {
            return;
        }
        self.simulation.note_loss();
        let before = self.simulation.counters();
        self.simulation.restart_without(node, key);
        if !self.run_until(limit_ms, |player| !player.simulation.is_damaged(node)) {
            self.violation(&format!("{node} has lost {key:?} and has not noticed"));
        }
        // Let the damaged node's messages arrive.
        self.simulation.run_for(under_way_ms + 1);
        let after = self.simulation.counters();
        self.audits_of_damages += after.audits_failed - before.audits_failed;
        if after.damages_given_up > before.damages_given_up + 1 {
            self.violation(&format!("others give up their data for a damage at {node}"));
        }
    }
}
