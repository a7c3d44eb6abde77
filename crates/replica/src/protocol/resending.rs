//! Detecting that requests wait in a queue, on a link or at a peer.
//!
//! Retransmissions lengthen such a queue. If it grows beyond the request timeout, every request
//! fails although the cluster is working at full speed.

use crate::api::{Config, RequestError};

/// The rate of the slowest link on which a large value is not retransmitted early: 2 Mbit/s.
const SLOW_BYTES_PER_MS: usize = 250;

/// The approximate size of a request's message without its value.
const HEADER_BYTES: usize = 128;

/// A request is slow if it has been queued for more than this part of the request timeout. A node
/// must react early, because under five times its capacity the newest request waits five times as
/// long as the one that has just completed.
const SLOW_DIVISOR: u64 = 25;

/// Returns how long `bytes` bytes take on a slow link.
pub(crate) const fn transit_ms(bytes: usize) -> u64 {
    (bytes / SLOW_BYTES_PER_MS) as u64
}

/// The start of a request, and its retransmission timer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Resending {
    pub(crate) started_ms: u64,
    timeout_ms: u64,
    /// The number of requests that were pending at the start.
    ahead: usize,
    pub(crate) due_ms: u64,
    /// The part of the timeout that doubles, and the part for the request's size.
    interval_ms: u64,
    transit_ms: u64,
}

impl Resending {
    pub(crate) const fn new(now_ms: u64, timeout_ms: u64, interval_ms: u64) -> Self {
        Self {
            started_ms: now_ms,
            timeout_ms,
            ahead: 0,
            due_ms: now_ms.saturating_add(interval_ms),
            interval_ms,
            transit_ms: 0,
        }
    }

    /// Records that the request writes `bytes` bytes, and starts behind `ahead` others.
    pub(crate) fn with_load(mut self, bytes: usize, ahead: usize) -> Self {
        // The cap leaves time for two retransmissions on a network that loses messages.
        self.transit_ms = transit_ms(bytes).min(self.timeout_ms / 3);
        self.due_ms = self.due_ms.saturating_add(self.transit_ms);
        self.ahead = ahead;
        self
    }

    /// Returns whether a retransmission is due. If so, doubles the interval until the next one.
    pub(crate) fn take_due(&mut self, backlog: &Backlog, now_ms: u64) -> bool {
        if now_ms < self.due_ms {
            return false;
        }

        // While only older requests complete, this one is probably queued behind them.
        let queued_until_ms = backlog
            .completed_ms
            .saturating_add(backlog.pause_ms.min(self.timeout_ms / 4));
        if backlog.started_ms <= self.started_ms && now_ms < queued_until_ms {
            self.due_ms = queued_until_ms;
            return false;
        }

        self.interval_ms = self.interval_ms.saturating_mul(2);
        self.due_ms = now_ms
            .saturating_add(self.interval_ms)
            .saturating_add(self.transit_ms);
        true
    }

    /// Postpones the retransmission of a read, because its reply may be arriving. It is never
    /// postponed beyond half of the request timeout.
    pub(crate) fn await_reply(&mut self, config: &Config, now_ms: u64) {
        let latest_ms = self.started_ms + self.timeout_ms / 2;
        self.due_ms = self.due_ms.max(latest_ms.min(now_ms + config.resend_ms));
    }
}

/// What the latest completed request shows about the queue.
///
/// The partitions of a node share its links, and one partition's requests are too few to measure
/// them. A node therefore lends its backlog to the partition that handles an input.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Backlog {
    /// When that request started and completed.
    started_ms: u64,
    completed_ms: u64,
    /// How long the next completion may take before the queue counts as empty.
    pause_ms: u64,
    /// The shortest time of a request since the latest one that started alone.
    unqueued_ms: Option<u64>,
    /// Since when all requests have been slow.
    slow_since_ms: Option<u64>,
    /// The number of requests that can complete in time, once the queue has persisted.
    limit: Option<usize>,
    /// The requests of all partitions, if the backlog is a node's.
    shared_pending: Option<usize>,
}

impl Backlog {
    /// Returns the backlog to lend to a partition of a node that has `pending` requests.
    pub(crate) const fn shared(mut self, pending: usize) -> Self {
        self.shared_pending = Some(pending);
        self
    }

    /// Returns the length of the queue, of which the caller has `own` requests.
    pub(crate) fn pending(&self, own: usize) -> usize {
        self.shared_pending.unwrap_or(own)
    }

    /// Records that a request has had the replies that it needs.
    pub(crate) fn record(&mut self, config: &Config, request: &Resending, now_ms: u64) {
        let timeout_ms = config.request_timeout_ms;
        let slow_ms = timeout_ms / SLOW_DIVISOR;
        let elapsed_ms = now_ms.saturating_sub(request.started_ms);
        let earlier_ms = self.unqueued_ms.filter(|_| request.ahead > 0);
        let unqueued_ms = earlier_ms.map_or(elapsed_ms, |ms| ms.min(elapsed_ms));
        self.unqueued_ms = Some(unqueued_ms);

        let is_queued = elapsed_ms - unqueued_ms > slow_ms;
        if !is_queued || now_ms > self.completed_ms + timeout_ms {
            self.slow_since_ms = None;
        }
        self.started_ms = request.started_ms;
        self.completed_ms = now_ms;
        self.pause_ms = 2 * elapsed_ms;
        self.limit = None;
        if !is_queued {
            return;
        }

        // After a stall, many slow requests complete at once. Only a lasting delay is overload.
        let slow_since_ms = *self.slow_since_ms.get_or_insert(now_ms);
        if now_ms >= slow_since_ms + slow_ms {
            // At the rate at which the queue has moved, this many take two thirds of the timeout.
            let requests =
                (request.ahead as u64 + 1).saturating_mul(timeout_ms * 2 / 3) / elapsed_ms;
            self.limit = usize::try_from(requests.max(1)).ok();
        }
    }

    /// Returns whether the queue takes a good part of the request timeout.
    pub(crate) fn is_long(&self, config: &Config, own: usize, now_ms: u64) -> bool {
        self.recent_limit(config, now_ms)
            .is_some_and(|limit| self.pending(own) > limit / 4)
    }

    /// Rejects a further request of `bytes` bytes if it would not complete in time.
    pub(crate) fn admit(
        &self,
        config: &Config,
        own: usize,
        bytes: usize,
        now_ms: u64,
    ) -> Result<(), RequestError> {
        let Some(limit) = self.recent_limit(config, now_ms) else {
            return Ok(());
        };

        // A disk that has become slow also delays requests, but serves many at once. So a node
        // always accepts what a slow link carries in half the timeout.
        let half_ms = usize::try_from(config.request_timeout_ms / 2).unwrap_or(usize::MAX);
        let carried = half_ms.saturating_mul(SLOW_BYTES_PER_MS);
        let limit = limit.max(carried / bytes.saturating_add(HEADER_BYTES));
        let pending = self.pending(own);
        if pending >= limit {
            return Err(RequestError::Overloaded { pending, limit });
        }
        Ok(())
    }

    fn recent_limit(&self, config: &Config, now_ms: u64) -> Option<usize> {
        let is_recent = now_ms <= self.completed_ms + config.request_timeout_ms;
        self.limit.filter(|_| is_recent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;

    const CONFIG: Config = Config::new(NodeId(1), 3);

    fn request(started_ms: u64, ahead: usize) -> Resending {
        Resending::new(started_ms, 5_000, 200).with_load(0, ahead)
    }

    #[test]
    fn stall_sets_no_limit_and_a_lasting_queue_does_until_a_request_is_quick() {
        let admits = |backlog: Backlog, pending, now_ms| {
            backlog.admit(&CONFIG, pending, 10_000, now_ms).is_ok()
        };
        let mut backlog = Backlog::default();
        backlog.record(&CONFIG, &request(0, 0), 1);
        for ahead in 1..100 {
            backlog.record(&CONFIG, &request(0, ahead), 4_000);
        }
        assert!(admits(backlog, 1_000, 4_000));

        // The queue moves by 30 requests per second.
        backlog.record(&CONFIG, &request(1_000, 119), 5_000);
        assert!(admits(backlog, 90, 5_000) && !admits(backlog, 110, 5_000));
        assert!(backlog.admit(&CONFIG, 3_000, 64, 5_000).is_ok());
        assert!(admits(backlog, 1_000, 11_000));

        backlog.record(&CONFIG, &request(5_000, 10), 5_100);
        assert!(admits(backlog, 1_000, 5_100));
    }

    #[test]
    fn distant_peers_set_no_limit() {
        let mut backlog = Backlog::default();
        for started_ms in (0..5_000).step_by(100) {
            backlog.record(&CONFIG, &request(started_ms, 2), started_ms + 300);
        }
        assert!(backlog.admit(&CONFIG, 1_000, 1 << 20, 5_200).is_ok());
    }

    #[test]
    fn large_write_is_retransmitted_within_its_own_short_timeout() {
        let mut write = Resending::new(0, 1_000, 200).with_load(1 << 20, 0);
        assert!(!write.take_due(&Backlog::default(), 200));
        assert!(write.take_due(&Backlog::default(), 600));
    }

    #[test]
    fn request_is_retransmitted_once_it_is_overtaken_or_the_queue_stops() {
        for (other_started_ms, is_due) in [(50, false), (150, true)] {
            let mut backlog = Backlog::default();
            let mut waiting = request(100, 1);
            backlog.record(&CONFIG, &request(other_started_ms, 0), 290);
            assert_eq!(waiting.take_due(&backlog, 300), is_due);
            assert!(waiting.take_due(&backlog, 1_000));
        }
    }
}
