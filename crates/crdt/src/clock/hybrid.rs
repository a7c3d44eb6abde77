//! Hybrid logical clocks.

use core::fmt;

use crate::clock::{ClockError, Timestamp};

/// The epoch of hybrid timestamps, 2020-01-01 UTC, in milliseconds since the Unix epoch.
pub const HYBRID_EPOCH_UNIX_MS: u64 = 1_577_836_800_000;

/// Bits of a timestamp that hold milliseconds: enough until the year 2159.
const MS_BITS: u32 = 42;
/// Bits that hold the logical counter.
const LOGICAL_BITS: u32 = 12;
/// Bits that hold the node slot.
const SLOT_BITS: u32 = 10;

/// A hybrid logical clock (HLC): its timestamps follow physical time and are consistent with
/// causality.
///
/// Timestamps are unique across nodes and strictly increasing on each node. From the most
/// significant bit, a timestamp consists of 42 bits of milliseconds since 2020-01-01 UTC, a 12-bit
/// logical counter and a 10-bit node slot (a number that identifies the node). The counter
/// overflows into the milliseconds, so a high event rate never causes an error. If the physical
/// clock jumps back, the hybrid clock advances only by its counter and by observed timestamps until
/// physical time has caught up.
///
/// The caller passes in physical time, in milliseconds since the Unix epoch. A time before 2020 is
/// treated as the start of 2020.
///
/// The clock is `Clone`, so that it can be stored and compared, but it is not `Copy`. A clone
/// issues the same timestamps as the original, so keep using only one of the two.
///
/// **Invariants.** Each issued timestamp is larger than every timestamp that the clock has issued
/// or observed before. Each observed timestamp was at most the drift bound ahead of physical time
/// when the clock accepted it.
///
/// **Cost.** The state is three integers, and an operation takes a few shifts and comparisons.
///
/// ```
/// use crdt::clock::{HybridClock, HYBRID_EPOCH_UNIX_MS};
///
/// let now = HYBRID_EPOCH_UNIX_MS + 5_000;
/// let mut clock = HybridClock::new(7, 60_000)?;
/// let first = clock.tick(now)?;
/// let second = clock.tick(now - 3_000)?;
/// assert!(second > first, "a step back does no harm");
/// assert_eq!(HybridClock::unix_ms(second), now);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **Not for** more than 1,024 nodes, or nodes that cannot be assigned distinct slots. In those
/// cases, identify writes by dots and order them with a [`LamportClock`](crate::LamportClock).
///
/// Source: Kulkarni et al., *Logical Physical Clocks*, 2014.
#[doc(alias("HLC", "hybrid logical clock"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(try_from = "Wire")
)]
pub struct HybridClock {
    /// The largest timestamp issued or observed, without its slot bits.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    last: u64,
    slot: u16,
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    drift_bound_ms: u64,
}

/// The error returned when a node slot does not fit into the 10 bits that a hybrid timestamp has
/// for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("node slot {slot} is too large; use a slot from 0 to {max}", max = HybridClock::MAX_SLOT)]
pub struct SlotTooLarge {
    /// The requested slot.
    pub slot: u16,
}

impl HybridClock {
    /// The largest valid node slot. At most 1,024 nodes can issue hybrid timestamps.
    pub const MAX_SLOT: u16 = (1 << SLOT_BITS) - 1;

    /// Creates a clock for the node with the given `slot`: a node number that is stored in the low
    /// bits of each timestamp. Nodes that write to the same data must have different slots.
    ///
    /// `drift_bound_ms` is the maximum number of milliseconds by which an observed timestamp may be
    /// ahead of physical time.
    ///
    /// # Errors
    /// [`SlotTooLarge`] if `slot` is greater than [`MAX_SLOT`](Self::MAX_SLOT).
    pub const fn new(slot: u16, drift_bound_ms: u64) -> Result<Self, SlotTooLarge> {
        if slot > Self::MAX_SLOT {
            return Err(SlotTooLarge { slot });
        }
        Ok(Self {
            last: 0,
            slot,
            drift_bound_ms,
        })
    }

    /// Returns an upper bound on the timestamps issued or observed so far. All future timestamps
    /// are larger.
    ///
    /// The result is the largest of those timestamps, with all slot bits set.
    pub const fn last(&self) -> Timestamp {
        Timestamp(self.last << SLOT_BITS | ((1 << SLOT_BITS) - 1))
    }

    /// Advances the clock and returns a new timestamp, given the current physical time.
    ///
    /// # Errors
    /// [`ClockError::Exhausted`] if the milliseconds no longer fit into 42 bits, which happens in
    /// the year 2159.
    pub fn tick(&mut self, now_unix_ms: u64) -> Result<Timestamp, ClockError> {
        let physical = Self::physical(now_unix_ms)?;
        let next = self
            .last
            .checked_add(1)
            .ok_or(ClockError::Exhausted)?
            .max(physical);
        if next >> (MS_BITS + LOGICAL_BITS) != 0 {
            return Err(ClockError::Exhausted);
        }
        self.last = next;
        Ok(Timestamp(next << SLOT_BITS | u64::from(self.slot)))
    }

    /// Advances the clock to at least `seen`, a timestamp received from another node.
    ///
    /// # Errors
    /// [`ClockError::Ahead`] if `seen` is more than the drift bound ahead of `now_unix_ms`. The
    /// clock is then unchanged, so one node with a wrong clock cannot push all other clocks into
    /// the future.
    pub fn observe(&mut self, seen: Timestamp, now_unix_ms: u64) -> Result<(), ClockError> {
        self.check(seen, now_unix_ms)?;
        self.resume(seen);
        Ok(())
    }

    /// Checks that `seen` is within the drift bound, without changing the clock.
    ///
    /// # Errors
    /// [`ClockError::Ahead`] if `seen` is more than the drift bound ahead of `now_unix_ms`.
    pub fn check(&self, seen: Timestamp, now_unix_ms: u64) -> Result<(), ClockError> {
        let ahead_ms = Self::unix_ms(seen).saturating_sub(now_unix_ms.max(HYBRID_EPOCH_UNIX_MS));
        if ahead_ms > self.drift_bound_ms {
            return Err(ClockError::Ahead {
                ahead_ms,
                bound_ms: self.drift_bound_ms,
            });
        }
        Ok(())
    }

    /// Advances the clock to at least `last` without checking the drift bound.
    ///
    /// Use this when a node restarts from its stored state.
    pub fn resume(&mut self, last: Timestamp) {
        self.last = self.last.max(last.0 >> SLOT_BITS);
    }

    /// Returns the physical part of a hybrid timestamp, in milliseconds since the Unix epoch.
    pub const fn unix_ms(timestamp: Timestamp) -> u64 {
        HYBRID_EPOCH_UNIX_MS + (timestamp.0 >> (LOGICAL_BITS + SLOT_BITS))
    }

    /// Returns the node slot of a hybrid timestamp.
    pub const fn slot_of(timestamp: Timestamp) -> u16 {
        (timestamp.0 & Self::MAX_SLOT as u64) as u16
    }

    fn physical(now_unix_ms: u64) -> Result<u64, ClockError> {
        let ms = now_unix_ms.saturating_sub(HYBRID_EPOCH_UNIX_MS);
        if ms >> MS_BITS != 0 {
            return Err(ClockError::Exhausted);
        }
        Ok(ms << LOGICAL_BITS)
    }
}

/// Accessors for `SharedHybridClock`.
#[cfg(target_has_atomic = "64")]
impl HybridClock {
    /// Returns the largest timestamp issued or observed, without its slot bits.
    pub(crate) const fn position(&self) -> u64 {
        self.last
    }

    /// Returns a clock with the same slot and drift bound, set to `position`.
    pub(crate) const fn at(&self, position: u64) -> Self {
        Self {
            last: position,
            ..*self
        }
    }
}

impl fmt::Display for HybridClock {
    /// Formats the result of `last` and the node slot, for example `@4194305023 of slot 7`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of slot {}", self.last(), self.slot)
    }
}

#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
struct Wire {
    #[serde(with = "crate::codec::wire::number")]
    last: u64,
    slot: u16,
    #[serde(with = "crate::codec::wire::number")]
    drift_bound_ms: u64,
}

#[cfg(feature = "serde")]
impl TryFrom<Wire> for HybridClock {
    type Error = &'static str;

    fn try_from(wire: Wire) -> Result<Self, Self::Error> {
        if wire.last >> (MS_BITS + LOGICAL_BITS) != 0 {
            return Err("the clock's last timestamp is too large");
        }
        let mut clock = Self::new(wire.slot, wire.drift_bound_ms)
            .map_err(|_| "the clock's node slot is too large")?;
        clock.last = wire.last;
        Ok(clock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = HYBRID_EPOCH_UNIX_MS + 1_000_000;

    fn clock(slot: u16) -> HybridClock {
        HybridClock::new(slot, 1_000).expect("a valid slot")
    }

    #[test]
    fn a_burst_carries_into_the_milliseconds() {
        let mut c = clock(3);
        let mut last = c.tick(NOW).expect("in range");
        for _ in 0..10_000 {
            let next = c.tick(NOW).expect("in range");
            assert!(next > last);
            assert_eq!(HybridClock::slot_of(next), 3);
            last = next;
        }
        assert_eq!(HybridClock::unix_ms(last), NOW + 2);
    }

    #[test]
    fn a_timestamp_too_far_ahead_changes_nothing() {
        let mut near = clock(1);
        let mut far = clock(2);
        let before = near.last();
        let ahead = far.tick(NOW + 1_001).expect("in range");
        let refused = near.observe(ahead, NOW);
        assert_eq!(
            refused,
            Err(ClockError::Ahead {
                ahead_ms: 1_001,
                bound_ms: 1_000
            })
        );
        assert_eq!(near.last(), before);
        let allowed = far.last();
        assert_eq!(near.observe(allowed, NOW + 1), Ok(()));
        assert!(near.tick(NOW).expect("in range") > ahead);
    }

    #[test]
    fn slots_make_equal_times_unique() {
        let a = clock(1).tick(NOW);
        let b = clock(2).tick(NOW);
        assert_ne!(a, b);
    }

    #[test]
    fn a_clock_reads_as_its_last_time_and_its_slot() {
        let mut clock = clock(7);
        clock.resume(Timestamp(1 << SLOT_BITS));
        assert_eq!(clock.to_string(), "@2047 of slot 7");
        let text = clock.to_string();
        assert_eq!(
            crate::clock::SharedHybridClock::new(clock).to_string(),
            text
        );
    }

    #[test]
    fn limits_are_errors() {
        assert_eq!(HybridClock::new(1024, 0), Err(SlotTooLarge { slot: 1024 }));
        assert_eq!(clock(0).tick(u64::MAX), Err(ClockError::Exhausted));
        let mut end = clock(0);
        end.resume(Timestamp(u64::MAX));
        assert_eq!(end.tick(NOW), Err(ClockError::Exhausted));
        assert!(clock(0).tick(0).is_ok(), "times before 2020 count as 2020");
    }

    #[test]
    fn a_clock_goes_on_from_what_it_has_observed() {
        let seen = clock(HybridClock::MAX_SLOT)
            .tick(NOW + 500)
            .expect("in range");
        let mut clock = clock(1);
        assert_eq!(clock.observe(seen, NOW), Ok(()));
        assert_eq!(clock.last().0 >> SLOT_BITS, seen.0 >> SLOT_BITS);
        let next = clock.tick(NOW).expect("in range");
        assert_eq!(next.0 >> SLOT_BITS, (seen.0 >> SLOT_BITS) + 1);
    }

    #[test]
    fn a_resumed_clock_goes_on_above_its_last_time() {
        let mut before = clock(1);
        let last = before.tick(NOW + 500_000).expect("in range");
        let mut after = clock(1);
        after.resume(last);
        assert!(after.tick(NOW).expect("in range") > last);
    }
}
