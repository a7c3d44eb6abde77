//! The encoding of the replies to an operation that is a list of steps.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The error returned when bytes are not the reply to an operation of the expected policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the reply ({cause}); check that it comes from an operation of this policy")]
pub struct InvalidReply {
    cause: String,
}

pub(super) fn encode<R: Serialize>(replies: &[R]) -> Bytes {
    let bytes = postcard::to_stdvec(replies);
    bytes.expect("replies are plain data").into()
}

pub(super) fn decode<R: DeserializeOwned>(bytes: &[u8]) -> Result<Vec<R>, InvalidReply> {
    let cause = match postcard::take_from_bytes(bytes) {
        Ok((replies, [])) => return Ok(replies),
        Ok((_, rest)) => format!("{} bytes follow its end", rest.len()),
        Err(error) => error.to_string(),
    };
    Err(InvalidReply { cause })
}
