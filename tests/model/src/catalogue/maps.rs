//! Bugs in observed-remove maps.

use std::collections::{BTreeMap, BTreeSet};

use crdt::Timestamp;
use crdt::laws::{Harness, History, Sample};

use super::sets::OrSet;

#[derive(Debug, PartialEq, Sample)]
pub(super) enum Op {
    Put { key: u8, value: u8 },
    Remove { key: u8 },
}

/// The key, time and value of a put.
type Put = (u8, Timestamp, u8);

/// Returns the puts that no remove of their key has seen.
fn surviving_puts(history: &History<'_, Op>) -> BTreeSet<Put> {
    let puts = history.events().filter_map(|event| {
        let Op::Put { key, value } = event.op else {
            return None;
        };
        let is_removed = history.is_undone(event, |later| *later == Op::Remove { key });
        (!is_removed).then_some((key, event.time(), value))
    });
    puts.collect()
}

/// Iterates over the keys and values of `puts`. The latest value of each key comes last.
fn pairs(puts: &BTreeSet<Put>) -> impl Iterator<Item = (u8, u8)> {
    puts.iter().map(|&(key, _, value)| (key, value))
}

/// A map from keys to sets, stored as pairs.
type MultiMap = OrSet<(u8, u8)>;

/// An update that is concurrent with the remove of its key restores all contents of the key.
///
/// Report: <https://github.com/basho/riak_dt/pull/93>
pub(super) fn update_restores_removed_contents(is_faulty: bool) -> Harness<MultiMap, Op> {
    let keys = |map: &MultiMap| -> BTreeSet<u8> { map.live.values().map(|it| it.0).collect() };
    Harness::new(
        |_| MultiMap::default(),
        move |map, other| {
            let mut merged = map.clone();
            merged.merge(other);
            // The faulty merge copies the set of a surviving key that only one map has.
            let copied = &(&keys(map) ^ &keys(other)) & &keys(&merged);
            map.merge_keeping(other, |(key, _)| is_faulty && copied.contains(key));
        },
        |map, event| match event.op {
            Op::Put { key, value } => _ = map.add(event.dot, (key, value)),
            Op::Remove { key } => _ = map.remove(|pair| pair.0 == key),
        },
    )
    .specification(MultiMap::elements, |history| {
        pairs(&surviving_puts(history)).collect()
    })
}

/// A map that tracks the presence of keys separately from their values.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct LwwMap {
    present: OrSet<Put>,
    stored: BTreeSet<Put>,
}

impl LwwMap {
    fn merge(&mut self, other: &Self) {
        self.present.merge(&other.present);
        self.stored.extend(&other.stored);
    }
}

/// A concurrent put keeps a key present, but a removed value with a later timestamp hides the put.
///
/// Report: <https://github.com/ipfs/go-ds-crdt/issues/238>
pub(super) fn removed_value_still_wins(is_faulty: bool) -> Harness<LwwMap, Op> {
    let read = move |map: &LwwMap| {
        let mut values: BTreeMap<_, _> = pairs(&map.present.elements()).collect();
        if is_faulty {
            for (key, stored) in pairs(&map.stored) {
                values.entry(key).and_modify(|value| *value = stored);
            }
        }
        values
    };
    Harness::new(
        |_| LwwMap::default(),
        LwwMap::merge,
        |map, event| match event.op {
            Op::Put { key, value } => {
                map.present.add(event.dot, (key, event.time(), value));
                map.stored.insert((key, event.time(), value));
            }
            Op::Remove { key } => _ = map.present.remove(|put| put.0 == key),
        },
    )
    .specification(read, |history| pairs(&surviving_puts(history)).collect())
}
