//! The encoding of files in the compact format, and the reader of the compatible format.

use alloc::vec::Vec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::error::{refused, refused_compatible, unreadable, unwritable};
use super::{DocumentError, frame};
use crate::causal::ObjectId;
use crate::codec::budget::Budget;
use crate::codec::compact::{self, Tables};
use crate::codec::envelope::{DOCUMENT_FILE, decode_with};
use crate::codec::{EnvelopeError, Enveloped, Shape};

/// The size limit of a saved [`Document`](super::Document) and of a sync message: 256 MiB.
///
/// For untrusted input, check a lower limit before you pass it in, and set a
/// [memory limit](super::Document::with_memory_limit).
pub const MAX_DOCUMENT_BYTES: usize = 256 << 20;

/// A saved document. `S` is a `Causal` state or a reference to one. The fields are frozen.
#[derive(Serialize, Deserialize)]
pub(crate) struct File<S> {
    pub(crate) document: ObjectId,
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

/// Encodes `value`, unless [`decode`] would refuse to read the result as its owned form `V`.
pub(super) fn encode<V: Enveloped + DeserializeOwned>(
    value: &(impl Enveloped + Serialize),
) -> Result<Vec<u8>, DocumentError> {
    let payload = compact::to_vec(value).map_err(unwritable)?;
    let bytes = frame::write(V::KIND as u8, V::SHAPE, &payload);
    check_size(&bytes)?;
    if !V::ALWAYS_DECODES {
        decode::<V>(&bytes, &mut Budget::unlimited()).map_err(unreadable)?;
    }
    Ok(bytes)
}

/// Decodes a chunk or a file. Versions 0.1.1 to 0.1.5 also saved files in the compatible format,
/// which is a plain envelope.
pub(super) fn decode<V: Enveloped + DeserializeOwned>(
    bytes: &[u8],
    budget: &mut Budget,
) -> Result<V, DocumentError> {
    if !bytes.starts_with(frame::START) {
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

pub(super) const fn check_size(bytes: &[u8]) -> Result<(), EnvelopeError> {
    let size = bytes.len();
    let limit = MAX_DOCUMENT_BYTES;
    if size <= limit {
        Ok(())
    } else {
        Err(EnvelopeError::TooLarge { size, limit })
    }
}
