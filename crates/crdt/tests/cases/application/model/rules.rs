//! The model: how each type reads its facts, and which facts each operation states and retracts.
//!
//! The model follows the outcome tables of the API reference. It has no causal contexts, deltas,
//! runs, indexes or encodings, and computes every read from the start.
//!
//! Where the tables are silent, the model makes the same choice as the crate: the order of items
//! without a position, the rank of JSON containers without a write, the numbers of generations, and
//! the tombstones that an undo leaves.

pub(super) mod json;
mod place;
mod sequence;
mod undo;
mod write_back;

use serde_json::{Value, json};

use super::operation::{JsonOp, Name, Op, Type, type_of};
use super::situations::Situation;
use place::{Content, Fact, Key};
pub(super) use place::{Place, Writer};
use sequence::Wins;
pub(super) use undo::Steps;

/// The documentation allows several results, such as moving either of two swapped items. The
/// results read the same but merge differently, so a history skips such an edit.
pub(super) struct Unspecified;

type Outcome<T = ()> = Result<T, Unspecified>;

/// Returns the view of `place`.
pub(super) fn read(kind: Type, place: &Place) -> Value {
    match kind {
        Type::Register => match place.winner() {
            Some(Content::Plain(value)) => value.clone(),
            _ => Value::Null,
        },
        Type::Counter => sum(place.live().map(|(_, fact)| fact)).into(),
        Type::Set => place.entries().map(|(element, _)| element).collect(),
        Type::Text => place.text().into(),
        Type::Json => json::read(place),
        Type::List(item) | Type::RecordList(item) => {
            let ids = place.items(wins(kind)).into_iter();
            ids.map(|id| read(*item, place.child(id))).collect()
        }
        Type::OrMap(value) => place
            .entries()
            .map(|(key, it)| (key, read(*value, it)))
            .collect(),
        Type::RecordMap(value) => {
            let present = place.entries().filter(|(_, it)| generation(it).is_some());
            present
                .map(|(key, it)| (key, read(Type::Optional(value), it)))
                .collect()
        }
        Type::Optional(value) => generation(place)
            .map(|it| read(*value, place.child(it)))
            .into(),
        Type::OneOf(variants) => match place.winner() {
            Some(&Content::Child(name)) => {
                Situation::UpdateOfLosingVariant.occurs_if(place.entries().any(|it| it.0 != name));
                json!({name: read(type_of(variants, name), place.child(name))})
            }
            _ => Value::Null,
        },
        Type::Struct(fields) => {
            let field = |&(name, kind)| (name, read(kind, place.child(name)));
            fields.iter().map(field).collect()
        }
    }
}

/// Applies a local edit, which observes all of `place`.
pub(super) fn apply(kind: Type, place: &mut Place, writer: &mut Writer, op: &Op) -> Outcome {
    match (kind, op) {
        (_, Op::Nothing) => {}
        (Type::Register, Op::Write(value)) => place.write(writer, Content::Plain(json!(value))),
        (Type::Counter, Op::Add(amount)) => add(place, writer, *amount),
        (Type::Set, Op::Include(element)) => {
            place.child_mut(*element).clear();
            place.child_mut(*element).state(writer, Fact::Created);
        }
        (Type::Text, Op::Splice(range, text)) => place.splice(writer, range.clone(), text),
        (Type::Json, Op::Json(pointer, op)) => json::apply(place, writer, pointer, op)?,
        (Type::List(item) | Type::RecordList(item), _) => {
            apply_to_list(*item, wins(kind), place, writer, op)?;
        }
        (Type::OrMap(value), Op::In(key, op)) => apply(*value, place.child_mut(*key), writer, op)?,
        (Type::OrMap(_) | Type::Set, Op::Remove(key)) => place.child_mut(*key).clear(),
        (Type::RecordMap(value), Op::In(key, op)) => {
            apply(*value, create(place.child_mut(*key), writer), writer, op)?;
        }
        (Type::RecordMap(_), Op::Remove(key)) => remove(place.child_mut(*key), writer),
        (Type::RecordMap(_), Op::Clear) => {
            place
                .children
                .values_mut()
                .for_each(|it| remove(it, writer));
        }
        (Type::Optional(value), Op::Present(op)) => {
            apply(*value, create(place, writer), writer, op)?;
        }
        (Type::Optional(_), Op::Clear) => remove(place, writer),
        (Type::OneOf(variants), Op::In(name, op)) => {
            if place.winner() != Some(&Content::Child(name)) {
                place.write(writer, Content::Child(name));
                place.clear_children();
            }
            apply(type_of(variants, name), place.child_mut(*name), writer, op)?;
        }
        (Type::Struct(fields), Op::In(name, op)) => {
            apply(type_of(fields, name), place.child_mut(*name), writer, op)?;
        }
        (_, Op::Clear) => place.clear(),
        _ => unreachable!("{op:?} is no operation of {kind:?}"),
    }
    Ok(())
}

fn wins(list: Type) -> Wins {
    match list {
        Type::RecordList(_) => Wins::Removal,
        _ => Wins::Update,
    }
}

fn apply_to_list(
    kind: Type,
    wins: Wins,
    list: &mut Place,
    writer: &mut Writer,
    op: &Op,
) -> Outcome {
    match op {
        Op::Insert(index, op) => {
            let id = list.insert(writer, wins, *index);
            apply(kind, list.child_mut(id), writer, op)?;
        }
        Op::Update(index, op) => {
            let item = list.child_mut(list.items(wins)[*index]);
            apply(kind, item, writer, op)?;
            // An item exists until its removal, even if its value is empty.
            if !item.is_live() {
                item.state(writer, Fact::Created);
            }
        }
        Op::Move(from, to) => list.move_item(writer, wins, *from, *to),
        Op::RemoveAt(index) => list.child_mut(list.items(wins)[*index]).clear(),
        Op::Clear => list.clear_children(),
        _ => unreachable!("{op:?} is no operation of a list"),
    }
    Ok(())
}

fn sum<'a>(facts: impl IntoIterator<Item = &'a Fact>) -> i64 {
    let total = |fact: &Fact| match fact {
        Fact::Total(total) => *total,
        _ => 0,
    };
    facts.into_iter().map(total).sum()
}

/// Replaces the writer's running total.
fn add(counter: &mut Place, writer: &mut Writer, amount: i64) {
    if amount != 0 {
        let own = counter.retract(|id, _| id.writer == writer.id);
        counter.state(writer, Fact::Total(sum(&own) + amount));
    }
}

/// Returns the latest generation of an optional value whose creation no removal has observed.
fn generation(optional: &Place) -> Option<Key> {
    for (key, value) in optional.children.iter().rev() {
        let creations = value.creations();
        Situation::ConcurrentCreations.occurs_if(creations > 1);
        if creations > 0 {
            return Some(key.clone());
        }
        Situation::UpdateOfRemovedOptional.occurs_if(value.entries().next().is_some());
    }
    None
}

fn last_generation(optional: &Place) -> u64 {
    match optional.children.iter().rfind(|(_, it)| it.is_live()) {
        Some((Key::Generation(last), _)) => *last,
        _ => 0,
    }
}

/// Returns an optional value. If it is absent, a new generation starts empty.
fn create<'a>(optional: &'a mut Place, writer: &mut Writer) -> &'a mut Place {
    if generation(optional).is_none() {
        let next = Key::Generation(last_generation(optional) + 1);
        optional.clear();
        optional.child_mut(next).state(writer, Fact::Created);
    }
    optional.child_mut(generation(optional).unwrap())
}

fn remove(optional: &mut Place, writer: &mut Writer) {
    if generation(optional).is_some() {
        let last = Key::Generation(last_generation(optional));
        optional.clear();
        optional.child_mut(last).state(writer, Fact::Removed);
    }
}
