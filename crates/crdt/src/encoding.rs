//! Serialisation.

#[cfg(feature = "postcard")]
mod envelope;
mod invalid_bytes;
#[cfg(feature = "serde")]
pub mod legacy;
#[cfg(feature = "serde")]
pub(crate) mod wire;

#[cfg(feature = "postcard")]
pub use envelope::{EnvelopeError, Enveloped, MAX_ENVELOPE_DEPTH, Shape, decode, encode, shape_of};
pub use invalid_bytes::InvalidBytes;
