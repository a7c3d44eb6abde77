//! The serialised forms of a last-writer-wins entry.
//!
//! Self-describing formats write both a tombstone and a value such as `()` as `null`. The readable
//! form tells them apart by omitting the value of a tombstone. The compact form cannot omit it, so
//! it adds unit fields, which take no bytes in postcard and bincode: `compact` on every entry, and
//! `deleted` on a tombstone.

use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{LwwCell, LwwEntry};
use crate::causal::Dot;
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::codec::wire::{Null, from_null};

/// The fields of either form. The outer `Option`s say whether a field is present.
#[derive(Deserialize)]
#[serde(rename = "LwwEntry", bound = "V: Deserialize<'de>")]
struct Fields<V> {
    dot: Dot,
    timestamp: Timestamp,
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<V>>,
    #[serde(default, deserialize_with = "present")]
    compact: Option<Null>,
    #[serde(default, deserialize_with = "present")]
    deleted: Option<Null>,
}

fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

impl<V: Serialize> Serialize for LwwEntry<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_compact = !serializer.is_human_readable();
        let is_live = self.value.is_some();
        let has_value = is_compact || is_live;
        let has_deleted = is_compact && !is_live;
        let count = 2 + usize::from(has_value) + usize::from(is_compact) + usize::from(has_deleted);
        let mut fields = serializer.serialize_struct("LwwEntry", count)?;
        fields.serialize_field("dot", &self.dot)?;
        fields.serialize_field("timestamp", &self.timestamp)?;
        if has_value {
            fields.serialize_field("value", &self.value)?;
        }
        if is_compact {
            fields.serialize_field("compact", &())?;
        }
        if has_deleted {
            fields.serialize_field("deleted", &())?;
        }
        fields.end()
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for LwwEntry<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_readable = deserializer.is_human_readable();
        let fields = Fields::deserialize(deserializer)?;
        // Postcard and bincode report every unit field as present, which suits them: their `None`
        // is always a tombstone.
        let is_null_a_value = match fields.compact {
            Some(Null) => fields.deleted.is_none(),
            None => is_readable,
        };
        Ok(Self {
            dot: fields.dot,
            timestamp: fields.timestamp,
            value: match fields.value {
                Some(None) if is_null_a_value => from_null::<V, D::Error>(),
                value => value.flatten(),
            },
        })
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for LwwCell<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let live: Option<LwwEntry<V>> = Deserialize::deserialize(deserializer)?;
        match &live {
            Some(entry) if entry.dot.counter == 0 => {
                Err(serde::de::Error::custom(InvalidBytes::ZeroCounter))
            }
            _ => Ok(Self { live }),
        }
    }
}
