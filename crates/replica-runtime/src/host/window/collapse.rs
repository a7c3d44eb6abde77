//! Detects that the window itself limits the rate of an overloaded node.
//!
//! A smaller window shortens a queue, and keeps the rate. If the rate falls and the latency stays,
//! the target is below the idle latency, as after a failover to a distant replica.

/// The rate is an average over the request timeout divided by this number.
const AVERAGE_PARTS: f64 = 8.0;

/// The peak rate decays over this many request timeouts, because the kind of requests can change.
const PEAK_TIMEOUTS: f64 = 16.0;

/// A steady latency varies by at most this share. A lack of CPU time can also halve a node's rate,
/// but makes its latency vary by more.
const STEADY_SHARE: f64 = 1.0 / 3.0;

/// Watches for a *collapse*: a whole timeout of overload, with a steady latency and less than half
/// of the peak rate.
pub(super) struct Collapse {
    timeout_ms: u64,
    /// The weight of the successful requests, which decays and so is proportional to their rate.
    rate: f64,
    peak_rate: f64,
    /// For how long the conditions have held, and the latency at the start of that time.
    lasted_ms: u64,
    first_latency_ms: f64,
}

impl Collapse {
    pub(super) const fn new(timeout_ms: u64) -> Self {
        Self {
            timeout_ms,
            rate: 0.0,
            peak_rate: 0.0,
            lasted_ms: 0,
            first_latency_ms: 0.0,
        }
    }

    /// Returns the recent rate of successful requests, each counted by its weight.
    pub(super) fn per_second(&self) -> f64 {
        self.rate * AVERAGE_PARTS * 1_000.0 / self.timeout_ms as f64
    }

    pub(super) const fn add_success(&mut self, weight: usize) {
        self.rate += weight as f64;
    }

    /// Lets time pass. `latency_ms` is the node's average latency, or `None` without overload.
    pub(super) fn advance(&mut self, elapsed_ms: u64, latency_ms: Option<f64>) {
        let first_ms = self.first_latency_ms;
        let is_steady =
            latency_ms.is_some_and(|ms| (ms - first_ms).abs() <= STEADY_SHARE * first_ms);
        // Replies in bursts inflate the peak, so the rate must be low even just after a burst.
        if is_steady && 2.0 * self.rate < self.peak_rate {
            // A stall of the event loop says nothing about the latency, so it counts for at most
            // an eighth of the timeout.
            self.lasted_ms += elapsed_ms.min(self.timeout_ms.div_ceil(8));
        } else {
            self.lasted_ms = 0;
            self.first_latency_ms = latency_ms.unwrap_or(0.0);
        }

        let timeouts = elapsed_ms as f64 / self.timeout_ms as f64;
        self.peak_rate = self.peak_rate.max(self.rate) * (-timeouts / PEAK_TIMEOUTS).exp();
        self.rate *= (-timeouts * AVERAGE_PARTS).exp();
    }

    /// Returns whether the rate has collapsed. If so, forgets the peak, so that a lasting loss of
    /// capacity is reported only once.
    pub(super) const fn take(&mut self) -> bool {
        let has_collapsed = self.lasted_ms >= self.timeout_ms;
        if has_collapsed {
            self.peak_rate = self.rate;
            self.lasted_ms = 0;
        }
        has_collapsed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collapse_needs_overload_a_low_rate_and_a_steady_latency() {
        let steady = [Some(100.0), Some(120.0)];
        for (per_ms, latencies_ms, is_collapse) in [
            (3, steady, true),
            (7, steady, false),
            (3, [Some(100.0), Some(200.0)], false),
            (3, [Some(100.0), None], false),
        ] {
            let mut collapse = Collapse::new(1_000);
            let has_collapsed = (0..5_000).any(|now_ms| {
                collapse.advance(1, latencies_ms[now_ms / 300 % 2]);
                collapse.add_success(if now_ms < 1_000 { 10 } else { per_ms });
                collapse.take()
            });
            assert_eq!(has_collapsed, is_collapse, "{per_ms}, {latencies_ms:?}");
        }
    }
}
