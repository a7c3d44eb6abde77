//! Keeping the index of the event log while a peer fetches a reply in parts.

use crdt::store::KeyIndex;

use crate::api::Policy;
use crate::protocol::partition::context::Context;

/// For how many request timeouts the index is kept while no further part is requested.
const KEPT_TIMEOUTS: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct Index {
    pub(crate) keys: KeyIndex,
    kept_until_ms: u64,
}

impl Index {
    pub(crate) fn keep<P: Policy>(&mut self, cx: &Context<P>) {
        self.kept_until_ms = cx.now.elapsed_ms + KEPT_TIMEOUTS * cx.config.request_timeout_ms;
    }

    /// Drops an index that no peer needs, or that has mostly trimmed events.
    pub(crate) fn tick<P: Policy>(&mut self, cx: &Context<P>) {
        let logged = cx.local.replica().log().len() as u64;
        if cx.now.elapsed_ms >= self.kept_until_ms || self.keys.indexed().event_count() > 2 * logged
        {
            self.keys = KeyIndex::default();
        }
    }
}
