//! Local changes to a map: updating and removing keys.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt::Debug;
use core::hash::Hash;

use super::DotMap;
use crate::causal::search::live_ranges;
use crate::causal::{CausalContext, DotStore, Edit, live_digest};
use crate::collections::sort::sort_by;
use crate::collections::sorted_map::Place;

impl<K: Ord + Clone + Debug + Hash, S: DotStore> Edit<'_, DotMap<K, S>> {
    /// Applies the closure `change` to the value of `key` and returns the closure's result.
    ///
    /// If the key is absent, the closure starts with an empty value.
    pub fn update<R>(&mut self, key: K, change: impl FnOnce(&mut Edit<'_, S>) -> R) -> R {
        let at = self.entries.find_from_end(&key);
        self.update_at(at, key, change)
    }

    /// Updates the value of `key`. `at` is the key's position, or the position at which to insert
    /// it.
    pub(crate) fn update_at<R>(
        &mut self,
        at: Result<Place, Place>,
        key: K,
        change: impl FnOnce(&mut Edit<'_, S>) -> R,
    ) -> R {
        let (map, delta, events) = self.parts();
        let mark = events.mark();
        let news_at = delta.entries.find_from_end(&key);
        let mut absent = S::default();
        let value = match at {
            Ok(place) => map.entries.value_mut(place),
            Err(_) => &mut absent,
        };
        let mut news = match news_at {
            Ok(place) => core::mem::take(delta.entries.value_mut(place)),
            Err(_) => S::default(),
        };
        let digest = |it: &S| if it.is_bottom() { 0 } else { live_digest(it) };
        let before = (digest(value), digest(&news));
        let result = change(&mut Edit::nested(value, &mut news, events));
        let after = (digest(value), digest(&news));
        let is_bottom = value.is_bottom();
        map.note_digest(before.0, after.0);
        delta.note_digest(before.1, after.1);
        map.note_keys(&key, events.touched_since(mark));
        match (at, is_bottom) {
            (Ok(place), true) => {
                map.entries.remove_at(place);
                map.note_latest(place);
            }
            (Err(place), false) => {
                let place = map.entries.insert_at(place, key.clone(), absent);
                map.note_latest(place);
            }
            (Ok(place), false) => map.note_latest(place),
            (Err(_), true) => {}
        }
        match (news_at, news.is_bottom()) {
            (Ok(place), true) => {
                delta.entries.remove_at(place);
            }
            (Ok(place), false) => *delta.entries.value_mut(place) = news,
            (Err(place), false) => {
                delta.entries.insert_at(place, key, news);
            }
            (Err(_), true) => {}
        }
        result
    }

    /// Updates many keys by calling `change` with the key's value and the item for each
    /// `(key, item)` pair.
    ///
    /// Keys are processed in ascending order, and the items of one key in input order. This is
    /// faster than calling [`update`](Self::update) for each pair.
    pub fn extend<T>(
        &mut self,
        items: impl IntoIterator<Item = (K, T)>,
        mut change: impl FnMut(&mut Edit<'_, S>, T),
    ) {
        // Sorted keys can usually be appended to the delta, without searching or moving entries.
        let mut items: Vec<(K, T)> = items.into_iter().collect();
        sort_by(&mut items, |a, b| a.0.cmp(&b.0));
        for (key, item) in items {
            self.update(key, |value| change(value, item));
        }
    }

    /// Removes `key` by discarding the updates to it that this change has observed. A concurrent
    /// update keeps the key present.
    ///
    /// This method does not compile for values that discard losing writes
    /// ([`DotStore::FORGETS_LOSERS`]), such as [`LwwCell`](crate::store::LwwCell). Write a
    /// tombstone to such a value instead.
    ///
    /// ```compile_fail
    /// use crdt::store::LwwCell;
    /// use crdt::{CausalReplica, ObjectId, OrMap, ReplicaId};
    ///
    /// let mut map = CausalReplica::<OrMap<u8, LwwCell<u8>>>::new(ObjectId(1), ReplicaId(1));
    /// let delta = map.change(|map| map.remove(&7));
    /// ```
    pub fn remove<Q>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        const {
            assert!(
                !S::FORGETS_LOSERS,
                "cannot remove a key whose value type discards losing writes, because they could \
                 reappear; write a tombstone instead"
            );
        }
        let (map, delta, events) = self.parts();
        let Ok((place, (owned, value))) = map.find(key) else {
            return;
        };
        let owned = owned.clone();
        let mark = events.mark();
        let live: CausalContext = live_ranges(value, None).collect();
        let seen = events.make_all_obsolete(&live);
        for map in [&mut *map, &mut *delta] {
            if let Some(value) = map.entries.get_mut(key) {
                let rest = value.unknown_to(&seen);
                let before = live_digest(value);
                let after = live_digest(&rest);
                *value = rest;
                if value.is_bottom() {
                    map.entries.remove(key);
                }
                map.note_digest(before, after);
            }
        }
        map.note_latest(place);
        map.note_keys(&owned, events.touched_since(mark));
    }

    /// Removes every key, discarding the updates that this change has observed. Concurrent updates
    /// survive.
    ///
    /// Like `remove`, this method does not compile for values that discard losing
    /// writes, such as [`LwwCell`](crate::store::LwwCell).
    pub fn clear(&mut self) {
        let keys: Vec<K> = self.keys().cloned().collect();
        for key in keys {
            self.remove(&key);
        }
    }
}
