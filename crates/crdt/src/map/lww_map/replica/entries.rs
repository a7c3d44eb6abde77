//! A replica's map, with the index and the checksum that follow its changes.

#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::fmt::{self, Debug};

use super::checksum::Checksum;
use super::index::Index;
use super::progress::Progress;
use crate::causal::{Change, MergeReport, Promises};
use crate::clock::Timestamp;
use crate::collections::sorted_map::SortedMap;
use crate::map::LwwMap;
use crate::register::lww_order::LwwWrite;

#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub(super) struct Entries<K: Ord + Clone, V: Ord + Clone> {
    map: LwwMap<K, V>,
    #[cfg_attr(feature = "serde", serde(skip))]
    index: Index<K>,
    #[cfg_attr(feature = "serde", serde(skip))]
    checksum: Checksum<K>,
}

/// The state that a join has replaced, which `restore` needs to revert the join.
pub(super) struct Replaced<K, V> {
    /// The keys whose entries have changed, each with its previous entry.
    pub(super) entries: Vec<(K, Option<LwwWrite<V>>)>,
    times: (Option<Timestamp>, Timestamp),
}

impl<K: Ord + Clone, V: Ord + Clone> Entries<K, V> {
    pub(super) fn new(map: LwwMap<K, V>, progress: &Progress) -> Self {
        Self {
            index: Index::of(&map, progress.floor()),
            checksum: Checksum::of(&map),
            map,
        }
    }

    /// Lets the index drop the values that all members have.
    pub(super) fn trim_index(&mut self, progress: &Progress) {
        self.index.trim(self.map.entries.len(), || progress.floor());
    }

    pub(super) const fn map(&self) -> &LwwMap<K, V> {
        &self.map
    }

    /// Returns the checksum of the values.
    pub(super) const fn checksum(&self) -> u32 {
        self.checksum.value()
    }

    /// Iterates in any order over the keys and timestamps of the entries that `row` does not cover.
    pub(super) fn beyond<'a>(
        &'a self,
        row: &'a Promises,
    ) -> impl Iterator<Item = (&'a K, Timestamp)> {
        self.index.beyond(&self.map, row)
    }

    pub(super) fn newest_tombstone(&self) -> Option<Timestamp> {
        self.index.newest_tombstone()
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
        let old = self.map.entries.get(&key);
        self.index.replace(&key, old, write.as_ref());
        self.checksum.replace(&self.map, &key, old, write.as_ref());
        self.map.set(key, write);
    }

    pub(super) fn join(&mut self, other: &LwwMap<K, V>) -> (MergeReport<K>, Replaced<K, V>) {
        let times = self.map.times();
        let advances = other.purged_up_to > self.map.purged_up_to;
        let offered = other.lacked_by(&self.map).map(|(key, _)| key.clone());
        let mut keys: Vec<K> = offered.collect();
        if advances {
            let dropped = self.map.writes().filter(|(key, write)| {
                other.is_past(write.timestamp) && other.entries.get(*key).is_none()
            });
            keys.extend(dropped.map(|(key, _)| key.clone()));
            keys.sort();
        }

        let mut report = MergeReport::default();
        let mut entries = Vec::new();
        let count = |write: Option<&LwwWrite<V>>| write.map_or(0, |it| it.value.iter().count());
        for key in keys {
            let old = self.map.entries.get(&key);
            let new = other.entries.get(&key);
            if old != new {
                report.note(key.clone(), Change::between(count(old), count(new)));
                entries.push((key.clone(), old.cloned()));
                self.set(key, new.cloned());
            }
        }
        self.map.purged_up_to = self.map.purged_up_to.max(other.purged_up_to);
        report.grew = advances || !entries.is_empty();
        (report, Replaced { entries, times })
    }

    /// Reverts the latest [`join`](Self::join).
    pub(super) fn restore(&mut self, replaced: Replaced<K, V>) {
        for (key, old) in replaced.entries {
            self.set(key, old);
        }
        (self.map.purged_up_to, self.map.latest) = replaced.times;
    }

    /// Discards the tombstones at or below `time`, and returns their number.
    pub(super) fn purge(&mut self, time: Timestamp) -> usize {
        let keys: Vec<K> = self.index.tombstones_up_to(time).cloned().collect();
        let count = keys.len();
        for key in keys {
            self.set(key, None);
        }
        // The chunks keep their capacity, so a large purge would free little.
        if count > self.map.entries.len() / 8 {
            let entries = core::mem::take(&mut self.map.entries).into_pairs();
            self.map.entries = SortedMap::from_ascending(entries);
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
