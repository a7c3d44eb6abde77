//! The serde format of compact documents. Its bytes are frozen.
//!
//! Like postcard, the format writes the parts of a value in order, without names or types. It is
//! smaller because most numbers take half a byte, and because replica IDs and keys are written
//! once.
//!
//! # Layout
//!
//! A *code* is a number. A code below 15 is one nibble. Any other code is the nibble 15, and then
//! `code - 15` in LEB128. A nibble takes the low half of a new byte, and the next nibble takes the
//! high half of that byte, even if other bytes were appended in between.
//!
//! | Value | Form |
//! |---|---|
//! | `u8`, signed integer, float, `char` | as in postcard |
//! | `bool`, option, enum | the code 0 or 1, or the variant's index; then the contents |
//! | unit, tuple, struct | the fields |
//! | list, map | the length as a code, then the contents; the code 0 for an empty item or key |
//! | unsigned `n` below 2^48 | the code `2 * n`, but see below |
//! | *large* unsigned, below 2^64 | the code 1 and 8 little-endian bytes; later `2 * index + 5` |
//! | unsigned from 2^64 | the code 3, then LEB128 |
//! | string, byte string | the code `2 * length` and the bytes; later `2 * index + 1` |
//!
//! Large numbers, and strings of 2 to 40 bytes, are indexed in order of appearance in two
//! [`Tables`]. If the unsigned integer before `n` in the payload was large, `n` is replaced by its
//! zigzag difference from the last `n` after that same number, or from 0. A dot's counter is thus
//! relative to the replica's previous dot. The types from `u16` to `u128` have one form, because
//! they have one [`Shape`](crate::encoding::Shape).
//!
//! A type that has a special form in this format asks [`has_tables`](super::wire::has_tables).

mod decoder;
mod encoder;
mod reader;
mod tables;

use alloc::boxed::Box;
use alloc::string::{String, ToString as _};
use core::fmt::Display;
use core::ops::RangeInclusive;

use crate::codec::EnvelopeError;

#[cfg(any(feature = "derive", feature = "json"))]
pub(crate) use decoder::decode_embedded;
pub(crate) use decoder::{decode, decode_postcard};
pub(crate) use encoder::{encode, encode_counting, to_vec};
pub(crate) use tables::Tables;

/// The maximum nesting depth of a value inside [`Deep`]. The deepest JSON value takes 260 levels.
const MAX_DEPTH: usize = 300;

/// The serde name of [`Deep`].
const DEEP: &str = "$crdt::Deep";

/// A value that needs so little stack per level that it may nest down to [`MAX_DEPTH`]. All other
/// values have the limit [`MAX_ENVELOPE_DEPTH`](crate::encoding::MAX_ENVELOPE_DEPTH).
#[cfg(any(feature = "json", test))]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename = "$crdt::Deep")]
pub(crate) struct Deep<T>(pub(crate) T);

/// The nibble that announces a longer code.
const ESCAPE: u8 = 15;

/// The smallest number that counts as large. Counters and times in milliseconds are below it, and
/// nearly all random numbers are above it.
const LARGE: u64 = 1 << 48;

const NEW_NUMBER: u64 = 1;
const WIDE_NUMBER: u64 = 3;
const FIRST_INDEX: u64 = 5;

/// The lengths of indexed strings. The maximum fits a UUID, and bounds what an index expands to.
pub(crate) const SHORT: RangeInclusive<usize> = 2..=40;

/// The maximum number of characters that an error keeps of a message, which can quote the input.
const MAX_REASON_CHARS: usize = 500;

/// The reason why a value cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// The bytes or the value break a rule of the format.
    #[error(transparent)]
    Format(#[from] postcard::Error),
    #[error("the value has more than {limit} levels")]
    TooDeep { limit: usize },
    #[error("the value takes at least {size} bytes of memory, but the limit is {limit}")]
    OverBudget { size: usize, limit: usize },
    /// The message of a `Serialize` or `Deserialize` implementation.
    #[error("{0}")]
    Custom(String),
}

impl Fault {
    /// Returns the error of decoding an envelope. Serde passes only text to a format's error, so an
    /// invalid value is recognised by its message.
    pub(crate) fn to_envelope_error(&self) -> EnvelopeError {
        let invalid = |cause| EnvelopeError::Invalid { cause };
        match self {
            Self::Format(cause) => invalid(cause.clone()),
            Self::TooDeep { limit } => EnvelopeError::TooDeep { limit: *limit },
            &Self::OverBudget { size, limit } => EnvelopeError::TooLarge { size, limit },
            Self::Custom(text) => {
                match text.strip_prefix("invalid value of type ").map(printable) {
                    Some(reason) => EnvelopeError::InvalidValue { reason },
                    None => invalid(postcard::Error::SerdeDeCustom),
                }
            }
        }
    }
}

pub(crate) fn printable(message: &str) -> String {
    let printable = message.chars().filter(|c| !c.is_control());
    printable.take(MAX_REASON_CHARS).collect()
}

/// The error that serde passes on. Its type identifies the format, and its box keeps results small.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct Error<const COMPACT: bool = true>(Box<Fault>);

impl<const COMPACT: bool, F: Into<Fault>> From<F> for Error<COMPACT> {
    #[cold]
    fn from(fault: F) -> Self {
        Self(Box::new(fault.into()))
    }
}

impl serde::ser::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Fault::Custom(message.to_string()).into()
    }
}

impl<const COMPACT: bool> serde::de::Error for Error<COMPACT> {
    fn custom<T: Display>(message: T) -> Self {
        Fault::Custom(message.to_string()).into()
    }
}

#[cfg(test)]
mod tests;
