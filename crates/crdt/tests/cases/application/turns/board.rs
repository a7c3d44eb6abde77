//! Every field type in every container: how a user reads it, and the edits that a user makes.

use crdt::view::View as _;
use crdt::{
    AddWinsSet, Crdt, DisableWinsFlag, Edit, EnableWinsFlag, GSet, OrJson, OrList, TotalWinsCounter,
};
use crdt::{Merged, MvCell, OneOf, Optional, OrMap, RecordJson, RecordList, RecordMap, Register};
use crdt::{RemoveWinsSet, ResettableCounter, RichText, Text, Tree, Unknown};
use serde_json::{Value, json};

use super::chooser::Chooser;
use super::oracle::{Kind, Plain};

/// The token of an increment that counts twice, or negatively.
pub(super) const MISCOUNTED: &str = "miscounted";

pub(super) trait Field: Crdt {
    fn read(&self) -> Plain;

    fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser);
}

/// Declares a struct, a list of its fields, and the edit of the field that `$choose` names.
macro_rules! record {
    ($name:ident $(<$C:ident>)?, $names:ident, $choose:expr, { $($(#[$added:meta])? $field:ident: $type:ty,)* }) => {
        #[derive(Crdt)]
        pub(super) struct $name $(<$C: Crdt>)? {
            $($(#[$added])? pub(super) $field: $type,)*
            rest: Unknown,
        }

        pub(super) const $names: [&str; [$(stringify!($field)),*].len()] = [$(stringify!($field)),*];

        impl $(<$C: Field>)? Field for $name $(<$C>)? {
            fn read(&self) -> Plain {
                Plain::record("", [$({
                    let mut part = self.$field.read();
                    part.is_added = stringify!($($added)?).contains("added");
                    (stringify!($field), part)
                }),*])
            }

            fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser) {
                match $choose(chooser) {
                    $(stringify!($field) => Field::edit(&mut edit.$field(), chooser),)*
                    other => unreachable!("there is no field {other}"),
                }
            }
        }
    };
}

#[derive(Crdt)]
#[crdt(rename = "Page")]
pub(super) struct OldPage {
    pub(super) board: Board<OldCard>,
    notes: Text,
    title: Text,
}

#[derive(Crdt)]
pub(super) struct Page {
    pub(super) board: Board<Card>,
    #[crdt(rename = "notes")]
    pub(super) words: Text,
    pub(super) title: Text,
}

record!(Board<C>, CONTAINERS, choose_container, {
    alone: C,
    list: OrList<C>,
    one_of: OneOf<Block<C>>,
    optional: Optional<C>,
    or_map: OrMap<u8, C>,
    record_list: RecordList<C>,
    record_map: RecordMap<u8, C>,
    tree: Tree<C>,
});

record!(Card, FIELDS, choose_field, {
    title: Text,
    #[crdt(added)] block: OneOf<Block<Text>>,
    #[crdt(added)] cell: MvCell<u8>,
    #[crdt(added)] counter: TotalWinsCounter,
    #[crdt(added)] disabled: DisableWinsFlag,
    #[crdt(added)] flag: EnableWinsFlag,
    #[crdt(added)] json: OrJson,
    #[crdt(added)] lines: RecordList<Text>,
    #[crdt(added)] merged: Merged<GSet<u32>>,
    #[crdt(added)] record_json: RecordJson,
    #[crdt(added)] register: Register<u8>,
    #[crdt(added)] removed: RemoveWinsSet<u8>,
    #[crdt(added)] resettable: ResettableCounter,
    #[crdt(added)] rich_text: RichText,
    #[crdt(added)] summary: Optional<Text>,
    #[crdt(added)] tags: AddWinsSet<u8>,
});

/// Removes the value in the chosen container, and creates another.
pub(super) fn replace<C: Field>(board: &mut Edit<'_, Board<C>>, chooser: &mut Chooser) {
    if chooser.container == "one_of" {
        board.one_of().set_divider();
        board.one_of().set_body();
        C::edit(&mut board.one_of().body().unwrap(), chooser);
    } else {
        board.or_map().remove(&0);
        board.or_map().update(0, |value| C::edit(value, chooser));
    }
}

fn choose_container(chooser: &Chooser) -> &'static str {
    chooser.container
}

fn choose_field(chooser: &mut Chooser) -> &'static str {
    match chooser.pick_some(1, 6) {
        5 => "title",
        _ => chooser.field,
    }
}

#[derive(Crdt)]
#[crdt(rename = "Card")]
pub(super) struct OldCard {
    title: Text,
    rest: Unknown,
}

#[derive(Crdt)]
pub(super) enum Block<C> {
    Divider,
    Body(C),
}

/// Implements [`Field`] from a read and an edit.
macro_rules! fields {
    ($($($type:ty),+: |$this:ident| $read:expr, |$edit:ident, $chooser:ident| $edits:expr;)*) => {
        $($(impl Field for $type {
            fn read(&self) -> Plain {
                let $this = self;
                $read
            }

            fn edit($edit: &mut Edit<'_, Self>, $chooser: &mut Chooser) {
                $edits;
            }
        })+)*
    };
}

fields! {
    OldCard: |this| this.title.read(), |edit, chooser| Field::edit(&mut edit.title(), chooser);
    Register<u8>: |this| Plain::new(Kind::Scalar, this.values()), |edit, chooser| {
        match chooser.pick(3) {
            2 => edit.clear(),
            value => edit.set(value as u8),
        }
    };
    MvCell<u8>: |this| Plain::new(Kind::Scalar, this.values()), |edit, chooser| {
        match chooser.pick(3) {
            2 => edit.unset(),
            value => edit.set(value as u8),
        }
    };
    EnableWinsFlag, DisableWinsFlag: |this| flag(this.is_enabled()), |edit, chooser| {
        if chooser.pick(2) == 0 { edit.enable() } else { edit.disable() }
    };
    AddWinsSet<u8>: |this| set(this.iter()), |edit, chooser| {
        let element = chooser.pick_some(1, 2) as u8;
        if chooser.pick(2) == 0 { edit.add(element) } else { edit.remove(&element) }
    };
    RemoveWinsSet<u8>: |this| set(this.iter()), |edit, chooser| {
        let element = chooser.pick_some(1, 2) as u8;
        if chooser.pick(2) == 0 { edit.add(element) } else { edit.remove(element) }
    };
    TotalWinsCounter, ResettableCounter: |this| increments(this.value()), |edit, chooser| {
        if chooser.pick_some(2, 5) == 1 { edit.reset() } else { edit.add(chooser.amount()) }
    };
    Merged<GSet<u32>>: |this| Plain::new(Kind::Merged, this.iter()), |edit, chooser| {
        edit.update(|set| drop(set.insert(chooser.token()))).unwrap();
    };
    Text: |this| Plain::new(Kind::Tokens, this.chars()), |edit, chooser| {
        let (range, letter) = keystroke(edit.len(), chooser);
        edit.splice(range, &letter).unwrap();
    };
    RichText: |this| rich_text(this), |edit, chooser| {
        let start = chooser.pick_some(1, edit.len().max(1));
        // A toolbar toggles the format.
        let is_bold = edit.attributes_at(start).map(|formats| formats.contains_key("bold"));
        match (chooser.pick_some(2, 5), is_bold) {
            (1 | 2, Some(false)) => edit.format(start.., "bold", true).unwrap(),
            (1 | 2, Some(true)) => edit.unformat(..=start, "bold").unwrap(),
            _ => {
                let (range, letter) = keystroke(edit.len(), chooser);
                edit.splice(range, &letter).unwrap();
            }
        }
    };
    OrJson, RecordJson: |this| json_value(&this.to_value()), |edit, chooser| {
        if edit.to_value().is_null() {
            edit.set("", &json!({})).unwrap();
        }
        let is_nested = edit.get("/a").is_some_and(|held| held.is_object()) && chooser.pick(2) == 0;
        let pointer = if is_nested { "/a/b" } else { "/a" };
        match (edit.get(pointer), chooser.pick_some(4, 8)) {
            (Some(_), 0) => edit.remove(pointer),
            (Some(Value::String(held)), 3..) if edit.text(pointer).is_some() => {
                let (range, letter) = keystroke(held.len(), chooser);
                edit.splice(pointer, range, &letter)
            }
            (Some(Value::Array(held)), 6..) if !held.is_empty() => {
                edit.remove(&format!("{pointer}/0"))
            }
            (Some(Value::Array(_)), 3..) => edit.push(pointer, &chooser.token().into()),
            (None | Some(Value::Number(_)), 2 | 4) => edit.set(pointer, &json!({})),
            (None | Some(Value::Number(_)), 3) => edit.set_text(pointer, &chooser.letter()),
            (_, 5) => edit.set(pointer, &json!([chooser.token()])),
            _ => edit.set(pointer, &chooser.pick_some(1, 2).into()),
        }
        .unwrap();
    };
}

fn flag(is_set: bool) -> Plain {
    Plain::new(Kind::Scalar, is_set.then_some("on"))
}

fn set<'a>(elements: impl Iterator<Item = &'a u8>) -> Plain {
    Plain::record("", elements.map(|element| (element, flag(true))))
}

fn increments(sum: i128) -> Plain {
    let token = |power: u32| match sum >> (2 * power) & 3 {
        0 => None,
        1 => Some(format!("+{power}")),
        _ => Some(MISCOUNTED.into()),
    };
    Plain::new(Kind::Tokens, (0..33).filter_map(token))
}

fn keystroke(len: usize, chooser: &mut Chooser) -> (std::ops::Range<usize>, String) {
    if len > 0 && chooser.pick_some(2, 3) == 1 {
        let position = chooser.pick_some(1, len);
        return (position..position + 1, String::new());
    }
    let position = chooser.pick_some(1, len + 1);
    (position..position, chooser.letter())
}

fn rich_text(text: &RichText) -> Plain {
    let view = text.to_json().unwrap();
    let formats = Plain::new(Kind::Formats, view["ops"].as_array().unwrap());
    Plain::record("", [("text", Text::read(text)), ("formats", formats)])
}

fn json_value(value: &Value) -> Plain {
    match value {
        Value::Object(fields) => Plain::record(
            "{}",
            fields.iter().map(|(key, field)| (key, json_value(field))),
        ),
        Value::Array(items) => Plain::record("[]", [("", Plain::new(Kind::Tokens, items))]),
        Value::String(text) => {
            Plain::record("text", [("", Plain::new(Kind::Tokens, text.chars()))])
        }
        _ => Plain::new(Kind::Scalar, value.as_u64()),
    }
}

fn present(value: &impl Field) -> Plain {
    Plain::record("*", [("", value.read())])
}

macro_rules! lists {
    ($($list:ident),*) => {
        $(impl<C: Field> Field for $list<C> {
            fn read(&self) -> Plain {
                let items = self.ids().map(|id| id.to_string()).zip(self.iter().map(present));
                let order = Plain::new(Kind::Order, self.ids());
                Plain::record("", items.chain([("order".into(), order)]))
            }

            fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser) {
                let len = edit.len();
                let index = chooser.pick_some(1, len.max(1));
                match if len == 0 { 2 } else { chooser.pick_some(3, 7) } {
                    1 => edit.remove(index),
                    2 | 3 if len >= 2 => edit.move_item(index, (index + 1) % len),
                    2 => edit.insert(index, |item| C::edit(item, chooser)),
                    _ => edit.update(index, |item| C::edit(item, chooser)),
                }
                .unwrap();
            }
        })*
    };
}

lists!(OrList, RecordList);

impl<C: Field> Field for Tree<C> {
    fn read(&self) -> Plain {
        let nodes = self
            .iter()
            .map(|(id, node)| (id.to_string(), present(node)));
        let place = |id| {
            self.parent(id)
                .map_or_else(|| format!("{id}"), |parent| format!("{id}<{parent}"))
        };
        let order = Plain::new(Kind::Order, self.iter().map(|(id, _)| place(id)));
        Plain::record("", nodes.chain([("order".into(), order)]))
    }

    fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser) {
        let ids = Vec::from_iter(edit.iter().map(|(id, _)| id));
        let index = chooser.pick_some(1, ids.len().max(1));
        // An earlier node is no descendant.
        let parent = ids[..index].get(chooser.pick_some(1, index + 1)).copied();
        match if ids.is_empty() {
            2
        } else {
            chooser.pick_some(3, 7)
        } {
            1 => edit.remove(ids[index]),
            2 if ids.len() < 3 => edit.push(parent, |node| C::edit(node, chooser)).map(drop),
            2 | 3 => edit.move_node(ids[index], parent, 0),
            _ => edit.update(ids[index], |node| C::edit(node, chooser)),
        }
        .unwrap();
    }
}

impl<C: Field> Field for OneOf<Block<C>> {
    fn read(&self) -> Plain {
        match self.get() {
            Some(Block::Body(body)) => present(body),
            other => Plain::new(Kind::Scalar, other.map(|_| "divider")),
        }
    }

    fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser) {
        match chooser.pick_some(2, 7) {
            1 => edit.set_divider(),
            2 => edit.clear(),
            _ => {
                edit.set_body();
                C::edit(&mut edit.body().unwrap(), chooser);
            }
        }
    }
}

impl<C: Field> Field for Optional<C> {
    fn read(&self) -> Plain {
        Plain::record("", self.get().map(|value| ("", present(value))))
    }

    fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser) {
        match chooser.pick_some(2, 5) {
            1 => edit.remove(),
            _ => edit.update(|value| C::edit(value, chooser)),
        }
    }
}

impl<C: Field> Field for RecordMap<u8, C> {
    fn read(&self) -> Plain {
        Plain::record("", self.iter().map(|(key, value)| (key, present(value))))
    }

    fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser) {
        let key = u8::from(chooser.pick_some(1, 4) == 3);
        match chooser.pick_some(2, 5) {
            1 => edit.remove(&key),
            _ => edit.update(key, |value| C::edit(value, chooser)),
        }
    }
}

impl<C: Field> Field for OrMap<u8, C> {
    fn read(&self) -> Plain {
        let mut entry = Plain::new(Kind::Entry, self.keys());
        entry.parts = present(self.get(&0).unwrap_or(&C::default())).parts;
        entry
    }

    fn edit(edit: &mut Edit<'_, Self>, chooser: &mut Chooser) {
        match chooser.pick_some(2, 5) {
            1 => edit.remove(&0),
            _ => edit.update(0, |value| C::edit(value, chooser)),
        }
    }
}
