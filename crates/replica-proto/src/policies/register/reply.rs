//! The results of steps, and their encoding in a reply.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::RegisterCell;
use crate::api::Outcome;

/// The result of one [`Step`](super::Step). The table in the documentation of `Step` lists the
/// fields that each kind of step sets.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct StepResult {
    /// Whether the step took effect. For a read, whether the key exists.
    pub applied: bool,
    /// The value before the step, if the step returns it and the key existed.
    pub value: Option<Bytes>,
    /// The deadline that a read found, in milliseconds since the Unix epoch.
    pub deadline_ms: Option<u64>,
    /// The time to live that a read found: the milliseconds until `deadline_ms`, by the
    /// coordinator's clock.
    pub ttl_ms: Option<u64>,
    /// The value after an increment.
    pub integer: Option<i64>,
    /// The reason why the step failed. A condition that does not hold is not a failure.
    pub error: Option<StepError>,
}

/// The reason why a step failed. The step changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// The value to increment is not the canonical decimal form of an `i64`.
    #[error("the value is not a decimal 64-bit signed integer")]
    NotAnInteger,
    /// The sum does not fit into an `i64`.
    #[error("the increment would overflow a 64-bit signed integer")]
    Overflow,
}

/// The error returned for bytes that are not the reply to a register's steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the reply is not a list of register results: the result at index {index} is malformed")]
#[non_exhaustive]
pub struct InvalidReply {
    /// The index of the first result that could not be decoded.
    pub index: usize,
}

impl StepResult {
    /// Decodes the reply to a [`RegisterWrite`](super::RegisterWrite) into one result per step. A
    /// plain put or delete has no results. The values share the memory of `reply`.
    ///
    /// # Errors
    /// [`InvalidReply`] if `reply` is corrupt or comes from another policy.
    pub fn decode(reply: &Bytes) -> Result<Vec<Self>, InvalidReply> {
        let mut results = Vec::new();
        let mut rest = &reply[..];
        let mut last = None;
        while !rest.is_empty() {
            let index = results.len();
            let invalid = InvalidReply { index };
            let encoded: Encoded<'_>;
            (encoded, rest) = postcard::take_from_bytes(rest).map_err(|_| invalid)?;
            let value = match encoded.value {
                Value::None => None,
                Value::New(value) => Some(last.insert(reply.slice_ref(value)).clone()),
                Value::Repeated => Some(last.clone().ok_or(invalid)?),
            };
            results.push(Self {
                applied: encoded.applied,
                value,
                deadline_ms: encoded.deadline_ms,
                ttl_ms: encoded.ttl_ms,
                integer: encoded.integer,
                error: encoded.error,
            });
        }
        Ok(results)
    }
}

impl Outcome<RegisterCell> {
    /// Returns the result of each step. A plain read, put or delete has no results.
    ///
    /// # Errors
    /// [`InvalidReply`] if the reply is corrupt.
    pub fn results(&self) -> Result<Vec<StepResult>, InvalidReply> {
        self.reply().map_or(Ok(Vec::new()), StepResult::decode)
    }
}

/// One result in a reply. A reply is a concatenation of these in postcard.
#[derive(Serialize, Deserialize)]
struct Encoded<'a> {
    applied: bool,
    deadline_ms: Option<u64>,
    ttl_ms: Option<u64>,
    integer: Option<i64>,
    error: Option<StepError>,
    #[serde(borrow)]
    value: Value<'a>,
}

#[derive(Serialize, Deserialize)]
enum Value<'a> {
    None,
    New(#[serde(serialize_with = "as_bytes")] &'a [u8]),
    /// The latest `New` value. Many reads of a large value therefore do not multiply the reply.
    Repeated,
}

/// Copies a slice at once. Serde's default visits each byte.
fn as_bytes<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

pub(super) fn encode(results: impl Iterator<Item = StepResult>) -> Bytes {
    let mut reply = Vec::new();
    let mut last = None::<Bytes>;
    for result in results {
        let value = match (&result.value, &last) {
            (None, _) => Value::None,
            (Some(value), Some(last)) if std::ptr::eq(&value[..], &last[..]) => Value::Repeated,
            (Some(value), _) => Value::New(value),
        };
        let encoded = Encoded {
            applied: result.applied,
            deadline_ms: result.deadline_ms,
            ttl_ms: result.ttl_ms,
            integer: result.integer,
            error: result.error,
            value,
        };
        postcard::to_io(&encoded, &mut reply).expect("writing to a vector cannot fail");
        last = result.value.or(last);
    }
    reply.into()
}
