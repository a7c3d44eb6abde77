//! The keys that will expire, and the deleted keys whose remains are still stored.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::api::Policy;

/// An index of the map by [`Policy::deadline`] and [`Policy::has_remains`].
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    by_key: BTreeMap<Bytes, u64>,
    by_time: BTreeSet<(u64, Bytes)>,
    remains: BTreeSet<Bytes>,
}

impl Deadlines {
    pub(crate) fn expiring_count(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn remains_count(&self) -> usize {
        self.remains.len()
    }

    /// Iterates over the keys whose deadline is at or before `unix_ms`, earliest first.
    pub(crate) fn expired(&self, unix_ms: u64) -> impl Iterator<Item = &Bytes> {
        let due = self
            .by_time
            .iter()
            .take_while(move |(ms, _)| *ms <= unix_ms);
        due.map(|(_, key)| key)
    }

    /// Iterates over the keys with remains in key order, starting after `after`.
    pub(crate) fn remains(&self, after: Option<Bytes>) -> impl Iterator<Item = &Bytes> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.remains.range((start, Bound::Unbounded))
    }

    /// Records the new cell of `key`.
    pub(super) fn update<P: Policy>(&mut self, key: &Bytes, cell: Option<&P::Cell>) {
        if !P::EXPIRES {
            return;
        }
        let deadline = cell.and_then(P::deadline);
        let before = match deadline {
            Some(deadline) => self.by_key.insert(key.clone(), deadline),
            None => self.by_key.remove(key),
        };
        if before != deadline {
            if let Some(before) = before {
                self.by_time.remove(&(before, key.clone()));
            }
            self.by_time.extend(deadline.map(|ms| (ms, key.clone())));
        }
        if cell.is_some_and(P::has_remains) {
            self.remains.insert(key.clone());
        } else {
            self.remains.remove(key);
        }
    }
}
