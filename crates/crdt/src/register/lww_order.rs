//! The order of writes that the last-writer-wins types share.

use core::cmp::Ordering;
use core::fmt;

use crate::clock::Timestamp;

/// Compares two writes; the greater one wins. This order must never change.
///
/// The higher timestamp wins. At equal timestamps, a value beats a tombstone (`None`), and the
/// smaller value beats the larger. A caller whose writes have dots must break remaining ties.
pub(crate) fn write_order<V: Ord>(
    a: (Timestamp, Option<&V>),
    b: (Timestamp, Option<&V>),
) -> Ordering {
    if a.0 != b.0 {
        return a.0.cmp(&b.0);
    }
    match (a.1, b.1) {
        (Some(a), Some(b)) => b.cmp(a),
        (a, b) => a.is_some().cmp(&b.is_some()),
    }
}

/// A write without a dot. Two writes with equal timestamps and values are indistinguishable.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(bound(
        serialize = "V: serde::Serialize",
        deserialize = "V: serde::Deserialize<'de>"
    ))
)]
pub(crate) struct LwwWrite<V> {
    pub(crate) timestamp: Timestamp,
    /// `None` for a tombstone.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::option"))]
    pub(crate) value: Option<V>,
}

/// The greater write wins.
impl<V: Ord> PartialOrd for LwwWrite<V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(write_order(
            (self.timestamp, self.value.as_ref()),
            (other.timestamp, other.value.as_ref()),
        ))
    }
}

impl<V: fmt::Debug> fmt::Debug for LwwWrite<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => value.fmt(f)?,
            None => f.write_str("deleted")?,
        }
        write!(f, "{}", self.timestamp)
    }
}

impl<V: fmt::Display> fmt::Display for LwwWrite<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "{value}{}", self.timestamp),
            None => write!(f, "deleted{}", self.timestamp),
        }
    }
}
