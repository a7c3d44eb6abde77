//! The replicas that get a forwarded request only if no other can.

use std::collections::BTreeSet;

use crate::api::NodeId;
use crate::protocol::node::flow::{Flow, Peers, Size};

#[derive(Default)]
pub(in crate::protocol::node) struct Avoided {
    pub(super) unreachable: BTreeSet<NodeId>,
    pub(super) suspected: BTreeSet<NodeId>,
    /// The nodes that have announced their shutdown and are still reachable.
    pub(super) leaving: BTreeSet<NodeId>,
}

impl Avoided {
    pub(super) fn contains(&self, node: NodeId) -> bool {
        let sets = [&self.unreachable, &self.suspected, &self.leaving];
        sets.iter().any(|nodes| nodes.contains(&node))
    }

    /// Returns the position of the most preferred replica in `owners` that makes progress, or zero.
    pub(in crate::protocol::node) fn choose(
        &self,
        owners: &[NodeId],
        size: Size,
        flow: &Flow,
        now_ms: u64,
    ) -> usize {
        let usable: Peers = owners
            .iter()
            .copied()
            .filter(|it| !self.contains(*it))
            .collect();
        let chosen = flow.choose(&usable, size, now_ms);
        owners
            .iter()
            .position(|it| Some(*it) == chosen)
            .unwrap_or(0)
    }
}
