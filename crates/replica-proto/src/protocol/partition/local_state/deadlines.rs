//! The keys that will expire, and the deleted keys of which something is still stored.

use bytes::Bytes;
use crdt::causal::Cell as _;
use crdt::clock::HybridClock;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::api::{ClockKind, Config, Policy};
use crate::protocol::Now;

/// A node holds a tombstone for at least this fraction of the grace period, whatever its timestamp says.
const LEAST_GRACE_DIVISOR: u64 = 8;

/// An index of the map by [`Policy::deadline`] and [`Policy::has_remains`].
#[derive(Debug)]
pub(crate) struct Deadlines {
    expiring: Timeline,
    remains: BTreeSet<Bytes>,
    /// Under gossip, when the grace period of each deleted key ends, on the clock of `Now::elapsed_ms`.
    deleted: Timeline,
    grace_ms: Option<u64>,
    clock: ClockKind,
    /// The time of the latest input that could change a cell.
    pub(super) now: Now,
}

/// Keys, each with a time.
#[derive(Debug, Default)]
struct Timeline {
    by_key: BTreeMap<Bytes, u64>,
    by_time: BTreeSet<(u64, Bytes)>,
}

impl Timeline {
    fn set(&mut self, key: &Bytes, time_ms: Option<u64>) {
        let before = match time_ms {
            Some(ms) => self.by_key.insert(key.clone(), ms),
            None => self.by_key.remove(key),
        };
        if before != time_ms {
            if let Some(before) = before {
                self.by_time.remove(&(before, key.clone()));
            }
            self.by_time.extend(time_ms.map(|ms| (ms, key.clone())));
        }
    }

    /// Iterates over the keys whose times are from `first_ms` to `last_ms`, earliest first.
    fn between(&self, first_ms: u64, last_ms: u64) -> impl Iterator<Item = &Bytes> {
        let later = self.by_time.range((first_ms, Bytes::new())..);
        later
            .take_while(move |(ms, _)| *ms <= last_ms)
            .map(|(_, key)| key)
    }
}

impl Deadlines {
    pub(super) fn new(config: &Config, now: Now) -> Self {
        Self {
            expiring: Timeline::default(),
            remains: BTreeSet::new(),
            deleted: Timeline::default(),
            grace_ms: config.gossip.as_ref().map(|_| config.tombstone_grace_ms),
            clock: config.clock,
            now,
        }
    }

    pub(crate) fn expiring_count(&self) -> usize {
        self.expiring.by_key.len()
    }

    pub(crate) fn remains_count(&self) -> usize {
        self.remains.len()
    }

    /// Returns the number of deleted keys that a gossip node will sweep.
    pub(crate) fn deleted_count(&self) -> usize {
        self.deleted.by_key.len()
    }

    /// Iterates over the keys whose deadline is at or before `unix_ms`, earliest first.
    pub(crate) fn expired(&self, unix_ms: u64) -> impl Iterator<Item = &Bytes> {
        self.expiring.between(0, unix_ms)
    }

    /// Iterates over the keys whose deadline is after `after_ms`, and at or before `unix_ms`.
    pub(super) fn expired_since(
        &self,
        after_ms: u64,
        unix_ms: u64,
    ) -> impl Iterator<Item = &Bytes> {
        self.expiring.between(after_ms.saturating_add(1), unix_ms)
    }

    /// Iterates over the deleted keys whose grace period has ended at `elapsed_ms`, earliest first.
    pub(crate) fn deleted(&self, elapsed_ms: u64) -> impl Iterator<Item = &Bytes> {
        self.deleted.between(0, elapsed_ms)
    }

    /// Iterates over the keys with remains in key order, starting after `after`.
    pub(crate) fn remains(&self, after: Option<Bytes>) -> impl Iterator<Item = &Bytes> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.remains.range((start, Bound::Unbounded))
    }

    /// Returns whether any cell of the policy `P` can have an entry here.
    pub(super) const fn is_used<P: Policy>(&self) -> bool {
        P::EXPIRES || self.grace_ms.is_some()
    }

    pub(super) fn clear(&mut self) {
        self.expiring = Timeline::default();
        self.remains.clear();
        self.deleted = Timeline::default();
    }

    /// Records the new cell of `key`.
    pub(super) fn update<P: Policy>(&mut self, key: &Bytes, cell: Option<&P::Cell>) {
        let has_remains = P::EXPIRES && cell.is_some_and(P::has_remains);
        if let Some(grace_ms) = self.grace_ms {
            let tombstone = cell.and_then(P::Cell::tombstone);
            let wait_ms = match (tombstone, self.clock) {
                (None, _) => has_remains.then_some(grace_ms),
                (Some(_), ClockKind::Caller) => None,
                (Some(_), ClockKind::Lamport) => Some(grace_ms),
                // The tombstone's age counts. Otherwise nodes that are replaced often would pass it
                // on for ever.
                (Some(time), ClockKind::Hybrid { .. }) => {
                    let age_ms = self.now.unix_ms.saturating_sub(HybridClock::unix_ms(time));
                    Some(
                        grace_ms
                            .saturating_sub(age_ms)
                            .max(grace_ms / LEAST_GRACE_DIVISOR),
                    )
                }
            };
            self.deleted
                .set(key, wait_ms.map(|ms| self.now.elapsed_ms + ms));
        }
        if !P::EXPIRES {
            return;
        }
        self.expiring.set(key, cell.and_then(P::deadline));
        if has_remains {
            self.remains.insert(key.clone());
        } else {
            self.remains.remove(key);
        }
    }
}
