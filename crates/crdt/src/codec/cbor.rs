//! Values that are stored as self-describing CBOR, with their field and variant names, inside any
//! binary format.

#[cfg(feature = "json")]
pub(crate) mod json;
pub(crate) mod tree;

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use super::envelope::depth::Limit;
use super::wire::charged;
use crate::codec::{EnvelopeError, Shape, shape_of};
use tree::{Keys, Readable, Tree};

/// A wrapper that lets a CRDT store any serde type as a value or an element, encoded as CBOR.
///
/// The type needs neither `Ord`, `Hash` nor [`Shape`]. It may contain floats and hash maps, and use
/// `#[serde(tag)]`, `untagged` and `flatten`. For a type of your own, `#[derive(Value)]` needs no
/// wrapper.
///
/// ```
/// use crdt::encoding::Cbor;
/// use crdt::{Document, Register};
/// use std::collections::HashMap;
///
/// type Prices = Document<Register<Cbor<HashMap<String, f64>>>>;
///
/// let mut document = Prices::new()?;
/// let prices = Cbor::new(&HashMap::from([("tea".to_owned(), 2.5)]))?;
/// document.change(|register| register.set(prices));
/// let opened = Prices::open(&document.save()?)?;
/// assert_eq!(opened.get().map(|prices| prices["tea"]), Some(2.5));
/// # Ok::<(), crdt::document::DocumentError>(())
/// ```
///
/// The wrapper keeps the encoded bytes, and dereferences to the value that they decode to. It
/// compares and hashes the bytes. Maps are sorted, so equal hash maps have equal bytes. Equal hash
/// sets may not, because serde presents a set as a list.
///
/// **Changing the type.** Variants and fields are stored by name. Fields that `T` ignores stay in
/// the encoded bytes, so they still reach other replicas. A value that `T` cannot decode is
/// rejected. All `Cbor` types have the same `Shape` fingerprint.
///
/// **Serialisation.** Binary formats store one byte string. Human-readable formats store the data
/// as `T` serialised it. JSON turns integer keys into strings, so a map with such keys decodes from
/// JSON to an equal `T`, but with different CBOR bytes.
#[derive(Clone)]
pub struct Cbor<T> {
    value: T,
    bytes: Vec<u8>,
}

impl<T: Serialize + DeserializeOwned> Cbor<T> {
    /// Wraps a copy of `value`. The copy is made by encoding and decoding `value`, so this replica
    /// reads the same value as the replicas that receive the bytes.
    ///
    /// As in JSON, a `#[serde(skip)]` field takes its default, and `Some(None)` becomes `None`.
    ///
    /// # Errors
    /// [`EnvelopeError::InvalidValue`] if encoding or decoding fails, if decoding drops data, or if
    /// the value has more than [`MAX_ENVELOPE_DEPTH`](crate::encoding::MAX_ENVELOPE_DEPTH) levels.
    pub fn new(value: &T) -> Result<Self, EnvelopeError> {
        let checked = tree::encode(value, Keys::All).and_then(|bytes| {
            let (this, _) = Self::decode(&bytes)?;
            // Only the sizes can be compared, because a decoded hash set has another order.
            let is_whole = tree::encode(&this.value, Keys::All)?.len() == bytes.len();
            is_whole.then_some(this).ok_or_else(|| CHANGED.into())
        });
        checked.map_err(invalid::<T>)
    }
}

#[cfg(feature = "json")]
impl Cbor<serde_json::Value> {
    /// Wraps a JSON value whose floats are rounded to `f64`, so that every program reads them.
    pub(crate) fn rounded(value: &serde_json::Value) -> Result<Self, EnvelopeError> {
        if !tree::HAS_ARBITRARY_PRECISION {
            return Self::new(value);
        }

        // The first encoding checks the depth, before the rounding recurses.
        let bytes = tree::write(value)
            .and_then(|_| tree::encode(&json::with_floats(value, Into::into), Keys::All));
        let decoded = bytes.and_then(|bytes| Self::decode(&bytes));
        Ok(decoded.map_err(invalid::<serde_json::Value>)?.0)
    }
}

impl<T: DeserializeOwned> Cbor<T> {
    /// Returns the value, and its memory beyond one copy of `bytes`.
    fn decode(bytes: &[u8]) -> Result<(Self, usize), String> {
        let (value, counts) = tree::read_counting(&tree::parse(bytes)?)?;
        let heap_bytes = counts.heap_bytes.get().saturating_add(bytes.len());
        let bytes = bytes.to_vec();
        Ok((Self { value, bytes }, heap_bytes))
    }
}

impl<T> Deref for Cbor<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: fmt::Debug> fmt::Debug for Cbor<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

impl<T> PartialEq for Cbor<T> {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl<T> Eq for Cbor<T> {}

impl<T> PartialOrd for Cbor<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Cbor<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes.cmp(&other.bytes)
    }
}

impl<T> Hash for Cbor<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
    }
}

impl<T> Shape for Cbor<T> {
    const SHAPE: u32 = shape_of("cbor", &[]);
}

impl<T> Serialize for Cbor<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return serializer.serialize_bytes(&self.bytes);
        }
        Readable(&tree::parse(&self.bytes).map_err(ser::Error::custom)?).serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Cbor<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return deserialize_with(deserializer, Self::decode);
        }
        let tree = Tree::deserialize(Limit::for_tree().apply(deserializer))?;
        let decode = |tree: &Tree| {
            let bytes = tree::encode(tree, Keys::All).map_err(de::Error::custom)?;
            Bytes(Self::decode).visit_bytes(&bytes)
        };
        let decoded = decode(&tree);
        #[cfg(feature = "json")]
        let decoded = match json::restore::<T>(&tree, decoded.is_ok()) {
            Ok(Some((_, restored))) => decode(&restored),
            _ => decoded,
        };
        decoded.map(|(this, _)| this)
    }
}

pub(crate) const CHANGED: &str = "it would be read as another value; look for `Some(None)`, a \
                                  NaN, a skipped field, or untagged variants that look alike";

pub(crate) fn invalid<T>(cause: impl fmt::Display) -> EnvelopeError {
    let reason = alloc::format!("`{}`: {cause}", core::any::type_name::<T>());
    EnvelopeError::InvalidValue { reason }
}

/// Makes a value of a byte string, and estimates its memory beyond one copy of the bytes.
type Decode<T> = fn(&[u8]) -> Result<(T, usize), String>;

/// Passes a byte string to `decode`, and charges the memory of the value.
pub(crate) fn deserialize_with<'de, D: Deserializer<'de>, T>(
    from: D,
    decode: Decode<T>,
) -> Result<T, D::Error> {
    charged(from, Bytes(decode), |decoded| decoded.1).map(|(value, _)| value)
}

struct Bytes<T>(Decode<T>);

impl<'de, T> DeserializeSeed<'de> for Bytes<T> {
    type Value = (T, usize);

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(T, usize), D::Error> {
        from.deserialize_byte_buf(self)
    }
}

impl<T> Visitor<'_> for Bytes<T> {
    type Value = (T, usize);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a byte string of CBOR")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<(T, usize), E> {
        (self.0)(bytes).map_err(|reason| E::custom(invalid::<T>(reason)))
    }
}
