//! Writes a value to a place, with events only for the parts that differ.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde_json::{Map, Value};

use super::JsonError;
use super::error::TOO_DEEP;
use super::node::{Head, Node, NodeEdit, containers, edit_array, edit_object, edit_text, register};
use super::store::Boxed;
use crate::sequence::diff::{Hunk, hunks};
use crate::{DotStore, Edit};

/// Checks that `value` can be stored with at most `levels` steps below it.
pub(super) fn check(value: &Value, levels: usize) -> Result<(), JsonError> {
    let inner = |value| check(value, levels.checked_sub(1).ok_or(TOO_DEEP)?);
    match value {
        Value::Object(entries) => entries.values().try_for_each(inner),
        Value::Array(items) => items.iter().try_for_each(inner),
        Value::Number(n) if Head::of_number(n).is_none() => Err(JsonError::NumberTooLarge),
        _ => Ok(()),
    }
}

/// Makes `node` read as `value`, which has passed [`check`].
///
/// A conflict at `node` is resolved if the head changes or `resolve` is set.
pub(super) fn assign(node: &mut NodeEdit<'_>, value: &Value, resolve: bool) {
    let head = match value {
        Value::String(text) if node.head() == Some(&Head::Text) => {
            return assign_text(node, text, resolve);
        }
        Value::Null => Head::Null,
        Value::Bool(value) => Head::Bool(*value),
        Value::Number(number) => Head::of_number(number).unwrap_or(Head::Null),
        Value::String(text) => Head::String(text.as_str().into()),
        Value::Object(_) => Head::Object,
        Value::Array(_) => Head::Array,
    };
    select(node, head, resolve);
    match value {
        Value::Object(entries) => assign_entries(node, entries),
        Value::Array(items) => assign_items(node, items),
        _ => {}
    }
}

pub(super) fn assign_text(node: &mut NodeEdit<'_>, new: &str, resolve: bool) {
    select(node, Head::Text, resolve);
    let old: Vec<char> = node.text_string().chars().collect();
    let new: Vec<char> = new.chars().collect();
    for hunk in hunks(&old, &new, char::eq) {
        let inserted: String = new[hunk.new].iter().collect();
        keep_present(node);
        edit_text(node, |text| in_range(text.splice(hunk.old, &inserted)));
    }
}

/// Gives a container a head if only its contents imply one, so that it survives their removal.
pub(super) fn keep_present(node: &mut NodeEdit<'_>) {
    if let (None, Some(head)) = (node.parts.0.get(), node.head().cloned()) {
        register(node).set(head);
    }
}

/// Consumes the result of an operation whose indices the caller has checked.
pub(super) fn in_range<T, E: core::fmt::Debug>(result: Result<T, E>) {
    debug_assert!(result.is_ok(), "{:?}", result.err());
}

/// Makes `head` the head of `node`, and discards the containers of the other types.
fn select(node: &mut NodeEdit<'_>, head: Head, resolve: bool) {
    if node.head() == Some(&head) && !(resolve && node.heads().len() > 1) {
        return;
    }
    if !node.parts.1.is_bottom() {
        Boxed::edit(&mut containers(node), |all| {
            discard(&mut all.first(), head != Head::Object);
            discard(&mut all.second().first(), head != Head::Array);
            discard(&mut all.second().second(), head != Head::Text);
        });
    }
    register(node).set(head);
}

/// Removes the observed events of a store that `is_replaced`, as the removal of a map key does.
pub(super) fn discard<S: DotStore>(edit: &mut Edit<'_, S>, is_replaced: bool) {
    if is_replaced && !edit.is_bottom() {
        let (store, delta, events) = edit.parts();
        let seen = events.make_all_obsolete(&store.dot_ranges().collect());
        (*store, *delta) = (store.unknown_to(&seen), delta.unknown_to(&seen));
    }
}

fn assign_entries(node: &mut NodeEdit<'_>, new: &Map<String, Value>) {
    let keys = node.entries().map(|(key, _)| key);
    let removed: Vec<Arc<str>> = keys.filter(|k| !new.contains_key(&***k)).cloned().collect();
    if !removed.is_empty() {
        keep_present(node);
    }
    edit_object(node, |object| {
        removed.iter().for_each(|key| object.remove(key));
        for (key, value) in new {
            let held = object.get(key.as_str());
            if !held.is_some_and(|held| held.matches(value)) {
                object.update(key.as_str().into(), |child| assign(child, value, false));
            }
        }
    });
}

fn assign_items(node: &mut NodeEdit<'_>, values: &[Value]) {
    let items: Vec<&Node> = node.items().collect();
    let hunks = hunks(&items, values, |item, value| item.matches(value));
    // Going backwards keeps the indices valid, even if an unobserved item survives its removal.
    for Hunk { old, new } in hunks {
        keep_present(node);
        let kept_end = old.start + old.len().min(new.len());
        edit_array(node, |array| {
            for index in (kept_end..old.end).rev() {
                in_range(array.remove(index));
            }
            for (index, value) in (old.start..).zip(&values[new]) {
                let write = |item: &mut NodeEdit<'_>| assign(item, value, false);
                match index < kept_end {
                    true => in_range(array.update(index, write)),
                    false => in_range(array.insert(index, write)),
                }
            }
        });
    }
}
