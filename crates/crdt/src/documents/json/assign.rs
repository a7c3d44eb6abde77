//! Writes a value to a place, with events only for the parts that differ.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde_json::{Map, Value};

use super::JsonError;
use super::error::TOO_DEEP;
use super::node::{Head, Node, NodeEdit, containers, edit_array, edit_object, edit_text, register};
use super::pairing::{Source, sources};
use super::store::Boxed;
use crate::causal::search::live_ranges;
use crate::causal::{Dot, DotStore, Edit};
use crate::sequence::OrList;

/// How many levels are compared to skip an unchanged value. Without a limit, a deep value would be
/// compared once for each of its ancestors.
const LOOKAHEAD: usize = 4;

/// What a write needs to know beyond its value.
#[derive(Clone, Copy, Default)]
pub(super) struct Hints<'a> {
    /// The fields that identify the records of an array.
    pub(super) keys: &'a [&'a str],
    /// Inside a new item, the texts of the items that it replaces.
    pub(super) texts: Option<&'a Texts>,
}

/// The fields of some values that hold texts. An array counts as all of its items.
#[derive(Default)]
pub(super) struct Texts {
    has_text: bool,
    has_plain_string: bool,
    fields: BTreeMap<Arc<str>, Self>,
}

impl Texts {
    pub(super) fn add(&mut self, node: &Node) {
        self.has_text |= node.head() == Some(&Head::Text);
        self.has_plain_string |= matches!(node.head(), Some(Head::String(_)));
        for item in node.items() {
            self.add(item);
        }
        for (key, child) in node.entries() {
            self.fields.entry(Arc::clone(key)).or_default().add(child);
        }
    }
}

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
pub(super) fn assign(node: &mut NodeEdit<'_>, value: &Value, resolve: bool, hints: Hints<'_>) {
    let only_texts = |texts: &Texts| texts.has_text && !texts.has_plain_string;
    if let Value::String(text) = value
        && (node.head() == Some(&Head::Text) || hints.texts.is_some_and(only_texts))
    {
        return assign_text(node, text, resolve);
    }
    select(node, Head::of(value), resolve);
    match value {
        Value::Object(entries) => assign_entries(node, entries, hints),
        Value::Array(items) => assign_items(node, items, hints),
        _ => {}
    }
}

pub(super) fn assign_text(node: &mut NodeEdit<'_>, new: &str, resolve: bool) {
    select(node, Head::Text, resolve);
    if node.text_string() != new {
        keep_present(node);
        edit_text(node, |text| text.set(new));
    }
}

/// Gives the empty `node` the value of `source`, with texts where that has texts.
pub(super) fn copy(source: &Node, node: &mut NodeEdit<'_>) {
    let Some(head) = source.head() else {
        return;
    };
    select(node, head.clone(), true);
    match head {
        Head::Object => {
            for (key, child) in source.entries() {
                edit_object(node, |it| it.update(Arc::clone(key), |it| copy(child, it)));
            }
        }
        Head::Array => {
            for item in source.items() {
                edit_array(node, |array| array.push(|it| copy(item, it)));
            }
        }
        Head::Text => assign_text(node, &source.text_string(), false),
        _ => {}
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
        let seen = events.make_all_obsolete(&live_ranges(store, None).collect());
        *store = store.unknown_to(&seen);
        *delta = delta.unknown_to(&seen);
    }
}

fn assign_entries(node: &mut NodeEdit<'_>, new: &Map<String, Value>, hints: Hints<'_>) {
    let keys = node.entries().map(|(key, _)| key);
    let removed: Vec<Arc<str>> = keys.filter(|k| !new.contains_key(&***k)).cloned().collect();
    if !removed.is_empty() {
        keep_present(node);
    }
    edit_object(node, |object| {
        removed.iter().for_each(|key| object.remove(key));
        for (key, value) in new {
            let held = object.find(key.as_str());
            if !held.is_ok_and(|(_, (_, held))| held.matches(value, LOOKAHEAD)) {
                let texts = hints.texts.and_then(|texts| texts.fields.get(key.as_str()));
                let hints = Hints { texts, ..hints };
                let place = held.map(|(place, _)| place);
                object.update_at(place, key.as_str().into(), |at| {
                    assign(at, value, false, hints);
                });
            }
        }
    });
}

fn assign_items(node: &mut NodeEdit<'_>, values: &[Value], hints: Hints<'_>) {
    let sources = sources(node, values, hints.keys);
    if sources.iter().flatten().count() < node.item_count() {
        keep_present(node);
    }
    edit_array(node, |array| {
        let ids: Vec<Dot> = array.ids().collect();
        let removed = remove_others(array, &sources);
        let texts = hints.texts.or(Some(&removed));
        // The index after the last item that is in its place. Items that have yet to move, and
        // unobserved items that survive their removal, may lie before it.
        let mut next = 0;
        for (value, source) in values.iter().zip(sources) {
            let held = source.and_then(|s| Some((array.index_of(ids[s.index])?, s)));
            let Some((from, source)) = held else {
                let hints = Hints { texts, ..hints };
                in_range(array.insert(next, |item| assign(item, value, false, hints)));
                next += 1;
                continue;
            };
            if !source.is_equal && !array.get(from).is_some_and(|v| v.matches(value, LOOKAHEAD)) {
                in_range(array.update(from, |item| assign(item, value, false, hints)));
            }
            if source.is_moved {
                next += usize::from(from >= next);
                in_range(array.move_item(from, next - 1));
            } else {
                next = from + 1;
            }
        }
    });
}

/// Removes the items that are not among `sources`, and returns their texts.
fn remove_others(array: &mut Edit<'_, OrList<Node>>, sources: &[Option<Source>]) -> Texts {
    let mut is_kept = vec![false; array.len()];
    let mut texts = Texts::default();
    for source in sources.iter().flatten() {
        is_kept[source.index] = true;
    }
    // Going backwards keeps the indices valid, even if an unobserved item survives its removal.
    for index in (0..array.len()).rev().filter(|index| !is_kept[*index]) {
        if let Some(item) = array.get(index) {
            texts.add(item);
        }
        in_range(array.remove(index));
    }
    texts
}
