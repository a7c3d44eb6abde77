//! Hedged reads: querying a quorum first, and the other replicas only if it is slow.

use smallvec::SmallVec;

use super::Context;
use super::pending_reads::{PendingRead, Purpose};
use crate::api::{Level, NodeId, Policy};

/// One read in this many queries all replicas, to find out which are the fastest.
const READS_PER_SURVEY: u32 = 64;

/// The delay beyond twice the average response time. Clocks count whole milliseconds, so a timer of
/// 1 ms could fire at once.
const MARGIN_MS: u64 = 2;

type Replicas = SmallVec<[NodeId; 2]>;

/// The replicas that hedged reads query first.
#[derive(Debug, Default)]
pub(super) struct Hedging {
    pub(super) is_on: bool,
    /// The replicas that completed the latest read that queried all of them.
    fastest: Replicas,
    reads_since_survey: u32,
}

/// The state of a read that has not queried all replicas yet.
#[derive(Debug)]
pub(super) struct Hedge {
    pub(super) queried: Replicas,
    /// When to query the other replicas.
    pub(super) due_ms: u64,
}

impl Hedging {
    /// Chooses the replicas that a new read queries first, or returns `None` if it queries all.
    pub(super) fn choose<P: Policy>(
        &mut self,
        cx: &Context<P>,
        read: &PendingRead<P>,
    ) -> Option<Hedge> {
        if !self.applies_to(cx, read) {
            return None;
        }
        self.reads_since_survey = (self.reads_since_survey + 1) % READS_PER_SURVEY;
        let are_usable = self.fastest.len() + 1 == read.needed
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

    /// Learns from a read that has just reached its quorum.
    pub(super) fn note_quorum<P: Policy>(&mut self, cx: &Context<P>, read: &PendingRead<P>) {
        if read.hedge.is_none() && self.applies_to(cx, read) {
            self.fastest = read.replies.keys().copied().collect();
        }
    }

    /// Returns whether any quorum of replies completes `read`. A session may need events that only
    /// one replica has, and the other purposes involve all replicas anyway.
    fn applies_to<P: Policy>(&self, cx: &Context<P>, read: &PendingRead<P>) -> bool {
        self.is_on
            && matches!(read.purpose, Some(Purpose::Reply(_) | Purpose::Write(_)))
            && (2..=cx.peers().ids().len()).contains(&read.needed)
            && read.met.level != Level::Sloppy
            && read.floor.context.is_empty()
    }
}
