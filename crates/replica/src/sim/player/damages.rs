//! Disks that lose an entry and say nothing: an audit must find it.

use bytes::Bytes;
use crdt::Cell as _;

use super::Player;
use crate::NodeId;
use crate::sim::oracle::Simulated;

impl<P: Simulated> Player<P> {
    /// Takes an entry from the disk of a node, and waits until the node has found out. It recovers under whatever faults follow.
    pub(super) fn damage(&mut self, node: NodeId, key: &Bytes) {
        let config = self.simulation.config();
        if config.durable && config.audit_interval_ms > 0 && self.is_outvoted(key) {
            self.at_rest(node, |player| player.damage_at_rest(node, key));
        }
    }

    /// Returns whether the other replicas of `key` are a majority against a damaged one.
    fn is_outvoted(&self, key: &Bytes) -> bool {
        let partition = self.simulation.config().placement().partition_of(key);
        self.simulation.owners()[&partition].len() > 2
    }

    fn damage_at_rest(&mut self, node: NodeId, key: &Bytes) {
        let limit_ms = self.schedule.settle_ms;
        // Whoever reads the key takes the damage for a deletion, and an owner may go on asking when its client has been answered.
        let has_ended = self.run_until(limit_ms, |player| !player.simulation.has_pending());
        let under_way_ms = self.simulation.network.longest_ms();
        self.simulation.run_for(under_way_ms + 1);
        // Whoever lacks something may fetch the damage with it.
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
        // What it has shown to others arrives.
        self.simulation.run_for(under_way_ms + 1);
        let after = self.simulation.counters();
        self.audits_of_damages += after.audits_failed - before.audits_failed;
        if after.damages_given_up > before.damages_given_up + 1 {
            self.violation(&format!("others give up their data for a damage at {node}"));
        }
    }
}
