//! Chooses valid edits from what the model shows. Few keys and short sequences make them collide.

use std::ops::Range;

use serde_json::{Value, json};

use super::operation::{JsonOp, Name, Op, Type};
use super::rules::{self, Place};

const KEYS: &[Name] = &["a", "a", "a", "b"];

#[derive(Default)]
pub(super) struct Generator {
    state: u64,
    /// The number of unique values so far.
    issued: u32,
    /// Selects the field of a struct that most edits of this history go to.
    favourite: usize,
    /// Whether the history increments counters, for which the model has no undo.
    pub(super) has_counts: bool,
}

impl Generator {
    /// Gives each step its own random numbers, so that other steps can be dropped.
    pub(super) fn start(&mut self, seed: u64, step: u64) {
        self.state = seed;
        self.favourite = self.below(5);
        self.state = self.random() ^ step;
    }

    /// SplitMix64.
    pub(super) fn random(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(super) fn below(&mut self, count: usize) -> usize {
        (self.random() % count as u64) as usize
    }

    pub(super) fn one_of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    pub(super) fn edit(&mut self, kind: Type, place: &Place) -> Op {
        match kind {
            Type::Json => self.json_edit(place),
            _ => self.op(kind, &rules::read(kind, place)),
        }
    }

    /// Returns edits that fill a new value, or sometimes none.
    pub(super) fn content(&mut self, kind: Type) -> Vec<Op> {
        match kind {
            _ if self.below(6) == 0 => vec![],
            Type::Json => {
                let items = (0..3).map(|_| self.item(0)).collect();
                let text = Op::Json("/-/a".into(), JsonOp::SetText(self.word()));
                vec![Op::Json(String::new(), JsonOp::Set(items)), text]
            }
            Type::OrMap(value) => {
                let ops = self.content(*value).into_iter();
                ops.map(|op| Op::In("a", op.into())).collect()
            }
            _ => (0..3).map(|_| self.op(kind, &Value::Null)).collect(),
        }
    }

    fn unique(&mut self) -> u32 {
        self.issued += 1;
        self.issued
    }

    /// Returns up to three new characters of one to four bytes.
    fn word(&mut self) -> String {
        let codes = (0..self.below(4)).map(|_| match self.unique() {
            n if n % 4 == 0 => 0x1f400 + n,
            n @ ..=26 => 0x60 + n,
            n if n % 4 == 1 => 0x4e00 + n,
            n => 0x100 + n,
        });
        codes.map(|code| char::from_u32(code).unwrap()).collect()
    }

    fn range(&mut self, text: &str) -> Range<usize> {
        let len = text.chars().count();
        let start = self.below(len + 1);
        start..len.min(start + self.one_of(&[0, 0, 1, 3]))
    }

    /// Returns an edit of a value with the given view, which is `null` for a new value.
    fn op(&mut self, kind: Type, view: &Value) -> Op {
        let key = self.one_of(KEYS);
        match (kind, self.below(16)) {
            (Type::Json, _) => unreachable!("JSON is a field of the root"),
            (Type::Text, _) => Op::Splice(self.range(view.as_str().unwrap_or("")), self.word()),
            (Type::Struct(_), 0) => Op::Nothing,
            (Type::Struct(fields), 1..11) => {
                self.field_op(fields[self.favourite % fields.len()], view)
            }
            (Type::Struct(fields), _) | (Type::OneOf(fields), 2..6) => {
                let field = self.one_of(fields);
                self.field_op(field, view)
            }
            (Type::OneOf(variants), 6..) => {
                let current = variants.iter().find(|it| view.get(it.0).is_some());
                self.field_op(*current.unwrap_or(&variants[0]), view)
            }
            (Type::Register, 3..) => Op::Write(self.below(4)),
            (Type::Counter, 3..) if !self.has_counts => Op::Add(0),
            (Type::Counter, 3..) => Op::Add(self.one_of(&[-1, 0, 1, 10, 100])),
            (Type::Set, 6..) => Op::Include(key),
            (Type::OrMap(value), 2..) | (Type::RecordMap(value), 4..) => {
                self.field_op((key, *value), view)
            }
            (Type::Set | Type::OrMap(_) | Type::RecordMap(_), 1..) => Op::Remove(key),
            (Type::Optional(value), 4..) => Op::Present(self.op(*value, view).into()),
            (Type::List(item) | Type::RecordList(item), 1..) => self.list_op(*item, view),
            _ => Op::Clear,
        }
    }

    fn field_op(&mut self, (name, kind): (Name, Type), view: &Value) -> Op {
        Op::In(name, self.op(kind, &view[name]).into())
    }

    fn list_op(&mut self, item: Type, view: &Value) -> Op {
        let len = view.as_array().map_or(0, Vec::len);
        if self.below(len + 1) == 0 {
            return Op::Insert(self.below(len + 1), self.op(item, &Value::Null).into());
        }
        let index = self.below(len);
        match self.below(6) {
            0 => Op::RemoveAt(index),
            1 => Op::Move(index, self.below(len)),
            2 => Op::Move(0, len - 1),
            _ => Op::Update(index, self.op(item, &view[index]).into()),
        }
    }

    fn value(&mut self, depth: usize) -> Value {
        match self.below(if depth == 0 { 4 } else { 9 }) {
            0 => self.one_of(&[json!(null), json!(true), json!(-1), json!(0.5), json!({})]),
            1 => self.unique().into(),
            2 | 3 => self.word().into(),
            4 | 5 => json!({self.one_of(KEYS): self.value(depth - 1)}),
            _ => (0..self.below(4)).map(|_| self.item(depth - 1)).collect(),
        }
    }

    fn item(&mut self, depth: usize) -> Value {
        match self.below(2) {
            0 => json!({"id": self.unique(), "a": self.value(depth)}),
            _ => self.value(depth),
        }
    }

    fn json_edit(&mut self, root: &Place) -> Op {
        let conflicts = rules::json::conflicts(root);
        if !conflicts.is_empty() && self.below(8) == 0 {
            let (pointer, values) = self.one_of(&conflicts);
            return Op::Json(pointer, JsonOp::Set(self.one_of(&values)));
        }
        // Most places hold scalars, so draw again to reach the containers more often.
        let places = rules::json::places(root, "");
        let (mut pointer, mut place) = self.one_of(&places);
        if !rules::json::read(place).is_array() && !rules::json::is_text(place) {
            (pointer, place) = self.one_of(&places);
        }
        let mut view = rules::json::read(place);
        // The first four choices discard the value, which should be rare for the whole document.
        let mut choice = self.below(16);
        if choice < 4 && pointer.is_empty() {
            choice = self.below(16);
        }
        let op = match (&view, choice) {
            (Value::Null, _) if pointer.is_empty() => JsonOp::Set(self.value(2)),
            (_, 0) => JsonOp::Remove,
            (_, 1) => JsonOp::Replace(self.item(1)),
            (_, 2) => JsonOp::Set(self.item(2)),
            (_, 3) => JsonOp::SetText(self.word()),
            (Value::String(text), ..13) if rules::json::is_text(place) => {
                JsonOp::Splice(self.range(text), self.word())
            }
            (Value::String(_), ..11) => JsonOp::SetText(self.word()),
            (Value::Array(items), 4) => JsonOp::Insert(self.below(items.len() + 1), self.item(1)),
            (Value::Array(items), 5..8) if !items.is_empty() => {
                JsonOp::Move(self.below(items.len()), self.below(items.len()))
            }
            (Value::Array(_), 8) => {
                pointer += self.one_of(&["/-", "/-/a"]);
                JsonOp::Set(self.item(1))
            }
            (Value::Object(entries), ..9) if !entries.contains_key("b") => {
                pointer += self.one_of(&["/b", "/b/a"]);
                JsonOp::Set(self.value(1))
            }
            _ => {
                (0..=self.below(3)).for_each(|_| self.modify(&mut view));
                JsonOp::Set(view)
            }
        };
        Op::Json(pointer, op)
    }

    /// Changes a copy of a value, as an application does before it writes the copy back.
    fn modify(&mut self, value: &mut Value) {
        let key = self.one_of(KEYS);
        match (value, self.below(8)) {
            (Value::Array(items), choice @ 1..) if !items.is_empty() => {
                let index = self.below(items.len());
                match choice {
                    1 => _ = items.remove(index),
                    2 => items[index] = self.item(0),
                    3 => items.rotate_left(index),
                    _ => self.modify(&mut items[index]),
                }
            }
            (Value::Array(items), _) => items.insert(self.below(items.len() + 1), self.item(1)),
            (Value::Object(entries), 0) => _ = entries.remove(key),
            (Value::Object(entries), _) => self.modify(entries.entry(key).or_insert(Value::Null)),
            (Value::String(text), 1..) => {
                let mut characters = Vec::from_iter(text.chars());
                characters.splice(self.range(text), self.word().chars());
                *text = String::from_iter(characters);
            }
            (other, _) => *other = self.value(1),
        }
    }
}
