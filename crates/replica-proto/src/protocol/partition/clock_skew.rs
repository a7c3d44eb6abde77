//! Detecting clocks that are too far ahead.
//!
//! A timestamp far in the future wins over every write of the nodes that have not seen it, until
//! that time comes. So each node compares its clock with the clocks in its peers' anti-entropy
//! replies. It rejects writes while it leads a majority of the replicas by more than the drift
//! bound. A node with a wrong clock therefore stops only itself. Gossip nodes cannot count the
//! replicas, so they never stop.

use bytes::Bytes;

use super::context::Context;
use crate::api::{ClockKind, NodeId, Policy, RequestError};

/// The drift bound for deadlines in a store whose clock has none.
const DEADLINE_DRIFT_MS: u64 = 60_000;

/// An estimate of a peer's clock.
///
/// It is relative to [`Now::elapsed_ms`](crate::protocol::Now::elapsed_ms), which does not jump
/// when this node's wall clock is set.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PeerClock {
    /// When the latest request was sent, unless the peer has replied.
    requested_ms: Option<u64>,
    /// The earliest time at which [`refresh`] may query the peer again.
    next_refresh_ms: u64,
    /// The peer's wall-clock time when `elapsed_ms` was zero.
    start_ms: Option<u64>,
}

impl PeerClock {
    pub(super) const fn note_request(&mut self, now_ms: u64) {
        self.requested_ms = Some(now_ms);
    }

    /// Records the time in a reply. The reply may have been delayed, so the time is taken to be the
    /// peer's time at the moment of the request. Zero means that the reply has no time.
    pub(super) fn note_reply(&mut self, unix_ms: u64) {
        if unix_ms > 0
            && let Some(requested_ms) = self.requested_ms.take()
        {
            self.start_ms = Some(unix_ms.saturating_sub(requested_ms));
        }
    }

    fn unix_ms(&self, now_ms: u64) -> Option<u64> {
        self.start_ms.map(|start| start.saturating_add(now_ms))
    }
}

/// Returns the nodes that are ahead by more than the drift bound, with their leads in milliseconds.
pub(super) fn nodes_ahead<P: Policy>(cx: &Context<P>) -> Vec<(NodeId, u64)> {
    let Some((own, bound_ms)) = own_clock_and_bound(cx) else {
        return Vec::new();
    };
    let leads = peer_clocks(cx).map(|(node, theirs)| (node, theirs.saturating_sub(own)));
    let mut ahead: Vec<_> = leads.filter(|(_, lead)| *lead > bound_ms).collect();
    ahead.extend(own_lead_ms(cx, own, bound_ms).map(|lead| (cx.config.node, lead)));
    ahead
}

/// Rejects a write whose timestamp or deadline a majority of the replicas would find too far ahead.
pub(super) fn check<P: Policy>(cx: &Context<P>) -> Result<(), RequestError> {
    let clock = own_clock_and_bound(cx).filter(|_| P::BY_TIME || P::EXPIRES);
    clock.map_or(Ok(()), |clock| check_lead(cx, clock))
}

/// Rejects a request that takes the value of `key` for expired, if this node's wall clock is too
/// far ahead.
///
/// Deadlines depend on the wall clock even if the timestamps do not.
pub(super) fn check_deadline<P: Policy>(cx: &Context<P>, key: &Bytes) -> Result<(), RequestError> {
    if !has_expired(cx, key, cx.now.unix_ms) {
        return Ok(());
    }
    check_wall_clock(cx)
}

/// Fails if this node's wall clock is too far ahead to decide which values have expired.
pub(super) fn check_wall_clock<P: Policy>(cx: &Context<P>) -> Result<(), RequestError> {
    let bound_ms = own_clock_and_bound(cx).map_or(DEADLINE_DRIFT_MS, |(_, bound_ms)| bound_ms);
    check_lead(cx, (cx.now.unix_ms, bound_ms))
}

/// Returns whether the value of `key`, or a part of it, has expired at the time `unix_ms`.
pub(super) fn has_expired<P: Policy>(cx: &Context<P>, key: &Bytes, unix_ms: u64) -> bool {
    let deadline = || cx.local.cell(key).and_then(P::deadline);
    P::EXPIRES && deadline().is_some_and(|ms| ms <= unix_ms)
}

fn check_lead<P: Policy>(cx: &Context<P>, (own, bound_ms): (u64, u64)) -> Result<(), RequestError> {
    own_lead_ms(cx, own, bound_ms).map_or(Ok(()), |ahead_ms| {
        Err(RequestError::ClockAhead {
            node: cx.config.node,
            ahead_ms,
            bound_ms,
        })
    })
}

/// Queries the peers' clocks after a rejected write, because they may have been corrected since.
///
/// Each peer is queried at most once per drift bound or retransmission interval, whichever is
/// shorter.
pub(super) fn refresh<P: Policy>(cx: &mut Context<P>, bound_ms: u64) {
    let now_ms = cx.now.elapsed_ms;
    let next_ms = now_ms.saturating_add(cx.config.resend_ms.min(bound_ms));
    for node in cx.peers().all() {
        if let Some(clock) = cx.members.peers.clock_mut(node)
            && clock.next_refresh_ms <= now_ms
        {
            clock.next_refresh_ms = next_ms;
            // A request for entries would wait until this node has caught up.
            if cx.fetcher.is_behind() {
                cx.request_knowledge(node);
            } else {
                cx.request_entries(node);
            }
        }
    }
}

/// Returns this node's smallest lead over the peers that it leads by more than the drift bound, if
/// those peers are a majority of the replicas.
fn own_lead_ms<P: Policy>(cx: &Context<P>, own: u64, bound_ms: u64) -> Option<u64> {
    if cx.is_gossip() {
        return None;
    }
    let (count, least) = peer_clocks(cx)
        .map(|(_, theirs)| own.saturating_sub(theirs))
        .filter(|lead| *lead > bound_ms)
        .fold((0, u64::MAX), |(count, least), lead| {
            (count + 1, least.min(lead))
        });
    (2 * count > cx.config.replication_factor).then_some(least)
}

fn peer_clocks<P: Policy>(cx: &Context<P>) -> impl Iterator<Item = (NodeId, u64)> {
    let now_ms = cx.now.elapsed_ms;
    let clocks = cx.peers().clocks();
    clocks.filter_map(move |(node, clock)| Some((node, clock.unix_ms(now_ms)?)))
}

fn own_clock_and_bound<P: Policy>(cx: &Context<P>) -> Option<(u64, u64)> {
    let ClockKind::Hybrid { drift_bound_ms } = cx.config.clock else {
        return None;
    };
    Some((cx.local.clock().unix_ms(cx.now)?, drift_bound_ms))
}
