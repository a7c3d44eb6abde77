//! Envelopes: bytes that carry their format version and type.

pub(crate) mod depth;
pub(crate) mod shape;

use alloc::string::String;
use alloc::vec::Vec;
pub use depth::MAX_ENVELOPE_DEPTH;
pub use shape::{Shape, shape_of};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::budget::Budget;
use super::compact;

/// The first bytes of every envelope.
const MAGIC: [u8; 4] = *b"CRDT";

/// The version that [`encode`] writes. [`decode`] also reads [`WITHOUT_CHECKSUM`].
const VERSION: u8 = 3;

/// The oldest version, which has no checksum. Release 0.1.0 wrote it.
const WITHOUT_CHECKSUM: u8 = 2;

/// Magic, version and kind.
const HEADER: usize = MAGIC.len() + 1 + 2;

/// The size of the checksum in bytes.
const CHECKSUM: usize = 4;

/// A type that can be stored in an *envelope*, the versioned binary format of [`encode`] and
/// [`decode`].
///
/// An envelope identifies its contents by two numbers. The *kind* identifies the outer type. The
/// [shape](Shape) also covers the types of its keys, values, elements and nested data. For your own
/// type, choose a unique kind of 0x8000 or above; this crate does not use that range.
pub trait Enveloped: Shape {
    /// The number that identifies this type in an envelope. It must never change or be reused for
    /// another type.
    #[doc(alias = "type tag")]
    const KIND: u16;
}

/// The error returned when [`encode`] or [`decode`] fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EnvelopeError {
    /// The input is larger than the limit that the caller passed.
    #[error("the envelope has {size} bytes, which exceeds the limit of {limit} bytes")]
    TooLarge {
        /// The size of the input in bytes.
        size: usize,
        /// The caller's limit in bytes.
        limit: usize,
    },
    /// The input does not start with a valid, complete envelope header.
    #[error("the input is not an envelope: its header is missing, invalid or truncated")]
    NotAnEnvelope,
    /// The envelope uses a newer format version than this version of the crate supports.
    #[error(
        "the envelope has format version {version}, but this build supports only versions up to \
         {VERSION}; upgrade the crdt crate"
    )]
    UnknownVersion {
        /// The format version in the envelope.
        version: u8,
    },
    /// The checksum does not match the contents. The bytes were damaged in storage or in transit.
    #[error(
        "the envelope is corrupt or truncated: its checksum does not match; use another copy of \
         the data"
    )]
    Corrupt,
    /// The envelope contains a different type from the requested one.
    #[error(
        "the envelope contains a different type: found {}, expected {}",
        KindName(*.found),
        KindName(*.expected)
    )]
    WrongKind {
        /// The [kind](Enveloped::KIND) (type number) of the requested type.
        expected: u16,
        /// The [kind](Enveloped::KIND) (type number) in the envelope.
        found: u16,
    },
    /// The envelope contains the requested outer type, but with different key, value or element
    /// types.
    #[error(
        "the envelope contains different key, value or element types: found shape {found:#010x}, \
         expected shape {expected:#010x}"
    )]
    WrongShape {
        /// The schema fingerprint ([`Shape`]) of the requested type.
        expected: u32,
        /// The schema fingerprint ([`Shape`]) in the envelope.
        found: u32,
    },
    /// The payload is malformed or violates an invariant of the requested type.
    #[error("the envelope's payload is invalid: {cause}")]
    Invalid {
        /// The underlying deserialisation error.
        #[source]
        cause: postcard::Error,
    },
    /// The value is nested more deeply than [`MAX_ENVELOPE_DEPTH`] allows.
    #[error("the value has more than {limit} levels of nested maps, lists, options and enums")]
    TooDeep {
        /// The maximum number of levels.
        limit: usize,
    },
    /// The input has extra bytes after the payload.
    #[error("the envelope has {count} unexpected bytes after its payload")]
    TrailingBytes {
        /// The number of extra bytes.
        count: usize,
    },
    /// A key, value or element could not be serialised.
    #[error("the value cannot be encoded: {cause}{}", advice(.cause))]
    Unencodable {
        /// The underlying serialisation error.
        #[source]
        cause: postcard::Error,
    },
    /// A [`Cbor`](super::Cbor) value, or a value whose type derives `Value`, cannot be encoded or
    /// decoded without losing data. If `reason` names an unknown variant or field, upgrade the
    /// program that reads the data.
    #[error("invalid value of type {reason}")]
    #[non_exhaustive]
    InvalidValue {
        /// The name of the type, and the cause.
        reason: String,
    },
}

impl EnvelopeError {
    /// Refuses an input that has `count` unread bytes after its payload, unless there are none.
    #[inline]
    pub(crate) const fn check_end(count: usize) -> Result<(), Self> {
        if count > 0 {
            return Err(Self::TrailingBytes { count });
        }
        Ok(())
    }
}

const fn advice(cause: &postcard::Error) -> &'static str {
    match cause {
        postcard::Error::SerializeSeqLengthUnknown => "; use `#[derive(Value)]` or `Cbor<T>`",
        _ => "",
    }
}

/// Serialises `value` into an envelope: a versioned binary format that identifies the value's type.
///
/// Equal values without unknown fields produce equal bytes.
///
/// An envelope consists of the magic bytes `CRDT`, a one-byte
/// format version, the two-byte kind, the four-byte shape, the value in
/// [postcard](https://docs.rs/postcard) format, and a four-byte checksum. The checksum is the CRC-32
/// (as in zlib) of everything after the version. It detects accidental damage, not forgery. The
/// kind, the shape and the checksum are little-endian.
///
/// # Errors
/// - [`EnvelopeError::TooDeep`] if the value has more than [`MAX_ENVELOPE_DEPTH`] levels.
/// - [`EnvelopeError::InvalidValue`] if a derived `Value` would not decode to an equal value.
/// - [`EnvelopeError::Unencodable`] if the `Serialize` implementation of one of the caller's types
///   fails.
///
/// ```
/// use crdt::causal::VersionVector;
/// use crdt::encoding::{EnvelopeError, decode, encode};
/// use crdt::ReplicaId;
///
/// let vector: VersionVector = [(ReplicaId(1), 3)].into_iter().collect();
/// let bytes = encode(&vector)?;
/// assert_eq!(decode::<VersionVector>(&bytes, 1_000), Ok(vector));
/// let too_large = EnvelopeError::TooLarge { size: bytes.len(), limit: 5 };
/// assert_eq!(decode::<VersionVector>(&bytes, 5), Err(too_large));
/// # Ok::<(), EnvelopeError>(())
/// ```
#[doc(alias = "serialize")]
pub fn encode<T: Enveloped + Serialize>(value: &T) -> Result<Vec<u8>, EnvelopeError> {
    let limit = depth::Limit::default();
    let mut bytes = Vec::from(MAGIC);
    bytes.push(VERSION);
    bytes.extend(T::KIND.to_le_bytes());
    bytes.extend(T::SHAPE.to_le_bytes());
    let encoded = postcard::to_extend(&limit.apply(value), bytes);
    if limit.is_exceeded() {
        return Err(EnvelopeError::TooDeep {
            limit: MAX_ENVELOPE_DEPTH,
        });
    }
    // Postcard discards the text of an error, and the compact encoder keeps it.
    if !T::IS_PLAIN_DATA
        && encoded.is_err()
        && let Err(fault) = compact::to_vec(value)
        && let error @ EnvelopeError::InvalidValue { .. } = fault.to_envelope_error()
    {
        return Err(error);
    }
    let mut bytes = encoded.map_err(|cause| EnvelopeError::Unencodable { cause })?;
    bytes.extend(checksum(&bytes));
    Ok(bytes)
}

/// Deserialises a value from an envelope and validates the invariants of its type.
///
/// Input longer than `limit` bytes is rejected. Length prefixes in the input are not trusted, so
/// memory use grows only with the data that is actually present. Nesting is limited to
/// [`MAX_ENVELOPE_DEPTH`] levels, so recursive types cannot overflow the stack, and decoding time
/// is proportional to the size of the input.
///
/// Envelopes of format version 2 have no checksum.
///
/// # Errors
/// [`EnvelopeError`] if the input is too large or too deeply nested, is corrupt or malformed, has
/// an unsupported version or contains another type.
#[doc(alias = "deserialize")]
pub fn decode<T: Enveloped + DeserializeOwned>(
    bytes: &[u8],
    limit: usize,
) -> Result<T, EnvelopeError> {
    decode_with(bytes, limit, read_payload)
}

/// Checks an envelope as [`decode`] does. `read` decodes the payload, and counts the unread bytes.
pub(crate) fn decode_with<T: Enveloped, E: From<EnvelopeError>>(
    bytes: &[u8],
    limit: usize,
    read: impl FnOnce(&[u8]) -> Result<(T, usize), E>,
) -> Result<T, E> {
    let size = bytes.len();
    if size > limit {
        return Err(EnvelopeError::TooLarge { size, limit }.into());
    }
    let (header, rest) = bytes
        .split_first_chunk::<HEADER>()
        .ok_or(EnvelopeError::NotAnEnvelope)?;
    let [magic @ .., version, low, high] = *header;
    if magic != MAGIC || version < WITHOUT_CHECKSUM {
        return Err(EnvelopeError::NotAnEnvelope.into());
    }
    if version > VERSION {
        return Err(EnvelopeError::UnknownVersion { version }.into());
    }
    let payload = payload::<T>(u16::from_le_bytes([low, high]), rest);
    let opened = payload.map_err(E::from).and_then(read);
    // If a flipped bit turns version 3 into version 2, the checksum is left over as trailing bytes.
    let trailer = match version {
        WITHOUT_CHECKSUM => 0,
        _ => CHECKSUM,
    };
    // Only a decoded payload reveals where the checksum is, if other bytes follow the envelope.
    let count = (opened.as_ref()).map_or(Some(0), |(_, unread)| unread.checked_sub(trailer));
    let count = count.ok_or(EnvelopeError::Corrupt)?;
    if trailer > 0 && !is_intact(&bytes[..size - count]) {
        return Err(EnvelopeError::Corrupt.into());
    }
    EnvelopeError::check_end(count)?;
    Ok(opened?.0)
}

/// Checks the type of an envelope, and finds the payload in the `bytes` after the header.
fn payload<T: Enveloped>(found: u16, bytes: &[u8]) -> Result<&[u8], EnvelopeError> {
    let expected = T::KIND;
    if found != expected {
        return Err(EnvelopeError::WrongKind { expected, found });
    }
    check_shape(T::SHAPE, bytes)
}

/// Returns the value and the number of bytes that follow it.
fn read_payload<T: DeserializeOwned>(payload: &[u8]) -> Result<(T, usize), EnvelopeError> {
    compact::decode_postcard(payload, &mut Budget::unlimited())
        .map_err(|fault| fault.to_envelope_error())
}

fn checksum(envelope: &[u8]) -> [u8; CHECKSUM] {
    let after_version = envelope.get(MAGIC.len() + 1..).unwrap_or_default();
    super::checksum::checksum(after_version)
}

/// Returns `true` if `envelope` ends with the checksum of the bytes before it.
fn is_intact(envelope: &[u8]) -> bool {
    let parts = envelope.split_last_chunk();
    parts.is_some_and(|(contents, stored)| checksum(contents) == *stored)
}

fn check_shape(expected: u32, bytes: &[u8]) -> Result<&[u8], EnvelopeError> {
    let (shape, payload) = bytes
        .split_first_chunk()
        .ok_or(EnvelopeError::NotAnEnvelope)?;
    match u32::from_le_bytes(*shape) {
        found if found == expected => Ok(payload),
        found => Err(EnvelopeError::WrongShape { expected, found }),
    }
}

// These types implement `Enveloped` in their own modules. `encoding::kinds` has the other kinds.
pub(crate) const JSON: u16 = 0x51;
pub(crate) const STRUCT: u16 = 0x52;
pub(crate) const ONE_OF: u16 = 0x56;
pub(crate) const RICH_TEXT: u16 = 0x57;
pub(crate) const MERGED: u16 = 0x59;
pub(crate) const RECORD_JSON: u16 = 0x5a;
pub(crate) const DOCUMENT_CHUNK: u16 = 0x5f;
pub(crate) const DOCUMENT_FILE: u16 = 0x60;
pub(crate) const DOCUMENT_MESSAGE: u16 = 0x61;

/// Formats a kind as the name of its type and its number, such as `Causal<DotMap> (kind 0x0142)`.
///
/// `Display` is implemented beside the table of kinds, in `encoding::kinds`.
pub(crate) struct KindName(pub(crate) u16);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::DotMap;
    use crate::{Causal, GSet, MvCell, ReplicaId, VersionVector};

    const LIMIT: usize = 1_000;

    fn vector() -> VersionVector {
        [(ReplicaId(1), 3)].into_iter().collect()
    }

    fn refused(bytes: &[u8]) -> EnvelopeError {
        decode::<VersionVector>(bytes, LIMIT).expect_err("refused")
    }

    #[test]
    fn decoder_given_no_envelope_of_its_type_refuses_it() {
        let bytes = encode(&vector()).expect("vectors encode");
        assert_eq!(bytes[..7], *b"CRDT\x03\x01\x00");
        assert_eq!(bytes[7..11], VersionVector::SHAPE.to_le_bytes());
        assert_eq!(bytes[11..14], [1, 1, 3]);
        assert_eq!(decode::<VersionVector>(&bytes, bytes.len()), Ok(vector()));
        let size = bytes.len();
        let limit = bytes.len() - 1;
        let too_large = EnvelopeError::TooLarge { size, limit };
        assert_eq!(decode::<VersionVector>(&bytes, limit), Err(too_large));
        for short in 0..HEADER {
            assert_eq!(refused(&bytes[..short]), EnvelopeError::NotAnEnvelope);
        }
        let with = |at: usize, byte| {
            let mut bytes = bytes.clone();
            bytes[at] = byte;
            bytes.truncate(size - CHECKSUM);
            bytes.extend(checksum(&bytes));
            refused(&bytes)
        };
        assert_eq!(with(0, b'X'), EnvelopeError::NotAnEnvelope);
        assert_eq!(with(4, 0), EnvelopeError::NotAnEnvelope);
        assert_eq!(with(4, 1), EnvelopeError::NotAnEnvelope);
        assert_eq!(with(4, 9), EnvelopeError::UnknownVersion { version: 9 });
        let wrong = EnvelopeError::WrongKind {
            expected: 1,
            found: 2,
        };
        assert_eq!(with(5, 2), wrong);
        let expected = VersionVector::SHAPE;
        let found = expected ^ 0xff;
        let other = EnvelopeError::WrongShape { expected, found };
        assert_eq!(with(7, bytes[7] ^ 0xff), other);
        let zero = with(size - CHECKSUM - 1, 0);
        assert!(matches!(zero, EnvelopeError::Invalid { .. }), "{zero:?}");
        for short in HEADER..size {
            assert_eq!(refused(&bytes[..short]), EnvelopeError::Corrupt);
        }
        let longer = [bytes.as_slice(), &[0, 0]].concat();
        assert_eq!(refused(&longer), EnvelopeError::TrailingBytes { count: 2 });
    }

    #[test]
    fn a_value_with_other_contents_is_refused() {
        let numbers: GSet<u64> = [7, 300].into_iter().collect();
        let bytes = encode(&numbers).expect("sets encode");
        let expected = GSet::<String>::SHAPE;
        let found = GSet::<u64>::SHAPE;
        let wrong = EnvelopeError::WrongShape { expected, found };
        assert_eq!(decode::<GSet<String>>(&bytes, LIMIT), Err(wrong.clone()));
        let text = format!(
            "the envelope contains different key, value or element types: \
             found shape {found:#010x}, expected shape {expected:#010x}"
        );
        assert_eq!(wrong.to_string(), text);
        assert_eq!(decode::<GSet<u64>>(&bytes, LIMIT), Ok(numbers));
        // A wider integer type decodes a narrower one. A narrower type rejects values out of range.
        let wider: GSet<u128> = [7, 300].into_iter().collect();
        assert_eq!(decode::<GSet<u128>>(&bytes, LIMIT), Ok(wider));
        let large: GSet<u64> = [70_000].into_iter().collect();
        let large = encode(&large).expect("sets encode");
        let narrow = decode::<GSet<u16>>(&large, LIMIT);
        assert!(
            matches!(narrow, Err(EnvelopeError::Invalid { .. })),
            "{narrow:?}"
        );
        type Nested<V> = Causal<DotMap<String, MvCell<V>>>;
        let nested = encode(&Nested::<u64>::default()).expect("maps encode");
        let other = decode::<Nested<String>>(&nested, LIMIT);
        assert!(
            matches!(other, Err(EnvelopeError::WrongShape { .. })),
            "{other:?}"
        );
    }
}
