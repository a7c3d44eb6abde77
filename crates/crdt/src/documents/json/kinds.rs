//! Remembers which strings of a value were texts, which a plain copy of it no longer tells.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use serde_json::{Map, Value};

use super::records::{marked_text, text};
use crate::causal::path::escape;

/// The strings of a value by their *shape*: their JSON Pointer without array indices.
#[derive(Default)]
pub(super) struct Kinds {
    /// The shapes that have a text.
    shapes: BTreeSet<String>,
    /// The texts by the name of their field, which a record keeps when it moves.
    texts: BTreeSet<String>,
    plain: BTreeSet<String>,
}

impl Kinds {
    /// Reads a value in which [`text`] marks the texts.
    pub(super) fn of(marked: &Value) -> Self {
        let mut kinds = Self::default();
        map_strings(marked, "", &mut |shape, string, is_text| {
            if is_text {
                kinds.shapes.insert(shape.into());
                kinds.texts.insert(by_field(shape, string));
            } else {
                kinds.plain.insert(by_shape(shape, string));
            }
            is_text
        });
        kinds
    }

    /// Marks each string of `value` that was a text, or that takes the place of one.
    pub(super) fn mark(&self, value: &Value, shape: &str) -> Value {
        map_strings(value, shape, &mut |shape, string, is_text| {
            let has_text = self.shapes.contains(shape);
            let was_text = self.texts.contains(&by_field(shape, string));
            let was_plain = self.plain.contains(&by_shape(shape, string));
            is_text
                || if was_plain {
                    has_text && was_text
                } else {
                    has_text || was_text
                }
        })
    }
}

pub(super) fn unmarked(marked: &Value) -> Value {
    map_strings(marked, "", &mut |_, _, _| false)
}

pub(super) fn in_array(shape: &str) -> String {
    format!("{shape}~[")
}

/// `~~` occurs in no pointer.
fn by_shape(shape: &str, string: &str) -> String {
    format!("{shape}~~{string}")
}

fn by_field(shape: &str, string: &str) -> String {
    let start = shape.bytes().rposition(|byte| byte == b'/').unwrap_or(0);
    by_shape(&shape[start..], string)
}

/// Copies `value`, and marks the strings that `is_text` accepts, given their shape and their mark.
fn map_strings(
    value: &Value,
    shape: &str,
    is_text: &mut dyn FnMut(&str, &str, bool) -> bool,
) -> Value {
    if let Some(string) = marked_text(value).or(value.as_str()) {
        return if is_text(shape, string, value.is_object()) {
            text(string)
        } else {
            string.into()
        };
    }
    match value {
        Value::Array(items) => items
            .iter()
            .map(|item| map_strings(item, &in_array(shape), is_text))
            .collect(),
        Value::Object(fields) => {
            let mut object = Map::new();
            for (key, field) in fields {
                object.insert(
                    key.clone(),
                    map_strings(field, &format!("{shape}/{}", escape(key)), is_text),
                );
            }
            object.into()
        }
        _ => value.clone(),
    }
}
