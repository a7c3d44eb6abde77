//! Finds a map's newest values and its tombstones without a pass over the map.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::iter::successors;

use super::progress::{covers, covers_write, promised_time};
use crate::causal::Promises;
use crate::clock::{HybridClock, Timestamp};
use crate::collections::sorted_map::SortedMap;
use crate::map::LwwMap;
use crate::register::lww_order::LwwWrite;

/// The index keeps acknowledged values while it holds at most one value for this many entries of
/// the map. With those values, a delayed message needs no scan of the map.
const ENTRIES_PER_VALUE: usize = 16;

#[derive(Clone)]
pub(super) struct Index<K> {
    /// For each writer, a time up to which all members have had its writes.
    floor: Floor,
    /// The values above `floor`.
    values: ByWriter<K>,
    tombstones: ByWriter<K>,
}

pub(super) type Floor = BTreeMap<u16, Timestamp>;

/// Keys, in the order of their writers and then their timestamps.
#[derive(Clone)]
struct ByWriter<K>(SortedMap<Place<K>, ()>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place<K> {
    writer: u16,
    timestamp: Timestamp,
    /// `None` only in the bound of a search. A member that has lost state can reuse a timestamp.
    key: Option<K>,
}

impl<K: Ord + Clone> Index<K> {
    pub(super) fn of<V: Ord + Clone>(map: &LwwMap<K, V>, floor: Floor) -> Self {
        let is_recent = |write: &LwwWrite<V>| is_above(&floor, write.timestamp);
        Self {
            values: ByWriter::of(map, |write| write.value.is_some() && is_recent(write)),
            tombstones: ByWriter::of(map, |write| write.value.is_none()),
            floor,
        }
    }

    /// Iterates over the keys and timestamps of the entries of `map` that `row` does not cover. If
    /// `row` is below `floor`, this scans the whole map.
    pub(super) fn beyond<'a, V: Ord + Clone>(
        &'a self,
        map: &'a LwwMap<K, V>,
        row: &'a Promises,
    ) -> impl Iterator<Item = (&'a K, Timestamp)> {
        let reaches_floor = (self.floor.iter()).all(|(writer, time)| covers(row, *writer, *time));
        let all = (!reaches_floor).then(|| map.writes()).into_iter().flatten();
        let older = all.filter(|(_, write)| {
            write.value.is_some()
                && !is_above(&self.floor, write.timestamp)
                && !covers_write(row, write.timestamp)
        });
        let older = older.map(|(key, write)| (key, write.timestamp));
        (older.chain(self.values.beyond(row))).chain(self.tombstones.beyond(row))
    }

    /// Iterates over the keys of the tombstones at or below `time`.
    pub(super) fn tombstones_up_to(&self, time: Timestamp) -> impl Iterator<Item = &K> {
        self.tombstones.writers().flat_map(move |writer| {
            let entries = self.tombstones.entries_of(writer, Timestamp(0));
            entries.map_while(move |(key, timestamp)| (timestamp <= time).then_some(key))
        })
    }

    pub(super) fn newest_tombstone(&self) -> Option<Timestamp> {
        let newest = |writer| self.tombstones.entries_of(writer, Timestamp(0)).next_back();
        let newest = self.tombstones.writers().filter_map(newest);
        newest.map(|(_, timestamp)| timestamp).max()
    }

    /// Records that the entry of `key` has changed from `old` to `new`.
    pub(super) fn replace<V>(
        &mut self,
        key: &K,
        old: Option<&LwwWrite<V>>,
        new: Option<&LwwWrite<V>>,
    ) {
        if let Some(old) = old
            && let Some(list) = self.list_for(old)
        {
            list.0.remove(&Place::of(key, old));
        }
        if let Some(new) = new
            && let Some(list) = self.list_for(new)
        {
            list.0.insert(Place::of(key, new), ());
        }
    }

    /// Raises `floor` and drops the values below it, unless the index is small for a map with
    /// `entry_count` entries.
    pub(super) fn trim(&mut self, entry_count: usize, floor: impl FnOnce() -> Floor) {
        if self.values.0.len() <= entry_count / ENTRIES_PER_VALUE {
            return;
        }
        for (writer, time) in floor() {
            let time = time.max(self.floor.get(&writer).copied().unwrap_or_default());
            self.floor.insert(writer, time);
            let places = self.values.0.range(Place::before(writer, Timestamp(0))..);
            let below = places.take_while(|(it, ())| it.writer == writer && it.timestamp <= time);
            let below: Vec<Place<K>> = below.map(|(place, ())| place.clone()).collect();
            for place in below.iter().rev() {
                self.values.0.remove(place);
            }
        }
    }

    fn list_for<V>(&mut self, write: &LwwWrite<V>) -> Option<&mut ByWriter<K>> {
        match write.value {
            Some(_) => is_above(&self.floor, write.timestamp).then_some(&mut self.values),
            None => Some(&mut self.tombstones),
        }
    }
}

fn is_above(floor: &Floor, timestamp: Timestamp) -> bool {
    Some(&timestamp) > floor.get(&HybridClock::slot_of(timestamp))
}

impl<K: Ord + Clone> ByWriter<K> {
    fn of<V: Ord + Clone>(map: &LwwMap<K, V>, is_listed: impl Fn(&LwwWrite<V>) -> bool) -> Self {
        let listed = map.writes().filter(|(_, write)| is_listed(write));
        let places = listed.map(|(key, write)| (Place::of(key, write), ()));
        let mut places: Vec<_> = places.collect();
        places.sort_unstable();
        Self(SortedMap::from_ascending(places))
    }

    fn beyond<'a>(&'a self, row: &'a Promises) -> impl Iterator<Item = (&'a K, Timestamp)> {
        self.writers().flat_map(move |writer| {
            let covered = promised_time(row, writer);
            let entries = self.entries_of(writer, covered.unwrap_or_default());
            entries.filter(move |(_, timestamp)| Some(*timestamp) > covered)
        })
    }

    /// Iterates over the writers that have entries.
    fn writers(&self) -> impl Iterator<Item = u16> {
        let starts = successors(self.0.iter().next(), |(place, ())| {
            self.0.range(Place::after(place.writer)..).next()
        });
        starts.map(|(place, ())| place.writer)
    }

    /// Iterates over the entries of `writer` at or above `timestamp`, oldest first.
    fn entries_of(
        &self,
        writer: u16,
        timestamp: Timestamp,
    ) -> impl DoubleEndedIterator<Item = (&K, Timestamp)> {
        let first = Place::before(writer, timestamp);
        let places = self.0.range(first..Place::after(writer));
        places.filter_map(|(place, ())| Some((place.key.as_ref()?, place.timestamp)))
    }
}

impl<K: Clone> Place<K> {
    fn of<V>(key: &K, write: &LwwWrite<V>) -> Self {
        Self {
            writer: HybridClock::slot_of(write.timestamp),
            timestamp: write.timestamp,
            key: Some(key.clone()),
        }
    }

    const fn before(writer: u16, timestamp: Timestamp) -> Self {
        Self {
            writer,
            timestamp,
            key: None,
        }
    }

    const fn after(writer: u16) -> Self {
        Self::before(writer + 1, Timestamp(0))
    }
}
