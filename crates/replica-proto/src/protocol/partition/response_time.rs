//! The estimate of how long replicas take to reply.

use crate::api::Config;

/// The weight of one sample in the moving average is one part in this many.
const WEIGHT: u64 = 8;

/// A message is retransmitted after this many times the average response time.
const FACTOR: u64 = 4;

/// A moving average of the time that replicas take to reply.
///
/// A busy node or network replies late. Retransmitting after a fixed time would then double the
/// load and delay the replies further. As in TCP, the retransmission timeout follows this average.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ResponseTime {
    /// The average in milliseconds, multiplied by [`WEIGHT`].
    scaled: u64,
}

impl ResponseTime {
    pub(super) const fn average_ms(self) -> u64 {
        self.scaled / WEIGHT
    }

    /// Returns the retransmission timeout.
    ///
    /// It is at least the configured one. Otherwise it leaves time for a second reply before the
    /// request times out.
    pub(super) fn resend_after_ms(self, config: &Config) -> u64 {
        let wanted = self.average_ms().saturating_mul(FACTOR);
        wanted
            .min(config.request_timeout_ms / FACTOR)
            .max(config.resend_ms)
    }

    /// Returns how long to wait for another coordinator's round: two round trips.
    pub(super) fn turn_ms(self, config: &Config) -> u64 {
        (2 * (self.average_ms() + 1)).min(config.resend_ms)
    }

    pub(super) const fn record(&mut self, elapsed_ms: u64) {
        self.scaled = (self.scaled - self.scaled / WEIGHT).saturating_add(elapsed_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::NodeId;

    #[test]
    fn retransmission_timeout_follows_the_response_time_within_its_bounds() {
        let config = Config::new(NodeId(1), 3);
        let mut time = ResponseTime::default();
        assert_eq!(time.resend_after_ms(&config), config.resend_ms);
        (0..100).for_each(|_| time.record(10));
        assert_eq!(time.resend_after_ms(&config), config.resend_ms);
        (0..100).for_each(|_| time.record(150));
        let slow = time.resend_after_ms(&config);
        assert!((500..=600).contains(&slow), "{slow}");
        (0..100).for_each(|_| time.record(4_000));
        let most = config.request_timeout_ms / 4;
        assert_eq!(time.resend_after_ms(&config), most);
        (0..100).for_each(|_| time.record(1));
        assert_eq!(time.resend_after_ms(&config), config.resend_ms);
    }
}
