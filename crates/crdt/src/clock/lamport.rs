//! Lamport clocks.

use core::fmt;

use crate::clock::{ClockError, Timestamp};

/// A Lamport clock: a counter that issues timestamps consistent with causality.
///
/// If one event could have caused another, the first event has the smaller timestamp. Observing a
/// timestamp raises the counter to that value but does not increment it.
///
/// Two replicas can issue the same timestamp for concurrent events. The last-writer-wins types
/// break such ties by value and then by dot.
///
/// The clock is `Clone`, so that it can be stored and compared, but it is not `Copy`. A clone
/// issues the same timestamps as the original, so keep using only one of the two.
///
/// **Invariants.** Each issued timestamp is larger than every timestamp that the clock has issued
/// or observed before.
///
/// **Cost.** The state is one integer, and an operation takes one comparison.
///
/// ```
/// use crdt::clock::LamportClock;
/// use crdt::Timestamp;
///
/// let mut clock = LamportClock::default();
/// assert_eq!(clock.tick(), Ok(Timestamp(1)));
/// clock.observe(Timestamp(7));
/// assert_eq!(clock.tick(), Ok(Timestamp(8)));
/// ```
///
/// **Not for** timestamps shown to people, or writers that rarely communicate. The clock with the
/// higher count wins, even if its write happened much earlier. Use
/// [`HybridClock`](crate::HybridClock), which follows physical time, instead.
///
/// Source: Lamport, *Time, Clocks, and the Ordering of Events in a Distributed System*, 1978.
#[doc(alias = "logical clock")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LamportClock {
    last: Timestamp,
}

impl LamportClock {
    /// Creates a clock whose first timestamp is 1.
    pub const fn new() -> Self {
        Self::starting_after(Timestamp(0))
    }

    /// Creates a clock whose next timestamp is larger than `last`.
    pub const fn starting_after(last: Timestamp) -> Self {
        Self { last }
    }

    /// Returns the largest timestamp issued or observed so far. All future timestamps are larger.
    pub const fn last(&self) -> Timestamp {
        self.last
    }

    /// Advances the clock and returns a new timestamp.
    ///
    /// # Errors
    /// [`ClockError::Exhausted`] if the clock has reached `u64::MAX`.
    pub fn tick(&mut self) -> Result<Timestamp, ClockError> {
        self.last = Timestamp(self.last.0.checked_add(1).ok_or(ClockError::Exhausted)?);
        Ok(self.last)
    }

    /// Advances the clock to at least `seen`, a timestamp received from another replica.
    ///
    /// `seen` is not validated. A clock that observes `u64::MAX` can issue no more timestamps, and
    /// neither can any clock that learns the value from it. Reject implausibly large timestamps
    /// before calling this method, or use a [`HybridClock`](crate::HybridClock), which rejects
    /// timestamps that are too far ahead.
    pub fn observe(&mut self, seen: Timestamp) {
        self.last = self.last.max(seen);
    }
}

impl fmt::Display for LamportClock {
    /// Formats the clock as its last timestamp, for example `@9`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.last.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_an_error_and_changes_nothing() {
        let mut clock = LamportClock::starting_after(Timestamp(u64::MAX));
        assert_eq!(clock.tick(), Err(ClockError::Exhausted));
        assert_eq!(clock.last(), Timestamp(u64::MAX));
    }

    #[test]
    fn a_clock_reads_as_its_last_time() {
        assert_eq!(LamportClock::starting_after(Timestamp(9)).to_string(), "@9");
    }
}
