//! Idempotency keys, with which a retried write executes at most once.

use bytes::Bytes;
use crdt::causal::Dot;
use serde::{Deserialize, Serialize};
use std::fmt;
use twox_hash::XxHash3_128;

/// An idempotency key: identifies one write to one key across all of its retries.
///
/// The client must never reuse an ID for a different write to the same key. Use 16 random bytes, or
/// a unique client ID combined with an increasing counter.
#[doc(alias = "idempotency key")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OperationId {
    high: u64,
    low: u64,
}

impl OperationId {
    /// Creates an ID from a 128-bit integer.
    pub const fn new(id: u128) -> Self {
        Self {
            high: (id >> 64) as u64,
            low: id as u64,
        }
    }

    /// Returns the ID as a 128-bit integer.
    pub const fn as_u128(self) -> u128 {
        (self.high as u128) << 64 | self.low as u128
    }

    /// Returns the ID that replicas store. It depends on `key`, so an ID that a client uses for two
    /// keys by mistake identifies two writes.
    pub(crate) fn of_key(self, key: &Bytes) -> Self {
        let low = XxHash3_128::oneshot_with_seed(self.low, key);
        let both = XxHash3_128::oneshot_with_seed(self.high, &low.to_be_bytes());
        Self::new(both)
    }
}

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {:032x}", self.as_u128())
    }
}

/// The idempotency key of a write request, and whether the request is a retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Operation {
    /// The idempotency key.
    pub id: OperationId,
    /// Whether the write may have been submitted before, to any node. At most one request per
    /// idempotency key may set this to `false`.
    pub is_retry: bool,
}

/// A replica's reply when the coordinator of a retry asks whether a write with a given idempotency
/// key was already executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OperationAnswer {
    /// The write was executed and has this dot.
    Done(Dot),
    /// The replica has no record of the write. It promises not to execute the write later without
    /// first querying the other replicas.
    NotHere,
    /// The replica cannot tell, because it has lost its data and may have lost its record of the
    /// write.
    Forgotten,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_names_another_operation_under_each_key() {
        let of_key = |id, key| OperationId::new(id).of_key(&Bytes::from_static(key));
        let all = [
            of_key(1, b"a"),
            of_key(1, b"b"),
            of_key(1 << 64, b"a"),
            of_key(1 << 64, b"b"),
        ];
        for (i, one) in all.iter().enumerate() {
            assert!(all.iter().skip(i + 1).all(|other| one != other));
        }
        assert_eq!(of_key(7, b"a"), of_key(7, b"a"));
    }
}
