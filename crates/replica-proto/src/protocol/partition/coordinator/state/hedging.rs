//! Hedged reads: querying a quorum first, and the other replicas only if it is slow.

use smallvec::SmallVec;

use crate::api::{NodeId, Policy};
use crate::protocol::partition::context::Context;

/// One read in this many queries all replicas, to find out which are the fastest.
const READS_PER_SURVEY: u32 = 64;

/// The delay beyond twice the average response time. Clocks count whole milliseconds, so a timer of
/// 1 ms could fire at once.
const MARGIN_MS: u64 = 2;

type Replicas = SmallVec<[NodeId; 2]>;

/// The replicas that hedged reads query first.
#[derive(Debug, Default)]
pub(crate) struct Hedging {
    pub(crate) is_on: bool,
    /// The replicas that completed the latest read that queried all of them.
    pub(crate) fastest: Replicas,
    reads_since_survey: u32,
}

/// The state of a read that has not queried all replicas yet.
#[derive(Debug)]
pub(crate) struct Hedge {
    pub(crate) queried: Replicas,
    /// When to query the other replicas.
    pub(crate) due_ms: u64,
}

impl Hedging {
    /// Chooses the replicas that a new read queries first, or returns `None` if it queries all.
    pub(crate) fn choose<P: Policy>(&mut self, cx: &Context<P>, needed: usize) -> Option<Hedge> {
        self.reads_since_survey = (self.reads_since_survey + 1) % READS_PER_SURVEY;
        let are_usable = self.fastest.len() + 1 == needed
            && self
                .fastest
                .iter()
                .all(|peer| cx.peers().is_responsive(*peer));
        let delay_ms = cx.response_time.average_ms().saturating_mul(2);
        (are_usable && self.reads_since_survey > 0).then(|| Hedge {
            queried: self.fastest.clone(),
            due_ms: cx.now.elapsed_ms + delay_ms.saturating_add(MARGIN_MS).min(cx.config.resend_ms),
        })
    }
}
