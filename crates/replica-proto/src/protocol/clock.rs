//! Time as the protocol sees it.
//!
//! A Lamport clock counts only writes: a message raises it without an increment. Otherwise
//! background traffic would decide which of two concurrent writes wins. Ties are therefore common.
//!
//! A gossip node starts that clock at the Unix time in microseconds, which stays ahead of a million
//! writes a second. Until a network partition heals, the side with the latest start thus wins.

use crdt::Timestamp;
use crdt::clock::{ClockError, HybridClock, LamportClock};
use serde::{Deserialize, Serialize};

use crate::api::{ClockKind, Config, MAX_NODES};

/// The current time, which the driver passes to the protocol with its inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Now {
    /// Monotonic time in milliseconds since an arbitrary fixed point. Must never decrease. The
    /// protocol uses it for timeouts.
    pub elapsed_ms: u64,
    /// The node's wall-clock time in milliseconds since the Unix epoch. May jump in either
    /// direction. Hybrid timestamps are based on it.
    pub unix_ms: u64,
}

impl Now {
    /// Returns the least Lamport time of a gossip node that starts now: one tick per microsecond.
    ///
    /// The node serves before it has heard from any peer, and its writes must win over those from
    /// before its start.
    pub(crate) const fn gossip_time(self) -> Timestamp {
        // The modulus keeps a wall clock that is far ahead from exhausting the timestamps.
        Timestamp((self.unix_ms % (1 << 43)) * 1_000)
    }

    /// Returns whether a timer is set and has run out.
    pub(crate) fn has_reached(self, due_ms: Option<u64>) -> bool {
        due_ms.is_some_and(|ms| ms <= self.elapsed_ms)
    }
}

/// The clock that gives a node's timestamps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Clock {
    Lamport(LamportClock),
    Hybrid(HybridClock),
    /// Clients supply the timestamps. The value is the garbage-collection watermark: writes at or
    /// below it are rejected.
    Caller(Timestamp),
}

impl Clock {
    pub(crate) fn new(config: &Config) -> Self {
        match config.clock {
            ClockKind::Lamport => Self::Lamport(LamportClock::default()),
            ClockKind::Hybrid { drift_bound_ms } => {
                // Gossip nodes can share a slot. Their values then break a tie.
                let slot = config.node.0.saturating_sub(1) % MAX_NODES + 1;
                let clock = HybridClock::new(slot as u16, drift_bound_ms);
                Self::Hybrid(clock.expect("there are MAX_NODES slots"))
            }
            ClockKind::Caller => Self::Caller(Timestamp(0)),
        }
    }

    pub(crate) fn last(&self) -> Timestamp {
        match self {
            Self::Lamport(clock) => clock.last(),
            Self::Hybrid(clock) => clock.last(),
            Self::Caller(horizon) => *horizon,
        }
    }

    fn tick(&mut self, now: Now) -> Result<Timestamp, ClockError> {
        match self {
            Self::Lamport(clock) => clock.tick(),
            Self::Hybrid(clock) => clock.tick(now.unix_ms),
            // Reached only by a write without a timestamp, which is refused before.
            Self::Caller(_) => Err(ClockError::Exhausted),
        }
    }

    /// Returns a new timestamp above `above`. Fails if that is beyond the drift bound.
    pub(crate) fn tick_above(
        &mut self,
        above: Timestamp,
        now: Now,
    ) -> Result<Timestamp, ClockError> {
        self.observe(above, now)?;
        self.tick(now)
    }

    /// Returns a new timestamp above `above` and above the key's timestamp `held`.
    ///
    /// If `held` is the greater one and is beyond the drift bound, the result follows `held` and
    /// the clock does not advance.
    pub(crate) fn tick_for_key(
        &mut self,
        held: Timestamp,
        above: Timestamp,
        now: Now,
    ) -> Result<Timestamp, ClockError> {
        match self.tick_above(held.max(above), now) {
            Err(ClockError::Ahead { .. }) if above <= held => {
                let mut of_key = self.clone();
                of_key.resume(held);
                of_key.tick(now)
            }
            timestamp => timestamp,
        }
    }

    /// Returns the reading of a hybrid clock, in milliseconds since the Unix epoch.
    pub(crate) fn unix_ms(&self, now: Now) -> Option<u64> {
        match self {
            Self::Hybrid(clock) => Some(HybridClock::unix_ms(clock.last()).max(now.unix_ms)),
            Self::Lamport(_) | Self::Caller(_) => None,
        }
    }

    /// Advances the clock to a received timestamp, unless that is beyond the drift bound.
    pub(crate) fn observe(&mut self, seen: Timestamp, now: Now) -> Result<(), ClockError> {
        match self {
            Self::Lamport(clock) => {
                clock.observe(seen);
                Ok(())
            }
            Self::Hybrid(clock) => clock.observe(seen, now.unix_ms),
            Self::Caller(_) => Ok(()),
        }
    }

    /// Advances the clock to `last`, regardless of the drift bound.
    pub(crate) fn resume(&mut self, last: Timestamp) {
        match self {
            Self::Lamport(clock) => clock.observe(last),
            Self::Hybrid(clock) => clock.resume(last),
            Self::Caller(horizon) => *horizon = (*horizon).max(last),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::NodeId;

    const MINUTE_MS: u64 = 60_000;
    /// Some moment of 2024.
    const START_MS: u64 = 1_720_000_000_000;

    fn clock(kind: ClockKind) -> Clock {
        let mut config = Config::new(NodeId(2), 3);
        config.clock = kind;
        Clock::new(&config)
    }

    fn hybrid() -> Clock {
        let drift_bound_ms = MINUTE_MS;
        clock(ClockKind::Hybrid { drift_bound_ms })
    }

    const fn at(unix_ms: u64) -> Now {
        let elapsed_ms = 0;
        Now {
            elapsed_ms,
            unix_ms,
        }
    }

    /// The timestamp that another node gives at this moment.
    fn of_another(unix_ms: u64) -> Timestamp {
        let mut other = HybridClock::new(1, MINUTE_MS).expect("a slot");
        other.tick(unix_ms).expect("this side of 2159")
    }

    #[test]
    fn lamport_time_counts_and_goes_above_all_that_was_seen() {
        let mut clock = clock(ClockKind::Lamport);
        assert_eq!(clock.last(), Timestamp(0));
        assert_eq!(
            clock.tick_above(Timestamp(0), at(START_MS)),
            Ok(Timestamp(1))
        );
        assert_eq!(
            clock.tick_above(Timestamp(7), at(START_MS)),
            Ok(Timestamp(8))
        );
        assert_eq!(
            clock.tick_above(Timestamp(3), at(START_MS)),
            Ok(Timestamp(9))
        );
        assert_eq!(clock.observe(Timestamp(20), at(START_MS)), Ok(()));
        assert_eq!(clock.last(), Timestamp(20));
        clock.resume(Timestamp(30));
        clock.resume(Timestamp(10));
        assert_eq!(clock.last(), Timestamp(30));
        clock.resume(Timestamp(u64::MAX));
        let exhausted = clock.tick_above(Timestamp(0), at(START_MS));
        assert_eq!(exhausted, Err(ClockError::Exhausted));
    }

    #[test]
    fn hybrid_time_follows_physical_time_and_names_its_node() {
        let mut clock = hybrid();
        let first = clock
            .tick_above(Timestamp(0), at(START_MS))
            .expect("a time");
        assert!(
            first > of_another(START_MS),
            "the node comes last, 2 after 1"
        );
        assert!(first < of_another(START_MS + 1));
        // Physical time stands still, or steps back.
        let second = clock
            .tick_above(Timestamp(0), at(START_MS))
            .expect("a time");
        let third = clock
            .tick_above(Timestamp(0), at(START_MS - MINUTE_MS))
            .expect("a time");
        assert!(first < second && second < third);
        assert!(clock.last() >= third);
        let later = clock
            .tick_above(Timestamp(0), at(START_MS + 1))
            .expect("a time");
        assert!(later > of_another(START_MS + 1));
    }

    #[test]
    fn hybrid_time_goes_above_what_was_seen_within_the_drift_bound_only() {
        let mut clock = hybrid();
        let near = of_another(START_MS + MINUTE_MS);
        let above = clock
            .tick_above(near, at(START_MS))
            .expect("within the bound");
        assert!(above > near);
        assert_eq!(clock.observe(near, at(START_MS)), Ok(()));
        let far = of_another(START_MS + MINUTE_MS + 1);
        let before = clock.clone();
        let ahead_ms = MINUTE_MS + 1;
        let bound_ms = MINUTE_MS;
        let refused = ClockError::Ahead { ahead_ms, bound_ms };
        assert_eq!(clock.observe(far, at(START_MS)), Err(refused));
        assert_eq!(clock.tick_above(far, at(START_MS)), Err(refused));
        assert_eq!(clock, before, "nothing has changed");
        // What was stored is resumed whatever physical time says.
        clock.resume(far);
        let above = clock
            .tick_above(Timestamp(0), at(START_MS))
            .expect("a time");
        assert!(above > far);
    }

    #[test]
    fn a_key_from_beyond_the_drift_bound_goes_on_from_there_and_the_clock_does_not() {
        let mut clock = hybrid();
        let now = at(START_MS);
        let near = of_another(START_MS);
        let far = of_another(START_MS + 1_000 * MINUTE_MS);
        let first = clock.tick_for_key(far, near, now).expect("a time");
        let second = clock.tick_for_key(first, first, now).expect("a time");
        assert!(far < first && first < second);
        assert_eq!(clock, hybrid(), "nothing has changed");
        let refused = clock.tick_for_key(near, far, now);
        assert!(
            matches!(refused, Err(ClockError::Ahead { .. })),
            "another key's"
        );
        let other = clock.tick_for_key(near, near, now).expect("a time");
        assert!(near < other && other < far);
    }

    #[test]
    fn the_callers_clock_is_a_horizon_that_only_rises_when_it_is_raised() {
        let mut clock = clock(ClockKind::Caller);
        assert_eq!(clock.last(), Timestamp(0));
        assert_eq!(clock.observe(Timestamp(9), at(START_MS)), Ok(()));
        assert_eq!(clock.last(), Timestamp(0), "what is seen does not raise it");
        clock.resume(Timestamp(5));
        clock.resume(Timestamp(3));
        assert_eq!(clock.last(), Timestamp(5));
        let refused = clock.tick_above(Timestamp(9), at(START_MS));
        assert_eq!(refused, Err(ClockError::Exhausted), "it gives no times");
        assert_eq!(clock.last(), Timestamp(5));
    }
}
