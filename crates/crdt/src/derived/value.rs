//! The serialisation of a type that derives `Value`, in binary formats. Human-readable formats use
//! the implementations that serde derives.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::iter::zip;
use serde::de::DeserializeOwned;
use serde::ser::Error as _;

pub use serde::{self, Deserialize, Deserializer, Serialize, Serializer};

use crate::codec::cbor::tree::{self, Keys, SKIPPED, Tree};
use crate::codec::cbor::{CHANGED, deserialize_with, invalid};

/// The trait bounds of the serde implementations that `#[derive(Value)]` generates. Both serde
/// traits are needed, because encoding checks its result by decoding it, and vice versa.
pub trait Stored: Serialize + DeserializeOwned + super::ValueField {}

impl<T: Serialize + DeserializeOwned + super::ValueField> Stored for T {}

/// Writes `value` as a byte string, unless the bytes would decode to another value.
pub fn serialize<S: Serializer, T: Stored>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    let checked = tree::encode(value, Keys::Names).and_then(|bytes| {
        if decode::<T>(&bytes)?.0 == *value {
            Ok(bytes)
        } else {
            Err(CHANGED.into())
        }
    });
    serializer.serialize_bytes(&checked.map_err(invalid::<T>).map_err(S::Error::custom)?)
}

/// Reads a byte string, unless `T` would drop a part of it.
pub fn deserialize<'de, D: Deserializer<'de>, T: Stored>(deserializer: D) -> Result<T, D::Error> {
    deserialize_with(deserializer, decode)
}

/// Returns the value, and the memory of its lists and maps.
fn decode<T: Stored>(bytes: &[u8]) -> Result<(T, usize), String> {
    let stored = tree::parse(bytes)?;
    let (value, counts) = tree::read_counting(&stored)?;
    check_kept(&stored, &tree::write(&value)?)?;
    Ok((value, counts.heap_bytes.get()))
}

/// Checks that `kept` has all data of `stored`. It may have further fields.
///
/// `deny_unknown_fields` is not enough. It misses foreign types, `flatten`, `other`, and the new
/// fields of a tagged unit variant.
fn check_kept(stored: &Tree, kept: &Tree) -> Result<(), String> {
    match (stored, kept) {
        (_, Tree::Tag(SKIPPED, _)) => Ok(()),
        (Tree::Array(stored), Tree::Array(kept)) if stored.len() == kept.len() => {
            zip(stored, kept).try_for_each(|(stored, kept)| check_kept(stored, kept))
        }
        (Tree::Map(stored), Tree::Map(kept)) => {
            // Each field name matches only once. Otherwise an input that repeats a name would have
            // one large value compared many times.
            let mut by_name: BTreeMap<_, _> = kept.iter().map(|it| (it.0.as_text(), it)).collect();
            // Other keys can gain fields themselves, so they are matched in their order.
            let mut others = kept.iter().filter(|it| !it.0.is_text());
            stored.iter().try_for_each(|(key, value)| {
                let kept = match key.as_text() {
                    None => others.next(),
                    name => by_name.remove(&name),
                };
                let kept = kept.ok_or_else(|| unknown(key))?;
                check_kept(key, &kept.0).and_then(|()| check_kept(value, &kept.1))
            })
        }
        (Tree::Float(stored), Tree::Float(kept)) if stored.to_bits() == kept.to_bits() => Ok(()),
        _ if stored == kept => Ok(()),
        _ => Err(unknown(stored)),
    }
}

fn unknown(part: &Tree) -> String {
    match part.as_text() {
        Some(name) => format!("unknown field or variant `{name:.64}`"),
        None => "it has data that this version of the type would drop".into(),
    }
}
