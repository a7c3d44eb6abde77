//! The encoding of files and sync messages in either format.

use alloc::vec::Vec;
use postcard::ser_flavors::Size;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::DocumentError::Envelope;
use super::error::{refused, refused_compatible, unreadable, unwritable};
use super::{DocumentError, frame};
use crate::causal::ObjectId;
use crate::codec::budget::Budget;
use crate::codec::compact::{self, Tables};
use crate::codec::envelope::depth::Limit;
use crate::codec::envelope::{DOCUMENT_FILE, decode_with, encode_with};
use crate::codec::{EnvelopeError, Enveloped, Format, Shape};

/// The size limit of a saved [`Document`](super::Document) and of a sync message: 256 MiB.
///
/// For untrusted input, check a lower limit before you pass it in, and set a
/// [memory limit](super::Document::with_memory_limit).
pub const MAX_DOCUMENT_BYTES: usize = 256 << 20;

/// A saved document. `S` is a `Causal` state or a reference to one. The fields are frozen.
#[derive(Serialize, Deserialize)]
pub(crate) struct File<S> {
    pub(super) document: ObjectId,
    pub(crate) state: S,
}

impl<S: Shape> Shape for File<S> {
    const SHAPE: u32 = S::SHAPE;
    const ALWAYS_DECODES: bool = S::ALWAYS_DECODES;
    const IS_PLAIN_DATA: bool = S::IS_PLAIN_DATA;
}

impl<S: Shape> Enveloped for File<S> {
    const KIND: u16 = DOCUMENT_FILE;
}

impl Format {
    /// Returns the format that `bytes` have if they are intact.
    pub(super) fn of(bytes: &[u8]) -> Self {
        if bytes.starts_with(frame::START) {
            Self::Compact
        } else {
            Self::Compatible
        }
    }

    /// Encodes `value`, unless [`decode`] would refuse to read the result as its owned form `V`.
    pub(crate) fn encode<V: Enveloped + DeserializeOwned>(
        self,
        value: &(impl Enveloped + Serialize),
    ) -> Result<Vec<u8>, DocumentError> {
        let compact = || {
            let payload = compact::to_vec(value).map_err(unwritable)?;
            readable::<V>(frame::write(V::KIND as u8, V::SHAPE, &payload))
        };
        if self == Self::Compact {
            return compact();
        }
        let limit = Limit::default();
        let result = match encode_with(value, &limit) {
            // A decoder would take the next value for the skipped field.
            Ok(_) if limit.has_skipped.get() => {
                Err(unwritable(postcard::Error::WontImplement.into()))
            }
            encoded => encoded.map_err(Envelope).and_then(readable::<V>),
        };
        result.map_err(|error| match error {
            Envelope(EnvelopeError::TooLarge { .. } | EnvelopeError::TooDeep { .. }) => error,
            Envelope(_) if compact().is_err() => error,
            // The error of the compact format has the message of the value's type.
            _ => compact().err().unwrap_or(DocumentError::NeedsCompactFormat),
        })
    }

    /// Refuses a state that only the other format can hold.
    pub(crate) fn check_holds(self, state: &impl Serialize) -> Result<(), DocumentError> {
        let size =
            || postcard::serialize_with_flavor(&Limit::default().apply(state), Size::default());
        if self == Self::Compatible && size().is_err() && compact::to_vec(state).is_ok() {
            Err(DocumentError::NeedsCompactFormat)
        } else {
            Ok(())
        }
    }
}

/// Decodes a file or a message in either format.
pub(super) fn decode<V: Enveloped + DeserializeOwned>(
    bytes: &[u8],
    budget: &mut Budget,
) -> Result<V, DocumentError> {
    if Format::of(bytes) == Format::Compatible {
        let read =
            |payload: &[u8]| compact::decode_postcard(payload, budget).map_err(refused_compatible);
        return decode_with(bytes, MAX_DOCUMENT_BYTES, read);
    }
    decode_within(unframe(bytes, V::KIND, V::SHAPE)?, budget)
}

/// Decodes all of a compact payload, and charges its memory to `budget`.
pub(crate) fn decode_within<V: DeserializeOwned>(
    bytes: &[u8],
    budget: &mut Budget,
) -> Result<V, DocumentError> {
    let (value, rest) = compact::decode(bytes, &mut Tables::new(0), budget).map_err(refused)?;
    EnvelopeError::check_end(rest.len())?;
    Ok(value)
}

/// Returns the payload of `bytes`, which must be exactly one frame of this kind and shape.
pub(super) fn unframe(bytes: &[u8], kind: u16, shape: u32) -> Result<&[u8], EnvelopeError> {
    check_size(bytes)?;
    let frame = frame::read(bytes).map_err(|_| EnvelopeError::Corrupt)?;
    let found = frame.kind.into();
    if found != kind {
        return Err(EnvelopeError::WrongKind {
            expected: kind,
            found,
        });
    }
    if frame.shape != shape {
        return Err(EnvelopeError::WrongShape {
            expected: shape,
            found: frame.shape,
        });
    }
    EnvelopeError::check_end(frame.rest.len())?;
    Ok(frame.payload)
}

/// Returns `bytes` if they decode as a `V`.
fn readable<V: Enveloped + DeserializeOwned>(bytes: Vec<u8>) -> Result<Vec<u8>, DocumentError> {
    check_size(&bytes)?;
    if !V::ALWAYS_DECODES {
        decode::<V>(&bytes, &mut Budget::unlimited()).map_err(unreadable)?;
    }
    Ok(bytes)
}

pub(super) const fn check_size(bytes: &[u8]) -> Result<(), EnvelopeError> {
    let size = bytes.len();
    let limit = MAX_DOCUMENT_BYTES;
    if size <= limit {
        Ok(())
    } else {
        Err(EnvelopeError::TooLarge { size, limit })
    }
}
