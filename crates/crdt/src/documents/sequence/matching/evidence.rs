//! What plain values reveal of the identity of an item, and of the view that they were read from.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::iter::zip;
use serde_json::Value;

/// The fields that identify a record.
pub(super) const KEYS: [&str; 3] = ["id", "_id", "uuid"];

/// The largest shift that [`is_shifted`] tries, which bounds its work.
const MAX_SHIFT: usize = 64;

/// Returns whether the two values have different keys.
pub(super) fn is_another_record(old: &Value, new: &Value) -> bool {
    key(old).is_some_and(|old| key(new).is_some_and(|new| old != new))
}

/// Returns whether `item` consists of one number or flag.
pub(super) fn is_quantity(item: &Value) -> bool {
    match item {
        Value::Object(fields) => {
            fields.len() == 1 && key(item).is_none() && fields.values().all(is_quantity)
        }
        _ => !item.is_string() && !item.is_array(),
    }
}

pub(super) fn key(item: &Value) -> Option<String> {
    KEYS.iter()
        .map(|name| &item[name])
        .find(|key| !key.is_null())
        .map(Value::to_string)
}

/// Returns a string, or a record's string fields such as its title, unless all are empty.
fn strings(item: &Value) -> Option<String> {
    let fields = item
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.values());
    let strings = Vec::from_iter(fields.chain([item]).filter_map(Value::as_str));
    strings
        .iter()
        .any(|string| !string.is_empty())
        .then(|| strings.join("\0"))
}

/// Returns what tells an item from others: its key, or else the first strings in it.
pub(super) fn name(item: &Value) -> Option<String> {
    key(item).or_else(|| strings(item)).or_else(|| match item {
        Value::Array(items) => items.iter().find_map(name),
        _ => item.as_object()?.values().find_map(name),
    })
}

pub(super) fn extends(old: &Value, new: &Value) -> bool {
    name(old)
        .zip(name(new))
        .is_some_and(|(old, new)| new.contains(&old))
}

/// Counts the bytes that two names share at their ends, if those are at least half of the old one.
pub(super) fn likeness(old: &Value, new: &Value) -> Option<usize> {
    let (old, new) = name(old).zip(name(new))?;
    let prefix = zip(old.bytes(), new.bytes()).take_while(|(a, b)| a == b);
    let suffix = zip(old.bytes().rev(), new.bytes().rev()).take_while(|(a, b)| a == b);
    Some(prefix.count() + suffix.count()).filter(|shared| 2 * shared >= old.len())
}

/// Returns whether the items of `plain` have other indices than in the `view` that it was read
/// from.
pub(super) fn is_rearranged(plain: &[Value], view: &[Value]) -> bool {
    // A plain type may also have rounded or normalised a value, which then occurs nowhere.
    let differing = zip(plain, view).find(|(plain, view)| !may_be_read_from(plain, view));
    let is_elsewhere =
        differing.is_some_and(|(plain, _)| view.iter().any(|item| may_be_read_from(plain, item)));
    let held = BTreeSet::from_iter(view.iter().map(Value::to_string));
    let is_swapped = zip(plain, view).any(|(plain, view)| {
        plain != view && held.contains(&plain.to_string()) && has_array(plain)
    });
    plain.len() != view.len() || is_elsewhere || is_swapped
}

fn has_array(value: &Value) -> bool {
    value.is_array()
        || value
            .as_object()
            .is_some_and(|fields| fields.values().any(has_array))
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

/// Returns whether `view` has a field with a value that `plain` lacks.
pub(super) fn omits(view: &Value, plain: &Value) -> bool {
    omits_except(view, plain, is_blank)
}

pub(super) fn omits_except(view: &Value, plain: &Value, is_empty: fn(&Value) -> bool) -> bool {
    match (view, plain) {
        (Value::Array(items), Value::Array(plain)) => {
            zip(items, plain).any(|(item, plain)| omits_except(item, plain, is_empty))
        }
        (Value::Object(fields), Value::Object(plain)) => fields.iter().any(|(key, field)| {
            plain.get(key).map_or(!is_empty(field), |plain| {
                omits_except(field, plain, is_empty)
            })
        }),
        _ => false,
    }
}

pub(super) fn is_blank(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => value.is_null() || value == "",
    }
}

/// Returns whether equally long lists of numbers differ by a few insertions in one place, and as
/// many removals in another.
pub(super) fn is_shifted(old: &[Value], new: &[Value]) -> bool {
    let places = Vec::from_iter((0..old.len()).filter(|index| old[*index] != new[*index]));
    let [first, .., last] = places[..] else {
        return false;
    };
    let old = &old[first..=last];
    let new = &new[first..=last];
    // A shift counts only if it needs fewer insertions and removals than there are changed places.
    let mut distances = (1..places.len().div_ceil(2)).take(MAX_SHIFT);
    let follows = |a: &[Value], b: &[Value], distance| b.starts_with(&a[distance..]);
    old.iter().all(Value::is_number)
        && distances.any(|it| follows(old, new, it) || follows(new, old, it))
        // Repeated numbers can line up by chance.
        && BTreeSet::from_iter(old.iter().map(Value::to_string)).len() == old.len()
}
