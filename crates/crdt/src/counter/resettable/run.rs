//! Runs of consecutive events with one amount.

use crate::causal::{Dot, DotRange, ReplicaId};
use crate::codec::InvalidBytes;
use crate::collections::small_map::SmallMap;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;

/// Consecutive increments of one replica, all by the same amount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Run {
    pub(super) replica: ReplicaId,
    /// Counter of the first increment.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    first: u64,
    /// Counter of the last increment.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub(super) last: u64,
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    amount: i64,
}

impl Run {
    pub(super) const fn new(range: DotRange, amount: i64) -> Self {
        Self {
            replica: range.replica,
            first: range.first,
            last: range.last,
            amount,
        }
    }

    pub(super) const fn first(&self) -> Dot {
        Dot::new(self.replica, self.first)
    }

    pub(super) const fn last_dot(&self) -> Dot {
        Dot::new(self.replica, self.last)
    }

    pub(super) const fn range(&self) -> DotRange {
        DotRange {
            replica: self.replica,
            first: self.first,
            last: self.last,
        }
    }

    pub(super) fn dots(&self) -> impl Iterator<Item = Dot> + use<> {
        let replica = self.replica;
        (self.first..=self.last).map(move |counter| Dot::new(replica, counter))
    }

    /// Returns the sum of the run's increments. Its magnitude is always below 2^127.
    pub(super) fn total(&self) -> i128 {
        i128::from(self.amount) * (i128::from(self.last - self.first) + 1)
    }

    /// Returns `true` if `next` starts directly after this run and has the same amount.
    pub(super) fn is_extended_by(&self, next: &Self) -> bool {
        self.replica == next.replica
            && self.last.checked_add(1) == Some(next.first)
            && self.amount == next.amount
    }

    /// Encodes this run relative to the preceding run, for binary formats.
    ///
    /// If both runs are from one replica, `replica` holds the distance from the end of `before`,
    /// `first` is zero, and `last` holds the number of events after the first. Otherwise the run is
    /// unchanged.
    #[cfg(feature = "serde")]
    pub(super) fn coded(self, before: Option<&Self>) -> Self {
        match before {
            Some(before) if before.replica == self.replica => Self {
                replica: ReplicaId(self.first - before.last),
                first: 0,
                last: self.last - self.first,
                amount: self.amount,
            },
            _ => self,
        }
    }

    /// Reverses [`coded`](Self::coded). A run with a nonzero `first` is returned unchanged.
    #[cfg(feature = "serde")]
    pub(super) fn decoded(self, before: Option<&Self>) -> Result<Self, InvalidBytes> {
        if self.first > 0 {
            return Ok(self);
        }
        let before = before.ok_or(InvalidBytes::ZeroCounter)?;
        let first = before.last.checked_add(self.replica.0);
        let first = first.ok_or(InvalidBytes::CounterOverflow)?;
        let last = first.checked_add(self.last);
        Ok(Self {
            replica: before.replica,
            first,
            last: last.ok_or(InvalidBytes::CounterOverflow)?,
            amount: self.amount,
        })
    }

    pub(super) const fn validate(&self) -> Result<(), InvalidBytes> {
        if self.first == 0 {
            return Err(InvalidBytes::ZeroCounter);
        }
        if self.first > self.last || self.amount == 0 {
            return Err(InvalidBytes::Empty("a run of a counter"));
        }
        Ok(())
    }
}

/// Runs in the order of their first dots, each with its last counter and its amount.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Runs(SmallMap<Dot, (u64, i64), 1>);

impl Runs {
    pub(super) fn from_ascending(runs: &[Run]) -> Self {
        let entries = runs.iter().map(|run| (run.first(), (run.last, run.amount)));
        Self(SmallMap::from_ascending(entries.collect()))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Run> + '_ {
        self.0.iter().map(Self::run)
    }

    /// Iterates over the runs that start at one of `dots`.
    pub(super) fn starting_in(
        &self,
        dots: RangeInclusive<Dot>,
    ) -> impl DoubleEndedIterator<Item = Run> + '_ {
        self.0.range(dots).map(Self::run)
    }

    /// Returns the last run of the dot's replica that does not start after `dot`.
    pub(super) fn up_to(&self, dot: Dot) -> Option<Run> {
        self.starting_in(Dot::new(dot.replica, 0)..=dot).next_back()
    }

    /// Inserts a run, or replaces the run that starts at the same dot.
    pub(super) fn insert(&mut self, run: Run) {
        self.0.insert(run.first(), (run.last, run.amount));
    }

    pub(super) fn remove(&mut self, run: Run) {
        self.0.remove(run.first());
    }

    fn run((first, &(last, amount)): (&Dot, &(u64, i64))) -> Run {
        Run {
            replica: first.replica,
            first: first.counter,
            last,
            amount,
        }
    }
}

impl fmt::Debug for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// Returns the ranges of events that are in both sorted lists, with their amounts in `a` and `b`.
pub(super) fn overlaps(a: &[Run], b: &[Run]) -> Vec<(DotRange, i64, i64)> {
    let mut i = 0;
    let mut j = 0;
    let mut found = Vec::new();
    while let (Some(x), Some(y)) = (a.get(i), b.get(j)) {
        let first = x.first().max(y.first());
        let last = x.last_dot().min(y.last_dot());
        if x.replica == y.replica && first <= last {
            let range = DotRange {
                replica: x.replica,
                first: first.counter,
                last: last.counter,
            };
            found.push((range, x.amount, y.amount));
        }
        if x.last_dot() < y.last_dot() {
            i += 1;
        } else {
            j += 1;
        }
    }
    found
}
