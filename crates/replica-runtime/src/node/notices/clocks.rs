//! The wall clocks of a node's peers, which show whether its own is far ahead.

use replica::NodeId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::system::{lock, now};

/// How long a reading of a peer's clock is used. A reading falls behind while this machine is
/// suspended.
pub(super) const MAX_AGE: Duration = Duration::from_secs(30);

/// The latest readings of the peers' wall clocks. Each is stored as the peer's time at the instant
/// `started`, so a jump of this node's wall clock does not affect it.
pub(crate) struct PeerClocks {
    started: Instant,
    readings: Mutex<BTreeMap<NodeId, (u64, Instant)>>,
    /// The least reading that more than half of the peers do not exceed, or `u64::MAX`.
    median_ms: AtomicU64,
}

impl PeerClocks {
    pub(super) fn new() -> Self {
        Self {
            started: Instant::now(),
            readings: Mutex::default(),
            median_ms: AtomicU64::new(u64::MAX),
        }
    }

    /// Records that the wall clock of `peer` reads `unix_ms` now.
    pub(super) fn record(&self, peer: NodeId, unix_ms: u64) {
        let elapsed_ms = now(self.started).elapsed_ms;
        let reading = (unix_ms.saturating_sub(elapsed_ms), Instant::now());
        lock(&self.readings).insert(peer, reading);
        self.expire(MAX_AGE);
    }

    /// Forgets the readings that have reached `max_age`, and updates the median of the others.
    pub(super) fn expire(&self, max_age: Duration) {
        let mut readings = lock(&self.readings);
        readings.retain(|_, (_, received)| received.elapsed() < max_age);
        let mut sorted = Vec::from_iter(readings.values().map(|(ms, _)| *ms));
        sorted.sort_unstable();
        let median_ms = sorted.get(sorted.len() / 2).unwrap_or(&u64::MAX);
        self.median_ms.store(*median_ms, Relaxed);
    }

    /// Returns the wall clock's time, and a time that most peers' clocks do not exceed.
    pub(crate) fn own_and_peers_ms(&self) -> (u64, u64) {
        let now = now(self.started);
        let peers_ms = self.median_ms.load(Relaxed).saturating_add(now.elapsed_ms);
        (now.unix_ms, peers_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::unix_ms;

    #[test]
    fn clock_is_ahead_only_if_most_peers_are_behind() {
        const DAY_MS: u64 = 86_400_000;
        for peers in 1..=6 {
            for behind in 0..=peers {
                let clocks = PeerClocks::new();
                let is_ahead = || clocks.own_and_peers_ms().1 < unix_ms() - DAY_MS / 2;
                assert!(!is_ahead(), "no peer has been heard");
                for peer in 1..=peers {
                    let lag_ms = if peer <= behind { DAY_MS } else { 0 };
                    clocks.record(NodeId(peer), unix_ms() - lag_ms);
                }
                assert_eq!(is_ahead(), 2 * behind > peers, "{behind} of {peers}");

                clocks.expire(Duration::ZERO);
                assert!(!is_ahead(), "old readings do not count");
            }
        }
    }
}
