//! Decodes a value that must be passed on whole.

use alloc::collections::BTreeSet;
use alloc::string::String;
use ciborium::Value;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_ignored::Path;

/// Fails if the input has a field that `T` neither reads nor writes.
pub(super) fn deserialize<'de, D: Deserializer<'de>, T: Serialize + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let mut ignored = BTreeSet::new();
    let value = serde_ignored::deserialize(deserializer, |path| {
        if let Path::Map { key, .. } = path {
            ignored.insert(key);
        }
    })?;
    // A type can write fields that it does not read, such as the tag of a struct.
    if !ignored.is_empty()
        && let Ok(written) = Value::serialized(&value)
    {
        remove_names(&written, &mut ignored);
    }
    ignored.first().map_or(Ok(value), |name| {
        Err(D::Error::custom(format_args!(
            "an entry has the unknown field {name:?}; it arrives once both members have the same \
             value type"
        )))
    })
}

fn remove_names(value: &Value, names: &mut BTreeSet<String>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| remove_names(item, names)),
        Value::Map(fields) => {
            for (key, field) in fields {
                if let Some(name) = key.as_text() {
                    names.remove(name);
                }
                remove_names(key, names);
                remove_names(field, names);
            }
        }
        _ => {}
    }
}
