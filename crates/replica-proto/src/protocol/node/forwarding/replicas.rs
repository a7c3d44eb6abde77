//! Which replica gets a forwarded request, judged by its progress.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::{Config, NodeId};
use crate::protocol::node::flow::{Charge, Rule, SLOWER, Size, WindowId, Windows};

/// Names the windows that count the large requests to all replicas together.
///
/// A message of any size fits into an open room. If each node could forward one large value to each
/// replica at once, most would arrive too late to start.
const ALL_REPLICAS: NodeId = NodeId(0);

/// The delay that a stalled replica counts as having. It exceeds every real one.
const STALLED_MS: u64 = u32::MAX as u64;

/// What a forwarding node knows about the replicas.
#[derive(Default)]
pub(in crate::protocol::node) struct Replicas {
    pub(super) unreachable: BTreeSet<NodeId>,
    pub(super) suspected: BTreeSet<NodeId>,
    /// The nodes that have announced their shutdown and are still reachable.
    pub(super) leaving: BTreeSet<NodeId>,
    /// The nodes that have acknowledged nothing for a span. They count as slower than any other.
    stalled: BTreeSet<NodeId>,
    /// How long each replica's latest reply or acknowledgement took.
    ///
    /// Time alone does not clear a long delay, because a write that tried the replica again could
    /// fail and must not be repeated elsewhere.
    delays_ms: BTreeMap<(NodeId, Size), u64>,
    /// The delay that each replica has reported, and until when that counts.
    reports: BTreeMap<NodeId, (u64, u64)>,
    /// Until when each replica counts as congested: its links have a queue, or it refuses requests.
    congested_until_ms: BTreeMap<NodeId, u64>,
    /// The replica, the time and the number of each request without a reply.
    asked: BTreeSet<(NodeId, u64, u64)>,
    windows: Windows,
}

/// A request's stay at one replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stay {
    pub(super) charge: Charge,
    /// The place of a large request in the window for [all replicas](ALL_REPLICAS).
    pub(super) share: Option<Charge>,
    pub(super) number: u64,
    pub(super) since_ms: u64,
}

impl Replicas {
    /// Returns the position of the first of `candidates` that is neither avoided nor much slower
    /// than the fastest. Staying with one replica keeps the writes of a key at one coordinator.
    pub(super) fn choose(
        &self,
        candidates: impl Iterator<Item = NodeId> + Clone,
        size: Size,
        config: &Config,
        now_ms: u64,
    ) -> Option<usize> {
        let mut delays = candidates.map(|node| {
            let is_slow = self.reported_ms(node, now_ms).is_some();
            (!self.is_avoided(node)).then(|| (self.delay_ms(node, size, now_ms), is_slow))
        });
        let (fastest_ms, is_fastest_slow) = delays.clone().flatten().min()?;
        let margin_ms = (2 * fastest_ms)
            .min(Rule::new(config).span_ms / 2)
            .max(config.resend_ms);
        // A replica's own report of slowness is no chance delay, so it gets no margin.
        let is_near = |(ms, is_slow): (u64, bool)| {
            ms <= fastest_ms + margin_ms && (is_fastest_slow || !is_slow)
        };
        delays.position(|delay| delay.is_some_and(is_near))
    }

    /// Returns whether `node` is usable, and `stay` has lasted for a span and much longer than it
    /// would there.
    pub(super) fn outruns(&self, node: NodeId, stay: &Stay, config: &Config, now_ms: u64) -> bool {
        let delay_ms = self.delay_ms(node, stay.charge.window.size, now_ms);
        let limit_ms = Rule::new(config).span_ms.max(SLOWER * delay_ms);
        !self.is_avoided(node) && now_ms > stay.since_ms + limit_ms
    }

    pub(super) fn latest_delay_ms(&self, node: NodeId, size: Size) -> u64 {
        self.delays_ms.get(&(node, size)).copied().unwrap_or(0)
    }

    pub(in crate::protocol::node) fn set_stalled(&mut self, node: NodeId, is_stalled: bool) {
        if is_stalled {
            self.stalled.insert(node);
        } else {
            self.stalled.remove(&node);
        }
    }

    /// Records that messages of `size` to `node` take at least `delay_ms`.
    pub(in crate::protocol::node) fn note_wait(&mut self, node: NodeId, size: Size, delay_ms: u64) {
        if delay_ms > self.latest_delay_ms(node, size) {
            self.note_delay(node, size, delay_ms);
        }
    }

    /// Records how long `node` has taken to acknowledge or reply to messages of `size`.
    pub(in crate::protocol::node) fn note_delay(
        &mut self,
        node: NodeId,
        size: Size,
        delay_ms: u64,
    ) {
        self.delays_ms.insert((node, size), delay_ms);
    }

    /// Records that `node` has reported a delay of `delay_ms`. The report counts until `until_ms`.
    pub(in crate::protocol::node) fn note_report(
        &mut self,
        node: NodeId,
        delay_ms: u64,
        until_ms: u64,
    ) {
        self.reports.insert(node, (delay_ms, until_ms));
    }

    /// Records that the link to or from `node` has a long queue, at least until `until_ms`.
    pub(in crate::protocol::node) fn note_congestion(&mut self, node: NodeId, until_ms: u64) {
        self.congested_until_ms.insert(node, until_ms);
    }

    pub(super) fn is_congested(&self, node: NodeId, at_ms: u64) -> bool {
        self.congested_until_ms
            .get(&node)
            .is_some_and(|until_ms| at_ms < *until_ms)
    }

    /// Gives a replica a fresh start, after it has reconnected or resumed.
    pub(super) fn forget_delays(&mut self, node: NodeId) {
        for size in Size::ALL {
            self.delays_ms.remove(&(node, size));
        }
        self.reports.remove(&node);
        self.stalled.remove(&node);
    }

    /// Returns whether a further request fits into `window`. An urgent one needs no room in the shared
    /// window, which a slow replica may be holding.
    pub(in crate::protocol::node) fn has_room(
        &mut self,
        (window, is_urgent): (WindowId, bool),
        rule: Rule,
        now_ms: u64,
    ) -> bool {
        // Under congestion, the requests wait for the replica's links, which this node cannot see.
        let is_congested = self.is_congested(window.node, now_ms.saturating_sub(rule.span_ms));
        let shared = (window.size == Size::Large && !is_urgent).then_some(window.of(ALL_REPLICAS));
        shared.into_iter().chain([window]).all(|window| {
            if !is_congested {
                self.windows.empty_if_stuck(window, rule, now_ms);
            }
            self.windows.has_room(window, rule, now_ms)
        })
    }

    pub(super) fn begin(&mut self, stay: &mut Stay) {
        self.windows.take(&mut stay.charge, stay.since_ms);
        if stay.charge.window.size == Size::Large {
            let share = stay.share.insert(stay.charge);
            share.window = share.window.of(ALL_REPLICAS);
            self.windows.take(share, stay.since_ms);
        }
        self.asked
            .insert((stay.charge.window.node, stay.since_ms, stay.number));
    }

    /// Ends a stay with a reply, a timeout or a move to another replica.
    pub(super) fn end(&mut self, stay: Stay, is_success: bool, config: &Config, now_ms: u64) {
        let window = stay.charge.window;
        self.windows.free(stay.charge, is_success, config, now_ms);
        if let Some(share) = stay.share {
            self.windows.free(share, is_success, config, now_ms);
        }
        self.asked
            .remove(&(window.node, stay.since_ms, stay.number));
        self.note_delay(
            window.node,
            window.size,
            now_ms.saturating_sub(stay.since_ms),
        );
    }

    pub(super) fn is_avoided(&self, node: NodeId) -> bool {
        let sets = [&self.unreachable, &self.suspected, &self.leaving];
        sets.iter().any(|nodes| nodes.contains(&node))
    }

    /// Returns how long a request of `size` would probably take at `node`.
    fn delay_ms(&self, node: NodeId, size: Size, now_ms: u64) -> u64 {
        if self.stalled.contains(&node) {
            return STALLED_MS;
        }
        let oldest = self
            .asked
            .range((node, 0, 0)..=(node, u64::MAX, u64::MAX))
            .next();
        let waited_ms = oldest.map_or(0, |(_, since_ms, _)| now_ms.saturating_sub(*since_ms));
        let latest_ms = self
            .latest_delay_ms(node, Size::Small)
            .max(self.latest_delay_ms(node, size));
        let reported_ms = self.reported_ms(node, now_ms).unwrap_or(0);
        waited_ms.max(latest_ms).max(reported_ms)
    }

    fn reported_ms(&self, node: NodeId, now_ms: u64) -> Option<u64> {
        let (delay_ms, until_ms) = self.reports.get(&node)?;
        (now_ms < *until_ms).then_some(*delay_ms)
    }
}
