//! Finds the edits between two plain copies of a list, whose items carry no identity.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::{String, ToString as _};
use alloc::vec;
use alloc::vec::Vec;
use core::iter::zip;
use serde_json::Value;

use super::diff::{Hunk, hunks, item_hunks, unique_pairs};
use crate::traits::view::{ViewError, changed_entries};

/// The fields that identify a record.
const KEYS: [&str; 3] = ["id", "_id", "uuid"];

const AMBIGUOUS: &str = "it is not clear which items were edited, added or removed; give them a \
                         field `id`, or edit items and add or remove their neighbours in separate calls";
const REARRANGED: &str = "the plain type has dropped or reordered items; read a list into a `Vec`";

/// One edit of a list. Its indices refer to the list after the earlier edits.
pub(crate) enum ItemChange<'a> {
    Update {
        index: usize,
        old: &'a Value,
        new: &'a Value,
    },
    Remove {
        index: usize,
    },
    Insert {
        index: usize,
        value: &'a Value,
    },
    Move {
        from: usize,
        to: usize,
    },
}

/// Returns the edits that take a list with this `view` from its plain form `old` to `new`.
///
/// Fails instead of guessing, if it may be replacing an item that `has_parts` with an edited copy.
pub(crate) fn item_changes<'a>(
    view: &Value,
    [old, new]: [&'a Value; 2],
    has_parts: &dyn Fn(usize) -> bool,
) -> Result<Vec<ItemChange<'a>>, ViewError> {
    let old = items(old)?;
    let new = items(new)?;
    check_order(old, items(view)?)?;
    let mut matching = Matching::new(old, new);
    matching.pair_unique(key);
    matching.pair_unique(|item| Some(item.to_string()));
    matching.pair_unique(strings);
    matching.pair_by_position(has_parts)?;
    Ok(matching.changes())
}

/// Returns `view` with the changes from `old` to `new`, which may lack some of its fields.
pub(crate) fn patched(view: &Value, old: &Value, new: &Value) -> Result<Value, ViewError> {
    match (view, old, new) {
        (Value::Object(fields), Value::Object(_), Value::Object(_))
            if !is_another_record(old, new) =>
        {
            let mut fields = fields.clone();
            changed_entries(old, new, |key, old, new| {
                match new {
                    Some(new) => fields.insert(key.into(), patched(&view[key], old, new)?),
                    None => fields.remove(key),
                };
                Ok(())
            })?;
            Ok(fields.into())
        }
        (Value::Array(items), _, Value::Array(_)) if leaf_count(old) < leaf_count(view) => {
            let mut items = items.clone();
            for change in item_changes(view, [old, new], &|_| true)? {
                match change {
                    ItemChange::Update { index, old, new } => {
                        items[index] = patched(&items[index], old, new)?
                    }
                    ItemChange::Remove { index } => drop(items.remove(index)),
                    ItemChange::Insert { index, value } => items.insert(index, value.clone()),
                    ItemChange::Move { from, to } => move_within(&mut items, from, to),
                }
            }
            Ok(items.into())
        }
        _ => Ok(new.clone()),
    }
}

/// Returns whether the two values have different keys.
pub(crate) fn is_another_record(old: &Value, new: &Value) -> bool {
    key(old).is_some_and(|old| key(new).is_some_and(|new| old != new))
}

/// Serde can leave out an empty list.
pub(crate) fn items(list: &Value) -> Result<&[Value], ViewError> {
    match list {
        Value::Null => Ok(&[]),
        Value::Array(items) => Ok(items),
        _ => Err(ViewError::new("expected an array")),
    }
}

struct Matching<'a> {
    old: &'a [Value],
    new: &'a [Value],
    /// The old item that each new item continues.
    sources: Vec<Option<usize>>,
    is_taken: Vec<bool>,
}

impl<'a> Matching<'a> {
    fn new(old: &'a [Value], new: &'a [Value]) -> Self {
        Self {
            old,
            new,
            sources: vec![None; new.len()],
            is_taken: vec![false; old.len()],
        }
    }

    fn pair(&mut self, from: usize, to: usize) {
        let is_free = !self.is_taken[from] && self.sources[to].is_none();
        if is_free && !is_another_record(&self.old[from], &self.new[to]) {
            self.sources[to] = Some(from);
            self.is_taken[from] = true;
        }
    }

    /// Pairs the items whose `label` occurs once in each list.
    fn pair_unique(&mut self, label: fn(&Value) -> Option<String>) {
        let labels = [self.old, self.new].map(|items| {
            items
                .iter()
                .map(label)
                .enumerate()
                .filter(|(_, label)| label.is_some())
        });
        for (from, to) in unique_pairs(labels) {
            self.pair(from, to);
        }
    }

    /// Pairs the items that occur several times, and those that have changed in their place.
    fn pair_by_position(&mut self, has_parts: &dyn Fn(usize) -> bool) -> Result<(), ViewError> {
        let label = |source: Option<usize>, item: &Value| source.ok_or_else(|| item.to_string());
        let old = self.old.iter().enumerate();
        let old = Vec::from_iter(
            old.map(|(from, item)| label(self.is_taken[from].then_some(from), item)),
        );
        let new =
            Vec::from_iter(zip(&self.sources, self.new).map(|(from, item)| label(*from, item)));
        let differences = item_hunks(&old, &new);

        let mut start = (0, 0);
        let end = (old.len(), new.len());
        for hunk in differences.iter().rev().chain([&Hunk::between(end, end)]) {
            zip(start.0..hunk.old.start, start.1..).for_each(|(from, to)| self.pair(from, to));
            start = (hunk.old.end, hunk.new.end);
        }
        self.pair_moved_duplicates([&old, &new]);

        for hunk in differences {
            let gone = Vec::from_iter(hunk.old.filter(|from| !self.is_taken[*from]));
            let come = Vec::from_iter(hunk.new.filter(|to| self.sources[*to].is_none()));
            let may_be_edited = |from: &usize| has_parts(*from) && key(&self.old[*from]).is_none();
            if gone.len() != come.len() && !come.is_empty() && gone.iter().any(may_be_edited) {
                return Err(ViewError::new(AMBIGUOUS));
            }
            zip(gone, come).for_each(|(from, to)| self.pair(from, to));
        }
        Ok(())
    }

    fn pair_moved_duplicates<L: Ord>(&mut self, [old, new]: [&[L]; 2]) {
        let mut free = BTreeMap::<&L, VecDeque<usize>>::new();
        for (from, label) in old
            .iter()
            .enumerate()
            .filter(|(from, _)| !self.is_taken[*from])
        {
            free.entry(label).or_default().push_back(from);
        }
        for (to, label) in new.iter().enumerate() {
            let equal = free.get_mut(label).filter(|_| self.sources[to].is_none());
            if let Some(from) = equal.and_then(VecDeque::pop_front) {
                self.pair(from, to);
            }
        }
    }

    /// Returns the updates, then the removals, and then the insertions and moves from the start.
    fn changes(&self) -> Vec<ItemChange<'a>> {
        let mut changes = Vec::new();
        for (source, new) in zip(&self.sources, self.new) {
            if let Some(index) = source.filter(|index| self.old[*index] != *new) {
                changes.push(ItemChange::Update {
                    index,
                    old: &self.old[index],
                    new,
                });
            }
        }
        let (kept, removed): (Vec<_>, _) =
            (0..self.old.len()).partition(|from| self.is_taken[*from]);
        changes.extend(
            removed
                .into_iter()
                .rev()
                .map(|index| ItemChange::Remove { index }),
        );

        let mut order = Vec::from_iter(kept.into_iter().map(Some));
        let mut is_moved = vec![false; self.new.len()];
        for hunk in hunks(&order, &self.sources, |_| true) {
            is_moved[hunk.new].fill(true);
        }

        // The index after the last item that is in its place. Items before it may have yet to move.
        let mut next = 0;
        for ((source, value), is_moved) in zip(&self.sources, self.new).zip(is_moved) {
            let mut indices = (next..order.len()).chain(0..next);
            match source.and_then(|_| indices.find(|index| order[*index] == *source)) {
                None => {
                    changes.push(ItemChange::Insert { index: next, value });
                    order.insert(next, None);
                    next += 1;
                }
                Some(from) if is_moved => {
                    next += usize::from(from >= next);
                    changes.push(ItemChange::Move { from, to: next - 1 });
                    move_within(&mut order, from, next - 1);
                }
                Some(from) => next = from + 1,
            }
        }
        changes
    }
}

fn move_within<T>(items: &mut Vec<T>, from: usize, to: usize) {
    let item = items.remove(from);
    items.insert(to, item);
}

fn key(item: &Value) -> Option<String> {
    KEYS.iter()
        .map(|name| &item[name])
        .find(|key| !key.is_null())
        .map(Value::to_string)
}

/// Returns the strings among a record's fields, such as its title, unless all are empty.
fn strings(item: &Value) -> Option<String> {
    let fields = item.as_object()?.values();
    let strings = Vec::from_iter(fields.filter_map(Value::as_str));
    strings
        .iter()
        .any(|string| !string.is_empty())
        .then(|| Value::from(strings).to_string())
}

/// Checks that the items of `plain` have the indices of the `view` that it was read from.
fn check_order(plain: &[Value], view: &[Value]) -> Result<(), ViewError> {
    // A plain type may also have rounded or normalised a value, which then occurs nowhere.
    let differing = zip(plain, view).find(|(plain, view)| !may_be_read_from(plain, view));
    let is_elsewhere =
        differing.is_some_and(|(plain, _)| view.iter().any(|item| may_be_read_from(plain, item)));
    if plain.len() != view.len() || is_elsewhere {
        return Err(ViewError::new(REARRANGED));
    }
    Ok(())
}

/// Ignores the arrays, because a set can have any order.
fn may_be_read_from(plain: &Value, view: &Value) -> bool {
    match (plain, view) {
        (_, Value::Null) | (Value::Array(_), Value::Array(_)) => true,
        (Value::Object(fields), Value::Object(_)) => fields
            .iter()
            .all(|(key, field)| may_be_read_from(field, &view[key])),
        (Value::Number(plain), Value::Number(view)) if plain.is_f64() => {
            plain.as_f64().map(|number| number as f32) == view.as_f64().map(|number| number as f32)
        }
        _ => plain == view,
    }
}

fn leaf_count(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(leaf_count).sum(),
        Value::Object(fields) => fields.values().map(leaf_count).sum(),
        _ => 1,
    }
}
