//! The receiving end: how far each sender's deltas have been joined.

use alloc::collections::BTreeMap;

use crate::causal::ReplicaId;
use crate::delta::packet::Packet;
use crate::memory_use::tree_bytes;

/// The sequence number of the last joined delta of each sender. An unknown sender counts as 0.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    joined: BTreeMap<ReplicaId, u64>,
}

/// The error returned when a packet starts after the next delta that the receiver expects.
///
/// An earlier delta was lost or delayed, or the receiver has lost the state that included it. The
/// receiver is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[error(
    "the packet starts at delta {first}, but the receiver expects delta {expected}; the sender \
     must resend the missing deltas"
)]
pub struct Gap {
    /// The sequence number of the next delta that the receiver expects.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub expected: u64,
    /// The sequence number of the first delta in the packet.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub first: u64,
}

/// The error returned when a received packet could not be joined.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiveError<E> {
    /// The receiver is missing deltas that precede the packet.
    #[error(transparent)]
    Gap(#[from] Gap),
    /// Joining the payload into the local state failed.
    #[error(transparent)]
    Join(E),
}

/// The result of receiving a packet that leaves no gap in the sender's sequence of deltas.
#[derive(Debug)]
#[must_use = "a payload must be joined, and both are to be acknowledged"]
pub enum Received<'a, L> {
    /// The receiver has already joined every delta in the packet.
    Duplicate {
        /// The sequence number to acknowledge to the sender.
        acknowledge: u64,
    },
    /// The packet contains deltas that the receiver has not joined yet.
    News(Accepted<'a, L>),
}

/// The payload of an accepted packet, ready to be joined.
///
/// The buffer records the packet only when you call [`joined`](Self::joined). Until then, the
/// packet can be delivered again.
#[derive(Debug)]
#[must_use = "join the payload, then call `joined`"]
pub struct Accepted<'a, L> {
    inbox: &'a mut Inbox,
    sender: ReplicaId,
    last: u64,
    payload: L,
}

impl<L> Accepted<'_, L> {
    /// Returns the state or delta to join into the local state.
    pub const fn payload(&self) -> &L {
        &self.payload
    }

    /// Records that the payload has been joined, and returns the sequence number to acknowledge.
    #[must_use = "the sender keeps its deltas until they are acknowledged"]
    pub fn joined(self) -> u64 {
        self.inbox.joined.insert(self.sender, self.last);
        self.last
    }
}

impl Inbox {
    /// Estimates the heap memory of the inbox in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        tree_bytes::<(ReplicaId, u64)>(self.joined.len())
    }

    /// Returns the sequence number of the last joined delta of `sender`.
    pub(super) fn joined(&self, sender: ReplicaId) -> u64 {
        self.joined.get(&sender).copied().unwrap_or(0)
    }

    pub(super) fn is_duplicate<L>(&self, sender: ReplicaId, packet: &Packet<L>) -> bool {
        packet.last() <= self.joined(sender)
    }

    pub(super) fn receive<L>(
        &mut self,
        sender: ReplicaId,
        packet: Packet<L>,
    ) -> Result<Received<'_, L>, Gap> {
        let joined = self.joined(sender);
        if self.is_duplicate(sender, &packet) {
            return Ok(Received::Duplicate {
                acknowledge: joined,
            });
        }
        // `joined < packet.last()`, so the addition cannot overflow.
        let expected = joined + 1;
        let first = packet.first();
        if first > expected {
            return Err(Gap { expected, first });
        }
        Ok(Received::News(Accepted {
            inbox: self,
            sender,
            last: packet.last(),
            payload: packet.into_payload(),
        }))
    }

    pub(super) fn forget(&mut self, sender: ReplicaId) {
        self.joined.remove(&sender);
    }
}
