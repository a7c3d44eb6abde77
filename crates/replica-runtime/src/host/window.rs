//! Limits the requests in flight to the number that the cluster completes in good time.
//!
//! A request that has started takes the time of replicas, disks and links even if it times out. A
//! node that started every request would therefore complete none under overload.
//!
//! The window is the number of requests that completed during the last *target latency*, plus some
//! headroom. By Little's law, it grows while requests are faster than the target, and shrinks while
//! they are slower, wherever the bottleneck is.

mod collapse;
mod jump;

use replica::api::RequestId;
use std::collections::VecDeque;

use self::collapse::Collapse;
use self::jump::Jump;

/// The headroom while requests meet the target latency. An idle node starts this many at once.
pub(super) const MAX_HEADROOM: usize = 256;

/// The headroom while requests miss the target latency.
const MIN_HEADROOM: usize = 8;

/// A request counts once more for each multiple of this size.
const REQUEST_BYTES: usize = 128 << 10;

/// The usual target latency is the request timeout divided by this number, so that a burst is
/// rarely held back. A node is overloaded if requests wait longer than that to start.
const TIMEOUT_PARTS: u64 = 8;

/// The target latency of an overloaded node. Retransmissions and anti-entropy repeat the writes
/// that stay in flight for long, which takes capacity from the others.
const OVERLOADED_TARGET_MS: u64 = 50;

/// A request measures the idle latency if there are fewer pending and recent requests than this,
/// and the rate is below [`BUSY_PER_SECOND`].
const FEW_REQUESTS: usize = 16;

/// A node that completes this many weighted requests per second does not measure the idle latency.
/// Under overload it can have few requests for a moment, while the queues are still long.
const BUSY_PER_SECOND: f64 = 300.0;

/// The weight of one sample in the average latency is one part in this many.
const LATENCY_SAMPLES: f64 = 64.0;

/// The congestion window of a node's requests. All times are on the clock of `Now::elapsed_ms`.
pub(super) struct Window {
    timeout_ms: u64,
    now_ms: u64,
    /// The recent requests, in the order of their IDs.
    started: VecDeque<Started>,
    /// The total weight of `started`.
    in_flight: usize,
    /// The weight of the successful requests, which decays with the target latency.
    completed: f64,
    headroom: usize,
    average_latency_ms: f64,
    /// The latency without queueing, from a probe or a collapse.
    idle_latency_ms: u64,
    collapse: Collapse,
    jump: Jump,
    overloaded_until_ms: u64,
    /// The request that measures `idle_latency_ms`, and its start.
    probe: Option<(RequestId, u64)>,
}

struct Started {
    id: RequestId,
    at_ms: u64,
    /// Zero once the request has ended.
    weight: usize,
}

impl Window {
    pub(super) const fn new(timeout_ms: u64) -> Self {
        Self {
            timeout_ms,
            now_ms: 0,
            started: VecDeque::new(),
            in_flight: 0,
            completed: 0.0,
            headroom: MAX_HEADROOM,
            average_latency_ms: 0.0,
            idle_latency_ms: 0,
            collapse: Collapse::new(timeout_ms),
            jump: Jump::new(timeout_ms),
            overloaded_until_ms: 0,
            probe: None,
        }
    }

    /// Returns whether a further request may start.
    pub(super) const fn is_open(&self) -> bool {
        self.in_flight < self.headroom + self.completed as usize
    }

    /// Returns whether a request has recently waited long to start.
    pub(super) const fn is_overloaded(&self) -> bool {
        self.now_ms < self.overloaded_until_ms
    }

    /// Returns how much time a request needs to be worth starting. The margin covers a call that
    /// reads and then writes, and a queue that doubles meanwhile.
    pub(super) fn needed_ms(&self) -> u64 {
        let latency_ms = self.average_latency_ms as u64;
        let queued_ms = latency_ms.saturating_sub(self.unqueued_ms());
        2 * (latency_ms + queued_ms)
    }

    /// Returns about how many requests can start within a quarter of the timeout.
    pub(super) fn backlog_limit(&self) -> usize {
        let per_ms = self.completed / self.target_ms() as f64;
        MAX_HEADROOM.max((per_ms * (self.timeout_ms / 4) as f64) as usize)
    }

    /// Sets the time for the other methods.
    pub(super) fn advance(&mut self, now_ms: u64) {
        let target_ms = self.target_ms();
        if now_ms > self.now_ms {
            self.completed *= (-((now_ms - self.now_ms) as f64) / target_ms as f64).exp();
            let latency_ms = self.is_overloaded().then_some(self.average_latency_ms);
            self.collapse.advance(now_ms - self.now_ms, latency_ms);
            self.now_ms = now_ms;
            self.jump.advance(now_ms, self.is_overloaded());
        }

        // A request may wait for one silent replica, and must not hold up the others for long.
        while let Some(oldest) = self.started.front()
            && (oldest.weight == 0
                || self.now_ms - oldest.at_ms > (2 * target_ms).max(self.timeout_ms / 4))
        {
            self.release(0);
            self.started.pop_front();
        }
        // Waits are noted only while the window is open, so an overload can seem to have ended.
        let was_overloaded = self.now_ms < self.overloaded_until_ms + self.timeout_ms / 4;
        if self.started.is_empty() && self.completed < 1.0 && !was_overloaded {
            self.headroom = MAX_HEADROOM;
        }
    }

    /// Records how long a request has waited to start.
    pub(super) const fn note_wait(&mut self, waited_ms: u64) {
        if waited_ms > self.timeout_ms / TIMEOUT_PARTS {
            self.overloaded_until_ms = self.now_ms + self.timeout_ms / 4;
        }
    }

    /// Records the start of a request, while `pending` others have not ended.
    pub(super) fn start(&mut self, id: RequestId, bytes: usize, pending: usize) {
        let at_ms = self.now_ms;
        let weight = 1 + bytes / REQUEST_BYTES;
        self.in_flight += weight;
        self.started.push_back(Started { id, at_ms, weight });
        let has_few = pending.max(self.completed as usize) < FEW_REQUESTS;
        let per_second = self.collapse.per_second();
        if has_few && per_second < BUSY_PER_SECOND {
            self.probe.get_or_insert((id, at_ms));
        } else {
            // Without recent successes, the expected time is infinite, and no request is late.
            let per_ms = per_second / 1_000.0;
            let expected_ms = self.average_latency_ms.max(self.in_flight as f64 / per_ms);
            self.jump.start(id, expected_ms, per_ms);
        }
    }

    /// Records the end of a request.
    pub(super) fn end(&mut self, id: RequestId, is_success: bool) {
        let index = self.started.binary_search_by_key(&id, |started| started.id);
        if let Ok(index) = index {
            if is_success {
                self.completed += self.started[index].weight as f64;
                self.collapse.add_success(self.started[index].weight);
            }
            self.release(index);
        }
        if self.collapse.take() {
            // Other nodes may only have taken this node's share of a queue. The limit keeps the
            // nodes from raising each other's targets beyond the usual target.
            let limit_ms = self.timeout_ms / TIMEOUT_PARTS / 2;
            let latency_ms = limit_ms.min(self.average_latency_ms as u64);
            self.idle_latency_ms = self.idle_latency_ms.max(latency_ms);
        }

        if self.jump.end(id, is_success, self.in_flight) {
            self.average_latency_ms = self.average_latency_ms.max(self.jump.latency_ms() as f64);
        }

        if let Some((_, at_ms)) = self.probe.take_if(|(probe, _)| *probe == id)
            && is_success
        {
            // A probe that needed no other replica must not erase the estimate.
            self.idle_latency_ms = (self.now_ms - at_ms).max(self.idle_latency_ms * 7 / 8);
            self.average_latency_ms = self.average_latency_ms.max(self.idle_latency_ms as f64);
        }
    }

    /// Returns the estimate of the latency without queueing.
    fn unqueued_ms(&self) -> u64 {
        self.idle_latency_ms.max(self.jump.latency_ms())
    }

    /// Distant replicas and slow disks raise the target, because fewer requests would be no faster.
    fn target_ms(&self) -> u64 {
        let mut least_ms = self.timeout_ms.div_ceil(TIMEOUT_PARTS);
        if self.is_overloaded() {
            least_ms = least_ms.min(OVERLOADED_TARGET_MS);
        }
        (2 * self.unqueued_ms()).clamp(least_ms, self.timeout_ms.div_ceil(2))
    }

    fn release(&mut self, index: usize) {
        let request = &mut self.started[index];
        let weight = std::mem::take(&mut request.weight);
        if weight == 0 {
            return;
        }
        self.in_flight -= weight;

        let latency_ms = self.now_ms - request.at_ms;
        self.average_latency_ms += (latency_ms as f64 - self.average_latency_ms) / LATENCY_SAMPLES;
        self.jump.note_average(self.average_latency_ms as u64);
        // A probe may have waited behind the requests of other nodes.
        if self.is_overloaded() {
            self.idle_latency_ms = self.idle_latency_ms.min(self.average_latency_ms as u64);
        }
        self.headroom = if latency_ms > self.target_ms() {
            self.headroom.saturating_sub(weight).max(MIN_HEADROOM)
        } else {
            (self.headroom + weight).min(MAX_HEADROOM)
        };
    }
}

#[cfg(test)]
mod tests;
