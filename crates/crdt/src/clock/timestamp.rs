//! 64-bit timestamps, and the errors of the clocks that issue them.

use core::fmt;

use crate::lattice::shared::extremes_from;
use crate::lattice::{Max, Min};

/// A logical or hybrid timestamp. A larger value is later.
///
/// A [`LamportClock`](crate::LamportClock) uses the value as a plain counter. A
/// [`HybridClock`](crate::HybridClock) packs milliseconds, a logical counter and a node slot into
/// it. Do not mix the two kinds in one store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Timestamp(
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))] pub u64,
);

impl From<u64> for Timestamp {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl From<Timestamp> for u64 {
    fn from(timestamp: Timestamp) -> Self {
        timestamp.0
    }
}

extremes_from!(Timestamp);

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "@{}", self.0)
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Timestamp({})", self.0)
    }
}

/// The error returned when a clock cannot issue or accept a timestamp. The clock is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClockError {
    /// The clock has reached its maximum value and cannot issue a larger timestamp.
    #[error("the clock has reached its maximum value and cannot issue another timestamp")]
    Exhausted,
    /// A timestamp is further ahead of physical time than the drift bound allows.
    #[error(
        "the timestamp is {ahead_ms} ms ahead of this node's clock, but the drift bound is \
         {bound_ms} ms; check that the nodes' clocks are synchronised"
    )]
    Ahead {
        /// How far the timestamp is ahead of physical time, in milliseconds.
        ahead_ms: u64,
        /// The drift bound, in milliseconds.
        bound_ms: u64,
    },
}
