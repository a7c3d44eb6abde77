//! Whose clock is ahead.
//!
//! A time that lies far ahead wins over all that is written until then by those who have not heard of it. So a node compares its
//! clock with those of the other owners, which they tell in their answers, and gives no times while it is further ahead of most
//! owners than the drift bound allows. One whose clock is wrong stops nobody but itself. Nodes that gossip count no
//! owners, and are not stopped.

use super::Partition;
use crate::{ClockKind, NodeId, Policy, RequestError};

/// What is known of a peer's clock. It is measured by [`Now::elapsed_ms`](crate::Now::elapsed_ms), which runs on evenly when this
/// node's own clock is set.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PeerClock {
    /// When the peer was asked last, unless it has answered.
    asked_ms: Option<u64>,
    /// Before this it is not asked for the sake of its clock.
    doubt_from_ms: u64,
    /// What it showed when `elapsed_ms` was zero.
    start_ms: Option<u64>,
}

impl PeerClock {
    pub(super) const fn note_question(&mut self, now_ms: u64) {
        self.asked_ms = Some(now_ms);
    }

    /// The answer may have been on its way for long: what it says was so soon after the question.
    pub(super) fn note_answer(&mut self, unix_ms: u64) {
        if let Some(asked_ms) = self.asked_ms.take() {
            self.start_ms = Some(unix_ms.saturating_sub(asked_ms));
        }
    }

    /// What it shows now.
    fn unix_ms(&self, now_ms: u64) -> Option<u64> {
        self.start_ms.map(|start| start.saturating_add(now_ms))
    }
}

impl<P: Policy> Partition<P> {
    /// Returns the nodes whose clocks are ahead by more than the drift bound, each with its lead in
    /// milliseconds.
    ///
    /// A peer is listed if its clock is that far ahead of this node's clock. This node is listed if
    /// its clock is that far ahead of a majority of the replicas. In that case this node rejects
    /// writes.
    #[doc(alias = "clock skew")]
    pub fn clocks_ahead(&self) -> Vec<(NodeId, u64)> {
        let Some((own, bound_ms)) = self.clock_and_bound() else {
            return Vec::new();
        };
        let others = self.clocks_of_peers();
        let leads = others.map(|(node, theirs)| (node, theirs.saturating_sub(own)));
        let mut ahead: Vec<_> = leads.filter(|(_, lead)| *lead > bound_ms).collect();
        ahead.extend(self.own_lead_ms().map(|lead| (self.config.node, lead)));
        ahead
    }

    /// How far the times that this node gives are ahead of its physical clock, in milliseconds.
    #[cfg(feature = "sim")]
    pub(crate) fn lead_over_physical_ms(&self) -> u64 {
        let own = self.clock.unix_ms(self.now).unwrap_or_default();
        own.saturating_sub(self.now.unix_ms)
    }

    /// Refuses to give a time that most owners would find too far ahead.
    pub(super) fn check_clock(&self) -> Result<(), RequestError> {
        match (self.own_lead_ms(), self.config.clock) {
            (Some(ahead_ms), ClockKind::Hybrid { drift_bound_ms }) if P::BY_TIME => {
                Err(RequestError::ClockAhead {
                    node: self.config.node,
                    ahead_ms,
                    bound_ms: drift_bound_ms,
                })
            }
            _ => Ok(()),
        }
    }

    /// A write was refused, perhaps for clocks that have been put right since they were told. Asks for them again, at most once
    /// within the drift bound or the time after which messages are sent again.
    pub(super) fn ask_for_clocks(&mut self, bound_ms: u64) {
        let now_ms = self.now.elapsed_ms;
        let next_ms = now_ms.saturating_add(self.config.resend_ms.min(bound_ms));
        for node in self.peers.all().collect::<Vec<_>>() {
            if let Some(clock) = self.peers.clock_mut(node)
                && clock.doubt_from_ms <= now_ms
            {
                clock.doubt_from_ms = next_ms;
                self.ask(node, true);
            }
        }
    }

    /// How far this node's clock is ahead of more than half of the owners at least, if that is beyond the bound.
    fn own_lead_ms(&self) -> Option<u64> {
        if self.config.gossip.is_some() {
            return None;
        }
        let (own, bound_ms) = self.clock_and_bound()?;
        let leads = self
            .clocks_of_peers()
            .map(|(_, theirs)| own.saturating_sub(theirs));
        let (count, least) = leads
            .filter(|lead| *lead > bound_ms)
            .fold((0, u64::MAX), |(count, least), lead| {
                (count + 1, least.min(lead))
            });
        (2 * count > self.config.replication_factor).then_some(least)
    }

    fn clocks_of_peers(&self) -> impl Iterator<Item = (NodeId, u64)> + '_ {
        let now_ms = self.now.elapsed_ms;
        let clocks = self.peers.clocks();
        clocks.filter_map(move |(node, clock)| Some((node, clock.unix_ms(now_ms)?)))
    }

    fn clock_and_bound(&self) -> Option<(u64, u64)> {
        let ClockKind::Hybrid { drift_bound_ms } = self.config.clock else {
            return None;
        };
        Some((self.clock.unix_ms(self.now)?, drift_bound_ms))
    }
}
