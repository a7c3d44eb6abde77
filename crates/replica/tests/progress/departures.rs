//! Any number of nodes shut down while they take writes.

use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use replica::NodeId;
use replica::protocol::Departure;

use crate::checks::Verdict;
use crate::clients::Run;
use crate::plan::TIMEOUT_MS;
use crate::policies::Stores;

impl<P: Stores> Run<P> {
    /// Overloads the links for a second, and lets some nodes leave within `spread_ms` of each other.
    /// Each loses its data when it stops. A confirmed write must survive if one of its replicas stays.
    pub(crate) fn leave_together(&mut self, spread_ms: u64) -> Verdict {
        let mut ids: Vec<NodeId> = self.world.ids().collect();
        ids.shuffle(&mut self.rng);
        let stayers = ids.split_off(self.rng.random_range(1..ids.len()));
        let load = 3.0 * self.plan.write_capacity();
        self.offer(load, 1_000, Self::write_new);
        let start_ms = self.world.now_ms;
        let delay = |id| (id, start_ms + self.rng.random_range(0..=spread_ms));
        let mut leavers: Vec<(NodeId, u64)> = ids.into_iter().map(delay).collect();
        while !leavers.is_empty() {
            if self.world.now_ms > start_ms + 12 * TIMEOUT_MS {
                return Err(format!("{leavers:?} are still waiting"));
            }
            for (id, leave_ms) in std::mem::take(&mut leavers) {
                let is_due = self.world.now_ms >= leave_ms;
                match is_due.then(|| self.world.leave(id)) {
                    None | Some(Departure::Waiting) => leavers.push((id, leave_ms)),
                    Some(Departure::Failed) => return Err(format!("{id} has given up")),
                    Some(_) => {
                        self.callers.retain(|it| *it != id);
                        self.world.stop(id);
                    }
                }
            }
            self.offer(load / 10.0, 20, Self::write_new);
        }

        let mut confirmed = 0;
        for (key, call) in &self.writes {
            let nodes = stayers
                .iter()
                .map(|id| &self.world.machines[id.0 as usize - 1].node);
            let replicas: Vec<_> = nodes.filter_map(|it| it.partition_for(key)).collect();
            if self.world.calls[*call].has_succeeded() && !replicas.is_empty() {
                confirmed += 1;
                if !replicas
                    .iter()
                    .any(|it| it.replica().map().contains_key(key))
                {
                    return Err(format!("none of {stayers:?} has {key:?}"));
                }
            }
        }
        Ok(format!("{confirmed} confirmed writes survive"))
    }
}
