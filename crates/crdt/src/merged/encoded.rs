//! One stored value of a `Merged` field.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::hash::{Hash, Hasher};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Merge;
use crate::causal::Dot;
use crate::codec::EnvelopeError;
use crate::codec::cbor::tree::{self, Keys};
use crate::codec::cbor::{self, CHANGED, invalid};
use crate::codec::envelope::depth::Limit;

/// The CBOR bytes of a value. They pass through every format unchanged, because a value with a hash
/// set would encode differently each time.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Bytes(Arc<[u8]>);

/// A value, with flags that are neither stored nor compared.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Encoded {
    pub(super) bytes: Bytes,
    /// The markers of the edits that the value includes.
    pub(super) markers: Vec<Dot>,
    /// Whether the value has a field that this program's type lacks.
    #[serde(skip)]
    pub(super) has_unknown_field: bool,
    /// Whether the value contains only edits of its writer. Only that writer knows.
    #[serde(skip)]
    pub(super) has_one_author: bool,
    /// Whether an undo wrote the value. Only its writer knows.
    #[cfg(feature = "json")]
    #[serde(skip)]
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

    /// Encodes any serde value. The result must pass [`checked`](Self::checked) before it is
    /// stored.
    pub(super) fn from_plain(value: &impl Serialize) -> Result<Self, String> {
        Ok(Self {
            bytes: Bytes(tree::encode(value, Keys::All)?.into()),
            ..Self::default()
        })
    }

    /// Returns this value if it decodes as a `T`, and the memory of that `T`.
    pub(super) fn checked<T: Merge>(&self) -> Result<(Self, usize), EnvelopeError> {
        let (value, counts) = self.read::<T>().map_err(invalid::<T>)?;
        let has_unknown_field = has_more_than(&value, counts.ignored.get());
        let checked = Self {
            has_unknown_field: has_unknown_field.map_err(invalid::<T>)?,
            ..self.clone()
        };
        let strings = self.bytes.0.len();
        Ok((
            checked,
            counts
                .heap_bytes
                .get()
                .saturating_add(size_of::<T>() + strings),
        ))
    }

    pub(super) fn decode<T: Merge>(&self) -> T {
        let read = self.read();
        read.expect("a value that has decoded once decodes again").0
    }

    fn key(&self) -> (&Bytes, &[Dot]) {
        (&self.bytes, &self.markers)
    }

    fn read<T: DeserializeOwned>(&self) -> Result<(T, Limit), String> {
        tree::read_counting(&tree::parse(&self.bytes.0)?)
    }
}

/// Returns `true` if `T` has `ignored` more fields than in its own encoding of `value`, where it
/// may ignore a tag.
fn has_more_than<T: Merge>(value: &T, ignored: usize) -> Result<bool, String> {
    Ok(ignored > 0 && ignored > Encoded::from_plain(value)?.read::<T>()?.1.ignored.get())
}

impl PartialEq for Encoded {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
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
        self.key().cmp(&other.key())
    }
}

impl Hash for Encoded {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return serializer.collect_seq(&*self.0);
        }
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Ok(Self(Vec::deserialize(deserializer)?.into()));
        }
        cbor::deserialize_with(deserializer, |bytes| Ok((Self(bytes.into()), 0)))
    }
}
