//! Decides when a node rejects new calls before they reach its inbox.
//!
//! The protocol refuses a request that has waited too long. That takes CPU time too, so a node that
//! refuses many limits its queue instead. Rejections do not prove that the overload lasts, because
//! clients that retry at once keep a short queue full too. The limit therefore grows until all
//! calls fit, or until the protocol refuses requests again.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use replica::RequestError;

use crate::system::lock;

/// A node is overloaded if a request has waited for the request timeout divided by this number.
const WAIT_DIVISOR: u32 = 16;

/// A queue is *quick* while no request has waited for longer than the request timeout divided by
/// this number. Under overload, the protocol allows the same wait.
const QUICK_DIVISOR: u32 = 8;

/// With fewer waiting requests than this, refusing them one by one takes no noticeable CPU time.
const MANY_REQUESTS: usize = 1 << 10;

/// The initial limit on waiting requests, which is enough to keep a node busy.
const KEPT_REQUESTS: usize = 1 << 8;

/// A node lifts the limit once no more than this many requests have been waiting for half a
/// timeout.
const CALM_REQUESTS: usize = 16;

/// A summary of the requests that wait in a node.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// The number of requests that the event loop has not received yet.
    pub(super) unseen: usize,
    pub(super) backlog: usize,
    /// The number of requests that the protocol's flow control has not started yet.
    pub(super) for_room: usize,
    pub(super) longest: Duration,
    /// Whether every request that the node has seen has its reply.
    pub(super) is_idle: bool,
    /// Whether the protocol has recently rejected a request because it had waited too long.
    pub(super) has_refused: bool,
    /// Whether the backlog has overflowed since it was last empty.
    pub(super) has_overflowed: bool,
}

/// Admits or rejects new calls, in their callers' tasks.
#[derive(Debug, Default)]
pub(super) struct Gate {
    /// Whether more requests wait than the node can start soon.
    is_overloaded: AtomicBool,
    /// Whether `quota` has a value. If it has none, a call need not take the lock.
    has_quota: AtomicBool,
    quota: Mutex<Option<Quota>>,
}

/// The calls that a gate admits until the event loop checks again. On a busy machine, that can take
/// long enough for thousands of calls to arrive.
#[derive(Debug, Clone, Copy)]
struct Quota {
    /// The requests that waited at the latest check, and the calls that were admitted since.
    pending: usize,
    limit: usize,
}

/// The event loop's side of a [`Gate`].
#[derive(Debug)]
pub(super) struct Shedding {
    limit: Option<Limit>,
}

/// A limit on the requests that wait.
#[derive(Debug, Clone, Copy)]
struct Limit {
    requests: usize,
    /// When the limit last grew, or the protocol last reported refusals.
    since: Instant,
    /// The later of `since` and the last time at which the queue was slow.
    quick_since: Instant,
    /// When more than `CALM_REQUESTS` requests last waited. The next field is when the quota was
    /// last exhausted.
    crowded: Instant,
    closed: Instant,
}

impl Gate {
    pub(super) fn is_overloaded(&self) -> bool {
        self.is_overloaded.load(Relaxed)
    }

    /// Counts a new call against the quota, if there is one.
    pub(super) fn admit(&self) -> Result<(), RequestError> {
        if !self.has_quota.load(Relaxed) {
            return Ok(());
        }
        let mut quota = lock(&self.quota);
        let Some(Quota { pending, limit }) = quota.as_mut() else {
            return Ok(());
        };
        if pending >= limit {
            return Err(RequestError::Overloaded {
                pending: *pending,
                limit: *limit,
            });
        }
        *pending += 1;
        Ok(())
    }
}

impl Quota {
    const fn is_spent(self) -> bool {
        self.pending >= self.limit
    }
}

impl Shedding {
    pub(super) const fn new() -> Self {
        Self { limit: None }
    }

    /// Updates the `gate` of a node whose backlog holds `capacity` requests.
    pub(super) fn check(
        &mut self,
        gate: &Gate,
        waiting: &Waiting,
        capacity: usize,
        timeout: Duration,
        now: Instant,
    ) {
        let requests = waiting.backlog + waiting.for_room;
        let is_late = waiting.longest > timeout / WAIT_DIVISOR || requests > capacity / 2;
        let mut quota = lock(&gate.quota);
        if let Some(limit) = &mut self.limit {
            if quota.is_some_and(Quota::is_spent) {
                limit.closed = now;
            }
            if limit.has_eased(waiting, timeout, now) {
                self.limit = None;
            } else {
                limit.advance(waiting, timeout, now);
            }
        }
        if is_late && waiting.has_refused && requests > MANY_REQUESTS {
            self.limit = Some(Limit::new(now));
        }

        let pending = requests + waiting.unseen;
        let limit = if is_late && waiting.has_overflowed {
            Some(KEPT_REQUESTS.min(capacity / 2))
        } else {
            self.limit.map(|limit| limit.requests)
        };
        *quota = limit.map(|limit| Quota { pending, limit });
        gate.has_quota.store(quota.is_some(), Relaxed);
        let is_full = quota.is_some_and(Quota::is_spent);
        gate.is_overloaded.store(is_late || is_full, Relaxed);
    }
}

impl Limit {
    const fn new(now: Instant) -> Self {
        Self {
            requests: KEPT_REQUESTS,
            since: now,
            quick_since: now,
            crowded: now,
            closed: now,
        }
    }

    /// Returns whether the overload has ended. A moment without work does not show that, because
    /// the callers may be waiting for the CPU.
    fn has_eased(&self, waiting: &Waiting, timeout: Duration, now: Instant) -> bool {
        if waiting.is_idle {
            now >= self.closed + timeout / WAIT_DIVISOR
        } else {
            now >= self.closed.max(self.crowded) + timeout / 2
        }
    }

    /// Doubles the limit once the queue has been quick for half a timeout.
    ///
    /// A longer queue costs throughput under overload, but a bounded load may need it. The limit of
    /// a slow queue therefore stays for two timeouts, and then grows enough for all requests that
    /// could start in time.
    fn advance(&mut self, waiting: &Waiting, timeout: Duration, now: Instant) {
        if waiting.backlog + waiting.for_room > CALM_REQUESTS {
            self.crowded = now;
        }
        if waiting.has_refused {
            self.since = now;
        }
        if waiting.has_refused || waiting.longest > timeout / QUICK_DIVISOR {
            self.quick_since = now;
        }
        if now >= self.quick_since + timeout / 2 {
            self.grow(2, now);
        } else if now >= self.since + 2 * timeout {
            self.grow(4, now);
        }
    }

    const fn grow(&mut self, factor: usize, now: Instant) {
        self.requests = self.requests.saturating_mul(factor);
        self.since = now;
        self.quick_since = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Returns how many of `offered` new calls a node admits after each step: the milliseconds
    /// since the start, the requests that wait for room, and whether some have waited in vain. The
    /// node starts two requests per millisecond.
    fn admitted<const N: usize>(offered: usize, steps: [(u64, usize, bool); N]) -> [usize; N] {
        let start = Instant::now();
        let gate = Gate::default();
        let mut shedding = Shedding::new();
        steps.map(|(ms, for_room, has_refused)| {
            let waiting = Waiting {
                for_room,
                longest: Duration::from_millis(for_room as u64 / 2),
                is_idle: for_room == 0,
                has_refused,
                ..Waiting::default()
            };
            let now = start + Duration::from_millis(ms);
            shedding.check(&gate, &waiting, 1 << 16, TIMEOUT, now);
            (0..offered).filter(|_| gate.admit().is_ok()).count()
        })
    }

    #[test]
    fn neither_a_burst_nor_a_few_refusals_reject_other_calls() {
        assert_eq!(admitted(5, [(0, 3_000, false), (9, 900, true)]), [5; 2]);
    }

    #[test]
    fn queue_stays_short_until_it_stops_refilling() {
        let steps = [
            (0, 3_000, true),
            (500, 100, true),
            (1_000, 400, false),
            (1_100, 10, false),
            (3_000, 10, true),
            (4_000, 900, false),
        ];
        assert_eq!(admitted(1, steps), [0, 1, 0, 1, 1, 1]);
    }

    #[test]
    fn flood_between_two_checks_fills_only_the_short_queue() {
        let steps = [(0, 3_000, true), (500, 100, true), (600, 0, true)];
        assert_eq!(admitted(10_000, steps), [0, 156, 256]);
    }

    #[test]
    fn lasting_overload_enlarges_a_quick_queue_sooner_than_a_slow_one() {
        let steps = [
            (0, 3_000, true),
            (2_500, 256, false),
            (5_000, 512, false),
            (7_500, 1_024, false),
            (10_000, 2_000, false),
            (17_000, 2_000, false),
        ];
        assert_eq!(admitted(10_000, steps), [0, 256, 512, 1_024, 48, 48]);
    }

    #[test]
    fn clients_that_keep_the_queue_full_are_served_again_once_none_waits_in_vain() {
        for clients in [1_100, 3_000, 6_000] {
            let start = Instant::now();
            let gate = Gate::default();
            let mut shedding = Shedding::new();
            let mut for_room = clients;
            let is_served = (0..4 * TIMEOUT.as_millis() as u64).step_by(100).any(|ms| {
                let waiting = Waiting {
                    for_room,
                    longest: Duration::from_millis(for_room as u64 / 2),
                    has_refused: ms == 0,
                    ..Waiting::default()
                };
                let now = start + Duration::from_millis(ms);
                shedding.check(&gate, &waiting, 1 << 16, TIMEOUT, now);
                // 200 requests have started, and every client without a call retries.
                for_room -= 200;
                for_room += (for_room..clients).filter(|_| gate.admit().is_ok()).count();
                for_room = for_room.max(200);
                assert!(ms > 0 || for_room < clients, "the overload closes the gate");
                for_room == clients
            });
            assert!(is_served, "{clients} clients");
        }
    }

    #[test]
    fn moment_without_work_does_not_open_the_gate() {
        let steps = [(0, 3_000, true), (50, 0, true), (100, 0, true)];
        assert_eq!(admitted(1_000, steps), [0, 256, 256]);
    }

    #[test]
    fn idle_node_takes_the_next_burst() {
        let steps = [
            (0, 3_000, true),
            (50, 0, true),
            (400, 0, true),
            (500, 900, true),
        ];
        assert_eq!(admitted(1, steps), [0, 1, 1, 1]);
    }
}
