//! Types and edits as plain data, which both the model and the product interpret.

use std::ops::Range;

use serde_json::Value;

pub(super) type Name = &'static str;
pub(super) type Fields = &'static [(Name, Type)];

#[derive(Debug, Clone, Copy)]
pub(super) enum Type {
    Register,
    Counter,
    Set,
    Text,
    Json,
    List(&'static Type),
    RecordList(&'static Type),
    OrMap(&'static Type),
    RecordMap(&'static Type),
    Optional(&'static Type),
    OneOf(Fields),
    Struct(Fields),
}

pub(super) fn type_of(fields: Fields, name: &str) -> Type {
    fields.iter().find(|it| it.0 == name).unwrap().1
}

#[derive(Debug)]
pub(super) enum Op {
    /// Leaves a new item, entry or variant empty.
    Nothing,
    Clear,
    Write(usize),
    Add(i64),
    Include(Name),
    Splice(Range<usize>, String),
    Insert(usize, Box<Op>),
    Update(usize, Box<Op>),
    Move(usize, usize),
    RemoveAt(usize),
    /// Edits a field, an entry or a variant, which is first created or chosen if necessary.
    In(Name, Box<Op>),
    Remove(Name),
    /// Edits an optional value, which is first created if necessary.
    Present(Box<Op>),
    /// Edits the value at a JSON Pointer.
    Json(String, JsonOp),
}

#[derive(Debug)]
pub(super) enum JsonOp {
    Set(Value),
    Replace(Value),
    SetText(String),
    Remove,
    Insert(usize, Value),
    Move(usize, usize),
    Splice(Range<usize>, String),
}
