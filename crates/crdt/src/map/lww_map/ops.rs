//! Writes, joins and purges of a last-writer-wins map.

use super::{Behind, Horizon, LwwMap, LwwWrite, SortedMap, Timestamp};
use crate::causal::{Change, MergeReport};
use crate::collections::sorted_map::{Fresh, Met, Policy};
use crate::lattice::{Difference, Lattice};
use alloc::vec::Vec;
use core::fmt::Debug;

impl<K, V> LwwMap<K, V>
where
    K: Ord + Clone + Debug,
    V: Ord + Clone + Debug,
{
    /// Builds a map from writes in any order, such as stored rows. The value `None` is a tombstone.
    /// If a key has several writes, the map keeps the winner.
    ///
    /// Rows do not hold [`purged_up_to`](Self::purged_up_to), so save a map that purges with serde.
    ///
    /// ```
    /// use crdt::{LwwMap, Timestamp};
    ///
    /// let rows = [("sea", Some("green"), Timestamp(1)), ("sky", None, Timestamp(2))];
    /// let map = LwwMap::from_entries(rows);
    /// assert_eq!((map.len(), map.tombstone_count()), (1, 1));
    /// assert!(map.entries().map(|(key, value, time)| (*key, value.copied(), time)).eq(rows));
    /// ```
    pub fn from_entries(entries: impl IntoIterator<Item = (K, Option<V>, Timestamp)>) -> Self {
        let write = |(key, value, timestamp)| (key, LwwWrite { timestamp, value });
        let mut entries: Vec<(K, LwwWrite<V>)> = entries.into_iter().map(write).collect();
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        entries.dedup_by(|next, kept| {
            let same_key = next.0 == kept.0;
            if same_key && next.1 > kept.1 {
                core::mem::swap(&mut next.1, &mut kept.1);
            }
            same_key
        });
        Self::of_ascending(entries)
    }

    /// Writes `value` to `key` and returns the delta. Takes O(log n).
    ///
    /// Nothing changes, and the delta is empty, if the write loses to the current entry or if
    /// `timestamp` is at or below [`purged_up_to`](Self::purged_up_to).
    #[must_use = "the delta is what other replicas join"]
    pub fn insert(&mut self, key: K, value: V, timestamp: Timestamp) -> Self {
        let value = Some(value);
        self.write(key, LwwWrite { timestamp, value })
    }

    /// Removes `key` by writing a tombstone, and returns the delta. Takes O(log n).
    ///
    /// The key does not have to exist. Nothing changes, and the delta is empty, if the tombstone
    /// loses to the current entry or if `timestamp` is at or below
    /// [`purged_up_to`](Self::purged_up_to).
    #[must_use = "the delta is what other replicas join"]
    pub fn remove(&mut self, key: K, timestamp: Timestamp) -> Self {
        let value = None;
        self.write(key, LwwWrite { timestamp, value })
    }

    /// [Removes](Self::remove) each value for which `keep` returns `false`, and returns the delta.
    /// Takes O(n).
    ///
    /// A value whose timestamp is at or above `timestamp` stays, because its removal would lose.
    #[must_use = "the delta is what other replicas join"]
    pub fn retain(&mut self, timestamp: Timestamp, mut keep: impl FnMut(&K, &V) -> bool) -> Self {
        let unwanted = self.iter().filter(|(key, value)| !keep(key, value));
        let tombstones = unwanted.map(|(key, _)| (key.clone(), None, timestamp));
        let tombstones = Self::from_entries(tombstones);
        let winners = tombstones.lacked_by(self);
        let delta = Self::of_ascending(winners.map(|(key, write)| (key.clone(), write.clone())));
        self.join(&delta);
        delta
    }

    fn write(&mut self, key: K, write: LwwWrite<V>) -> Self {
        if self.is_past(write.timestamp) {
            return Self::default();
        }
        match self.entries.find(&key) {
            Ok(place) if self.entries.at(place).1 >= write => return Self::default(),
            Ok(place) => {
                let held = self.entries.value_mut(place);
                self.visible -= usize::from(held.value.is_some());
                *held = write.clone();
            }
            Err(place) => _ = self.entries.insert_at(place, key.clone(), write.clone()),
        }
        self.visible += usize::from(write.value.is_some());
        self.latest = self.latest.max(write.timestamp);
        Self::of_ascending([(key, write)])
    }

    /// Joins `other` by value. Returns `true` if this map changed.
    ///
    /// The result is the same as with [`join`](Lattice::join), but entries are moved instead of
    /// cloned unless `other` shares them with another map.
    pub fn join_owned(&mut self, other: Self) -> bool {
        self.merge(other.times(), untold, |entries, winners| {
            entries.merge_owned(other.entries, winners)
        })
    }

    /// Joins `other`, and returns the entries that have changed, to store as rows.
    ///
    /// If `other` has [purged](Self::purged_up_to) the removal of a key that had a value here, the
    /// result has a tombstone for that key just above the purge. That tombstone wins over no write
    /// that the purge allows. To forward the changes to another replica, use
    /// [`Difference::join_news`], which adds no such tombstones.
    #[must_use = "the news are what is worth storing"]
    pub fn join_news(&mut self, other: &Self) -> Self {
        let mut news = other.difference(self);
        let purged = other.purged_up_to.filter(|time| !self.is_past(*time));
        let before = purged.map(|time| (self.clone(), Timestamp(time.0.saturating_add(1))));
        self.join(&news);
        if let Some((before, time)) = before {
            for key in before.keys().filter(|key| self.timestamp(*key).is_none()) {
                let _delta = news.remove(key.clone(), time);
            }
        }
        news
    }

    /// Joins `other`, like [`join`](Lattice::join), and reports which keys changed.
    ///
    /// The report never lists a conflicting key, because each key has one winner. If `other` has
    /// purged tombstones up to a later timestamp than this map, the report costs one extra O(log n)
    /// search for each local value at or below that timestamp.
    ///
    /// ```
    /// use crdt::map::LwwMap;
    /// use crdt::Timestamp;
    ///
    /// let mut left = LwwMap::default();
    /// let mut right = LwwMap::default();
    /// let _red = left.insert("colour", "red", Timestamp(1));
    /// let _blue = right.insert("colour", "blue", Timestamp(2));
    /// let _large = right.insert("size", "large", Timestamp(3));
    /// let report = left.join_report(&right);
    /// assert_eq!((report.added, report.overwritten), (vec!["size"], vec!["colour"]));
    /// ```
    pub fn join_report(&mut self, other: &Self) -> MergeReport<K> {
        let mut report = MergeReport::default();
        let advances = other.purged_up_to > self.purged_up_to;
        // The merge first drops these entries, and then restores those that `other` also holds.
        let mut dropped = Vec::new();
        if advances {
            for (key, write) in self.entries.iter() {
                if write.value.is_some() && other.is_past(write.timestamp) {
                    dropped.push((key.clone(), write.clone()));
                }
            }
        }
        let tell = |key: &K, was: bool, is: bool| {
            let change = Change::between(usize::from(was), usize::from(is));
            report.note(key.clone(), change);
        };
        report.grew = self.merge(other.times(), tell, |entries, winners| {
            entries.merge_with(&other.entries, winners)
        });
        if !dropped.is_empty() {
            self.correct(&mut report, &dropped);
        }
        report
    }

    /// Corrects `report` for the `dropped` keys, which had a value but which the merge saw as
    /// absent.
    fn correct(&self, report: &mut MergeReport<K>, dropped: &[(K, LwwWrite<V>)]) {
        let was_there = |key: &K| dropped.binary_search_by(|(k, _)| k.cmp(key)).is_ok();
        report.added.retain(|key| !was_there(key));
        for (key, before) in dropped {
            let now = self.entries.get(key);
            match now.filter(|write| write.value.is_some()) {
                Some(write) if write == before => {}
                Some(_) => report.overwritten.push(key.clone()),
                None => report.removed.push(key.clone()),
            }
        }
        report.overwritten.sort_unstable();
        report.removed.sort_unstable();
    }

    /// Joins `other`, like [`join`](Lattice::join), but returns an error instead of dropping stale
    /// entries.
    ///
    /// `other` must be a full state. An entry of `other` is stale if this map has purged further
    /// than `other`, the entry's timestamp is in the purged range, and this map has no equal or
    /// newer entry for the key. A stale entry means that the sender either missed a removal or
    /// broke its [`Promise`](crate::causal::Promise) not to write such a low timestamp. A plain
    /// join drops stale entries silently.
    ///
    /// # Errors
    /// [`Behind`] if `other` has stale entries. This map is unchanged. Send this map's full state
    /// to the other replica.
    pub fn join_checked(&mut self, other: &Self) -> Result<bool, Behind> {
        let Some(purged_up_to) = self
            .purged_up_to
            .filter(|_| other.purged_up_to < self.purged_up_to)
        else {
            return Ok(self.join(other));
        };
        let forgotten = other.entries.iter().filter(|(key, write)| {
            let outdone = || self.entries.get(*key).is_some_and(|held| held >= *write);
            self.is_past(write.timestamp) && !outdone()
        });
        match forgotten.count() {
            0 => Ok(self.join(other)),
            entries => Err(Behind {
                purged_up_to,
                entries,
            }),
        }
    }

    /// Discards the tombstones at or below `horizon`, and returns how many there were. Takes O(n).
    ///
    /// Prefer [`LwwReplica::purge`](crate::map::LwwReplica::purge), which computes the horizon.
    ///
    /// A purge has no delta. Other replicas learn of it from the full state or from a
    /// [`difference`](crate::Difference::difference).
    ///
    /// `horizon` is the garbage-collection watermark. It is computed from the replicas' promises,
    /// which are lower bounds on their future timestamps. Each [`Promise`](crate::causal::Promise)
    /// must describe this map: its `counter` must be the number of writes that the replica has made
    /// to this map, and its `time` must bound the timestamps of the replica's later writes to this
    /// map. The map does not count its writes, so the caller must track a dot for each write:
    ///
    /// ```
    /// use crdt::causal::{CausalContext, Dot};
    /// use crdt::map::LwwMap;
    /// use crdt::causal::{OwnerView, Promise, Promises};
    /// use crdt::{Lattice, ReplicaId, Timestamp};
    ///
    /// let here = ReplicaId(1);
    /// let there = ReplicaId(2);
    /// let mut owners = OwnerView::default();
    /// owners.record(0, here);
    /// owners.record(1, there);
    /// // Each replica numbers its own writes, and sends each write with its dot.
    /// let mut map = LwwMap::default();
    /// let mut seen = CausalContext::default();
    /// let _delta = map.insert("tea", 1, Timestamp(1));
    /// seen.insert(Dot::new(here, 1));
    /// let _delta = map.remove("tea", Timestamp(5));
    /// seen.insert(Dot::new(here, 2));
    /// let on_its_way = (LwwMap::from_iter([("rice", 2, Timestamp(3))]), Dot::new(there, 1));
    ///
    /// // The other replica has written once, and promises that its later timestamps are above 7.
    /// let mut promises = Promises::default();
    /// promises.record(there, Promise { time: Timestamp(7), counter: 1 });
    /// let clock = Timestamp(9);
    /// let horizon = |seen: &_| promises.horizon(&owners, 2, here, seen, clock);
    /// assert!(horizon(&seen).is_none(), "the other replica's write has not arrived");
    /// map.join(&on_its_way.0);
    /// seen.insert(on_its_way.1);
    /// let horizon = horizon(&seen).expect("every write before the promise has arrived");
    /// assert_eq!(map.purge(&horizon), 1);
    /// assert_eq!((map.len(), map.tombstone_count()), (1, 0));
    /// ```
    ///
    /// A promise with counter 0 states that the replica had written nothing when it made the
    /// promise. If the replica had in fact written, the horizon can pass writes that have not
    /// arrived yet. After the purge, the map drops any write that arrives with a timestamp at or
    /// below the horizon.
    #[doc(alias = "garbage collection")]
    pub fn purge(&mut self, horizon: &Horizon) -> usize {
        self.purge_up_to(horizon.time())
    }

    fn purge_up_to(&mut self, time: Timestamp) -> usize {
        if self.is_past(time) {
            return 0;
        }
        self.purged_up_to = Some(time);
        let keep = |_: &K, write: &LwwWrite<V>| write.value.is_some() || write.timestamp > time;
        self.entries.retain(keep)
    }

    /// Joins the entries of a map with the given [times](Self::times).
    ///
    /// For each key that takes the other map's entry, in order, calls `tell` with the key, whether
    /// it had a value, and whether it has one now. A key that the other map's purge drops first
    /// counts as having had no value.
    pub(super) fn merge<F>(
        &mut self,
        (purged_up_to, latest): (Option<Timestamp>, Timestamp),
        tell: F,
        merge: impl FnOnce(&mut SortedMap<K, LwwWrite<V>>, &mut Winners<F>) -> bool,
    ) -> bool {
        let advances = purged_up_to > self.purged_up_to;
        if advances {
            // The merge below restores the dropped entries that the other map also holds.
            self.entries
                .retain(|_, write| Some(write.timestamp) > purged_up_to);
            self.visible = self
                .entries
                .iter()
                .filter(|(_, write)| write.value.is_some())
                .count();
        }
        let mut winners = Winners {
            above: self
                .purged_up_to
                .filter(|_| self.purged_up_to > purged_up_to),
            visible: self.visible,
            tell,
        };
        let changed = merge(&mut self.entries, &mut winners);
        self.visible = winners.visible;
        self.purged_up_to = self.purged_up_to.max(purged_up_to);
        self.latest = self.latest.max(latest);
        changed || advances
    }

    pub(super) fn of_ascending(entries: impl IntoIterator<Item = (K, LwwWrite<V>)>) -> Self {
        let mut visible = 0;
        let mut latest = Timestamp(0);
        let entries = entries.into_iter().inspect(|(_, write)| {
            visible += usize::from(write.value.is_some());
            latest = latest.max(write.timestamp);
        });
        let entries = SortedMap::from_ascending(entries);
        Self {
            purged_up_to: None,
            entries,
            visible,
            latest,
        }
    }
}

/// Ignores a change. This is the `tell` callback of joins that produce no report.
pub(super) const fn untold<K>(_: &K, _: bool, _: bool) {}

/// The merge policy that keeps the winning write of each key. It ignores incoming writes with a
/// timestamp at or below `above`.
pub(super) struct Winners<F> {
    above: Option<Timestamp>,
    visible: usize,
    tell: F,
}

impl<F> Winners<F> {
    fn is_above<V>(&self, write: &LwwWrite<V>) -> bool {
        Some(write.timestamp) > self.above
    }
}

impl<K, V: Ord, F: FnMut(&K, bool, bool)> Policy<K, LwwWrite<V>> for Winners<F> {
    #[inline]
    fn differs(&self, mine: &LwwWrite<V>, theirs: Option<&LwwWrite<V>>) -> bool {
        theirs.is_some_and(|theirs| theirs > mine && self.is_above(theirs))
    }

    fn meet(&mut self, key: &K, mine: &mut LwwWrite<V>, theirs: Option<&LwwWrite<V>>) -> Met {
        let is_visible = |write: &LwwWrite<V>| write.value.is_some();
        let was = is_visible(mine);
        let is = theirs.is_some_and(is_visible);
        self.visible -= usize::from(was);
        self.visible += usize::from(is);
        (self.tell)(key, was, is);
        Met::Replaced
    }

    #[inline]
    fn takes_whole(&self, theirs: &LwwWrite<V>) -> bool {
        self.is_above(theirs)
    }

    #[inline]
    fn fresh(&mut self, key: &K, theirs: &LwwWrite<V>) -> Fresh<LwwWrite<V>> {
        if !self.is_above(theirs) {
            return Fresh::Nothing;
        }
        let is = theirs.value.is_some();
        self.visible += usize::from(is);
        (self.tell)(key, false, is);
        Fresh::Whole
    }
}

/// Applies many writes, in any order, with the same effect as [`insert`](LwwMap::insert) for each.
///
/// This returns no delta. If you need one, collect the writes into a separate map and join that
/// map.
impl<K, V> Extend<(K, V, Timestamp)> for LwwMap<K, V>
where
    K: Ord + Clone + Debug,
    V: Ord + Clone + Debug,
{
    fn extend<I: IntoIterator<Item = (K, V, Timestamp)>>(&mut self, writes: I) {
        self.join_owned(writes.into_iter().collect());
    }
}

impl<K, V> FromIterator<(K, V, Timestamp)> for LwwMap<K, V>
where
    K: Ord + Clone + Debug,
    V: Ord + Clone + Debug,
{
    fn from_iter<I: IntoIterator<Item = (K, V, Timestamp)>>(writes: I) -> Self {
        let entry = |(key, value, timestamp)| (key, Some(value), timestamp);
        Self::from_entries(writes.into_iter().map(entry))
    }
}
