//! The binary formats and serde helpers that the data types use. They depend on no data type.
//!
//! [`encoding`](crate::encoding) exports the public names.

#[cfg(feature = "postcard")]
pub(crate) mod budget;
#[cfg(feature = "postcard")]
pub(crate) mod cbor;
#[cfg(feature = "postcard")]
pub(crate) mod checksum;
#[cfg(feature = "postcard")]
pub(crate) mod compact;
#[cfg(feature = "postcard")]
pub(crate) mod envelope;
#[cfg(feature = "postcard")]
mod format;
mod invalid_bytes;
#[cfg(feature = "serde")]
pub(crate) mod wire;

#[cfg(feature = "postcard")]
pub use self::{
    cbor::Cbor,
    envelope::{EnvelopeError, Enveloped, MAX_ENVELOPE_DEPTH, Shape, decode, encode, shape_of},
    format::Format,
};
pub use invalid_bytes::InvalidBytes;
