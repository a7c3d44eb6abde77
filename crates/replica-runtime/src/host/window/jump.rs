//! Detects a sudden rise in the latency of a busy node, as after a failover to a distant replica.
//!
//! A queue delays a request by the time of the requests ahead of it. A request that takes much
//! longer has met a distant replica or a stall. After a stall the latency falls again, unless an
//! overload keeps it high.

use replica::api::RequestId;

/// In a jump, the latency rises by more than this factor, and the rate of starts does not.
const FACTOR: f64 = 2.0;

/// Any request may take this long, because of scheduling and batching.
const NOISE_MS: f64 = 10.0;

/// A jump is forgotten unless the node is calm again within this many request timeouts.
const TRIAL_TIMEOUTS: u64 = 3;

/// Watches one request at a time while the node is *calm*: without overload for a whole timeout.
pub(super) struct Jump {
    timeout_ms: u64,
    now_ms: u64,
    calm_from_ms: u64,
    watched: Option<Watched>,
    /// Whether the previous watched request was late.
    was_late: bool,
    latency_ms: u64,
    /// The value to which `latency_ms` returns if the last jump is forgotten.
    confirmed_ms: u64,
    /// The time of the jump, until a calm timeout confirms it.
    unconfirmed_since_ms: Option<u64>,
}

struct Watched {
    id: RequestId,
    at_ms: u64,
    expected_ms: f64,
    per_ms: f64,
}

impl Jump {
    pub(super) const fn new(timeout_ms: u64) -> Self {
        Self {
            timeout_ms,
            now_ms: 0,
            calm_from_ms: 0,
            watched: None,
            was_late: false,
            latency_ms: 0,
            confirmed_ms: 0,
            unconfirmed_since_ms: None,
        }
    }

    /// Returns the latency of the last remembered jump, or the lowest average since then if that is
    /// less. Returns zero without such a jump.
    pub(super) const fn latency_ms(&self) -> u64 {
        self.latency_ms
    }

    pub(super) fn advance(&mut self, now_ms: u64, is_overloaded: bool) {
        self.now_ms = now_ms;
        if is_overloaded {
            self.calm_from_ms = now_ms.saturating_add(self.timeout_ms);
        }
        let Some(since_ms) = self.unconfirmed_since_ms else {
            return;
        };
        let timeouts = (now_ms - since_ms) / self.timeout_ms;
        if timeouts >= 1 && now_ms >= self.calm_from_ms {
            self.unconfirmed_since_ms = None;
            self.confirmed_ms = self.latency_ms;
        } else if timeouts >= TRIAL_TIMEOUTS {
            self.forget_unconfirmed();
        }
    }

    /// Records the start of a request that should take about `expected_ms`, while the node
    /// completes a weight of `per_ms` in each millisecond.
    pub(super) fn start(&mut self, id: RequestId, expected_ms: f64, per_ms: f64) {
        if self.now_ms >= self.calm_from_ms {
            self.watched.get_or_insert(Watched {
                id,
                at_ms: self.now_ms,
                expected_ms,
                per_ms,
            });
        }
    }

    /// Records the end of a request, and returns whether it shows a jump.
    pub(super) fn end(&mut self, id: RequestId, is_success: bool, in_flight: usize) -> bool {
        let Some(watched) = self.watched.take_if(|watched| watched.id == id) else {
            return false;
        };
        let latency_ms = self.now_ms - watched.at_ms;
        let is_late = latency_ms as f64 > FACTOR * watched.expected_ms.max(NOISE_MS);
        // After a loss of capacity the queue keeps growing, so one request after another is late.
        let was_late = std::mem::replace(&mut self.was_late, is_late);
        // A burst can delay an earlier request, because they share the CPU and other nodes' queues.
        let is_burst = in_flight as f64 > FACTOR * watched.per_ms * latency_ms as f64;
        // The target is twice the estimate, so a higher estimate could make requests time out.
        let is_too_long = latency_ms > self.timeout_ms / 4;

        let is_jump = is_success && is_late && !(was_late || is_burst || is_too_long);
        if is_jump {
            self.latency_ms = latency_ms;
            self.unconfirmed_since_ms = Some(self.now_ms);
        }
        is_jump
    }

    /// Corrects the estimate by the node's average latency.
    pub(super) fn note_average(&mut self, average_ms: u64) {
        // A latency that keeps rising shows a queue, as at the start of an overload.
        if average_ms as f64 > FACTOR * self.latency_ms as f64 {
            self.forget_unconfirmed();
        }
        self.latency_ms = self.latency_ms.min(average_ms);
        self.confirmed_ms = self.confirmed_ms.min(average_ms);
    }

    const fn forget_unconfirmed(&mut self) {
        self.unconfirmed_since_ms = None;
        self.latency_ms = self.confirmed_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Watches a request that should take 20 ms, on a node that completes one per millisecond.
    fn watch(jump: &mut Jump, latency_ms: u64, is_success: bool, in_flight: usize) -> bool {
        let id = RequestId(jump.now_ms);
        jump.start(id, 20.0, 1.0);
        jump.advance(jump.now_ms + latency_ms, false);
        jump.end(id, is_success, in_flight)
    }

    #[test]
    fn only_a_suddenly_late_success_at_the_usual_load_is_a_jump() {
        for (case, previous_ms, latency_ms, is_success, in_flight) in [
            ("jump", 20, 300, true, 300),
            ("jitter", 20, 35, true, 35),
            ("failure", 20, 300, false, 300),
            ("burst", 20, 300, true, 900),
            ("growing queue", 60, 300, true, 300),
            ("long stall", 20, 900, true, 300),
        ] {
            let mut jump = Jump::new(2_000);
            watch(&mut jump, previous_ms, true, 20);
            let is_jump = watch(&mut jump, latency_ms, is_success, in_flight);
            assert_eq!(is_jump, case == "jump", "{case}");
        }
    }

    #[test]
    fn overload_forgets_only_the_unconfirmed_jump() {
        let mut jump = Jump::new(2_000);
        watch(&mut jump, 150, true, 150);
        jump.advance(5_000, false);
        jump.note_average(120);
        watch(&mut jump, 20, true, 20);
        assert!(watch(&mut jump, 400, true, 400));

        jump.advance(20_000, true);
        assert_eq!(jump.latency_ms(), 120);
    }
}
