//! A replica's map, with the index that follows its changes.

use alloc::vec::Vec;
use core::fmt::{self, Debug};
use either::Either;

use super::checksum::{PairSum, sequential};
use super::index::Index;
use super::progress::{Form, covers_write};
use crate::causal::MergeReport;
use crate::causal::Promises;
use crate::clock::Timestamp;
use crate::map::LwwMap;
use crate::register::lww_order::LwwWrite;

#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub(super) struct Entries<K: Ord + Clone, V: Ord + Clone> {
    map: LwwMap<K, V>,
    /// `None` in the released form, whose checksum needs a pass over the map anyway.
    #[cfg_attr(feature = "serde", serde(skip))]
    index: Option<Index<K>>,
}

/// What a join has replaced.
pub(super) struct Replaced<K, V> {
    /// The keys whose entries have changed, each with its previous entry.
    pub(super) entries: Vec<(K, Option<LwwWrite<V>>)>,
    purged_up_to: Option<Timestamp>,
}

impl<K: Ord + Clone, V: Ord + Clone> Entries<K, V> {
    pub(super) fn new(map: LwwMap<K, V>, form: Form) -> Self {
        let mut entries = Self { map, index: None };
        entries.prepare_for(form);
        entries
    }

    pub(super) const fn map(&self) -> &LwwMap<K, V> {
        &self.map
    }

    /// Builds the index, if `form` has one.
    pub(super) fn prepare_for(&mut self, form: Form) {
        if form != Form::Released && self.index.is_none() {
            self.index = Some(Index::of(self.map.writes()));
        }
    }

    /// Returns the checksum of the values, as a member of the given form computes it.
    pub(super) fn checksum(&self, form: Form) -> u32 {
        let values = self.map.writes().filter(|(_, write)| write.value.is_some());
        let timestamps = values.map(|(_, write)| write.timestamp);
        match &self.index {
            _ if form == Form::Released => sequential(timestamps),
            Some(index) => index.checksum().value(),
            None => PairSum::of(timestamps).value(),
        }
    }

    /// Iterates in any order over the keys and timestamps of the entries that `row` does not cover.
    pub(super) fn beyond<'a>(
        &'a self,
        row: &'a Promises,
    ) -> impl Iterator<Item = (&'a K, Timestamp)> {
        if let Some(index) = &self.index {
            return Either::Left(index.beyond(row));
        }
        let all = self.map.writes().map(|(key, write)| (key, write.timestamp));
        Either::Right(all.filter(|(_, timestamp)| !covers_write(row, *timestamp)))
    }

    pub(super) fn newest_tombstone(&self) -> Option<Timestamp> {
        if let Some(index) = &self.index {
            return index.newest_tombstone();
        }
        let tombstones = self.map.writes().filter(|(_, write)| write.value.is_none());
        tombstones.map(|(_, write)| write.timestamp).max()
    }
}

impl<K: Ord + Clone + Debug, V: Ord + Clone + Debug> Entries<K, V> {
    /// Returns the entries that `row` does not cover.
    pub(super) fn lacked_by(&self, row: &Promises) -> LwwMap<K, V> {
        let mut keys: Vec<&K> = self.beyond(row).map(|(key, _)| key).collect();
        keys.sort_unstable();
        let entry = |key: &K| Some((key.clone(), self.map.entries.get(key)?.clone()));
        LwwMap::of_ascending(keys.into_iter().filter_map(entry))
    }

    /// Sets or deletes the entry of `key`, whatever its timestamp.
    pub(super) fn set(&mut self, key: K, write: Option<LwwWrite<V>>) {
        if let Some(index) = &mut self.index {
            index.replace(&key, self.map.entries.get(&key), write.as_ref());
        }
        self.map.set(key, write);
    }

    pub(super) fn join(&mut self, other: &LwwMap<K, V>) -> (MergeReport<K>, Replaced<K, V>) {
        let purged_up_to = self.map.purged_up_to;
        let held = |key: &K| (key.clone(), self.map.entries.get(key).cloned());
        let offered = other.lacked_by(&self.map).map(|(key, _)| held(key));
        let mut entries: Vec<_> = offered.collect();
        if other.purged_up_to > purged_up_to {
            let dropped = self.map.writes().filter(|(key, write)| {
                other.is_past(write.timestamp) && other.entries.get(*key).is_none()
            });
            entries.extend(dropped.map(|(key, write)| (key.clone(), Some(write.clone()))));
        }

        let report = self.map.join_report(other);
        entries.retain(|(key, old)| old.as_ref() != self.map.entries.get(key));
        if let Some(index) = &mut self.index {
            for (key, old) in &entries {
                index.replace(key, old.as_ref(), self.map.entries.get(key));
            }
        }
        let replaced = Replaced {
            entries,
            purged_up_to,
        };
        (report, replaced)
    }

    /// Reverts the latest [`join`](Self::join).
    pub(super) fn restore(&mut self, replaced: Replaced<K, V>) {
        self.map.purged_up_to = replaced.purged_up_to;
        for (key, old) in replaced.entries {
            self.set(key, old);
        }
    }

    /// Discards the tombstones at or below `time`, and returns their number.
    pub(super) fn purge(&mut self, time: Timestamp) -> usize {
        let Some(index) = &self.index else {
            return self.map.purge_up_to(time);
        };
        let keys: Vec<K> = index.tombstones_up_to(time).cloned().collect();
        let count = keys.len();
        for key in keys {
            self.set(key, None);
        }
        self.map.purged_up_to = self.map.purged_up_to.max(Some(time));
        count
    }
}

impl<K: Ord + Clone, V: Ord + Clone> PartialEq for Entries<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.map == other.map
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Eq for Entries<K, V> {}

impl<K: Ord + Clone + Debug, V: Ord + Clone + Debug> Debug for Entries<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.map.fmt(f)
    }
}
