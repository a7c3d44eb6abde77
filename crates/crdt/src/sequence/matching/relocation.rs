//! Notices a record that a plain change takes to another list, key or field.
//!
//! Such a record is written again from its plain form, which loses the fields that this form lacks.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::iter::zip;
use serde_json::Value;

use super::evidence::{KEYS, is_blank, is_rearranged, key, name};
use super::{ItemChange, is_replaced, item_changes, items};

/// A plain object, and whether its view has fields that it lacks.
type Record<'a> = (&'a Value, bool);

/// The objects that a plain change removes, adds or renames, at any depth.
#[derive(Default)]
pub(crate) struct Relocations<'a> {
    removed: Vec<Record<'a>>,
    added: Vec<&'a Value>,
    /// The objects whose name changes in their place, with their new values.
    renamed: Vec<(Record<'a>, &'a Value)>,
}

impl<'a> Relocations<'a> {
    pub(crate) fn of(view: &Value, old: &'a Value, new: &'a Value) -> Self {
        let mut found = Self::default();
        found.compare(view, old, new);
        found
    }

    /// Returns whether a removed record that `is_partial` may be among the new ones. `is_partial`
    /// is told whether the plain form lacks fields of the view.
    pub(crate) fn may_move(&self, is_partial: impl Fn(bool) -> bool) -> bool {
        let added: BTreeSet<_> = self.added.iter().flat_map(|it| marks(it)).collect();
        let renamed: BTreeSet<_> = self.renamed.iter().map(|it| it.1.to_string()).collect();
        let mut partial = self.removed.iter().filter(|(_, omits)| is_partial(*omits));
        partial.any(|(record, _)| {
            marks(record).iter().any(|mark| added.contains(mark))
                || renamed.contains(&record.to_string())
        })
    }

    /// Returns whether a record that `is_partial` is overwritten in its place, and reappears as a new
    /// one or in the place of the record that has overwritten it.
    pub(crate) fn may_displace(&self, is_partial: impl Fn(bool) -> bool) -> bool {
        let added: BTreeSet<_> = self.added.iter().map(|it| it.to_string()).collect();
        let edit = |((old, _), new): &(Record<'_>, &Value)| [old.to_string(), new.to_string()];
        let edits: BTreeSet<_> = self.renamed.iter().map(edit).collect();
        let partial = self
            .renamed
            .iter()
            .filter(|((_, omits), _)| is_partial(*omits));
        (partial.map(edit)).any(|[old, new]| added.contains(&old) || edits.contains(&[new, old]))
    }

    fn compare(&mut self, view: &Value, old: &'a Value, new: &'a Value) {
        match (old, new) {
            _ if old == new => {}
            (Value::Object(before), Value::Object(after))
                if !is_replaced(view, old, new).unwrap_or(false) =>
            {
                if name(old) != name(new) {
                    self.renamed.push(((old, omits_own(view, old)), new));
                }
                let only_new = after.keys().filter(|key| !before.contains_key(*key));
                for key in before.keys().chain(only_new) {
                    self.compare(&view[key], &old[key], &new[key]);
                }
            }
            (Value::Array(_), Value::Array(_)) => self.compare_items(view, old, new),
            _ => {
                self.remove(view, old);
                self.add(new);
            }
        }
    }

    /// The write reports a list that cannot be matched. A list that is read as a set omits nothing.
    fn compare_items(&mut self, view: &Value, old: &'a Value, new: &'a Value) {
        let is_set =
            (items(old).ok().zip(items(view).ok())).is_some_and(|it| is_rearranged(it.0, it.1));
        for change in item_changes(view, [old, new], &|_| false).unwrap_or_default() {
            match change {
                ItemChange::Update { index, old, new } => self.compare(&view[index], old, new),
                ItemChange::Remove { index } if !is_set => self.remove(&view[index], &old[index]),
                ItemChange::Insert { value, .. } => self.add(value),
                ItemChange::Remove { .. } | ItemChange::Move { .. } => {}
            }
        }
    }

    fn remove(&mut self, view: &Value, old: &'a Value) {
        match (old, view) {
            (Value::Object(fields), _) => {
                self.removed.push((old, omits_own(view, old)));
                for (key, field) in fields {
                    self.remove(&view[key], field);
                }
            }
            (Value::Array(items), Value::Array(held)) => {
                for (item, held) in zip(items, held) {
                    self.remove(held, item);
                }
            }
            _ => {}
        }
    }

    fn add(&mut self, new: &'a Value) {
        match new {
            Value::Object(fields) => {
                self.added.push(new);
                fields.values().for_each(|field| self.add(field));
            }
            Value::Array(items) => items.iter().for_each(|item| self.add(item)),
            _ => {}
        }
    }
}

/// Returns whether the object `view` itself has a field with a value that `plain` lacks.
fn omits_own(view: &Value, plain: &Value) -> bool {
    let mut fields = view.as_object().into_iter().flatten();
    fields.any(|(key, field)| plain.get(key).is_none() && !is_blank(field))
}

/// Returns marks of which a record keeps at least one when it moves, even with an edit.
///
/// A record keeps its key and some field's name. If it gets a new key, it keeps all else.
fn marks(record: &Value) -> Vec<(Option<String>, String)> {
    let mut fields = record.as_object().cloned().unwrap_or_default();
    fields.retain(|field, _| !KEYS.contains(&field.as_str()));
    let mut marks = Vec::from_iter(fields.keys().map(|field| (key(record), field.clone())));
    if fields.is_empty() {
        marks.push((key(record), String::new()));
    }
    let rest = Value::Object(fields);
    if name(&rest).is_some() {
        marks.push((None, rest.to_string()));
    }
    marks
}
