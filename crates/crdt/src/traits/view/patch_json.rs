//! The serialised form of a patch. The type `Patch` of the npm package describes it too.

use alloc::string::ToString as _;
use alloc::vec;
use alloc::vec::Vec;
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::{Action, Patch};
use crate::causal::Dot;

/// A patch is an object with `pointer`, `action` (the variant's name in camel case) and the
/// variant's fields. A range appears as `from` and `to`, an ID as a string, and the place of a node
/// as `{"parent", "index"}`. The value of `set` is in `value`.
impl Serialize for Patch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (action, fields) = describe(&self.action);
        let mut object = serializer.serialize_map(Some(2 + fields.len()))?;
        object.serialize_entry("action", action)?;
        object.serialize_entry("pointer", &self.pointer)?;
        for (name, value) in &fields {
            object.serialize_entry(name, value)?;
        }
        object.end()
    }
}

#[rustfmt::skip] // A table.
fn describe(action: &Action) -> (&'static str, Vec<(&'static str, Value)>) {
    let name = |id: Dot| Value::from(id.to_string());
    let place = |at: (Option<Dot>, usize)| json!({"parent": at.0.map(name), "index": at.1});
    match action.clone() {
        Action::Set(value) => ("set", vec![("value", value)]),
        Action::Remove => ("remove", vec![]),
        Action::Splice { range, text } => ("splice", vec![
            ("from", range.start.into()), ("to", range.end.into()), ("text", text.into()),
        ]),
        Action::Format { range, attributes, embed } => ("format", vec![
            ("from", range.start.into()), ("to", range.end.into()),
            ("attributes", attributes.into()), ("embed", embed.into()),
        ]),
        Action::InsertItem { index, id, value } =>
            ("insertItem", vec![("id", name(id)), ("index", index.into()), ("value", value)]),
        Action::RemoveItem { index, id } =>
            ("removeItem", vec![("id", name(id)), ("index", index.into())]),
        Action::MoveItem { from, to, id } =>
            ("moveItem", vec![("id", name(id)), ("from", from.into()), ("to", to.into())]),
        Action::InsertNode { id, to, value } =>
            ("insertNode", vec![("id", name(id)), ("to", place(to)), ("value", value)]),
        Action::RemoveNode { id, from } =>
            ("removeNode", vec![("id", name(id)), ("from", place(from))]),
        Action::MoveNode { id, from, to } =>
            ("moveNode", vec![("id", name(id)), ("from", place(from)), ("to", place(to))]),
    }
}
