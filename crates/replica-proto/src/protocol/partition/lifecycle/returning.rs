//! Which replicas must confirm the data of a node that has restarted.

use std::collections::BTreeSet;

use crate::api::{NodeId, Policy};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Role;

/// The additional state of a node that rejoins with its data.
///
/// The node has every write that it acknowledged, unless its disk was rolled back. `W` replicas
/// hold each such write, so any `K - W + 1` other replicas include one of them. Once the node has
/// all that these report, it has all such writes. If they report an event of its own that it lacks,
/// it starts over.
#[derive(Debug)]
pub(super) struct Returning {
    /// When the node stops waiting for confirmation.
    pub(super) until_ms: u64,
    /// The replicas that have lost their data and have not recovered yet. They can confirm nothing.
    /// The node does not wait for them, because they are waiting for it.
    pub(super) without_data: BTreeSet<NodeId>,
}

impl Returning {
    /// Returns the configured number of confirmations, or fewer if too few peers have data.
    pub(super) fn sources_needed<P: Policy>(&self, cx: &Context<P>) -> usize {
        if cx.members.has_role(Role::Leaver) {
            return 0;
        }
        let has_data = |peer: &NodeId| !self.without_data.contains(peer);
        let with_data = cx.peers().all().filter(has_data).count();
        cx.config.confirmations_needed().min(with_data)
    }

    /// Returns whether enough replicas of the previous epoch have confirmed the data of a rejoining
    /// node, if it was one of them. The new replicas rely on it for what it acknowledged then.
    pub(super) fn is_confirmed_by_former<P: Policy>(
        &self,
        cx: &Context<P>,
        covered: &[NodeId],
    ) -> bool {
        let Some((former, _)) = cx.members.former() else {
            return true;
        };
        let own = cx.config.node;
        let has_data = |node: &NodeId| *node != own && !self.without_data.contains(node);
        let with_data = former.nodes().filter(has_data).count();
        let covered = covered.iter().filter(|n| former.contains(**n));
        !former.contains(own) || covered.count() >= former.quorums().meeting_writes().min(with_data)
    }
}
