//! JSON: each place has a register, which holds a scalar or selects an object, array or text.

use serde_json::Value;

use super::place::{Content, Place, Writer};
use super::write_back::{Strings, assign, assign_text, is_another_record};
use super::{JsonOp, Name, Outcome, Situation, Wins};

pub(super) const OBJECT: Name = "object";
pub(super) const ARRAY: Name = "array";
pub(super) const TEXT: Name = "text";

/// Returns the distinct concurrent contents, from the winner down. A container that has live facts
/// counts without a write, but loses to every write.
pub(super) fn candidates(place: &Place) -> Vec<Content> {
    let written = place.writes().into_iter().map(|it| it.1.clone());
    let containers = [OBJECT, ARRAY, TEXT].into_iter();
    let live = containers.filter(|name| place.child(*name).is_live());
    let mut distinct = Vec::new();
    for content in written.chain(live.map(Content::Child)) {
        if !distinct.contains(&content) {
            distinct.push(content);
        }
    }
    distinct
}

pub(super) fn shown(place: &Place) -> Option<Content> {
    candidates(place).into_iter().next()
}

pub(crate) fn is_text(place: &Place) -> bool {
    shown(place) == Some(Content::Child(TEXT))
}

pub(super) fn items(place: &Place) -> impl Iterator<Item = &Place> {
    let array = place.child(ARRAY);
    array
        .items(Wins::Update)
        .into_iter()
        .map(|id| array.child(id))
}

pub(crate) fn read(place: &Place) -> Value {
    shown(place).map(|content| read_as(place, &content)).into()
}

fn read_as(place: &Place, content: &Content) -> Value {
    Situation::JsonContainerOutlivesRemoval.occurs_if(place.winner().is_none());
    match content {
        Content::Plain(value) => value.clone(),
        Content::Child(TEXT) => place.child(TEXT).text().into(),
        Content::Child(ARRAY) => items(place).map(read).collect(),
        Content::Child(_) => {
            let entries = place.child(OBJECT).entries();
            entries.map(|(key, it)| (key, read(it))).collect()
        }
    }
}

/// Returns the visible places with their pointers, each before its contents.
pub(crate) fn places<'a>(place: &'a Place, pointer: &str) -> Vec<(String, &'a Place)> {
    let mut all = vec![(pointer.to_owned(), place)];
    let mut enter = |token: &str, child| all.extend(places(child, &format!("{pointer}/{token}")));
    match shown(place) {
        Some(Content::Child(OBJECT)) => place
            .child(OBJECT)
            .entries()
            .for_each(|(key, it)| enter(key, it)),
        Some(Content::Child(ARRAY)) => (0..)
            .zip(items(place))
            .for_each(|(i, it)| enter(&i.to_string(), it)),
        _ => {}
    }
    all
}

pub(crate) fn conflicts(root: &Place) -> Vec<(String, Vec<Value>)> {
    let mut conflicts = Vec::new();
    for (pointer, place) in places(root, "") {
        let all = candidates(place);
        if all.len() > 1 {
            Situation::JsonTypeConflict.occurs_if(matches!(all[1], Content::Child(_)));
            conflicts.push((pointer, all.iter().map(|it| read_as(place, it)).collect()));
        }
    }
    conflicts
}

/// Writes `content`, and removes the containers of the other types.
pub(super) fn choose(place: &mut Place, writer: &mut Writer, content: Content) {
    for name in [OBJECT, ARRAY, TEXT] {
        if content != Content::Child(name) {
            place.child_mut(name).clear();
        }
    }
    place.write(writer, content);
}

/// Writes a container that has outlived its removal again, so that it stays when it is emptied.
pub(super) fn keep(place: &mut Place, writer: &mut Writer) {
    if place.winner().is_none() {
        place.write(writer, shown(place).unwrap());
    }
}

pub(super) fn insert<'a>(place: &'a mut Place, writer: &mut Writer, index: usize) -> &'a mut Place {
    let array = place.child_mut(ARRAY);
    let id = array.insert(writer, Wins::Update, index);
    array.child_mut(id)
}

pub(super) fn apply(place: &mut Place, writer: &mut Writer, pointer: &str, op: &JsonOp) -> Outcome {
    let Some(path) = pointer.strip_prefix('/') else {
        return apply_here(place, writer, op);
    };
    let (token, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    if token == "-" {
        let len = items(place).count();
        return apply(insert(place, writer, len), writer, rest, op);
    }
    if shown(place).is_none() {
        place.write(writer, Content::Child(OBJECT));
    }
    if let ("", JsonOp::Remove) = (rest, op) {
        keep(place, writer);
    }
    let Ok(index) = token.parse::<usize>() else {
        return apply(place.child_mut(OBJECT).child_mut(token), writer, rest, op);
    };
    let array = place.child_mut(ARRAY);
    let item = array.child_mut(array.items(Wins::Update)[index]);
    let (value, strings) = match (rest, op) {
        ("", JsonOp::Replace(value)) => (value, Strings::default()),
        ("", JsonOp::Set(value)) if is_another_record(&read(item), value) => {
            (value, Strings::of([&*item]))
        }
        _ => return apply(item, writer, rest, op),
    };
    item.clear();
    assign(insert(place, writer, index), writer, value, &strings)
}

fn apply_here(place: &mut Place, writer: &mut Writer, op: &JsonOp) -> Outcome {
    let plain = Strings::default();
    match op {
        JsonOp::Set(value) => {
            resolve(place, writer, content_for(place, value));
            assign(place, writer, value, &plain)?;
        }
        JsonOp::SetText(text) => {
            resolve(place, writer, Content::Child(TEXT));
            assign_text(place, writer, text)?;
        }
        JsonOp::Replace(value) => {
            place.clear();
            assign(place, writer, value, &plain)?;
        }
        JsonOp::Remove => place.clear(),
        JsonOp::Insert(index, value) => {
            assign(insert(place, writer, *index), writer, value, &plain)?;
        }
        JsonOp::Move(from, to) => {
            place
                .child_mut(ARRAY)
                .move_item(writer, Wins::Update, *from, *to);
        }
        JsonOp::Splice(range, text) => {
            keep(place, writer);
            place.child_mut(TEXT).splice(writer, range.clone(), text);
        }
    }
    Ok(())
}

/// Returns the content with which `place` reads as `value`. A text stays a text.
pub(super) fn content_for(place: &Place, value: &Value) -> Content {
    match value {
        Value::Object(_) => Content::Child(OBJECT),
        Value::Array(_) => Content::Child(ARRAY),
        Value::String(_) if is_text(place) => Content::Child(TEXT),
        _ => Content::Plain(value.clone()),
    }
}

fn resolve(place: &mut Place, writer: &mut Writer, content: Content) {
    let has_conflict = candidates(place).len() > 1;
    Situation::JsonConflictResolved.occurs_if(has_conflict);
    if has_conflict {
        choose(place, writer, content);
    }
}
