//! A replica's map, with the index that follows its changes.

use alloc::vec::Vec;
use core::fmt::{self, Debug};

use super::index::Index;
use crate::causal::MergeReport;
use crate::causal::Promises;
use crate::clock::Timestamp;
use crate::map::LwwMap;
use crate::register::lww_order::LwwWrite;

#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub(super) struct Entries<K: Ord + Clone, V: Ord + Clone> {
    map: LwwMap<K, V>,
    #[cfg_attr(feature = "serde", serde(skip))]
    index: Index<K>,
}

/// What a join has replaced.
pub(super) struct Replaced<K, V> {
    /// The keys whose entries have changed, each with its previous entry.
    pub(super) entries: Vec<(K, Option<LwwWrite<V>>)>,
    purged_up_to: Option<Timestamp>,
}

impl<K: Ord + Clone, V: Ord + Clone> Entries<K, V> {
    pub(super) fn new(map: LwwMap<K, V>) -> Self {
        let index = Index::of(map.writes());
        Self { map, index }
    }

    pub(super) const fn map(&self) -> &LwwMap<K, V> {
        &self.map
    }

    /// Returns the checksum of the values.
    pub(super) const fn checksum(&self) -> u32 {
        self.index.checksum().value()
    }

    /// Iterates in any order over the keys and timestamps of the entries that `row` does not cover.
    pub(super) fn beyond<'a>(
        &'a self,
        row: &'a Promises,
    ) -> impl Iterator<Item = (&'a K, Timestamp)> {
        self.index.beyond(row)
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
        for (key, old) in &entries {
            let new = self.map.entries.get(key);
            self.index.replace(key, old.as_ref(), new);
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
        let keys: Vec<K> = self.index.tombstones_up_to(time).cloned().collect();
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
