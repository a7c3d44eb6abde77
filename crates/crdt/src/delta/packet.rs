//! The message that delta buffers exchange.

use core::fmt;

/// A message between two delta buffers: the join of the sender's deltas `first..=last`.
///
/// A full state is sent as a packet with `first` equal to 1.
///
/// The payload is accessible only through
/// [`DeltaBuffer::receive`](crate::delta::DeltaBuffer::receive), which rejects the packet if
/// earlier deltas are missing:
///
/// ```compile_fail
/// use crdt::causal::VersionVector;
/// use crdt::delta::Packet;
/// fn peek(packet: &Packet<VersionVector>) -> &VersionVector {
///     &packet.payload
/// }
/// ```
///
/// **Invariants.** `1 <= first <= last`.
#[doc(alias = "delta interval")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[must_use = "the packet must reach the peer it was made for"]
pub struct Packet<L> {
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    first: u64,
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    last: u64,
    payload: L,
}

impl<L> Packet<L> {
    pub(super) fn new(first: u64, last: u64, payload: L) -> Self {
        debug_assert!(1 <= first && first <= last, "deltas {first} to {last}");
        Self {
            first,
            last,
            payload,
        }
    }

    /// Returns the sequence number of the first delta in the packet.
    pub const fn first(&self) -> u64 {
        self.first
    }

    /// Returns the sequence number of the last delta in the packet.
    pub const fn last(&self) -> u64 {
        self.last
    }

    pub(super) fn into_payload(self) -> L {
        self.payload
    }
}

impl<L: fmt::Display> fmt::Display for Packet<L> {
    /// Formats the sequence numbers and the payload, for example `2..5: <1:3>` for deltas 2 to 5.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}: {}", self.first, self.last, self.payload)
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::Packet;
    use crate::codec::InvalidBytes;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer};

    impl<'de, L: Deserialize<'de>> Deserialize<'de> for Packet<L> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            struct Wire<L> {
                #[serde(with = "crate::codec::wire::number")]
                first: u64,
                #[serde(with = "crate::codec::wire::number")]
                last: u64,
                payload: L,
            }
            let wire = Wire::deserialize(deserializer)?;
            if wire.first == 0 {
                return Err(D::Error::custom(InvalidBytes::ZeroCounter));
            }
            if wire.first > wire.last {
                return Err(D::Error::custom(InvalidBytes::EmptyInterval));
            }
            Ok(Self::new(wire.first, wire.last, wire.payload))
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;
        use crate::causal::VersionVector;

        #[test]
        fn packets_of_no_deltas_are_refused() {
            let decode = |first: u64, last: u64| {
                let text = format!(r#"{{"first":{first},"last":{last},"payload":[]}}"#);
                serde_json::from_str::<Packet<VersionVector>>(&text)
            };
            assert!(decode(3, 3).is_ok());
            for (first, last, why) in [
                (0, 3, InvalidBytes::ZeroCounter),
                (4, 3, InvalidBytes::EmptyInterval),
            ] {
                let error = decode(first, last).expect_err("not a packet").to_string();
                assert!(error.contains(&why.to_string()), "{error}");
            }
        }
    }
}
