//! Edits the view of a tree.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use serde_json::{Value, json};

use crate::causal::Dot;
use crate::traits::view::Action;

/// Applies an action on a node to the view of a tree, or returns `None` and changes nothing.
pub(crate) fn apply(action: &Action, view: &mut Value) -> Option<()> {
    let (id, from, to) = match *action {
        Action::InsertNode { id, to, .. } => (name(id), None, Some(to)),
        Action::MoveNode { id, from, to } => (name(id), Some(from), Some(to)),
        Action::RemoveNode { id, from } => (name(id), Some(from), None),
        _ => return None,
    };
    let held = view.get("nodes")?.as_object()?.get(&id);
    if held.is_some_and(Value::is_object) != from.is_some() {
        return None;
    }
    if let Some((parent, index)) = to {
        let is_sibling = from.is_some_and(|from| from.0 == parent);
        let others = children(view, parent)?
            .len()
            .checked_sub(is_sibling.into())?;
        if index > others {
            return None;
        }
    }
    if let Some((parent, index)) = from {
        let siblings = children(view, parent)?;
        if *siblings.get(index)? != id {
            return None;
        }
        siblings.remove(index);
    }
    let Some((parent, index)) = to else {
        return view["nodes"].as_object_mut()?.remove(&id).map(drop);
    };
    children(view, parent)?.insert(index, id.as_str().into());
    let held = &mut view["nodes"][id];
    match action {
        Action::InsertNode { value, .. } => *held = node(parent, json!([]), value.clone()),
        _ => held["parent"] = parent.map(name).into(),
    }
    Some(())
}

fn children(view: &mut Value, parent: Option<Dot>) -> Option<&mut Vec<Value>> {
    let list = match parent.map(name) {
        Some(id) => view.get_mut("nodes")?.get_mut(id)?.get_mut("children"),
        None => view.get_mut("roots"),
    };
    list?.as_array_mut()
}

pub(crate) fn name(id: Dot) -> String {
    id.to_string()
}

pub(crate) fn node(parent: Option<Dot>, children: Value, value: Value) -> Value {
    let parent = parent.map(name).into();
    Value::from_iter([("children", children), ("parent", parent), ("value", value)])
}
