//! The kinds of cells, and what the known events of a key resolve to.

use crdt::causal::{CausalContext, Cell, Dot, DotStore as _};
use crdt::counter::ResettableCounter;
use crdt::store::{LwwCell, LwwEntry, MapReplica, Written};
use crdt::{AddWinsSet, Edit, MvCell, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// Keys of a world. There is room between and around them, so that intervals without keys occur.
pub type Key = u8;
/// Values of a world.
pub type Value = u8;
/// All keys that scripts touch.
pub const KEYS: [Key; 3] = [10, 20, 30];

/// What is live under a key: dot, time (0 where the kind has none) and value (`None`: a tombstone),
/// ascending by dot. Sets and counters tell no values of single events: there, the time stands for what a reader
/// sees of them all.
pub type Content = Vec<(Dot, Timestamp, Option<Value>)>;

/// An event as the model keeps it, for ever.
#[derive(Debug, Clone)]
pub struct Event {
    /// Its name.
    pub dot: Dot,
    /// The key it touched.
    pub key: Key,
    /// When it was written.
    pub timestamp: Timestamp,
    /// What was written; `None` for a delete.
    pub value: Option<Value>,
    /// The live events under the key that its author had read.
    pub superseded: Vec<Dot>,
}

/// A kind of cell with its naive semantics.
pub trait Kind: Debug + Clone + 'static {
    /// The cell under test.
    type Cell: Cell + Serialize + DeserializeOwned;

    /// Whether values that have not seen each other stand side by side, as a conflict.
    const HAS_SIBLINGS: bool = false;

    /// Makes a write or a delete.
    fn edit(cell: &mut Edit<'_, Self::Cell>, timestamp: Timestamp, value: Option<Value>);

    /// Makes a write or a delete at a replica, by an author who has read all that is there.
    fn write(
        replica: &mut MapReplica<Key, Self::Cell>,
        key: Key,
        timestamp: Timestamp,
        value: Option<Value>,
    ) -> Written<Key, Self::Cell> {
        Self::write_seen(replica, key, timestamp, value, None)
    }

    /// The same by an author who has read these events of the key; `None` stands for all that are there.
    fn write_seen(
        replica: &mut MapReplica<Key, Self::Cell>,
        key: Key,
        timestamp: Timestamp,
        value: Option<Value>,
        seen: Option<CausalContext>,
    ) -> Written<Key, Self::Cell> {
        let written = replica.edit(key, seen, |cell| {
            Self::edit(cell, timestamp, value);
            true
        });
        written.expect("a change that is kept is an event")
    }

    /// What is live in a cell.
    fn content(cell: &Self::Cell) -> Content;

    /// What events of one key resolve to: the oracle of invariant I5.
    fn resolve(events: &[&Event]) -> Content;
}

/// Last writer wins.
#[derive(Debug, Clone)]
pub struct Lww;

/// Multi-value.
#[derive(Debug, Clone)]
pub struct Mv;

/// Sets: a write adds its value, and a delete takes all out.
#[derive(Debug, Clone)]
pub struct Sets;

/// Counters: a write adds its value and one more, and a delete resets.
#[derive(Debug, Clone)]
pub struct Counters;

/// The writes that no event has undone which had read them, with their values.
fn survivors(events: &[&Event], undoes: impl Fn(&Event, Value) -> bool) -> Vec<(Dot, Value)> {
    let is_undone = |dot: &Dot, value| {
        let mut later = events.iter().filter(|e| e.superseded.contains(dot));
        later.any(|e| undoes(e, value))
    };
    let writes = events.iter().filter_map(|e| Some((e.dot, e.value?)));
    writes
        .filter(|(dot, value)| !is_undone(dot, *value))
        .collect()
}

/// Live events, with what a reader sees of them all.
fn seen_together(live: impl Iterator<Item = Dot>, shown: u64) -> Content {
    let content = live.map(|dot| (dot, Timestamp(shown), Some(0)));
    let mut content: Content = content.collect();
    content.sort_unstable();
    content
}

/// Elements as bits.
fn bits(elements: impl Iterator<Item = Value>) -> u64 {
    elements.fold(0, |bits, element| bits | 1 << element)
}

impl Kind for Lww {
    type Cell = LwwCell<Value>;

    fn edit(cell: &mut Edit<'_, Self::Cell>, timestamp: Timestamp, value: Option<Value>) {
        cell.write(timestamp, value);
    }

    fn write(
        replica: &mut MapReplica<Key, Self::Cell>,
        key: Key,
        timestamp: Timestamp,
        value: Option<Value>,
    ) -> Written<Key, Self::Cell> {
        replica.write(key, |cell, dot| {
            cell.write(LwwEntry {
                dot,
                timestamp,
                value,
            });
        })
    }

    fn content(cell: &Self::Cell) -> Content {
        let live = cell.live().map(|e| (e.dot, e.timestamp, e.value));
        live.into_iter().collect()
    }

    fn resolve(events: &[&Event]) -> Content {
        // The frozen order, written out a second time: latest; value before tombstone; smaller value;
        // smaller dot.
        let order = |e: &&&Event| {
            (
                std::cmp::Reverse(e.timestamp),
                e.value.is_none(),
                e.value,
                e.dot,
            )
        };
        let winner = events.iter().min_by_key(order);
        winner
            .map(|e| (e.dot, e.timestamp, e.value))
            .into_iter()
            .collect()
    }
}

impl Kind for Mv {
    type Cell = MvCell<Value>;

    const HAS_SIBLINGS: bool = true;

    fn edit(cell: &mut Edit<'_, Self::Cell>, _: Timestamp, value: Option<Value>) {
        match value {
            Some(value) => cell.set(value),
            None => cell.unset(),
        }
    }

    fn write(
        replica: &mut MapReplica<Key, Self::Cell>,
        key: Key,
        _: Timestamp,
        value: Option<Value>,
    ) -> Written<Key, Self::Cell> {
        replica.write(key, |cell, dot| match value {
            Some(value) => cell.write(dot, value),
            None => cell.clear(),
        })
    }

    fn content(cell: &Self::Cell) -> Content {
        let siblings = cell.siblings();
        siblings
            .map(|(dot, value)| (dot, Timestamp(0), Some(*value)))
            .collect()
    }

    fn resolve(events: &[&Event]) -> Content {
        let live = survivors(events, |_, _| true).into_iter();
        let live = live.map(|(dot, value)| (dot, Timestamp(0), Some(value)));
        let mut live: Content = live.collect();
        live.sort_unstable();
        live
    }
}

impl Kind for Sets {
    type Cell = AddWinsSet<Value>;

    fn edit(cell: &mut Edit<'_, Self::Cell>, _: Timestamp, value: Option<Value>) {
        match value {
            Some(value) => cell.add(value),
            None => cell.clear(),
        }
    }

    fn content(cell: &Self::Cell) -> Content {
        seen_together(cell.dots(), bits(cell.iter().copied()))
    }

    /// An add stands for those of the same element that its author had read.
    fn resolve(events: &[&Event]) -> Content {
        let live = survivors(events, |later, element| {
            later.value.is_none_or(|added| added == element)
        });
        let elements = live.iter().map(|(_, element)| *element);
        seen_together(live.iter().map(|(dot, _)| *dot), bits(elements))
    }
}

impl Kind for Counters {
    type Cell = ResettableCounter;

    fn edit(cell: &mut Edit<'_, Self::Cell>, _: Timestamp, value: Option<Value>) {
        match value {
            Some(value) => cell.add(i64::from(value) + 1),
            None => cell.reset(),
        }
    }

    fn content(cell: &Self::Cell) -> Content {
        let sum = u64::try_from(cell.value()).expect("nothing counts down");
        seen_together(cell.dots(), sum)
    }

    fn resolve(events: &[&Event]) -> Content {
        let live = survivors(events, |later, _| later.value.is_none());
        let amounts = live.iter().map(|(_, value)| u64::from(*value) + 1);
        seen_together(live.iter().map(|(dot, _)| *dot), amounts.sum())
    }
}
