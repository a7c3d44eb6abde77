//! The checksum of a map's values. It hashes the timestamps in key order, which identify the
//! writes.

use core::ops::Bound::{Excluded, Unbounded};

use crate::clock::Timestamp;
use crate::collections::sorted_map::SortedMap;
use crate::map::LwwMap;
use crate::register::lww_order::LwwWrite;

/// 2^64 divided by the golden ratio, as in Fibonacci hashing.
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// A sum over all pairs of neighbouring values, so a change needs only its neighbours.
///
/// A sum over single timestamps would ignore their order. Without a wall clock, a member that has
/// lost a write gives its next one the same timestamp, and only the order shows the other key.
#[derive(Clone)]
pub(super) struct Checksum<K> {
    sum: u64,
    /// The values that are next to a tombstone. In the map, many tombstones can lie between two
    /// values.
    borders: SortedMap<K, Timestamp>,
}

type Entry<'a, K, V> = Option<(&'a K, &'a LwwWrite<V>)>;

/// The timestamps of the values before and after a key.
type Neighbours = [Option<Timestamp>; 2];

impl<K: Ord + Clone> Checksum<K> {
    pub(super) fn of<V: Ord + Clone>(map: &LwwMap<K, V>) -> Self {
        let mut sum = 0_u64;
        let mut previous = None;
        for (_, write) in map.writes().filter(|(_, write)| write.value.is_some()) {
            let share = pair(previous.replace(write.timestamp), write.timestamp);
            sum = sum.wrapping_add(share);
        }

        let before = [None].into_iter().chain(map.writes().map(Some));
        let after = map.writes().skip(1).map(Some).chain([None]);
        let all = map.writes().zip(before.zip(after));
        let borders = all.filter_map(|((key, write), (before, after))| {
            let is_border = write.value.is_some() && (is_tombstone(before) || is_tombstone(after));
            is_border.then(|| (key.clone(), write.timestamp))
        });
        let borders = SortedMap::from_ascending(borders);
        Self { sum, borders }
    }

    pub(super) const fn value(&self) -> u32 {
        (self.sum >> 32) as u32
    }

    /// Records that the entry of `key` in `map` is about to change from `old` to `new`.
    pub(super) fn replace<V: Ord + Clone>(
        &mut self,
        map: &LwwMap<K, V>,
        key: &K,
        old: Option<&LwwWrite<V>>,
        new: Option<&LwwWrite<V>>,
    ) {
        let above = (Excluded(key), Unbounded);
        let mut lower = map.entries.range::<K, _>(..key).rev();
        let mut higher = map.entries.range::<K, _>(above);
        let before = lower.next();
        let after = higher.next();

        let neighbours = [
            nearest_value(before, || self.borders.range::<K, _>(..key).next_back()),
            nearest_value(after, || self.borders.range::<K, _>(above).next()),
        ];
        let share_of = |write: Option<&LwwWrite<V>>| {
            let value = write.filter(|write| write.value.is_some());
            value.map_or(0, |write| share(write.timestamp, neighbours))
        };
        self.sum = (self.sum.wrapping_sub(share_of(old))).wrapping_add(share_of(new));

        let own = new.map(|write| (key, write));
        self.borders.remove(key);
        self.review([lower.next(), before, own.or(after)]);
        self.review([before, own, after]);
        self.review([own.or(before), after, higher.next()]);
    }

    /// Adds the middle one of three adjacent entries to `borders` if it is a value next to a
    /// tombstone, and otherwise removes it from there.
    fn review<V>(&mut self, [before, entry, after]: [Entry<'_, K, V>; 3]) {
        let Some((key, write)) = entry.filter(|_| !is_tombstone(entry)) else {
            return;
        };
        let is_border = is_tombstone(before) || is_tombstone(after);
        match self.borders.find(key) {
            Err(place) if is_border => {
                _ = self.borders.insert_at(place, key.clone(), write.timestamp);
            }
            Ok(place) if !is_border => _ = self.borders.remove_at(place),
            _ => {}
        }
    }
}

fn is_tombstone<K, V>(entry: Entry<'_, K, V>) -> bool {
    entry.is_some_and(|(_, write)| write.value.is_none())
}

/// Returns the timestamp of the `adjacent` entry. If that entry is a tombstone, returns the
/// timestamp of the nearest value beyond it, which `border` supplies.
fn nearest_value<'a, K: 'a, V>(
    adjacent: Entry<'_, K, V>,
    border: impl FnOnce() -> Option<(&'a K, &'a Timestamp)>,
) -> Option<Timestamp> {
    if is_tombstone(adjacent) {
        return border().map(|(_, timestamp)| *timestamp);
    }
    adjacent.map(|(_, write)| write.timestamp)
}

/// Returns by how much a value changes the sum: it forms two pairs, and splits one.
fn share(timestamp: Timestamp, [previous, next]: Neighbours) -> u64 {
    let own = pair(previous, timestamp);
    next.map_or(own, |next| {
        let formed = own.wrapping_add(pair(Some(timestamp), next));
        formed.wrapping_sub(pair(previous, next))
    })
}

fn pair(first: Option<Timestamp>, second: Timestamp) -> u64 {
    let mix = |number: u64| (0..3).fold(number, |it, _| (it ^ (it >> 32)).wrapping_mul(FACTOR));
    mix(first.map_or(FACTOR, |first| mix(first.0)) ^ second.0)
}
