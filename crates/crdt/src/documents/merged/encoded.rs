//! One stored value of a `Merged` field.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::hash::{Hash, Hasher};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Merge;
use super::loss::{self, Loss};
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
    /// What this program's type would lose of the value. `None` until an edit needs to know.
    #[serde(skip)]
    pub(super) loss: Option<Loss>,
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
        let mut encoded = Self::from_plain(value).map_err(invalid::<T>)?;
        let (decoded, _) = encoded.read::<T>().map_err(invalid::<T>)?;
        if decoded != *value {
            return Err(invalid::<T>(CHANGED));
        }
        encoded.loss = Some(Loss::Nothing);
        Ok((encoded, decoded))
    }

    /// Encodes any serde value. The result must pass [`check`](Self::check) before it is stored.
    pub(super) fn from_plain(value: &impl Serialize) -> Result<Self, String> {
        Ok(Self {
            bytes: Bytes(tree::encode(value, Keys::All)?.into()),
            ..Self::default()
        })
    }

    /// Checks that this value decodes as a `T`, and returns the memory of that `T`.
    pub(super) fn check<T: Merge>(&self) -> Result<usize, EnvelopeError> {
        let (_, counts) = self.read::<T>().map_err(invalid::<T>)?;
        let strings = self.bytes.0.len();
        Ok((counts.heap_bytes.get()).saturating_add(size_of::<T>() + strings))
    }

    /// Returns `true` if `T` tells serde to ignore a field of this value.
    #[cfg(feature = "json")]
    pub(super) fn has_ignored_field<T: Merge>(&self) -> Result<bool, String> {
        let (value, counts) = self.read::<T>()?;
        has_more_than(&value, counts.ignored.get())
    }

    /// Returns what `T` would lose of this value, and the name of a lost variant.
    pub(super) fn find_loss<T: Merge>(&self) -> (Loss, String) {
        let found = tree::parse(&self.bytes.0).and_then(|stored| {
            let (value, counts) = tree::read_counting::<T>(&stored)?;
            let (mut loss, name) = loss::find(&stored, &value)?;
            if loss == Loss::Nothing && has_more_than(&value, counts.ignored.get())? {
                loss = Loss::Field;
            }
            Ok((loss, name))
        });
        // A value that `T` cannot write again must stay as it is.
        found.unwrap_or((Loss::Field, String::new()))
    }

    /// Returns `true` if a value of this program can take the place of this one.
    pub(super) fn is_replaceable(&self) -> bool {
        self.loss == Some(Loss::Nothing)
    }

    /// Returns `true` if both values have the same bytes, in any order.
    pub(super) fn is_reordering_of(&self, other: &Self) -> bool {
        let histogram = |value: &Self| {
            let mut counts = [0_usize; 256];
            for byte in &*value.bytes.0 {
                counts[usize::from(*byte)] += 1;
            }
            counts
        };
        self.len() == other.len() && histogram(self) == histogram(other)
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.0.len()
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
