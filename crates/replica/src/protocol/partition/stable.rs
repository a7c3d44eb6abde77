//! What every owner has: events that a session need not ask for any more.

use crdt::CausalContext;
use std::sync::Arc;

use super::Partition;
use crate::Policy;

impl<P: Policy> Partition<P> {
    /// Returns the dots that this node knows every replica to have received, for all keys.
    ///
    /// Any replica that serves requests, now or later, has these dots. A session can therefore
    /// [prune them from its token](crate::Token::prune).
    ///
    /// The result is updated once per sync interval, and excludes permanently lost writes. It is
    /// empty until every other replica has reported its causal context. It is always empty if the
    /// partition has only one replica, and in the gossip store, where the replica set is unknown.
    #[doc(alias = "causal stability")]
    pub const fn stable(&self) -> &Arc<CausalContext> {
        &self.stable
    }

    /// Takes note of what all owners have shown to know.
    pub(super) fn note_stable(&mut self, known_to_all: &CausalContext) {
        if self.peers.all().next().is_none() {
            return;
        }
        // All that a closed writer could have written counts as known. A session that has seen what is lost must be
        // told so: its token has to go on asking for it.
        let lost = self.replica.closed().lost_of(known_to_all);
        let stable = known_to_all.difference(&lost);
        if stable != *self.stable {
            self.stable = Arc::new(stable);
        }
    }

    /// The owners are others than they were, or this one no longer has what it had.
    pub(super) fn forget_stable(&mut self) {
        self.stable = Arc::default();
    }
}
