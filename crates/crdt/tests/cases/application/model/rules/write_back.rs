//! The rules of `set` on JSON: only the parts that differ change, and records keep their identity.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::json::{ARRAY, OBJECT, TEXT, choose, content_for, is_text, items, keep, read, shown};
use super::place::{Content, Place, Writer};
use super::{Outcome, Situation, Unspecified, Wins};

/// The strings of removed items: the keys that lead to each, and whether it was a text.
#[derive(Default, Clone)]
pub(super) struct Strings(Vec<(Vec<String>, bool)>);

impl Strings {
    pub(super) fn of<'a>(removed: impl IntoIterator<Item = &'a Place>) -> Self {
        let mut strings = Self::default();
        removed.into_iter().for_each(|it| strings.add(it, &[]));
        strings
    }

    fn add(&mut self, place: &Place, keys: &[String]) {
        if read(place).is_string() {
            self.0.push((keys.to_vec(), is_text(place)));
        }
        items(place).for_each(|item| self.add(item, keys));
        for (key, child) in place.child(OBJECT).entries() {
            self.add(child, &[keys, &[key.to_owned()]].concat());
        }
    }

    fn under(&self, key: &str) -> Self {
        let inside = self
            .0
            .iter()
            .filter(|it| it.0.first().is_some_and(|it| it == key));
        Self(
            inside
                .map(|(keys, is_text)| (keys[1..].to_vec(), *is_text))
                .collect(),
        )
    }

    fn are_texts(&self) -> bool {
        self.0.contains(&(vec![], true)) && !self.0.contains(&(vec![], false))
    }
}

pub(super) fn is_another_record(old: &Value, new: &Value) -> bool {
    !old["id"].is_null() && new.is_object() && old["id"] != new["id"]
}

pub(super) fn assign(
    place: &mut Place,
    writer: &mut Writer,
    value: &Value,
    strings: &Strings,
) -> Outcome {
    if let Value::String(text) = value
        && (is_text(place) || strings.are_texts())
    {
        Situation::WriteBackInheritsText.occurs_if(strings.are_texts());
        return assign_text(place, writer, text);
    }
    let content = content_for(place, value);
    if shown(place).as_ref() != Some(&content) {
        choose(place, writer, content);
    }
    match value {
        _ if read(place) == *value => Ok(()),
        Value::Object(entries) => assign_object(place, writer, entries, strings),
        Value::Array(values) => assign_array(place, writer, values, strings),
        _ => unreachable!("a scalar reads as it was written"),
    }
}

/// Makes the smallest change, if that is a single splice and no other is as small.
pub(super) fn assign_text(place: &mut Place, writer: &mut Writer, text: &str) -> Outcome {
    if !is_text(place) {
        choose(place, writer, Content::Child(TEXT));
    }
    let [old, new] = [&place.child(TEXT).text(), text].map(|it| Vec::from_iter(it.chars()));
    if old == new {
        return Ok(());
    }
    let start = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let backwards = old[start..].iter().rev().zip(new[start..].iter().rev());
    let end = backwards.take_while(|(a, b)| a == b).count();
    let removed = start..old.len() - end;
    let inserted = &new[start..new.len() - end];
    if old[removed.clone()].iter().any(|it| new.contains(it))
        || inserted.iter().any(|it| old.contains(it))
    {
        return Err(Unspecified);
    }
    keep(place, writer);
    place
        .child_mut(TEXT)
        .splice(writer, removed, &String::from_iter(inserted));
    Ok(())
}

fn assign_object(
    place: &mut Place,
    writer: &mut Writer,
    entries: &Map<String, Value>,
    strings: &Strings,
) -> Outcome {
    for key in read(place).as_object().unwrap().keys() {
        if !entries.contains_key(key) {
            keep(place, writer);
            place.child_mut(OBJECT).child_mut(key.as_str()).clear();
        }
    }
    for (key, value) in entries {
        let child = place.child_mut(OBJECT).child_mut(key.as_str());
        assign(child, writer, value, &strings.under(key))?;
    }
    Ok(())
}

/// The index of an old item, and that of the new item that continues it.
type Pair = (usize, usize);

fn assign_array(
    place: &mut Place,
    writer: &mut Writer,
    new: &[Value],
    strings: &Strings,
) -> Outcome {
    let old: Vec<&Place> = items(place).collect();
    let mut pairs = same_items(&Vec::from_iter(items(place).map(read)), new)?;
    let mut unmoved = longest_in_order(&pairs)?;
    let scalars = overwritten_scalars(&old, new, &pairs, &unmoved);
    Situation::WriteBackMovesItem.occurs_if(unmoved.len() < pairs.len());
    Situation::WriteBackOverwritesScalar.occurs_if(!scalars.is_empty());
    pairs.extend(&scalars);
    unmoved.extend(&scalars);

    let removed = Vec::from_iter((0..old.len()).filter(|i| pairs.iter().all(|it| it.0 != *i)));
    let mut inherited = Strings::of(removed.iter().map(|index| old[*index]));
    inherited.0.extend_from_slice(&strings.0);
    let ids = place.child(ARRAY).items(Wins::Update);
    for index in removed {
        keep(place, writer);
        place.child_mut(ARRAY).child_mut(ids[index]).clear();
    }

    // Each inserted or moved item lands directly after its predecessor in `new`.
    let array = place.child_mut(ARRAY);
    let mut previous = None;
    for (index, value) in new.iter().enumerate() {
        let current = array.items(Wins::Update);
        let index_of = |id| current.iter().position(|it| *it == id).unwrap();
        let gap = previous.map_or(0, |id| index_of(id) + 1);
        let (id, strings) = match pairs.iter().find(|it| it.1 == index) {
            None => (array.insert(writer, Wins::Update, gap), &inherited),
            Some(pair) if unmoved.contains(pair) => (ids[pair.0], strings),
            Some(pair) => {
                let from = index_of(ids[pair.0]);
                array.move_item(writer, Wins::Update, from, gap - usize::from(from < gap));
                (ids[pair.0], strings)
            }
        };
        assign(array.child_mut(id), writer, value, strings)?;
        previous = Some(id);
    }
    Ok(())
}

/// Pairs the items that are the same, in the old order. No item may have two candidates.
fn same_items(old: &[Value], new: &[Value]) -> Outcome<Vec<Pair>> {
    let mut pairs: Vec<Pair> = Vec::new();
    for (from, a) in old.iter().enumerate() {
        for (to, b) in new.iter().enumerate().filter(|(_, b)| is_same_item(a, b)) {
            if a["id"].is_null() && has_other_candidate([a, b], [old, new]) {
                continue;
            }
            if pairs.iter().any(|it| it.0 == from || it.1 == to) {
                return Err(Unspecified);
            }
            Situation::WriteBackUpdatesRecord.occurs_if(a != b);
            pairs.push((from, to));
        }
    }
    Ok(pairs)
}

/// Returns `true` if a container has other records than before, and another item is equal to it
/// apart from records. The records that it shares may then have moved.
fn has_other_candidate([a, b]: [&Value; 2], arrays: [&[Value]; 2]) -> bool {
    let split = |value: &Value| {
        let mut ids = BTreeSet::new();
        (without_records(value, &mut ids), ids)
    };
    let (rest, ids) = split(a);
    let count = |items: &[Value]| items.iter().filter(|it| split(it).0 == rest).count();
    ids != split(b).1 && arrays.map(count) != [1, 1]
}

fn is_same_item(old: &Value, new: &Value) -> bool {
    if !old["id"].is_null() {
        return old["id"] == new["id"];
    }
    let mut old_ids = BTreeSet::new();
    let mut new_ids = BTreeSet::new();
    let is_rest_equal = without_records(old, &mut old_ids) == without_records(new, &mut new_ids);
    old == new || (is_rest_equal && !old_ids.is_disjoint(&new_ids))
}

/// Returns `value` without the keyed records of its arrays, and adds their keys to `ids`.
fn without_records(value: &Value, ids: &mut BTreeSet<String>) -> Value {
    match value {
        Value::Object(entries) => entries
            .iter()
            .map(|(key, it)| (key, without_records(it, ids)))
            .collect(),
        Value::Array(items) => {
            let (rest, records): (Vec<_>, Vec<_>) = items.iter().partition(|it| it["id"].is_null());
            ids.extend(records.iter().map(|it| it["id"].to_string()));
            rest.iter().map(|it| without_records(it, ids)).collect()
        }
        _ => value.clone(),
    }
}

/// Returns the largest set of items that need not move, if there is only one.
fn longest_in_order(pairs: &[Pair]) -> Outcome<Vec<Pair>> {
    let mut chains: Vec<Vec<Pair>> = vec![vec![]];
    for pair in pairs {
        let before = chains
            .iter()
            .filter(|it| it.last().is_none_or(|last| last.1 < pair.1));
        let longest = before.clone().map(Vec::len).max();
        let best = before.filter(|it| Some(it.len()) == longest);
        let extended = Vec::from_iter(best.map(|it| [&it[..], &[*pair]].concat()));
        chains.extend(extended);
    }
    chains.sort_by_key(Vec::len);
    match &chains[..] {
        [.., second, first] if second.len() == first.len() => Err(Unspecified),
        _ => Ok(chains.pop().unwrap()),
    }
}

/// Pairs the remaining scalars that are equally far behind the same unmoved item, or the start.
fn overwritten_scalars(
    old: &[&Place],
    new: &[Value],
    pairs: &[Pair],
    unmoved: &[Pair],
) -> Vec<Pair> {
    let is_scalar = |value: &Value| !value.is_object() && !value.is_array();
    let mut scalars = Vec::new();
    let mut start = (0, 0);
    for end in unmoved.iter().chain(&[(old.len(), new.len())]) {
        for (from, to) in (start.0..end.0).zip(start.1..end.1) {
            let is_free = pairs.iter().all(|it| it.0 != from && it.1 != to);
            if is_free && is_scalar(&read(old[from])) && !is_text(old[from]) && is_scalar(&new[to])
            {
                scalars.push((from, to));
            }
        }
        start = (end.0 + 1, end.1 + 1);
    }
    scalars
}
