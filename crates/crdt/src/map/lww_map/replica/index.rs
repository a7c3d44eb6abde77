//! Finds a map's newest writes, its oldest tombstones and its checksum without a pass over the map.

use alloc::vec::Vec;
use core::iter::successors;
use core::ops::Bound::{Excluded, Unbounded};

use super::checksum::{Neighbours, PairSum};
use super::progress::promised_time;
use crate::causal::Promises;
use crate::clock::{HybridClock, Timestamp};
use crate::collections::sorted_map::SortedMap;
use crate::register::lww_order::LwwWrite;

#[derive(Clone)]
pub(super) struct Index<K> {
    /// All entries, in one *run* for the values of each writer and one for its tombstones.
    places: SortedMap<Place<K>, ()>,
    /// The entries that are not tombstones. In the map, many tombstones can lie between two values.
    values: SortedMap<K, Timestamp>,
    checksum: PairSum,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    is_tombstone: bool,
    writer: u16,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place<K> {
    run: Run,
    timestamp: Timestamp,
    /// `None` only in the bound of a search. A member that has lost state can reuse a timestamp.
    key: Option<K>,
}

impl<K: Ord + Clone> Index<K> {
    /// Indexes entries whose keys ascend.
    pub(super) fn of<'a, V: 'a>(entries: impl Iterator<Item = (&'a K, &'a LwwWrite<V>)>) -> Self
    where
        K: 'a,
    {
        let mut places = Vec::new();
        let values = SortedMap::from_ascending(entries.filter_map(|(key, write)| {
            places.push((Place::of(key, write), ()));
            write.value.as_ref().map(|_| (key.clone(), write.timestamp))
        }));
        places.sort_unstable();
        Self {
            places: SortedMap::from_ascending(places),
            checksum: PairSum::of(values.iter().map(|(_, timestamp)| *timestamp)),
            values,
        }
    }

    pub(super) const fn checksum(&self) -> PairSum {
        self.checksum
    }

    /// Iterates over the keys and timestamps of the entries that `row` does not cover.
    pub(super) fn beyond<'a>(
        &'a self,
        row: &'a Promises,
    ) -> impl Iterator<Item = (&'a K, Timestamp)> {
        self.runs().flat_map(move |run| {
            let covered = promised_time(row, run.writer);
            let entries = self.entries_of(run, covered.unwrap_or_default());
            entries.filter(move |(_, timestamp)| Some(*timestamp) > covered)
        })
    }

    /// Iterates over the keys of the tombstones at or below `time`.
    pub(super) fn tombstones_up_to(&self, time: Timestamp) -> impl Iterator<Item = &K> {
        let runs = self.runs().filter(|run| run.is_tombstone);
        runs.flat_map(move |run| {
            let entries = self.entries_of(run, Timestamp(0));
            entries.map_while(move |(key, timestamp)| (timestamp <= time).then_some(key))
        })
    }

    pub(super) fn newest_tombstone(&self) -> Option<Timestamp> {
        let runs = self.runs().filter(|run| run.is_tombstone);
        let newest = runs.filter_map(|run| self.entries_of(run, Timestamp(0)).next_back());
        newest.map(|(_, timestamp)| timestamp).max()
    }

    /// Records that the entry of `key` has changed from `old` to `new`.
    pub(super) fn replace<V>(
        &mut self,
        key: &K,
        old: Option<&LwwWrite<V>>,
        new: Option<&LwwWrite<V>>,
    ) {
        let neighbours = self.neighbours(key);
        if let Some(old) = old {
            self.places.remove(&Place::of(key, old));
        }
        if let Some(timestamp) = self.values.remove(key) {
            self.checksum.remove(timestamp, neighbours);
        }
        if let Some(new) = new {
            self.places.insert(Place::of(key, new), ());
            if new.value.is_some() {
                self.values.insert(key.clone(), new.timestamp);
                self.checksum.add(new.timestamp, neighbours);
            }
        }
    }

    fn neighbours(&self, key: &K) -> Neighbours {
        let previous = self.values.range::<K, _>(..key).next_back();
        let next = self.values.range::<K, _>((Excluded(key), Unbounded)).next();
        [previous, next].map(|entry| entry.map(|(_, timestamp)| *timestamp))
    }

    /// Iterates over the runs that have entries.
    fn runs(&self) -> impl Iterator<Item = Run> {
        let first = self.places.iter().next();
        let starts = successors(first, |(place, ())| {
            self.places.range(Place::after(place.run)..).next()
        });
        starts.map(|(place, ())| place.run)
    }

    /// Iterates over the entries of `run` at or above `timestamp`, oldest first.
    fn entries_of(
        &self,
        run: Run,
        timestamp: Timestamp,
    ) -> impl DoubleEndedIterator<Item = (&K, Timestamp)> {
        let first = Place::before(run, timestamp);
        let places = self.places.range(first..Place::after(run));
        places.filter_map(|(place, ())| Some((place.key.as_ref()?, place.timestamp)))
    }
}

impl<K: Clone> Place<K> {
    fn of<V>(key: &K, write: &LwwWrite<V>) -> Self {
        Self {
            run: Run {
                is_tombstone: write.value.is_none(),
                writer: HybridClock::slot_of(write.timestamp),
            },
            timestamp: write.timestamp,
            key: Some(key.clone()),
        }
    }

    const fn before(run: Run, timestamp: Timestamp) -> Self {
        Self {
            run,
            timestamp,
            key: None,
        }
    }

    const fn after(run: Run) -> Self {
        let writer = run.writer + 1;
        Self::before(Run { writer, ..run }, Timestamp(0))
    }
}
