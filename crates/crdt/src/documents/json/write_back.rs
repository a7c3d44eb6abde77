//! Writes the changes between two plain copies of a JSON value, one field and one item at a time.

use alloc::format;
use serde_json::Value;

use super::kinds::{Kinds, in_array, unmarked};
use super::records::marked_text;
use super::{JsonError, OrJson, RecordJson};
use crate::causal::Edit;
use crate::causal::path::escape;
use crate::sequence::matching::{ItemChange, is_replaced, item_changes};
use crate::traits::view::{ViewError, changed_entries};

/// One edit of the value at a pointer. Its value has the marks of [`text`](super::text).
#[derive(Clone, Copy)]
pub(super) enum Operation<'a> {
    Set(&'a Value),
    Remove,
    Insert(usize, &'a Value),
    Move { from: usize, to: usize },
}

type Apply<'a> = &'a mut dyn FnMut(&str, Operation<'_>) -> Result<(), JsonError>;

/// Applies the changes from `old` to `new` to a value that reads as `marked`.
pub(super) fn write_back(
    marked: &Value,
    [old, new]: [&Value; 2],
    enums: &[&[&str]],
    apply: Apply<'_>,
) -> Result<(), ViewError> {
    let kinds = Kinds::of(marked);
    Writer {
        kinds,
        enums,
        apply,
    }
    .write(["", ""], marked, [old, new])
}

struct Writer<'a> {
    kinds: Kinds,
    enums: &'a [&'a [&'a str]],
    apply: Apply<'a>,
}

impl Writer<'_> {
    fn write(
        &mut self,
        [pointer, shape]: [&str; 2],
        held: &Value,
        [old, new]: [&Value; 2],
    ) -> Result<(), ViewError> {
        let is_same_object = marked_text(held).or(marked_text(new)).is_none()
            && !self.is_switch(old, new)
            && (pointer.is_empty() || !is_replaced(held, old, new)?);
        match (held, new) {
            (Value::Object(_), Value::Object(_)) if is_same_object => {
                changed_entries(old, new, |key, old, new| {
                    let [pointer, shape] =
                        [pointer, shape].map(|parent| format!("{parent}/{}", escape(key)));
                    match new {
                        Some(new) => self.write([&pointer, &shape], &held[key], [old, new]),
                        None if held.get(key).is_none() => Ok(()),
                        None => self.apply(&pointer, Operation::Remove),
                    }
                })
            }
            (Value::Array(_), Value::Array(_)) => {
                self.write_items([pointer, shape], held, [old, new])
            }
            (Value::String(_), _) => self.apply(pointer, Operation::Set(new)),
            _ => self.apply(pointer, Operation::Set(&self.kinds.mark(new, shape))),
        }
    }

    fn write_items(
        &mut self,
        [pointer, shape]: [&str; 2],
        held: &Value,
        plain: [&Value; 2],
    ) -> Result<(), ViewError> {
        let shape = &in_array(shape);
        let item = |index| format!("{pointer}/{index}");
        let has_parts = |index: usize| held[index].is_object() || held[index].is_array();
        for change in item_changes(&unmarked(held), plain, &has_parts)? {
            match change {
                ItemChange::Update { index, old, new } => {
                    let written = self.write([&item(index), shape], &held[index], [old, new]);
                    written.map_err(|error| error.inside(index))
                }
                ItemChange::Remove { index } => self.apply(&item(index), Operation::Remove),
                ItemChange::Insert { index, value } => self.apply(
                    pointer,
                    Operation::Insert(index, &self.kinds.mark(value, shape)),
                ),
                ItemChange::Move { from, to } => self.apply(pointer, Operation::Move { from, to }),
            }?;
        }
        Ok(())
    }

    /// Returns whether an enum has changed its variant. Written key by key, two concurrent switches
    /// would leave both variants, which serde cannot read.
    fn is_switch(&self, old: &Value, new: &Value) -> bool {
        let [old, new] = [old, new].map(|value| {
            value
                .as_object()
                .filter(|keys| keys.len() == 1)?
                .keys()
                .next()
        });
        let Some((old, new)) = old.zip(new).filter(|(old, new)| old != new) else {
            return false;
        };
        self.enums
            .iter()
            .any(|variants| variants.contains(&old.as_str()) && variants.contains(&new.as_str()))
    }

    fn apply(&mut self, pointer: &str, operation: Operation<'_>) -> Result<(), ViewError> {
        (self.apply)(pointer, operation).map_err(ViewError::new)
    }
}

impl Operation<'_> {
    pub(super) fn apply_to_records(
        self,
        edit: &mut Edit<'_, RecordJson>,
        pointer: &str,
    ) -> Result<(), JsonError> {
        match self {
            Self::Set(Value::Null) if pointer.is_empty() => edit.remove(pointer),
            Self::Set(value) => edit.set(pointer, value),
            Self::Remove => edit.remove(pointer),
            Self::Insert(index, value) => edit.insert(pointer, index, value),
            Self::Move { from, to } => edit.move_item(&format!("{pointer}/{from}"), to),
        }
    }

    pub(super) fn apply_to_json(
        self,
        edit: &mut Edit<'_, OrJson>,
        pointer: &str,
    ) -> Result<(), JsonError> {
        match self {
            Self::Set(value) => {
                edit.set(pointer, &unmarked(value))?;
                make_texts(edit, pointer, value)
            }
            Self::Remove => edit.remove(pointer),
            Self::Insert(index, value) => {
                edit.insert(pointer, index, &unmarked(value))?;
                make_texts(edit, &format!("{pointer}/{index}"), value)
            }
            Self::Move { from, to } => edit.move_item(pointer, from, to),
        }
    }
}

/// Converts each string that `marked` wraps as `{"$text": ..}` into an editable text. An `OrJson`
/// does not interpret that wrapper itself.
fn make_texts(edit: &mut Edit<'_, OrJson>, pointer: &str, marked: &Value) -> Result<(), JsonError> {
    if let Some(string) = marked_text(marked) {
        return edit.set_text(pointer, string);
    }
    for (key, field) in marked.as_object().into_iter().flatten() {
        make_texts(edit, &format!("{pointer}/{}", escape(key)), field)?;
    }
    for (index, item) in marked.as_array().into_iter().flatten().enumerate() {
        make_texts(edit, &format!("{pointer}/{index}"), item)?;
    }
    Ok(())
}
