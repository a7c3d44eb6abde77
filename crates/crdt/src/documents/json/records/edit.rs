//! The edits of a [`RecordJson`]. Each checks its arguments first, so that an error changes nothing.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;
use serde_json::{Map, Value};

use super::node::{Held, Node, Object};
use super::node::{edit_array, edit_object, edit_optional, edit_text, entries, scalar};
use super::route::{Hop, MAX_DEPTH, Route};
use super::{RecordJson, marked_text, text};
use crate::causal::Edit;
use crate::json::assign::{check, in_range};
use crate::json::kinds::Kinds;
use crate::json::node::Head;
use crate::json::pointer::check_index;
use crate::json::{JsonError, Pointer};
use crate::sequence::Text;

type Change<'a> = &'a mut dyn FnMut(&mut Edit<'_, Node>);

impl Edit<'_, RecordJson> {
    /// Writes `value` at `pointer`. A pointer that ends in `/-` appends to an array. The parent must
    /// exist, so that a late edit cannot bring back a part of a removed object.
    ///
    /// An object or array replaces the old value, unless the two are equal, and concurrent edits
    /// of the old value are dropped. So write only the fields that the user has changed. A text
    /// that is set to a string remains a text, and only the differing characters change. A string
    /// inside an object or array is a text if the old value had a text in its field. For the
    /// pointer `""`, each key is written or removed separately.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer is malformed, or leads through a missing value or one of
    /// another type; if the result would be too deep; or if the root would not be an object.
    pub fn set<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        value: &Value,
    ) -> Result<(), JsonError> {
        let hops = Route::new(&self.root, &pointer.into())?.hops;
        check_depth(value, hops.len())?;
        if hops.is_empty() {
            return self.set_root(value);
        }
        self.at(&hops, &mut |node| assign(node, value));
        Ok(())
    }

    /// Makes the value at `pointer` an editable text with the contents `string`. In an existing
    /// text, only the differing characters change.
    ///
    /// Create a text together with its object, or in a template. If two replicas create a text
    /// under one key concurrently, it contains both strings.
    ///
    /// # Errors
    /// The errors of `set`.
    pub fn set_text<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        string: &str,
    ) -> Result<(), JsonError> {
        self.set(pointer, &text(string))
    }

    /// Removes the key or the item at `pointer`, with all concurrent edits inside it. The pointer
    /// `""` removes every key.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer is malformed or names no value.
    pub fn remove<'a>(&mut self, pointer: impl Into<Pointer<'a>>) -> Result<(), JsonError> {
        let route = Route::new(&self.root, &pointer.into())?;
        if route.held.is_none() {
            return Err(route.mismatch(&Head::Null));
        }
        let hops = route.hops;
        match &hops[..] {
            [] => return self.set_root(&Map::new().into()),
            [parent @ .., Hop::Index(index)] => self.at(parent, &mut |node| {
                edit_array(node, |array| in_range(array.remove(*index)));
            }),
            _ => self.at(&hops, &mut clear),
        }
        Ok(())
    }

    /// Inserts `value` into the array at `pointer`, so that it has the index `index`.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no array, `index` is greater than the array's length, or
    /// the result would be too deep.
    pub fn insert<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        index: usize,
        value: &Value,
    ) -> Result<(), JsonError> {
        self.insert_item(&pointer.into(), Some(index), value)
    }

    /// Appends `value` to the array at `pointer`.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no array, or the result would be too deep.
    pub fn push<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        value: &Value,
    ) -> Result<(), JsonError> {
        self.insert_item(&pointer.into(), None, value)
    }

    /// Moves the item at `pointer` within its array, so that it has the index `to`. Concurrent
    /// changes to the item follow it.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no item of an array, or `to` is not less than the array's
    /// length.
    pub fn move_item<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        to: usize,
    ) -> Result<(), JsonError> {
        let (array, from) = Route::new(&self.root, &pointer.into())?.into_item()?;
        let len = array.array_len()?;
        check_index(&array.hops, to < len, to, len)?;
        let hops = array.hops;
        self.at(&hops, &mut |node| {
            edit_array(node, |array| in_range(array.move_item(from, to)));
        });
        Ok(())
    }

    /// Replaces the characters in `range` of the text at `pointer` with `inserted`. Positions count
    /// Unicode scalar values.
    ///
    /// # Errors
    /// [`JsonError`] if the pointer names no editable text, or the range is reversed or ends past
    /// the text.
    pub fn splice<'a>(
        &mut self,
        pointer: impl Into<Pointer<'a>>,
        range: Range<usize>,
        inserted: &str,
    ) -> Result<(), JsonError> {
        let route = Route::new(&self.root, &pointer.into())?;
        let Some(Held::Text(text)) = route.held else {
            return Err(route.mismatch(&Head::Text));
        };
        let Range { start, end } = range;
        let len = text.map_or(0, Text::len);
        if end < start {
            return Err(JsonError::ReversedRange { start, end });
        }
        check_index(&route.hops, end <= len, end, len)?;
        let hops = route.hops;
        self.at(&hops, &mut |node| {
            edit_text(node, |text| in_range(text.splice(start..end, inserted)));
        });
        Ok(())
    }

    fn insert_item(
        &mut self,
        pointer: &Pointer<'_>,
        index: Option<usize>,
        value: &Value,
    ) -> Result<(), JsonError> {
        let route = Route::new(&self.root, pointer)?;
        let len = route.array_len()?;
        let index = index.unwrap_or(len);
        check_index(&route.hops, index <= len, index, len)?;
        let hops = route.hops;
        check_depth(value, hops.len() + 1)?;
        self.at(&hops, &mut |node| {
            edit_array(node, |array| {
                in_range(array.insert(index, |item| assign(item, value)));
            });
        });
        Ok(())
    }

    fn set_root(&mut self, value: &Value) -> Result<(), JsonError> {
        let is_text = marked_text(value).is_some();
        let Some(new) = value.as_object().filter(|_| !is_text) else {
            let found = if is_text { Head::Text } else { Head::of(value) };
            return Err(JsonError::WrongType {
                pointer: "".into(),
                expected: Head::Object.type_name(),
                found: found.type_name(),
            });
        };
        let keys = self.root.iter().map(|(key, _)| Arc::clone(key));
        let removed: Vec<_> = keys.filter(|key| !new.contains_key(&**key)).collect();
        let root = &mut self.root();
        for key in removed {
            entries(root).update(key, clear);
        }
        assign_entries(root, new);
        Ok(())
    }

    /// Applies `change` to the place that `hops` lead to, which is not the root.
    fn at(&mut self, hops: &[Hop], change: Change<'_>) {
        if let [Hop::Key(key, ()), rest @ ..] = hops {
            entries(&mut self.root()).update(Arc::clone(key), |it| descend(it, rest, change));
        }
    }

    fn root(&mut self) -> Edit<'_, Object> {
        self.project(|it| &mut it.root)
    }
}

/// Checks that `value` can be stored `steps` steps from the root.
fn check_depth(value: &Value, steps: usize) -> Result<(), JsonError> {
    if steps > MAX_DEPTH {
        return Err(JsonError::TooDeep { limit: MAX_DEPTH });
    }
    let inner = |value| check_depth(value, steps + 1);
    match value {
        _ if marked_text(value).is_some() => Ok(()),
        Value::Object(entries) => entries.values().try_for_each(inner),
        Value::Array(items) => items.iter().try_for_each(inner),
        _ => check(value, 0),
    }
}

/// Applies `change` to the place that `hops` lead to.
fn descend(node: &mut Edit<'_, Node>, hops: &[Hop], change: Change<'_>) {
    let Some((hop, rest)) = hops.split_first() else {
        return change(node);
    };
    let inner = |child: &mut Edit<'_, Node>| descend(child, rest, change);
    match hop {
        Hop::Key(key, ()) => edit_object(node, |it| entries(it).update(Arc::clone(key), inner)),
        Hop::Index(index) => edit_array(node, |array| in_range(array.update(*index, inner))),
        Hop::Append => edit_array(node, |array| array.push(inner)),
    }
}

fn clear(node: &mut Edit<'_, Node>) {
    scalar(node).clear();
    edit_optional(node, |container| container.remove());
}

/// Makes `node` read as `value`, which has passed [`check_depth`].
fn assign(node: &mut Edit<'_, Node>, value: &Value) {
    let marked = marked_text(value);
    if let (Some(Held::Text(_)), Some(string)) = (node.held(), marked.or(value.as_str())) {
        return edit_text(node, |text| text.set(string));
    }
    if node.held().is_some_and(|held| matches(held, value)) {
        return;
    }
    if !value.is_object() && !value.is_array() {
        edit_optional(node, |container| container.remove());
        return scalar(node).set(Head::of(value));
    }
    // Concurrent creations share a container. A replacement does not, or `[1, 2]` and `[3, 4]`
    // would merge into four items.
    if let Some(held) = node.held() {
        let value = Kinds::of(&held.to_value_with(text)).mark(value, "");
        edit_optional(node, |container| container.replace_alone());
        scalar(node).clear();
        return create(node, &value);
    }
    create(node, value);
}

/// Writes an object, an array or a marked text to a node that has no contents.
fn create(node: &mut Edit<'_, Node>, value: &Value) {
    match (value, marked_text(value)) {
        (_, Some(string)) => edit_text(node, |text| text.push_str(string)),
        (Value::Object(new), _) => edit_object(node, |object| assign_entries(object, new)),
        _ => edit_array(node, |array| {
            for value in value.as_array().into_iter().flatten() {
                array.push(|item| assign(item, value));
            }
        }),
    }
}

/// Returns whether `held` reads as `value`, and has a text wherever `value` marks one.
fn matches(held: Held<'_>, value: &Value) -> bool {
    match (held, value) {
        (Held::Text(_), _) => {
            let new = marked_text(value).or(value.as_str());
            new.is_some_and(|new| held.to_value() == new)
        }
        (Held::Object(object), Value::Object(new)) if marked_text(value).is_none() => {
            let is_kept =
                |(key, it): (&Arc<str>, _)| new.get(&**key).is_some_and(|new| matches(it, new));
            object.iter().count() == new.len() && object.iter().all(is_kept)
        }
        (Held::Array(array), Value::Array(new)) => {
            let items = array.into_iter().flat_map(|it| it.iter());
            array.map_or(0, |it| it.len()) == new.len()
                && items.zip(new).all(|(it, new)| matches(it.as_item(), new))
        }
        (Held::Scalar(head), _) => *head == Head::of(value),
        _ => false,
    }
}

fn assign_entries(object: &mut Edit<'_, Object>, new: &Map<String, Value>) {
    for (key, value) in new {
        entries(object).update(key.as_str().into(), |node| assign(node, value));
    }
}
