//! Edits the view of a rich text: the `insert` operations of a Quill delta.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use serde_json::{Map, Value};

use crate::collections::sort::collect_tree;
use crate::traits::Unit;

/// The character that stands for an embed.
pub(crate) const EMBED: &str = "\u{fffc}";

pub(crate) fn insert(content: Value) -> Value {
    Value::Object(collect_tree([("insert".into(), content)]))
}

/// Sets attributes of an operation. The value `null` removes one.
pub(crate) fn format(op: &mut Value, changes: &Map<String, Value>) {
    let mut attributes = match op.as_object_mut().and_then(|op| op.remove("attributes")) {
        Some(Value::Object(attributes)) => attributes,
        _ => Map::new(),
    };
    attributes.extend(changes.clone());
    attributes.retain(|_, value| !value.is_null());
    if !attributes.is_empty() {
        op["attributes"] = attributes.into();
    }
}

/// Drops empty texts, and joins neighbouring texts with equal attributes, as Quill does.
pub(crate) fn compact(ops: &mut Vec<Value>) {
    ops.retain(|op| op["insert"] != "");
    ops.dedup_by(|next, op| {
        let is_alike = op["attributes"] == next["attributes"];
        match (op.get_mut("insert"), &next["insert"]) {
            (Some(Value::String(text)), Value::String(more)) if is_alike => text.push_str(more),
            _ => return false,
        }
        true
    });
}

/// Calls `change` with the indices of the operations that make up `range`.
///
/// Returns `None`, and changes nothing, if `delta` lacks that range.
pub(crate) fn edit(
    delta: &mut Value,
    range: &Range<usize>,
    unit: Unit,
    change: impl FnOnce(&mut Vec<Value>, Range<usize>),
) -> Option<()> {
    let ops = delta.get_mut("ops")?.as_array_mut()?;
    let start = split(ops, range.start.min(range.end), unit);
    let indices = start.zip(split(ops, range.end, unit));
    if let Some((start, end)) = indices {
        change(ops, start..end);
    }
    compact(ops);
    indices.and(Some(()))
}

/// Makes an operation end at `position`, and returns the index of the next one.
fn split(ops: &mut Vec<Value>, mut position: usize, unit: Unit) -> Option<usize> {
    let mut index = 0;
    while position > 0 {
        let op = ops.get(index)?;
        let text = op.get("insert")?.as_str().unwrap_or(EMBED);
        let len: usize = text.chars().map(|character| unit.width(character)).sum();
        if position < len {
            let (head, tail) = text.split_at(unit.to_byte(text, position)?);
            let mut halves = [op.clone(), op.clone()];
            halves[0]["insert"] = head.into();
            halves[1]["insert"] = tail.into();
            ops.splice(index..=index, halves);
        }
        index += 1;
        position = position.saturating_sub(len);
    }
    Some(index)
}
