//! Leaving the recent events out of a reply while the links are congested.
//!
//! A peer's causal context then lacks mostly the writes that are on their way to it, from any
//! writer. Sending them again would take the room of new writes.

use crdt::causal::CausalContext;

use crate::api::Policy;
use crate::protocol::partition::context::Context;

/// In one of so many periods, replies leave nothing out. Purging and layout changes need complete
/// replies, and must not wait for the end of a congestion.
const COMPLETE_PERIODS: u64 = 16;

/// Snapshots of the base context, which separate a replica's older events from its recent ones.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// The base context at two earlier times, half a request timeout apart. A pushed write is on its
    /// way for no longer than that.
    older: CausalContext,
    newer: CausalContext,
    next_ms: u64,
    periods: u64,
    /// Until when a peer has reported congestion on its link to this node.
    pub(crate) congested_until_ms: u64,
    /// Whether the link to the sender of the current request is congested.
    pub(crate) is_link_congested: bool,
}

impl Recent {
    pub(super) fn tick<P: Policy>(&mut self, cx: &Context<P>) {
        // Only a partition within a `Node` learns of congestion.
        if cx.fetcher.room.is_some() && cx.now.elapsed_ms >= self.next_ms {
            self.next_ms = cx.now.elapsed_ms + cx.config.request_timeout_ms / 2;
            self.periods += 1;
            self.older = std::mem::replace(&mut self.newer, cx.local.knowledge().base().clone());
        }
    }

    /// Returns the events that the reply to the current request leaves out.
    pub(crate) fn omitted<P: Policy>(&self, cx: &Context<P>) -> CausalContext {
        let is_congested = self.is_link_congested || cx.now.elapsed_ms < self.congested_until_ms;
        if is_congested && !self.periods.is_multiple_of(COMPLETE_PERIODS) {
            let recent = cx.local.knowledge().base().difference(&self.older);
            recent.difference(&cx.local.replica().closed().lost_of(&recent))
        } else {
            CausalContext::default()
        }
    }
}
