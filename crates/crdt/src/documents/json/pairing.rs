//! Decides which item of an array each item of its new value continues.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use serde_json::Value;

use super::node::{Head, Node};
use crate::collections::sort::sort_by;
use crate::sequence::diff::{Hunk, item_hunks, unique_pairs};

/// The old item that a new item continues.
#[derive(Clone, Copy)]
pub(super) struct Source {
    pub(super) index: usize,
    pub(super) is_moved: bool,
    /// Whether the contents are known to be equal.
    pub(super) is_equal: bool,
}

/// The evidence of an item's identity, in a form that can be sorted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Label {
    /// Keys identify the item as the old item at this index. Its contents can differ.
    Keyed(usize),
    Scalar(Head),
    Array(Vec<Self>),
    Object(Vec<(String, Self)>),
}

fn content(value: &Value) -> Label {
    match value {
        Value::Array(items) => Label::Array(items.iter().map(content).collect()),
        Value::Object(map) => {
            let mut entries: Vec<_> = map.iter().map(|(k, v)| (k.clone(), content(v))).collect();
            // The `preserve_order` feature of `serde_json` leaves the keys unsorted.
            sort_by(&mut entries, Ord::cmp);
            Label::Object(entries)
        }
        _ => Label::Scalar(Head::of(value)),
    }
}

fn old_key<'k>(item: &Node, keys: &[&'k str]) -> Option<(&'k str, Label)> {
    let object = item.object().filter(|_| item.head() == Some(&Head::Object));
    (keys.iter()).find_map(|name| key(name, &object?.get(*name)?.to_value()))
}

fn new_key<'k>(item: &Value, keys: &[&'k str]) -> Option<(&'k str, Label)> {
    keys.iter().find_map(|name| key(name, item.get(name)?))
}

fn key<'k>(name: &'k str, value: &Value) -> Option<(&'k str, Label)> {
    (!value.is_null()).then(|| (name, content(value)))
}

/// Returns `true` if both records have one of `keys`, with different values.
fn keys_differ(old: &Node, new: &Value, keys: &[&str]) -> bool {
    let both = |name| Some((new_key(new, name)?, old_key(old, name)?));
    keys.chunks(1).filter_map(both).any(|(new, old)| new != old)
}

/// Returns `true` if `old` has a key, and `new` is an object without that key or with another.
pub(super) fn is_another_record(old: &Node, new: &Value, keys: &[&str]) -> bool {
    let is_other = |key| Some(key) != new_key(new, keys) || keys_differ(old, new, keys);
    new.is_object() && old_key(old, keys).is_some_and(is_other)
}

/// Removes the keyed records from the arrays in `label`, and adds their keys to `found`.
fn take_records(label: &mut Label, keys: &[&str], found: &mut BTreeSet<Label>) {
    let is_key = |it: &(String, Label)| keys.contains(&&*it.0) && it.1 != Label::Scalar(Head::Null);
    match label {
        Label::Object(fields) => fields
            .iter_mut()
            .for_each(|it| take_records(&mut it.1, keys, found)),
        Label::Array(items) => items.retain_mut(|item| {
            if let Label::Object(fields) = item
                && fields.iter().any(is_key)
            {
                found.insert(Label::Object(fields.drain(..).filter(is_key).collect()));
                return false;
            }
            take_records(item, keys, found);
            true
        }),
        _ => {}
    }
}

/// Pairs the items that share a keyed record and are equal apart from such records. A shared record
/// alone is no evidence, because it can have moved.
fn pair_containers(labels: &mut [Vec<Label>; 2], keys: &[&str]) {
    let split = |label: &Label| {
        let mut rest = label.clone();
        let mut records = BTreeSet::new();
        take_records(&mut rest, keys, &mut records);
        (rest, records)
    };
    let old: Vec<_> = labels[0].iter().map(split).collect();
    if old.iter().all(|(_, records)| records.is_empty()) {
        return;
    }
    let new: Vec<_> = labels[1].iter().map(split).collect();
    let by_rest = unique_pairs([&old, &new].map(|side| side.iter().map(|it| &it.0).enumerate()));
    let by_both = unique_pairs([&old, &new].map(|side| side.iter().enumerate()));
    for (from, to) in by_rest.into_iter().chain(by_both) {
        if !old[from].1.is_disjoint(&new[to].1) && labels[0][from] != labels[1][to] {
            labels[0][from] = Label::Keyed(from);
            labels[1][to] = Label::Keyed(from);
        }
    }
}

fn labels(old: &[&Node], new: &[Value], keys: &[&str]) -> [Vec<Label>; 2] {
    let old_keys: Vec<_> = old.iter().map(|item| old_key(item, keys)).collect();
    let new_keys = new.iter().map(|item| new_key(item, keys)).collect();
    let keyed = [old_keys, new_keys].map(|keys| (0..).zip(keys).filter(|(_, key)| key.is_some()));
    let mut olds = vec![None; old.len()];
    let mut news = vec![None; new.len()];
    for (from, to) in unique_pairs(keyed) {
        if !keys_differ(old[from], &new[to], keys) {
            olds[from] = Some(from);
            news[to] = Some(from);
        }
    }
    let of_old = |i: usize| olds[i].map_or_else(|| content(&old[i].to_value()), Label::Keyed);
    let of_new = |i: usize| news[i].map_or_else(|| content(&new[i]), Label::Keyed);
    let old = (0..old.len()).map(of_old).collect();
    let mut labels = [old, (0..new.len()).map(of_new).collect()];
    pair_containers(&mut labels, keys);
    labels
}

/// Returns the source of each of `values`. The sources that are not moved ascend.
pub(super) fn sources(array: &Node, values: &[Value], keys: &[&str]) -> Vec<Option<Source>> {
    let items: Vec<&Node> = array.items().collect();
    let mut sources = vec![None; values.len()];
    if items.is_empty() {
        return sources;
    }
    let [old, new] = labels(&items, values, keys);
    let hunks = item_hunks(&old, &new);
    let source = |index: usize, to: usize, is_moved| {
        let is_equal = !matches!(old[index], Label::Keyed(_)) && old[index] == new[to];
        Some(Source {
            index,
            is_moved,
            is_equal,
        })
    };
    let mut is_taken = vec![false; old.len()];
    for (from, to) in unique_pairs([&old, &new].map(|labels| labels.iter().enumerate())) {
        sources[to] = source(from, to, true);
        is_taken[from] = true;
    }
    let mut start = (0, 0);
    let end = (old.len(), new.len());
    for hunk in hunks.into_iter().rev().chain([Hunk::between(end, end)]) {
        for (from, to) in (start.0..hunk.old.start).zip(start.1..) {
            sources[to] = source(from, to, false);
        }
        start = (hunk.old.end, hunk.new.end);
        // A scalar has no parts that could reach another record. Overwriting it keeps the length
        // of an array such as `[x, y]` when two replicas write it.
        for (from, to) in hunk.old.zip(hunk.new) {
            let is_plain = !is_taken[from] && items[from].head() != Some(&Head::Text);
            if is_plain && let (Label::Scalar(_), Label::Scalar(_)) = (&old[from], &new[to]) {
                sources[to] = sources[to].or(source(from, to, false));
            }
        }
    }
    sources
}
