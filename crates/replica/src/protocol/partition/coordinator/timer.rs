//! The deadline of a request, and when its messages are retransmitted.

use crate::{Config, Now};

/// The weight of one sample in the moving average is one part in this many.
const WEIGHT: u64 = 8;

/// A message is retransmitted after this many times the average response time.
const FACTOR: u64 = 4;

/// The deadline and the retransmission timer of one request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timer {
    started_ms: u64,
    deadline_ms: u64,
    resend_ms: u64,
    resend_after_ms: u64,
}

impl Timer {
    pub(super) fn new(
        now: Now,
        config: &Config,
        response_time: ResponseTime,
        timeout_ms: Option<u64>,
    ) -> Self {
        let (now_ms, limit_ms) = (now.elapsed_ms, config.request_timeout_ms);
        let resend_after_ms = response_time.resend_after_ms(config);
        Self {
            started_ms: now_ms,
            deadline_ms: now_ms.saturating_add(timeout_ms.map_or(limit_ms, |ms| ms.min(limit_ms))),
            resend_ms: now_ms.saturating_add(resend_after_ms),
            resend_after_ms,
        }
    }

    pub(super) const fn elapsed_ms(&self, now: Now) -> u64 {
        now.elapsed_ms.saturating_sub(self.started_ms)
    }

    pub(super) const fn started_ms(&self) -> u64 {
        self.started_ms
    }

    pub(super) const fn deadline_ms(&self) -> u64 {
        self.deadline_ms
    }

    pub(super) const fn has_expired(&self, now: Now) -> bool {
        now.elapsed_ms >= self.deadline_ms
    }

    /// Returns the time of the next retransmission or of the deadline, whichever is first.
    pub(super) fn next_ms(&self) -> u64 {
        self.deadline_ms.min(self.resend_ms)
    }

    /// Lowers `due_ms` to the next time at which this timer fires.
    pub(super) fn schedule(&self, due_ms: &mut Option<u64>) {
        let next_ms = self.next_ms();
        *due_ms = Some(due_ms.map_or(next_ms, |due_ms| due_ms.min(next_ms)));
    }

    /// Returns whether a retransmission is due. If so, doubles the interval until the next one.
    pub(super) const fn take_resend(&mut self, now: Now) -> bool {
        let is_due = now.elapsed_ms >= self.resend_ms;
        if is_due {
            self.resend_after_ms = self.resend_after_ms.saturating_mul(2);
            self.resend_ms = now.elapsed_ms.saturating_add(self.resend_after_ms);
        }
        is_due
    }
}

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
    use crate::NodeId;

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
