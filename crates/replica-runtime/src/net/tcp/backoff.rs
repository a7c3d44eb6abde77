//! How long to wait before a peer is dialled again.

use std::time::Duration;

/// Exponential backoff with a maximum. The upper half of each delay is random, so that peers that
/// disconnected together do not all reconnect together.
#[derive(Debug)]
pub(super) struct Backoff {
    min: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    pub(super) fn new(min: Duration, max: Duration) -> Self {
        let max = max.max(min);
        Self {
            min,
            max,
            next: min,
        }
    }

    /// Returns the next delay, which is at least `min`.
    pub(super) fn wait(&mut self) -> Duration {
        let longest = self.next;
        self.next = longest.saturating_mul(2).min(self.max);
        let half = (longest / 2).max(self.min);
        // If randomness is unavailable, the delays have no jitter.
        let jitter = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
        half + longest.saturating_sub(half).mul_f64(jitter)
    }

    /// Resets the delay after a successful connection.
    pub(super) const fn reset(&mut self) {
        self.next = self.min;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_the_most_and_start_over() {
        let min = Duration::from_millis(10);
        let max = Duration::from_millis(100);
        let mut backoff = Backoff::new(min, max);
        let waits: Vec<Duration> = (0..50).map(|_| backoff.wait()).collect();
        assert_eq!(waits[0], min);
        assert!(waits.iter().all(|wait| (min..=max).contains(wait)));
        assert!(waits[10..].iter().all(|wait| *wait >= max / 2));
        let distinct: std::collections::BTreeSet<_> = waits[10..].iter().collect();
        assert!(distinct.len() > 1, "{waits:?}");
        backoff.reset();
        assert_eq!(backoff.wait(), min);
    }

    #[test]
    fn a_most_below_the_least_is_the_least() {
        let mut backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(1));
        assert_eq!(backoff.wait(), Duration::from_secs(2));
        assert_eq!(backoff.wait(), Duration::from_secs(2));
    }
}
