//! Detects that a call of `change_plain` moves a record to another list, key or field.
//!
//! Such a record is written again from its plain form, which loses the fields that this form lacks.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::iter::zip;
use serde_json::Value;

use super::evidence::{KEYS, is_blank, is_rearranged, key, name};
use super::{Matching, is_replaced};

/// The records that a call of `change_plain` seems to move.
#[derive(Default)]
pub(crate) struct Relocations {
    /// Whether a removed record seems to be added again elsewhere.
    pub(crate) has_removed: bool,
    /// Whether some records take each other's places, so that each counts as an edit of another.
    pub(crate) has_exchanged: bool,
    /// The name of a field that a moved record has in the view, but not in its plain form.
    pub(crate) omitted: Option<String>,
}

/// A feature that identifies a record in another place, even after an edit.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    /// The ID of the record or of an enclosing record, and either the name of one of the record's
    /// other fields or `""`.
    Field(Option<String>, String),
    /// All fields of the record except its ID, because the ID may change with the record's key in a
    /// map.
    Contents(String),
}

/// An object of the plain value before the change.
struct Record {
    json: String,
    omitted: Option<String>,
}

/// The objects that a plain change removes, adds or renames, at any depth.
#[derive(Default)]
struct Changes {
    removed: Vec<(Record, Vec<Mark>)>,
    /// The objects whose place now holds a record with another ID or without one. In a struct's
    /// field, such a replacement is still written as an edit of the old object.
    displaced: Vec<(Record, Vec<Mark>)>,
    added: BTreeSet<Mark>,
    /// The objects that stay in place while their ID or identifying strings change, each with its
    /// new value.
    renamed: Vec<(Record, String)>,
}

impl Relocations {
    pub(crate) fn of(view: &Value, old: &Value, new: &Value) -> Self {
        let mut changes = Changes::default();
        changes.compare(view, old, new);
        let old_values = BTreeSet::from_iter(changes.renamed.iter().map(|(old, _)| &old.json));
        let new_values = BTreeSet::from_iter(changes.renamed.iter().map(|(_, new)| new));

        let mut found = Self::default();
        for (record, marks) in &changes.removed {
            let is_added = marks.iter().any(|mark| changes.added.contains(mark));
            if is_added || new_values.contains(&record.json) {
                found.has_removed = true;
                found.omitted = found.omitted.or_else(|| record.omitted.clone());
            }
        }
        for (record, marks) in &changes.displaced {
            let mut keyed = marks
                .iter()
                .filter(|it| matches!(it, Mark::Field(Some(_), _)));
            if keyed.any(|mark| changes.added.contains(mark)) {
                found.has_exchanged = true;
                found.omitted = found.omitted.or_else(|| record.omitted.clone());
            }
        }
        for (record, new) in &changes.renamed {
            if new_values.contains(&record.json) && old_values.contains(new) {
                found.has_exchanged = true;
                found.omitted = found.omitted.or_else(|| record.omitted.clone());
            }
        }
        found
    }
}

impl Changes {
    fn compare(&mut self, view: &Value, old: &Value, new: &Value) {
        if key(old).is_some() && new.is_object() && key(old) != key(new) {
            // Nested records with their own IDs are left out here, because the comparison below
            // handles them.
            let mut replaced = Self::default();
            replaced.remove(view, &without_inner_records(old), None);
            self.displaced.append(&mut replaced.removed);
            self.add(&without_inner_records(new), None);
            self.added.extend(marks(new, key(new).as_ref()));
        }
        match (view, old, new) {
            _ if old == new => {}
            (_, Value::Object(before), Value::Object(after))
                if !is_replaced(view, old, new).unwrap_or(false) =>
            {
                if name(old) != name(new) {
                    self.renamed.push((Record::of(view, old), new.to_string()));
                }
                let only_new = after.keys().filter(|key| !before.contains_key(*key));
                for key in before.keys().chain(only_new) {
                    self.compare(&view[key], &old[key], &new[key]);
                }
            }
            (Value::Array(view), Value::Array(old), Value::Array(new)) => {
                self.compare_items(view, old, new);
            }
            _ => {
                self.remove(view, old, None);
                self.add(new, None);
            }
        }
    }

    fn compare_items(&mut self, view: &[Value], old: &[Value], new: &[Value]) {
        if !old
            .iter()
            .chain(new)
            .any(|it| it.is_object() || it.is_array())
        {
            return;
        }
        // A list that is read as a set has another order, and its items omit nothing.
        let view = if is_rearranged(old, view) { old } else { view };
        // If the items cannot be matched, writing the change reports that error later.
        let Ok(matching) = Matching::of(view, old, new, &|_| false) else {
            return;
        };
        for (source, new) in zip(&matching.sources, new) {
            match *source {
                Some(from) => self.compare(&view[from], &old[from], new),
                None => self.add(new, None),
            }
        }
        for from in (0..old.len()).filter(|from| !matching.is_taken[*from]) {
            self.remove(&view[from], &old[from], None);
        }
    }

    fn remove(&mut self, view: &Value, old: &Value, outer_key: Option<&String>) {
        let own_key = key(old);
        let key = own_key.as_ref().or(outer_key);
        if let Value::Object(fields) = old {
            self.removed.push((Record::of(view, old), marks(old, key)));
            for (name, field) in fields {
                self.remove(&view[name], field, key);
            }
        }
        for (index, item) in old.as_array().into_iter().flatten().enumerate() {
            self.remove(&view[index], item, key);
        }
    }

    fn add(&mut self, new: &Value, outer_key: Option<&String>) {
        let own_key = key(new);
        let key = own_key.as_ref().or(outer_key);
        if let Value::Object(fields) = new {
            self.added.extend(marks(new, key));
            fields.values().for_each(|field| self.add(field, key));
        }
        for item in new.as_array().into_iter().flatten() {
            self.add(item, key);
        }
    }
}

impl Record {
    fn of(view: &Value, plain: &Value) -> Self {
        let mut fields = view.as_object().into_iter().flatten();
        let omitted = fields.find(|(name, field)| plain.get(name).is_none() && !is_blank(field));
        Self {
            json: plain.to_string(),
            omitted: omitted.map(|(name, _)| name.clone()),
        }
    }
}

/// Returns `value` with `null` in place of each nested object that has an ID.
fn without_inner_records(value: &Value) -> Value {
    let part = |part: &Value| match key(part) {
        Some(_) => Value::Null,
        None => without_inner_records(part),
    };
    match value {
        Value::Array(items) => items.iter().map(part).collect(),
        Value::Object(fields) => fields.iter().map(|(name, it)| (name, part(it))).collect(),
        _ => value.clone(),
    }
}

/// Returns the features that identify `record`. `inherited_key` is the record's own ID, or else
/// that of the enclosing record.
fn marks(record: &Value, inherited_key: Option<&String>) -> Vec<Mark> {
    let mut fields = record.as_object().cloned().unwrap_or_default();
    let has_own_key = key(record).is_some();
    fields.retain(|field, _| !KEYS.contains(&field.as_str()));
    let mark = |field: &str| Mark::Field(inherited_key.cloned(), field.into());
    let mut marks = Vec::from_iter(inherited_key.map(|_| mark("")));
    if fields.is_empty() {
        return marks;
    }

    marks.extend(fields.keys().map(|field| mark(field)));
    let contents = Value::Object(fields);
    // Contents without an ID or a string identify no record, because equal numbers are often just
    // defaults.
    if has_own_key || name(&contents).is_some() {
        marks.push(Mark::Contents(contents.to_string()));
    }
    marks
}
