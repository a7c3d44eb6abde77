//! The document type under test, and the calls that each operation stands for.

use crdt::{AddWinsSet, Crdt, Edit, OneOf, Optional, OrJson, OrList, OrMap, TotalWinsCounter};
use crdt::{RecordList, RecordMap, Register, Text};

use super::operation::{Fields, JsonOp, Op, Type};

#[derive(Crdt)]
pub(super) struct Board {
    by_name: RecordMap<String, Card>,
    card: Card,
    cards: RecordList<Card>,
    cover: OneOf<Cover>,
    pub(super) json: OrJson,
    lists: OrMap<String, OrList<Card>>,
    pinned: Optional<Card>,
}

#[derive(Crdt)]
pub(super) struct Card {
    body: Text,
    rank: Register<u64>,
    tags: AddWinsSet<String>,
    votes: TotalWinsCounter,
}

#[derive(Crdt)]
#[expect(clippy::large_enum_variant, reason = "a `Box` is no CRDT")]
pub(super) enum Cover {
    Caption(Text),
    Preview(Card),
}

pub(super) const BOARD: Fields = &[
    ("by_name", Type::RecordMap(&CARD)),
    ("card", CARD),
    ("cards", Type::RecordList(&CARD)),
    ("cover", COVER),
    ("json", Type::Json),
    ("lists", Type::OrMap(&Type::List(&CARD))),
    ("pinned", Type::Optional(&CARD)),
];

const CARD: Type = Type::Struct(&[
    ("body", Type::Text),
    ("rank", Type::Register),
    ("tags", Type::Set),
    ("votes", Type::Counter),
]);

const COVER: Type = Type::OneOf(&[("Caption", Type::Text), ("Preview", CARD)]);

/// Defines a function that applies an operation to an edit of one type.
macro_rules! interpreter {
    ($name:ident($edit:ident: $type:ty) { $($pattern:pat => $call:expr,)* }) => {
        pub(super) fn $name($edit: &mut Edit<'_, $type>, op: &Op) {
            match op {
                $($pattern => { $call; })*
                Op::Nothing => {}
                _ => unreachable!("{op:?} is no operation of {}", stringify!($type)),
            }
        }
    };
}

interpreter!(board(edit: Board) {
    Op::In("by_name", op) => record_map(&mut edit.by_name(), op),
    Op::In("card", op) => card(&mut edit.card(), op),
    Op::In("cards", op) => record_list(&mut edit.cards(), op),
    Op::In("cover", op) => cover(&mut edit.cover(), op),
    Op::In("json", op) => json(&mut edit.json(), op),
    Op::In("lists", op) => or_map(&mut edit.lists(), op),
    Op::In("pinned", op) => optional(&mut edit.pinned(), op),
});

interpreter!(card(edit: Card) {
    Op::In("body", op) => text(&mut edit.body(), op),
    Op::In("rank", op) => register(&mut edit.rank(), op),
    Op::In("tags", op) => set(&mut edit.tags(), op),
    Op::In("votes", op) => counter(&mut edit.votes(), op),
});

interpreter!(cover(edit: OneOf<Cover>) {
    Op::In("Caption", op) => {
        edit.set_caption();
        text(&mut edit.caption().unwrap(), op);
    },
    Op::In("Preview", op) => {
        edit.set_preview();
        card(&mut edit.preview().unwrap(), op);
    },
    Op::Clear => edit.clear(),
});

interpreter!(text(edit: Text) {
    Op::Splice(range, text) => edit.splice(range.clone(), text).unwrap(),
});

interpreter!(register(edit: Register<u64>) {
    Op::Write(value) => edit.set(*value as u64),
    Op::Clear => edit.clear(),
});

interpreter!(set(edit: AddWinsSet<String>) {
    Op::Include(element) => edit.add(element.to_string()),
    Op::Remove(element) => edit.remove(*element),
    Op::Clear => edit.clear(),
});

interpreter!(counter(edit: TotalWinsCounter) {
    Op::Add(amount) => edit.add(*amount),
    Op::Clear => edit.reset(),
});

interpreter!(list(edit: OrList<Card>) {
    Op::Insert(index, op) => edit.insert(*index, |it| card(it, op)).unwrap(),
    Op::Update(index, op) => edit.update(*index, |it| card(it, op)).unwrap(),
    Op::Move(from, to) => edit.move_item(*from, *to).unwrap(),
    Op::RemoveAt(index) => edit.remove(*index).unwrap(),
    Op::Clear => edit.clear(),
});

interpreter!(record_list(edit: RecordList<Card>) {
    Op::Insert(index, op) => edit.insert(*index, |it| card(it, op)).unwrap(),
    Op::Update(index, op) => edit.update(*index, |it| card(it, op)).unwrap(),
    Op::Move(from, to) => edit.move_item(*from, *to).unwrap(),
    Op::RemoveAt(index) => edit.remove(*index).unwrap(),
    Op::Clear => edit.clear(),
});

interpreter!(or_map(edit: OrMap<String, OrList<Card>>) {
    Op::In(key, op) => edit.update(key.to_string(), |it| list(it, op)),
    Op::Remove(key) => edit.remove(*key),
    Op::Clear => edit.clear(),
});

interpreter!(record_map(edit: RecordMap<String, Card>) {
    Op::In(key, op) => edit.update(key.to_string(), |it| card(it, op)),
    Op::Remove(key) => edit.remove(*key),
    Op::Clear => edit.clear(),
});

interpreter!(optional(edit: Optional<Card>) {
    Op::Present(op) => edit.update(|it| card(it, op)),
    Op::Clear => edit.remove(),
});

interpreter!(json(edit: OrJson) {
    Op::Json(at, op) => match op {
        JsonOp::Set(value) => edit.set(at.as_str(), value),
        JsonOp::Replace(value) => edit.replace(at.as_str(), value),
        JsonOp::SetText(text) => edit.set_text(at.as_str(), text),
        JsonOp::Remove => edit.remove(at.as_str()),
        JsonOp::Insert(index, value) => edit.insert(at.as_str(), *index, value),
        JsonOp::Move(from, to) => edit.move_item(at.as_str(), *from, *to),
        JsonOp::Splice(range, text) => edit.splice(at.as_str(), range.clone(), text),
    }.unwrap(),
});
