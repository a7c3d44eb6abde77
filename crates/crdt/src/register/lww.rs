//! A register whose last write wins.

use core::fmt;

use crate::clock::Timestamp;
use crate::lattice::shared::{apply_delta, debug_optional, greatest_wins};
use crate::lattice::{Difference, Lattice};
use crate::register::lww_order::LwwWrite;

/// A last-writer-wins (LWW) register: a single value, in which the write with the highest timestamp
/// wins.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two writes | the higher timestamp wins; on a tie, the smaller value wins |
/// | write and delete | the higher timestamp wins; on a tie, the write wins |
///
/// **Order and join.** States are totally ordered by timestamp, and the join keeps the greater
/// state. At equal timestamps, a value ranks above a tombstone, and a smaller value ranks above a
/// larger one. A register that was never written is the least state. Writes have no dots, so two
/// writes with the same timestamp and value are indistinguishable.
///
/// **Invariants.** None. Every combination of timestamp and value is a valid state.
///
/// **Cost.** A join takes constant time, plus one comparison of values if the timestamps are equal.
/// The timestamp is the only metadata. A deleted register keeps its timestamp as a tombstone.
///
/// ```
/// use crdt::register::LwwRegister;
/// use crdt::{Lattice, Timestamp};
///
/// let mut left = LwwRegister::default();
/// let mut right = LwwRegister::default();
/// let tea = left.write(Timestamp(5), "tea");
/// let coffee = right.write(Timestamp(5), "coffee");
/// left.join(&coffee);
/// right.join(&tea);
/// assert_eq!(left.value(), Some(&"coffee"), "on a timestamp tie, the smaller value wins");
/// assert_eq!(left, right);
/// ```
///
/// In JSON, a register that was never written is encoded as `{}`. Decoding also accepts `null`.
///
/// **When not to use it.** If no concurrent write may be lost, use
/// [`MvRegister`](crate::MvRegister). Do not use timestamps that can violate causality: a later
/// write with a lower timestamp has no effect.
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.2.1.
#[doc(alias("LWWRegister", "LWW-Register", "last-writer-wins register"))]
#[derive(Clone, PartialEq, Eq, PartialOrd, Hash)]
pub struct LwwRegister<V: Ord> {
    last: Option<LwwWrite<V>>,
}

impl<V: Ord> LwwRegister<V> {
    /// Creates a register that has never been written.
    pub const fn new() -> Self {
        Self { last: None }
    }

    /// Returns the value, or `None` if the register is deleted or was never written.
    pub fn value(&self) -> Option<&V> {
        self.last.as_ref().and_then(|last| last.value.as_ref())
    }

    /// Returns the timestamp of the winning write or delete, or `None` if there has been neither.
    pub fn timestamp(&self) -> Option<Timestamp> {
        self.last.as_ref().map(|last| last.timestamp)
    }
}

impl<V: Ord + Clone + fmt::Debug> LwwRegister<V> {
    /// Writes `value` at `timestamp` and returns the delta.
    ///
    /// If the write does not win over the register's current state, the register is unchanged and
    /// the delta is empty.
    #[must_use = "send this delta to the other replicas"]
    pub fn write(&mut self, timestamp: Timestamp, value: V) -> Self {
        self.apply(timestamp, Some(value))
    }

    /// Deletes the value by writing a tombstone at `timestamp`, and returns the delta.
    ///
    /// If the delete does not win over the register's current state, the register is unchanged and
    /// the delta is empty.
    #[must_use = "send this delta to the other replicas"]
    pub fn delete(&mut self, timestamp: Timestamp) -> Self {
        self.apply(timestamp, None)
    }

    fn apply(&mut self, timestamp: Timestamp, value: Option<V>) -> Self {
        let last = Some(LwwWrite { timestamp, value });
        apply_delta(self, Self { last })
    }
}

impl<V: Ord> Default for LwwRegister<V> {
    fn default() -> Self {
        Self::new()
    }
}

greatest_wins!(LwwRegister<V>, last);

impl<V: fmt::Debug + Ord> fmt::Debug for LwwRegister<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        debug_optional(f, "LwwRegister", self.last.as_ref())
    }
}

impl<V: Ord + fmt::Display> fmt::Display for LwwRegister<V> {
    /// Formats a value and its timestamp as `tea@5`, a tombstone as `deleted@6`, and a register
    /// that was never written as `unwritten`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.last {
            Some(last) => last.fmt(f),
            None => f.write_str("unwritten"),
        }
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{LwwRegister, LwwWrite};
    use crate::clock::Timestamp;
    use serde::de::Error as _;
    use serde::ser::SerializeMap as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// The human-readable form of the last write. Either both fields are present, or neither is.
    #[derive(Deserialize)]
    #[serde(bound = "V: Deserialize<'de>")]
    struct Text<V> {
        timestamp: Option<Timestamp>,
        value: Option<Value<V>>,
    }

    #[derive(Deserialize)]
    #[serde(bound = "V: Deserialize<'de>")]
    struct Value<V>(#[serde(with = "crate::codec::wire::option")] Option<V>);

    impl<V: Ord + Serialize> Serialize for LwwRegister<V> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            match &self.last {
                None if serializer.is_human_readable() => serializer.serialize_map(Some(0))?.end(),
                last => last.serialize(serializer),
            }
        }
    }

    impl<'de, V: Ord + Deserialize<'de>> Deserialize<'de> for LwwRegister<V> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            if !deserializer.is_human_readable() {
                let last = Deserialize::deserialize(deserializer)?;
                return Ok(Self { last });
            }
            let Some(text) = Option::<Text<V>>::deserialize(deserializer)? else {
                return Ok(Self::default());
            };
            let last = match (text.timestamp, text.value) {
                (None, None) => None,
                (Some(timestamp), Some(Value(value))) => Some(LwwWrite { timestamp, value }),
                (None, _) => return Err(D::Error::missing_field("timestamp")),
                (_, None) => return Err(D::Error::missing_field("value")),
            };
            Ok(Self { last })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delete_at_the_time_of_a_write_loses() {
        let mut register = LwwRegister::default();
        let _delta = register.write(Timestamp(5), "a");
        assert_eq!(register.delete(Timestamp(5)), LwwRegister::default());
        assert_eq!(register.to_string(), "a@5");
        let _delta = register.delete(Timestamp(6));
        assert_eq!(
            (register.value(), register.to_string()),
            (None, "deleted@6".into())
        );
    }
}
