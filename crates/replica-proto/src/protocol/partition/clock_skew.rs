//! Detecting clocks that are too far ahead.
//!
//! A timestamp far in the future wins over every write of the nodes that have not seen it, until
//! that time comes. So each node compares its clock with the clocks in its peers' anti-entropy
//! replies. It rejects writes while it leads a majority of the replicas by more than the drift
//! bound. A node with a wrong clock therefore stops only itself. A gossip node cannot count the
//! replicas, and counts the peers whose clocks it has read instead.
//!
//! The bound applies to the next timestamp, which never goes back. It thus stops a node whose fast
//! clock has been corrected, but not a cluster whose clocks were all set back together. A machine
//! that was suspended rejects writes until its peers report their clocks again.
//!
//! A gossip node that is cut off extends its peers' last time by its monotonic clock. Otherwise a
//! fast node would replace values that it takes for expired. If the peers were wrong and have all
//! gone, it rejects writes until it restarts or gets a peer. A node that has read no clock trusts
//! its own, because it cannot tell a wrong clock from a long outage.

use bytes::Bytes;

use super::context::Context;
use crate::api::{ClockKind, NodeId, Policy, RequestError};

/// The drift bound for deadlines in a store whose clock has none.
const DEADLINE_DRIFT_MS: u64 = 60_000;

/// The number of its peers' clocks that a gossip node asks for, and the sync intervals between two
/// requests to one peer.
const GOSSIP_READINGS: usize = 8;
const ASK_AGAIN_INTERVALS: u64 = 4;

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
    /// The peer's times, extrapolated back to when `elapsed_ms` was zero.
    start: Option<Reading>,
}

/// A peer's times, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
struct Reading {
    /// The time of the peer's next timestamp or deadline. A hybrid clock stays ahead after a
    /// correction.
    issued_ms: u64,
    wall_ms: u64,
}

impl Reading {
    fn map(self, change: impl Fn(u64) -> u64) -> Self {
        Self {
            issued_ms: change(self.issued_ms),
            wall_ms: change(self.wall_ms),
        }
    }
}

impl PeerClock {
    pub(super) const fn note_request(&mut self, now_ms: u64) {
        self.requested_ms = Some(now_ms);
    }

    /// Records the times in a reply. The reply may have been delayed, so they are taken to be the
    /// peer's times at the moment of the request. Zero means that the reply has no such time.
    pub(super) fn note_reply(&mut self, hybrid_ms: u64, wall_ms: u64) {
        let issued_ms = hybrid_ms.max(wall_ms);
        if issued_ms > 0
            && let Some(requested_ms) = self.requested_ms.take()
        {
            let wall_ms = if wall_ms > 0 { wall_ms } else { hybrid_ms };
            self.start =
                Some(Reading { issued_ms, wall_ms }.map(|ms| ms.saturating_sub(requested_ms)));
        }
    }

    /// Forgets a request whose reply would be too late to tell the time, for example after a pause.
    pub(super) fn forget_old_request(&mut self, now_ms: u64) {
        self.requested_ms
            .take_if(|ms| now_ms > *ms + DEADLINE_DRIFT_MS / 2);
    }

    fn at(&self, now_ms: u64) -> Option<Reading> {
        Some(self.start?.map(|ms| ms.saturating_add(now_ms)))
    }
}

/// What a gossip node remembers of its peers' clocks, so that it still knows them once it is cut off.
///
/// Both times are stored as what they were when `elapsed_ms` was zero.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FormerClocks {
    /// The [time of the peers](peers_unix_ms) at the latest reading.
    peers_ms: Option<u64>,
    /// The time of the majority that last found this node too far ahead. It is `None` once the peers
    /// agree with this node.
    opposing_ms: Option<u64>,
}

/// Returns the nodes that are ahead by more than the drift bound, with their leads in milliseconds.
pub(super) fn nodes_ahead<P: Policy>(cx: &Context<P>) -> Vec<(NodeId, u64)> {
    let Some((own, bound_ms)) = own_clock_and_bound(cx) else {
        return Vec::new();
    };
    let leads = peer_clocks(cx).map(|(node, theirs)| (node, theirs.issued_ms.saturating_sub(own)));
    let mut ahead: Vec<_> = leads.filter(|(_, lead)| *lead > bound_ms).collect();
    ahead.extend(own_lead_ms(cx, own, bound_ms).map(|lead| (cx.config.node, lead)));
    ahead
}

/// Rejects a write whose timestamp or deadline a majority of the replicas would find too far ahead.
pub(super) fn check<P: Policy>(cx: &Context<P>) -> Result<(), RequestError> {
    let clock = own_clock_and_bound(cx).filter(|_| P::BY_TIME || P::EXPIRES);
    clock.map_or(Ok(()), |clock| check_lead(cx, clock))?;
    own_lag_ms(cx).map_or(Ok(()), |behind_ms| {
        Err(RequestError::ClockBehind {
            node: cx.config.node,
            behind_ms,
            bound_ms: wall_clock_bound_ms(cx),
        })
    })
}

/// Returns how far a gossip node with deadlines is behind most nodes, if that is beyond the drift bound.
pub(super) fn own_lag_ms<P: Policy>(cx: &Context<P>) -> Option<u64> {
    if !P::EXPIRES || !cx.is_gossip() {
        return None;
    }
    least_of_majority(cx, wall_clock_bound_ms(cx), |theirs| {
        theirs.wall_ms.saturating_sub(cx.now.unix_ms)
    })
}

/// Returns the latest time that the wall clocks of most nodes have reached, including this node's.
/// Returns `None` without any reading of a peer's clock.
pub(super) fn agreed_unix_ms<P: Policy>(cx: &Context<P>) -> Option<u64> {
    Some(peers_unix_ms(cx)?.min(cx.now.unix_ms))
}

/// Returns the latest time that the wall clocks of at least half of the peers have reached.
fn peers_unix_ms<P: Policy>(cx: &Context<P>) -> Option<u64> {
    let mut times: Vec<u64> = peer_clocks(cx).map(|(_, theirs)| theirs.wall_ms).collect();
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

/// Returns how far each peer's clock is ahead of this node's wall clock, in milliseconds.
pub(super) fn offsets<P: Policy>(cx: &Context<P>) -> Vec<(NodeId, i64)> {
    let offset = |theirs: u64| theirs.wrapping_sub(cx.now.unix_ms).cast_signed();
    peer_clocks(cx)
        .map(|(node, theirs)| (node, offset(theirs.wall_ms)))
        .collect()
}

/// Asks a gossip node's `peers` for the time if their clocks are unknown or disagree with its own.
/// Asks all of them while it remembers that a majority found it too far ahead. Nodes with equal
/// data would otherwise exchange no reply.
pub(super) fn ask_gossip_peers<P: Policy>(cx: &mut Context<P>, peers: &[NodeId]) {
    if !cx.reads_clocks() {
        return;
    }
    let now = cx.now;
    let bound_ms = wall_clock_bound_ms(cx);
    let has_few = peer_clocks(cx).nth(GOSSIP_READINGS - 1).is_none();
    let next_ms = now.elapsed_ms + ASK_AGAIN_INTERVALS * cx.config.sync_interval_ms;
    let is_outvoted = cx.former_clocks.opposing_ms.is_some();
    for &node in peers {
        let is_doubtful =
            |theirs: Reading| is_outvoted || theirs.wall_ms.abs_diff(now.unix_ms) > bound_ms;
        if cx.peers().is_reachable(node)
            && let Some(clock) = cx.members.peers.clock_mut(node)
            && clock.next_refresh_ms <= now.elapsed_ms
            && clock.at(now.elapsed_ms).map_or(has_few, is_doubtful)
        {
            clock.next_refresh_ms = next_ms;
            cx.request_knowledge(node);
        }
    }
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

/// Rejects a write that would remove the expired value of `key`, if this node's wall clock may be too
/// far ahead. For a gossip node, half of the clocks suffice to cast that doubt. Once it is cut off, their
/// former time protects the writes of other nodes.
pub(super) fn check_removal<P: Policy>(cx: &Context<P>, key: &Bytes) -> Result<(), RequestError> {
    check_deadline(cx, key)?;
    if !cx.is_gossip() || !has_expired(cx, key, cx.now.unix_ms) {
        return Ok(());
    }
    let former = || {
        let start_ms = cx.former_clocks.peers_ms;
        let start_ms = start_ms.filter(|_| !cx.is_sole_writer(key))?;
        Some(start_ms.saturating_add(cx.now.elapsed_ms))
    };
    let Some(peers_ms) = peers_unix_ms(cx).or_else(former) else {
        return Ok(());
    };
    let ahead_ms = cx.now.unix_ms.saturating_sub(peers_ms);
    let bound_ms = wall_clock_bound_ms(cx);
    if ahead_ms <= bound_ms || has_expired(cx, key, peers_ms) {
        return Ok(());
    }
    Err(RequestError::ClockAhead {
        node: cx.config.node,
        ahead_ms,
        bound_ms,
    })
}

/// Fails if this node's wall clock is too far ahead to decide which values have expired.
pub(super) fn check_wall_clock<P: Policy>(cx: &Context<P>) -> Result<(), RequestError> {
    check_lead(cx, (cx.now.unix_ms, wall_clock_bound_ms(cx)))
}

fn wall_clock_bound_ms<P: Policy>(cx: &Context<P>) -> u64 {
    own_clock_and_bound(cx).map_or(DEADLINE_DRIFT_MS, |(_, bound_ms)| bound_ms)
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
    // A gossip node asks at each tick.
    if cx.is_gossip() {
        return;
    }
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
    let lead = |theirs: Reading| own.saturating_sub(theirs.issued_ms);
    let former = || {
        let start_ms = cx.former_clocks.opposing_ms?;
        let lead_ms = own.saturating_sub(start_ms.saturating_add(cx.now.elapsed_ms));
        (lead_ms > bound_ms).then_some(lead_ms)
    };
    least_of_majority(cx, bound_ms, lead).or_else(former)
}

/// Updates a gossip node's [`FormerClocks`] after it has read the clock of `peer`.
pub(super) fn review<P: Policy>(cx: &mut Context<P>, peer: NodeId) {
    let Some(peers_ms) = cx.is_gossip().then(|| peers_unix_ms(cx)).flatten() else {
        return;
    };
    let now = cx.now;
    let bound_ms = wall_clock_bound_ms(cx);
    let start_of = |unix_ms: u64| Some(unix_ms.saturating_sub(now.elapsed_ms));
    let lead = |theirs: Reading| now.unix_ms.saturating_sub(theirs.issued_ms);
    cx.former_clocks.peers_ms = start_of(peers_ms);
    if now.unix_ms.saturating_sub(peers_ms) <= bound_ms {
        cx.former_clocks.opposing_ms = None;
    } else if let Some(lead_ms) = least_of_majority(cx, bound_ms, lead)
        // After a suspension, the older readings are all behind.
        && peer_clocks(cx).any(|(node, theirs)| node == peer && lead(theirs) > bound_ms)
    {
        cx.former_clocks.opposing_ms = start_of(now.unix_ms - lead_ms);
    }
}

/// Returns the smallest `distance` to a peer's clock that exceeds `bound_ms`, if the distances to a
/// majority of the replicas exceed it.
fn least_of_majority<P: Policy>(
    cx: &Context<P>,
    bound_ms: u64,
    distance: impl Fn(Reading) -> u64,
) -> Option<u64> {
    let (count, least) = peer_clocks(cx)
        .map(|(_, theirs)| distance(theirs))
        .filter(|ms| *ms > bound_ms)
        .fold((0, u64::MAX), |(count, least), ms| {
            (count + 1, least.min(ms))
        });
    let replicas = || match cx.config.gossip {
        Some(_) => peer_clocks(cx).count() + 1,
        None => cx.config.replication_factor as usize,
    };
    (count > 0 && 2 * count > replicas()).then_some(least)
}

/// Iterates over the peers' current times. An unreachable gossip peer may never return, and does not count.
fn peer_clocks<P: Policy>(cx: &Context<P>) -> impl Iterator<Item = (NodeId, Reading)> {
    let now_ms = cx.now.elapsed_ms;
    let counts = |node| !cx.is_gossip() || cx.peers().is_reachable(node);
    let clocks = cx.peers().clocks().filter(move |(node, _)| counts(*node));
    clocks.filter_map(move |(node, clock)| Some((node, clock.at(now_ms)?)))
}

fn own_clock_and_bound<P: Policy>(cx: &Context<P>) -> Option<(u64, u64)> {
    let ClockKind::Hybrid { drift_bound_ms } = cx.config.clock else {
        return None;
    };
    Some((cx.local.clock().unix_ms(cx.now)?, drift_bound_ms))
}
