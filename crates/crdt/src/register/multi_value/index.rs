//! Finds the versions that replace a clock, without comparing it with each of them.
//!
//! A version replaces a clock only if it has reached every counter of that clock. A version that
//! has reached the writer's own counter has seen the write, so that counter leaves few candidates.

use alloc::vec::Vec;
use core::ops::Range;

use super::Version;
use crate::causal::{ReplicaId, VersionVector};

/// Up to this many versions are compared one by one.
const FEW: usize = 8;

pub(super) struct Index<'a, V> {
    versions: &'a [Version<V>],
    /// Each counter of each distinct clock, in ascending order. It is empty for few versions.
    counters: Vec<(ReplicaId, u64, &'a VersionVector)>,
}

impl<'a, V> Index<'a, V> {
    /// Indexes `versions`, which are in canonical order.
    pub(super) fn new(versions: &'a [Version<V>]) -> Self {
        let mut counters = Vec::new();
        if versions.len() > FEW {
            for run in versions.chunk_by(|a, b| a.clock == b.clock) {
                let clock = &run[0].clock;
                counters.extend(clock.iter().map(|(id, counter)| (id, counter, clock)));
            }
            counters.sort_unstable_by_key(|&(id, counter, _)| (id, counter));
        }
        Self { versions, counters }
    }

    /// Returns whether a version has a greater clock than `clock`.
    pub(super) fn replaces(&self, clock: &VersionVector) -> bool {
        if self.versions.len() <= FEW {
            return self.versions.iter().any(|it| *clock < it.clock);
        }
        // Look up only the counters of `clock`. Comparing with `<` would read all of `other`, which
        // may be long.
        let is_greater = |other: &VersionVector| {
            (clock.iter()).all(|(id, counter)| counter <= other.counter(id)) && other != clock
        };
        if clock.is_empty() {
            return !self.counters.is_empty();
        }
        let candidates = &self.counters[self.candidates(clock)];
        candidates.iter().any(|(.., other)| is_greater(other))
    }

    /// Returns the range of `counters` with the clocks that may be greater than `clock`. It uses
    /// the counter of `clock` that the fewest clocks have reached.
    pub(super) fn candidates(&self, clock: &VersionVector) -> Range<usize> {
        let reaching = |(id, counter)| {
            let start = self
                .counters
                .partition_point(|it| (it.0, it.1) < (id, counter));
            start..self.counters.partition_point(|it| it.0 <= id)
        };
        let ranges = clock.iter().map(reaching);
        ranges.min_by_key(Range::len).unwrap_or_default()
    }
}
