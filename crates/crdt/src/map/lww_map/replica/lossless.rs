//! Decodes a value, and fails if decoding would drop one of its fields.

use alloc::collections::BTreeMap;
use alloc::string::String;
use ciborium::Value;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_ignored::Path;

/// A decoded value, and how often its input had each field that the type does not read.
struct Decoded<T> {
    value: T,
    ignored: BTreeMap<String, usize>,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Decoded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut ignored = BTreeMap::new();
        let value = serde_ignored::deserialize(deserializer, |path| {
            if let Path::Map { key, .. } = path {
                *ignored.entry(key).or_default() += 1;
            }
        })?;
        Ok(Self { value, ignored })
    }
}

/// Fails if the input has a field that `T` neither reads nor writes.
pub(super) fn deserialize<'de, D: Deserializer<'de>, T: Serialize + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let Decoded::<T> { value, mut ignored } = Decoded::deserialize(deserializer)?;
    // A type can write fields that it does not read, such as the tag of a struct.
    if !ignored.is_empty()
        && let Ok(written) = Value::serialized(&value)
        && let Ok(own) = written.deserialized::<Decoded<T>>()
    {
        ignored.retain(|name, count| own.ignored.get(name) < Some(count));
    }
    ignored.keys().next().map_or(Ok(value), |name| {
        Err(D::Error::custom(format_args!(
            "an entry has the unknown field {name:?}; it arrives once both members have the same \
             value type"
        )))
    })
}
