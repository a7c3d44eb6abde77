//! One stored value of a `Merged` field.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::hash::{Hash, Hasher};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Merge;
use crate::codec::EnvelopeError;
use crate::codec::cbor::tree::{self, Keys};
use crate::codec::cbor::{Bytes, CHANGED, invalid};

/// The CBOR bytes of a value. They pass through every format unchanged, because a value with a hash
/// set would encode differently each time. The flags are neither stored nor compared.
#[derive(Debug, Clone, Default)]
pub(super) struct Encoded {
    bytes: Arc<[u8]>,
    /// Whether the value has a field that this program's type lacks.
    pub(super) has_unknown_field: bool,
    /// Whether the value contains only edits of its writer. Only that writer knows.
    pub(super) has_one_author: bool,
    /// Whether an undo wrote the value. Only its writer knows.
    #[cfg(feature = "json")]
    pub(super) is_restored: bool,
}

impl Encoded {
    /// Encodes `value`, unless another replica would read it as a different value.
    pub(super) fn exactly<T: Merge>(value: &T) -> Result<(Self, T), EnvelopeError> {
        let encoded = Self::from_plain(value).map_err(invalid::<T>)?;
        let (decoded, _) = encoded.read::<T>().map_err(invalid::<T>)?;
        if decoded != *value {
            return Err(invalid::<T>(CHANGED));
        }
        Ok((encoded, decoded))
    }

    /// Encodes any serde value. The result must pass [`checked`](Self::checked) before it is stored.
    pub(super) fn from_plain(value: &impl Serialize) -> Result<Self, String> {
        Ok(Self::from_bytes(&tree::encode(value, Keys::All)?))
    }

    /// Returns this value if it decodes as a `T`.
    pub(super) fn checked<T: Merge>(&self) -> Result<Self, EnvelopeError> {
        let (_, has_unknown_field) = self.read::<T>().map_err(invalid::<T>)?;
        Ok(Self {
            has_unknown_field,
            ..self.clone()
        })
    }

    pub(super) fn decode<T: Merge>(&self) -> T {
        let read = self.read();
        read.expect("a value that has decoded once decodes again").0
    }

    fn from_bytes(bytes: &[u8]) -> Self {
        Self {
            bytes: bytes.into(),
            ..Self::default()
        }
    }

    fn read<T: DeserializeOwned>(&self) -> Result<(T, bool), String> {
        tree::read_noting_unknown(&tree::parse(&self.bytes)?)
    }
}

impl PartialEq for Encoded {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Encoded {}

impl PartialOrd for Encoded {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Encoded {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes.cmp(&other.bytes)
    }
}

impl Hash for Encoded {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
    }
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return serializer.collect_seq(&*self.bytes);
        }
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Ok(Self::from_bytes(&Vec::deserialize(deserializer)?));
        }
        deserializer.deserialize_byte_buf(Bytes(|bytes: &[u8]| Ok(Self::from_bytes(bytes))))
    }
}
