//! Subjects: sets and counters under the keys of a map, changed by [`MapReplica::edit`]. A key is deleted by
//! emptying its cell.

use crdt::AddWinsSet;
use crdt::causal::{CausalContext, Cell, Dot};
use crdt::counter::{ResettableCounter, RunningTotalCounter};
use crdt::laws::{Choice, Event, History};
use crdt::store::{Listing, MapReplica};
use std::collections::BTreeSet;
use std::fmt::Debug;

use super::causal::{Edited, MANY, SetOp};
use super::maps::Written;
use super::marks::Count;

/// How a change is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum How {
    /// By an author who has read all that is there.
    Informed,
    /// By one who has read nothing, and so undoes nothing.
    Blind,
    /// It is given up, and leaves no trace.
    GivenUp,
}

/// A change of a cell.
#[derive(Debug, Clone)]
pub struct Change<O> {
    how: How,
    op: O,
}

/// A cell whose mutators are methods of an edit, and whose changes add parts that are undone one by one.
pub trait Nested: Edited + Cell {
    /// An element, or an amount.
    type Part;

    /// What an operation adds.
    fn added(op: &<Self as Edited>::Op) -> Vec<Self::Part>;
    /// Whether an operation undoes this part, if its author has read it.
    fn undoes(op: &<Self as Edited>::Op, part: &Self::Part) -> bool;
    /// What a reader sees of the parts that are left.
    fn together(parts: Vec<Self::Part>) -> <Self as Edited>::Value;
}

impl<C: Nested> Written for C {
    type Op = Change<<C as Edited>::Op>;
    type Value = <C as Edited>::Value;

    fn op(choice: Choice) -> Self::Op {
        let how = match choice.which / 12 % 5 {
            3 => How::Blind,
            4 => How::GivenUp,
            _ => How::Informed,
        };
        let op = <C as Edited>::op(choice);
        Change { how, op }
    }

    fn write(
        replica: &mut MapReplica<u8, Self>,
        key: u8,
        change: &Self::Op,
    ) -> Option<Listing<u8, Self>> {
        let seen = (change.how == How::Blind).then(CausalContext::default);
        let written = replica.edit(key, seen, |cell| {
            C::edit(cell, &change.op);
            change.how != How::GivenUp
        });
        Some(written?.listing)
    }

    fn shown(&self) -> Self::Value {
        Edited::shown(self)
    }

    fn left(history: &History<'_, (u8, Self::Op)>, key: u8) -> Option<Self::Value> {
        let made = made(history, key);
        let mut left = Vec::new();
        for Made { event, change, .. } in &made {
            let mut parts = C::added(&change.op);
            for later in made.iter().filter(|later| later.has_read(event)) {
                parts.retain(|part| !C::undoes(&later.change.op, part));
            }
            left.extend(parts);
        }
        (!left.is_empty()).then(|| C::together(left))
    }
}

type KeyedEvent<O> = Event<(u8, Change<O>)>;

/// A change that was made.
struct Made<'a, O> {
    event: &'a KeyedEvent<O>,
    change: &'a Change<O>,
    /// The changes of the key that had arrived.
    arrived: BTreeSet<Dot>,
}

impl<O> Made<'_, O> {
    fn has_read(&self, earlier: &KeyedEvent<O>) -> bool {
        self.change.how == How::Informed && self.arrived.contains(&earlier.dot)
    }
}

/// The changes of a key that were made. A listing holds all that is under its key, so with a change those arrive
/// that had arrived at its author.
fn made<'a, O>(history: &History<'a, (u8, Change<O>)>, key: u8) -> Vec<Made<'a, O>> {
    let mut made: Vec<Made<'a, O>> = Vec::new();
    for event in history.events() {
        let (of, change) = &event.op;
        if *of != key || change.how == How::GivenUp {
            continue;
        }
        let mut arrived = BTreeSet::new();
        let seen = made.iter().filter(|made| history.sees(event, made.event));
        for earlier in seen {
            arrived.insert(earlier.event.dot);
            arrived.extend(&earlier.arrived);
        }
        made.push(Made {
            event,
            change,
            arrived,
        });
    }
    made
}

/// A later add of an element stands for those that its author has read.
impl Nested for AddWinsSet<u8> {
    type Part = u8;

    fn added(op: &SetOp) -> Vec<u8> {
        (0..MANY).filter(|element| op.adds(*element)).collect()
    }

    fn undoes(op: &SetOp, element: &u8) -> bool {
        op.adds(*element) || op.removes(*element)
    }

    fn together(elements: Vec<u8>) -> BTreeSet<u8> {
        elements.into_iter().collect()
    }
}

/// To add zero is to add nothing.
impl Nested for ResettableCounter {
    type Part = i64;

    fn added(op: &Count) -> Vec<i64> {
        op.filter(|amount| *amount != 0).into_iter().collect()
    }

    fn undoes(op: &Count, _: &i64) -> bool {
        op.is_none()
    }

    fn together(amounts: Vec<i64>) -> i128 {
        amounts.into_iter().map(i128::from).sum()
    }
}

/// A listing holds the whole cell, so both counters have the same specification here.
impl Nested for RunningTotalCounter {
    type Part = i64;

    fn added(op: &Count) -> Vec<i64> {
        ResettableCounter::added(op)
    }

    fn undoes(op: &Count, amount: &i64) -> bool {
        ResettableCounter::undoes(op, amount)
    }

    fn together(amounts: Vec<i64>) -> i128 {
        ResettableCounter::together(amounts)
    }
}
