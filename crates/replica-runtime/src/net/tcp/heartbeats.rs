//! When a lane sends a heartbeat, and when it concludes that the peer is dead.
//!
//! A lane is *idle* if it has written no data since its last heartbeat, and the peer has replied.
//! A node with many peers postpones the heartbeats of its idle lanes. Every other lane keeps the
//! configured interval, so data is followed by a heartbeat within one interval. After a quiet
//! period, that heartbeat shares the data's packet.

use std::time::Duration;
use tokio::time::Instant;

use super::options::TransportTimeouts;
use super::protocol::Lane;

/// An idle node sends no more heartbeats than this many peers would need at the full rate.
const FULL_RATE_PEERS: usize = 8;

/// A gossip node postpones its heartbeats as if it had at least this many peers. No request waits
/// for a gossip link, and the number of links changes often.
pub(super) const GOSSIP_PEERS: usize = 32;

/// Returns how long a node with `peers` postpones each heartbeat of an idle lane, in milliseconds.
///
/// The result changes only with every eighth peer, because a change needs a new handshake.
pub(super) fn idle_delay_ms(timeouts: &TransportTimeouts, lane: Lane, peers: usize) -> u32 {
    let (interval, _) = timeouts.of_lane(lane);
    let skipped = peers.saturating_sub(1) / FULL_RATE_PEERS;
    u32::try_from(interval.as_millis() * skipped as u128).unwrap_or(u32::MAX)
}

/// The heartbeat schedule of one outgoing connection.
#[derive(Debug)]
pub(super) struct Heartbeats {
    interval: Duration,
    /// How long the peer may be silent.
    pub(super) dead: Duration,
    /// The delay that the peer has accepted in the handshake.
    idle_delay: Duration,
    /// When the next heartbeat is due, unless the lane is idle.
    next: Instant,
    /// The start of the peer's silence, not counting the time by which heartbeats were postponed.
    silent_since: Instant,
    awaits_reply: bool,
    /// Whether the lane has written data since the last heartbeat.
    has_written: bool,
}

impl Heartbeats {
    /// Creates a schedule whose first heartbeat is due at `now`.
    pub(super) fn new(
        timeouts: &TransportTimeouts,
        lane: Lane,
        idle_delay_ms: u32,
        now: Instant,
    ) -> Self {
        let (interval, dead) = timeouts.of_lane(lane);
        Self {
            interval,
            dead,
            idle_delay: Duration::from_millis(idle_delay_ms.into()),
            next: now,
            silent_since: now,
            awaits_reply: false,
            has_written: true,
        }
    }

    /// Returns whether the lane is idle and postpones its next heartbeat.
    pub(super) const fn is_postponing(&self) -> bool {
        !self.awaits_reply && !self.has_written && !self.idle_delay.is_zero()
    }

    /// Returns when the next heartbeat is due.
    pub(super) fn due(&self) -> Instant {
        if self.is_postponing() {
            self.next + self.idle_delay
        } else {
            self.next
        }
    }

    /// Returns how much longer the peer may stay silent.
    pub(super) fn time_left(&self, now: Instant) -> Duration {
        self.dead.saturating_sub(now - self.silent_since)
    }

    /// Returns whether the peer has left a heartbeat without a reply for too long.
    pub(super) fn is_dead(&self, now: Instant) -> bool {
        self.awaits_reply && self.time_left(now).is_zero()
    }

    /// Records that the lane is about to write data.
    pub(super) const fn note_data(&mut self) {
        self.has_written = true;
    }

    /// Records a reply of the peer.
    pub(super) const fn note_reply(&mut self, now: Instant) {
        self.awaits_reply = false;
        self.silent_since = now;
    }

    /// Records that the peer has accepted bytes that were waiting.
    pub(super) const fn note_progress(&mut self, now: Instant) {
        self.silent_since = now;
    }

    /// Returns whether a heartbeat is due. If so, the caller must write it.
    pub(super) fn take_due(&mut self, now: Instant) -> bool {
        if now < self.due() {
            return false;
        }
        if !self.awaits_reply {
            // The peer had nothing to reply to while this heartbeat was postponed.
            let postponed = now - self.next;
            self.silent_since = now.min(self.silent_since + postponed);
        }
        self.next = now + self.interval;
        self.awaits_reply = true;
        self.has_written = false;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a lane with default timeouts for a minute. It writes data at the times `data_ms`, and
    /// its peer replies at once until `paused_ms`. Returns the times of the heartbeats, and the
    /// time at which the peer was found dead.
    fn run(lane: Lane, peers: usize, data_ms: &[u64], paused_ms: u64) -> (Vec<u64>, Option<u64>) {
        let timeouts = TransportTimeouts::default();
        let start = Instant::now();
        let delay_ms = idle_delay_ms(&timeouts, lane, peers);
        let mut heartbeats = Heartbeats::new(&timeouts, lane, delay_ms, start);
        let mut sent_ms = Vec::new();
        for now_ms in (0..60_000).step_by(10) {
            let now = start + Duration::from_millis(now_ms);
            if heartbeats.is_dead(now) {
                return (sent_ms, Some(now_ms));
            }
            if data_ms.contains(&now_ms) {
                heartbeats.note_data();
            }
            if heartbeats.take_due(now) {
                sent_ms.push(now_ms);
                if now_ms < paused_ms {
                    heartbeats.note_reply(now);
                }
            }
        }
        (sent_ms, None)
    }

    #[test]
    fn node_with_up_to_eight_peers_keeps_the_configured_times() {
        for peers in [0, 2, 8] {
            let (sent_ms, dead_ms) = run(Lane::Small, peers, &[100, 600], 1_001);
            assert!(sent_ms.into_iter().eq((0..2_500).step_by(250)));
            assert_eq!(dead_ms, Some(2_500));
        }
    }

    #[test]
    fn idle_node_sends_no_more_heartbeats_to_many_peers_than_to_eight() {
        for lane in Lane::ALL {
            let total = |peers| {
                let (sent_ms, dead_ms) = run(lane, peers, &[], u64::MAX);
                assert_eq!(dead_ms, None);
                peers * (sent_ms.len() - 1)
            };
            for peers in [9, 16, 17, 29, 99, 500] {
                assert!(total(peers) <= total(8) * 101 / 100, "{peers} peers");
            }
        }
    }

    #[test]
    fn data_is_followed_by_one_heartbeat_within_an_interval() {
        let (sent_ms, _) = run(Lane::Small, 99, &[1_000, 1_100, 1_200, 2_000], u64::MAX);
        assert_eq!(sent_ms[..4], [0, 1_000, 1_250, 2_000]);
        assert!(sent_ms[4] > 5_000);
    }

    #[test]
    fn paused_peer_among_many_is_dead_within_the_timeout_after_data() {
        for data_ms in [10, 240, 1_000, 3_000] {
            let (_, dead_ms) = run(Lane::Small, 99, &[data_ms], 1);
            let after_ms = dead_ms.expect("a verdict") - data_ms;
            assert!((1_250..=1_500).contains(&after_ms), "{after_ms} ms");
        }
    }

    #[test]
    fn paused_peer_among_many_is_found_dead_without_data() {
        let (_, dead_ms) = run(Lane::Small, 99, &[], 1);
        assert!((3_000..5_000).contains(&dead_ms.expect("a verdict")));
    }
}
