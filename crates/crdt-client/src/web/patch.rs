//! Patches as JSON. The type `Patch` in `web/src/types.ts` describes the result.

use crdt::Dot;
use crdt::view::{Action, Patch};
use serde_json::{Value, json};

use super::Failure;

#[rustfmt::skip] // A table.
pub(super) fn to_json(patch: Patch) -> Result<Value, Failure> {
    let name = |id: Dot| Value::from(id.to_string());
    let place = |at: (Option<Dot>, usize)| json!({"parent": at.0.map(name), "index": at.1});
    let (action, fields) = match patch.action {
        Action::Set(value) => ("set", vec![("value", value)]),
        Action::Remove => ("remove", vec![]),
        Action::Splice { range, text, .. } => ("splice", vec![
            ("from", range.start.into()), ("to", range.end.into()), ("text", text.into()),
        ]),
        Action::Format { range, attributes, embed, .. } => ("format", vec![
            ("from", range.start.into()), ("to", range.end.into()),
            ("attributes", attributes.into()), ("embed", embed.into()),
        ]),
        Action::InsertItem { index, id, value, .. } =>
            ("insertItem", vec![("id", name(id)), ("index", index.into()), ("value", value)]),
        Action::RemoveItem { index, id, .. } =>
            ("removeItem", vec![("id", name(id)), ("index", index.into())]),
        Action::MoveItem { from, to, id, .. } =>
            ("moveItem", vec![("id", name(id)), ("from", from.into()), ("to", to.into())]),
        Action::InsertNode { id, to, value, .. } =>
            ("insertNode", vec![("id", name(id)), ("to", place(to)), ("value", value)]),
        Action::RemoveNode { id, from, .. } =>
            ("removeNode", vec![("id", name(id)), ("from", place(from))]),
        Action::MoveNode { id, from, to, .. } =>
            ("moveNode", vec![("id", name(id)), ("from", place(from)), ("to", place(to))]),
        _ => return Err("a patch has an unknown action; upgrade crdt-client".into()),
    };
    let mut json = json!({"action": action, "pointer": patch.pointer});
    fields.into_iter().for_each(|(key, value)| json[key] = value);
    Ok(json)
}
