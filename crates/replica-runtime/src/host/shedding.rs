//! Decides when a node rejects new calls before they reach its inbox.
//!
//! The protocol refuses a request that has waited too long. That takes CPU time too, so a node that
//! refuses many keeps its queue short instead.

use std::time::{Duration, Instant};

/// A node is overloaded if a request has waited for this part of the request timeout.
const WAIT_DIVISOR: u32 = 16;

/// With fewer waiting requests than this, refusing them one by one takes no noticeable CPU time.
const MANY_REQUESTS: usize = 1 << 10;

/// The inputs that may wait while a node sheds load. They keep it busy.
const KEPT_INPUTS: usize = 1 << 8;

/// A node stops shedding load if at most so many requests have waited at once for half a timeout.
const CALM_REQUESTS: usize = 16;

/// More waiting requests than the node can start soon.
#[derive(Debug, Clone, Copy)]
pub(super) struct Overload {
    pub(super) pending: usize,
    pub(super) limit: usize,
    /// Whether new calls are rejected. Until requests fail, it may be a burst that completes.
    pub(super) is_shedding: bool,
}

/// What waits in a node.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// The requests and messages that the node has not seen yet.
    pub(super) arrivals: usize,
    pub(super) backlog: usize,
    /// The requests in the protocol's queues.
    pub(super) for_room: usize,
    pub(super) longest: Duration,
    /// Whether every request that the node has seen has its reply.
    pub(super) is_idle: bool,
    /// Whether a request has recently waited in vain.
    pub(super) has_refused: bool,
    /// Whether the backlog has overflowed since it was last empty.
    pub(super) has_overflowed: bool,
}

#[derive(Debug)]
pub(super) struct Shedding {
    period: Option<Period>,
}

/// The latest signs that an overload lasts.
#[derive(Debug, Clone, Copy)]
struct Period {
    /// When many requests last waited.
    crowded: Instant,
    /// When the protocol last reported refusals. Only they prove an overload, because clients that
    /// retry at once keep a short queue full too.
    refused: Instant,
}

impl Shedding {
    pub(super) const fn new() -> Self {
        Self { period: None }
    }

    /// Returns the overload of a node whose backlog holds `capacity` requests, if there is one.
    pub(super) fn check(
        &mut self,
        waiting: &Waiting,
        capacity: usize,
        timeout: Duration,
        now: Instant,
    ) -> Option<Overload> {
        let requests = waiting.backlog + waiting.for_room;
        let is_late = waiting.longest > timeout / WAIT_DIVISOR || requests > capacity / 2;
        self.period = self.period.filter(|period| {
            !waiting.is_idle && now < period.crowded + timeout / 2 && now < period.refused + timeout
        });
        if is_late && waiting.has_refused && requests > MANY_REQUESTS {
            self.period = Some(Period {
                crowded: now,
                refused: now,
            });
        }
        if let Some(period) = &mut self.period {
            if requests > CALM_REQUESTS {
                period.crowded = now;
            }
            if waiting.has_refused {
                period.refused = now;
            }
        }

        let pending = requests + waiting.arrivals;
        let is_full = self.period.is_some() && pending > KEPT_INPUTS;
        (is_late || is_full).then_some(Overload {
            pending,
            limit: KEPT_INPUTS.min(capacity / 2),
            is_shedding: is_full || waiting.has_overflowed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Returns whether a node rejects calls after each step: the milliseconds since the start, the
    /// requests that wait for room, and whether some have waited in vain.
    fn rejections<const N: usize>(steps: [(u64, usize, bool); N]) -> [bool; N] {
        let start = Instant::now();
        let mut shedding = Shedding::new();
        steps.map(|(ms, for_room, has_refused)| {
            let waiting = Waiting {
                for_room,
                longest: Duration::from_millis(for_room as u64),
                is_idle: for_room == 0,
                has_refused,
                ..Waiting::default()
            };
            let now = start + Duration::from_millis(ms);
            let overload = shedding.check(&waiting, 1 << 16, TIMEOUT, now);
            overload.is_some_and(|it| it.is_shedding)
        })
    }

    #[test]
    fn neither_a_burst_nor_a_few_refusals_reject_other_calls() {
        assert_eq!(rejections([(0, 3_000, false), (9, 900, true)]), [false; 2]);
    }

    #[test]
    fn queue_stays_short_until_it_stops_refilling() {
        let steps = [
            (0, 3_000, true),
            (500, 100, true),
            (1_000, 400, false),
            (3_000, 10, true),
            (4_000, 900, false),
        ];
        assert_eq!(rejections(steps), [true, false, true, false, false]);
    }

    #[test]
    fn clients_that_keep_the_queue_full_are_served_again_once_none_waits_in_vain() {
        let steps = [0, 2_000, 4_000, 6_000].map(|ms| (ms, 1_100, ms == 0));
        assert_eq!(rejections(steps), [true, true, true, false]);
    }

    #[test]
    fn idle_node_takes_the_next_burst() {
        let steps = [(0, 3_000, true), (100, 0, true), (200, 900, true)];
        assert_eq!(rejections(steps), [true, false, false]);
    }
}
