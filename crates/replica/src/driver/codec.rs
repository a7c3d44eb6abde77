//! Pluggable wire formats for values and messages.
//!
//! The protocol produces and consumes messages as Rust values, and a [`Codec`] converts them to and
//! from bytes. [`Postcard`] and [`Json`] work for all protocol messages. To use another format,
//! implement `Codec` for the types that you send.
//!
//! [`CodedNode`] wraps a [`Node`](crate::protocol::Node) so that it sends and receives bytes in the
//! chosen format.

mod node;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use node::{CodedNode, CodedOutput, CodedReady};

/// A serialisation format for values of type `M`.
///
/// Decoding an encoded value MUST yield an equal value. The input of `decode` comes from other
/// machines and is untrusted. For any input, `decode` MUST return without panicking or hanging, and
/// must not use much more memory than the size of the input.
#[doc(alias = "serialization", alias = "wire format")]
pub trait Codec<M> {
    /// Encodes `value` as bytes.
    ///
    /// # Errors
    /// Fails if the format cannot represent the value.
    fn encode(value: &M) -> Result<Vec<u8>, CodecError>;

    /// Decodes a value from `bytes`.
    ///
    /// # Errors
    /// Fails if `bytes` is not a valid encoding of an `M`.
    fn decode(bytes: &[u8]) -> Result<M, CodecError>;
}

/// A failure to encode or decode a value, with a description of the cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("encoding or decoding failed: {0}")]
pub struct CodecError(pub String);

impl CodecError {
    /// Creates an error whose description is the text of `cause`.
    pub fn new(cause: impl std::fmt::Display) -> Self {
        Self(cause.to_string())
    }
}

/// The compact binary format postcard. This is the default codec.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Postcard;

impl<M: Serialize + DeserializeOwned> Codec<M> for Postcard {
    fn encode(value: &M) -> Result<Vec<u8>, CodecError> {
        postcard::to_stdvec(value).map_err(CodecError::new)
    }

    fn decode(bytes: &[u8]) -> Result<M, CodecError> {
        match postcard::take_from_bytes(bytes) {
            Ok((value, [])) => Ok(value),
            Ok((_, rest)) => Err(CodecError(format!("{} trailing bytes", rest.len()))),
            Err(error) => Err(CodecError::new(error)),
        }
    }
}

/// The JSON format, for human readers and for programs that cannot decode postcard.
///
/// Byte strings are encoded as arrays of numbers, which makes them three to four times larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Json;

impl<M: Serialize + DeserializeOwned> Codec<M> for Json {
    fn encode(value: &M) -> Result<Vec<u8>, CodecError> {
        serde_json::to_vec(value).map_err(CodecError::new)
    }

    fn decode(bytes: &[u8]) -> Result<M, CodecError> {
        serde_json::from_slice(bytes).map_err(CodecError::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip<C: Codec<Vec<String>>>() {
        let value = vec!["tea".to_owned(), String::new()];
        let bytes = C::encode(&value).expect("it has bytes");
        assert_eq!(C::decode(&bytes), Ok(value));
        let longer = [&bytes[..], &[0]].concat();
        for broken in [&bytes[..bytes.len() - 1], &longer, b""] {
            assert!(C::decode(broken).is_err(), "{broken:?}");
        }
    }

    #[test]
    fn codecs_decode_their_own_output_and_reject_other_bytes() {
        round_trip::<Postcard>();
        round_trip::<Json>();
    }
}
