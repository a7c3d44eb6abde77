//! The limit on the bytes in flight, which follows the acknowledgements.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::api::Config;

/// The bytes that may always be in flight. Eight peers fill a link of 2 Mbit/s with that much for
/// one second.
pub(crate) const LEAST_BYTES: usize = 32 << 10;

/// The most bytes in flight. A transport must be able to queue that much.
pub(super) const MOST_BYTES: usize = 16 << 20;

/// The size from which a message has a lane of its own, as in the TCP transport. Two smaller ones fit
/// into the least room, so that none of them alone holds up the small requests.
pub(crate) const LARGE_BYTES: usize = LEAST_BYTES / 2;

/// The granularity of a room: it changes in steps of about one part in this many, of its span and
/// of its bytes.
pub(super) const STEPS: usize = 64;

/// Small and large messages have separate rooms, so that small ones do not wait for large ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Size {
    /// Below 16 KiB.
    Small,
    /// 16 KiB or more.
    Large,
}

impl Size {
    pub(crate) const ALL: [Self; 2] = [Self::Small, Self::Large];

    pub(crate) const fn of(bytes: usize) -> Self {
        if bytes < LARGE_BYTES {
            Self::Small
        } else {
            Self::Large
        }
    }
}

/// The parameters of a [`Room`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rule {
    /// The bytes that may always be in flight.
    pub(crate) least_bytes: usize,
    /// How far back the acknowledgements count. A full room takes about this long to empty.
    pub(crate) span_ms: u64,
    /// The request timeout, and the retransmission timeout.
    pub(crate) timeout_ms: u64,
    pub(crate) resend_ms: u64,
}

impl Rule {
    /// Returns the rule whose span is a quarter of the request timeout.
    pub(crate) const fn new(config: &Config) -> Self {
        Self {
            least_bytes: LEAST_BYTES,
            span_ms: config.request_timeout_ms.div_ceil(4),
            timeout_ms: config.request_timeout_ms,
            resend_ms: config.resend_ms,
        }
    }

    /// Returns the rule for a peer whose shortest round trip is `shortest_ms`. A room grows only if
    /// its span covers more than one round trip, so a distant peer gets up to twice the span.
    pub(crate) fn at_distance(self, shortest_ms: u64) -> Self {
        let near_ms = self.timeout_ms.div_ceil(4);
        Self {
            span_ms: shortest_ms.saturating_mul(2).clamp(near_ms, 2 * near_ms),
            ..self
        }
    }

    /// Returns for how long an acknowledgement, a report of congestion or a refusal counts as
    /// recent.
    pub(super) const fn fresh_ms(self) -> u64 {
        self.timeout_ms / 2
    }
}

/// The bytes in flight, and those that were acknowledged during the last span.
///
/// Further bytes may be sent while fewer are in flight than were acknowledged. The room thus
/// doubles with each round trip until a queue of one span has formed, wherever the bottleneck is,
/// and it closes when the acknowledgements stop.
#[derive(Debug, Default)]
pub(crate) struct Room {
    in_flight: usize,
    /// The time and the bytes of the recent acknowledgements, oldest first.
    records: VecDeque<(u64, usize)>,
    acknowledged: usize,
}

impl Room {
    /// Returns the bytes that were acknowledged during the last span.
    pub(crate) fn acknowledged(&mut self, rule: Rule, now_ms: u64) -> usize {
        while let Some(&(at_ms, bytes)) = self.records.front()
            && at_ms + rule.span_ms < now_ms
        {
            self.acknowledged -= bytes;
            self.records.pop_front();
        }
        self.acknowledged
    }

    /// Returns the number of bytes that may be in flight.
    pub(crate) fn limit(&mut self, rule: Rule, now_ms: u64) -> usize {
        self.acknowledged(rule, now_ms)
            .clamp(rule.least_bytes, MOST_BYTES)
    }

    /// Returns whether room is left after `planned` further bytes. A message of any size then fits.
    pub(crate) fn is_open(&mut self, planned: usize, rule: Rule, now_ms: u64) -> bool {
        let bytes = self.in_flight + planned;
        bytes < rule.least_bytes || bytes < self.limit(rule, now_ms)
    }

    pub(crate) const fn in_flight(&self) -> usize {
        self.in_flight
    }

    pub(crate) const fn take(&mut self, bytes: usize) {
        self.in_flight += bytes;
    }

    pub(crate) const fn free(&mut self, bytes: usize) {
        debug_assert!(bytes <= self.in_flight, "only bytes in flight are freed");
        self.in_flight -= bytes;
    }

    /// Records that `bytes` have been acknowledged.
    pub(crate) fn widen(&mut self, bytes: usize, rule: Rule, now_ms: u64) {
        self.acknowledged += bytes;
        match self.records.back_mut() {
            Some((at_ms, sum)) if now_ms <= *at_ms + rule.span_ms / STEPS as u64 => {
                *sum += bytes;
            }
            _ => {
                self.records.push_back((now_ms, bytes));
                self.limit(rule, now_ms);
            }
        }
    }
}
