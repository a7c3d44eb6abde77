//! The IDs of replicas and of their events.

use core::fmt;

/// The unique ID of one writer: one incarnation of one replica.
///
/// A replica that has lost some or all of its state must continue under a new ID. Otherwise it
/// would assign the same [`Dot`] to two different events, and other replicas would discard its new
/// writes as already seen.
///
/// This crate does not interpret the number, except that a later incarnation of a replica must have
/// a larger ID than an earlier one.
#[doc(alias("actor ID", "site ID", "incarnation"))]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct ReplicaId(
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))] pub u64,
);

/// The unique ID of an event: the replica that generated it and a per-replica counter that starts
/// at 1.
///
/// The derived order compares the replica first and then the counter. It is used in sorted
/// containers and as the final tie-breaker between events. It does not reflect causality.
#[doc(alias = "event ID")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Dot {
    /// The replica that generated the event.
    pub replica: ReplicaId,
    /// The sequence number of the event at that replica, starting at 1.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub counter: u64,
}

impl ReplicaId {
    pub(crate) const fn reissued(self, offset: u64) -> Self {
        Self(self.0.wrapping_add(offset))
    }
}

impl Dot {
    /// Creates the dot for event number `counter` of `replica`.
    pub const fn new(replica: ReplicaId, counter: u64) -> Self {
        Self { replica, counter }
    }

    /// Returns the dot that [`DotStore::reissued`](super::DotStore::reissued) gives to this event.
    pub(crate) const fn reissued(self, offset: u64) -> Self {
        Self::new(self.replica.reissued(offset), self.counter)
    }
}

impl From<u64> for ReplicaId {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl From<ReplicaId> for u64 {
    fn from(id: ReplicaId) -> Self {
        id.0
    }
}

impl fmt::Display for ReplicaId {
    /// Formats an ID below 2^32 as a decimal number, and a larger ID as `high~low`: the upper 32
    /// bits in decimal and the lower 32 bits in hexadecimal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 >> 32 {
            0 => write!(f, "{}", self.0),
            high => write!(f, "{high}~{:08x}", self.0 & u64::from(u32::MAX)),
        }
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaId({self})")
    }
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.replica, self.counter)
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Dot({self})")
    }
}

/// The error returned when a replica's counter would exceed `u64::MAX`.
///
/// Restoring a replica also returns this error if its dot counter is above 2^63, because later
/// writes could overflow it. In practice, an overflow means that the caller passed a huge
/// increment, or that the state is corrupt or forged. The state is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the counter of replica {replica} would overflow 64 bits")]
pub struct CounterOverflow {
    /// The replica whose counter would overflow.
    pub replica: ReplicaId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_dots_read_well() {
        assert_eq!(Dot::new(ReplicaId(3), 7).to_string(), "3.7");
        assert_eq!(ReplicaId((2 << 32) | 0x0001_beef).to_string(), "2~0001beef");
        assert_eq!(format!("{:?}", Dot::new(ReplicaId(3), 7)), "Dot(3.7)");
    }
}
