//! The JSON form of the values that JSON lacks.
//!
//! A key that is no string becomes its JSON text. An integer beyond 64 bits becomes a string of
//! digits, and a non-finite float `"inf"`, `"-inf"` or `"NaN"`. Only the reader's type tells
//! such a string from an ordinary one.

mod reading;

use alloc::string::{String, ToString as _};
use serde::Deserialize as _;
use serde_json::Value;

use super::tree::{Readable, SKIPPED, Tree};
pub(crate) use reading::{enums_in, read_with_defaults, restore};

/// The most keys that nest in each other as text. A deeper map appears as a list of pairs, and is
/// not read back. Each level escapes the inner keys again, which doubles their backslashes.
const MAX_KEY_DEPTH: usize = 3;

/// The name of the key `None`. In stored templates and JSON files, `"null"` is `Some("null")`.
pub(crate) const NULL_KEY: &str = "$null";

pub(crate) fn from_tree(tree: &Tree) -> Value {
    convert(tree, 0)
}

fn convert(tree: &Tree, key_depth: usize) -> Value {
    let inner = |tree| convert(tree, key_depth);
    match tree {
        Tree::Bool(flag) => (*flag).into(),
        Tree::Text(text) => text.as_str().into(),
        Tree::Bytes(bytes) => bytes.as_slice().into(),
        Tree::Float(f64::INFINITY) => "inf".into(),
        Tree::Float(f64::NEG_INFINITY) => "-inf".into(),
        Tree::Float(number) if number.is_nan() => "NaN".into(),
        Tree::Float(number) => (*number).into(),
        Tree::Array(items) => items.iter().map(inner).collect(),
        Tree::Map(entries) if key_depth == MAX_KEY_DEPTH => {
            let pairs = entries.iter().map(|(key, value)| [key, value].map(inner));
            pairs.map(Value::from_iter).collect()
        }
        Tree::Map(entries) => {
            let mut object = serde_json::Map::new();
            for (key, value) in entries {
                if !matches!(value, Tree::Tag(SKIPPED, _)) {
                    let name = match key {
                        Tree::Null => NULL_KEY.into(),
                        _ => key_name(convert(key, key_depth + 1)),
                    };
                    object.insert(name, inner(value));
                }
            }
            object.into()
        }
        _ => integer(tree).unwrap_or_default(),
    }
}

fn integer(tree: &Tree) -> Option<Value> {
    if let Ok(number) = u128::deserialize(Readable(tree)) {
        return Some(u64::try_from(number).map_or_else(|_| number.to_string().into(), Value::from));
    }
    let number = i128::deserialize(Readable(tree)).ok()?;
    Some(i64::try_from(number).map_or_else(|_| number.to_string().into(), Value::from))
}

/// Returns the name of `key` in a JSON object.
pub(crate) fn key_name(key: Value) -> String {
    match key {
        Value::String(name) => name,
        other => other.to_string(),
    }
}

/// Returns a copy of `json` in which `convert` has replaced each float.
pub(crate) fn with_floats(json: &Value, convert: fn(f64) -> Value) -> Value {
    match json {
        Value::Array(items) => items.iter().map(|it| with_floats(it, convert)).collect(),
        Value::Object(fields) => {
            let mut object = serde_json::Map::new();
            for (key, field) in fields {
                object.insert(key.clone(), with_floats(field, convert));
            }
            object.into()
        }
        _ => json
            .as_f64()
            .filter(|_| json.is_f64())
            .map_or_else(|| json.clone(), convert),
    }
}
