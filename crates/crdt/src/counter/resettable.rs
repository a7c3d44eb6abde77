//! A counter that can be reset exactly, and nested.

mod run;

use alloc::vec::Vec;
use core::fmt;
use smallvec::SmallVec;

use crate::memory_use::spilled_bytes;
use crate::{CausalContext, Cell, Dot, DotRange, DotStore, Edit, InvalidBytes, Knows, Timestamp};
use run::{Run, overlaps};

/// An observed-reset counter, which can be incremented, decremented, reset, and used as a value in
/// an [`OrMap`](crate::OrMap).
///
/// Each increment is a separate event with a positive or negative amount. A reset cancels exactly
/// the increments that it has observed, so only concurrent increments survive.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two increments | both are counted |
/// | increment and reset | only the concurrent increment is counted |
/// | two resets that observed all increments | the value is zero |
/// | two resets that observed different increments | only increments that neither observed are counted |
///
/// **Order and join.** The counter behaves like a [`DotFun`](crate::DotFun) from dots to amounts.
/// As for every [`DotStore`], the join keeps an increment if the other replica also stores it or
/// has not seen it. If one dot has two different amounts, the join keeps the smaller amount.
/// Correct replicas never produce that case.
///
/// **Invariants.** Increments are run-length encoded: a *run* is a sequence of consecutive dots
/// from one replica with the same amount. Runs are sorted, disjoint and as long as possible, so
/// equal states have the same representation. No amount is zero.
///
/// **Cost.** Time and memory are linear in the number of runs, not in the number of increments. A
/// replica that always adds 1 needs a single run between two resets, however high it counts. A
/// replica starts a new run when it adds a different amount, or after it has changed another part
/// of the object, such as another key of the enclosing map.
///
/// ```
/// use crdt::{CausalReplica, ObjectId, ReplicaId, ResettableCounter};
///
/// let mut a = CausalReplica::<ResettableCounter>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<ResettableCounter>::new(ObjectId(1), ReplicaId(2));
/// b.join(&a.change(|visits| visits.add(4)))?;
/// // B resets the counter while A concurrently increments it.
/// let (reset, more) = (b.change(|visits| visits.reset()), a.change(|visits| visits.add(1)));
/// a.join(&reset)?;
/// b.join(&more)?;
/// assert_eq!(a.state(), b.state());
/// assert_eq!(a.value(), 1, "the reset had seen the four");
/// # Ok::<(), crdt::IdentityReused>(())
/// ```
///
/// **When not to use it.** If the counter is never reset, use [`PnCounter`](crate::PnCounter),
/// which stores two numbers per replica regardless of the amounts. Also avoid long-lived maps in
/// which one replica alternates between counters, because every switch starts a new run.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7. The
/// reset semantics are from Weidner, Almeida, *An Oblivious Observed-Reset Embeddable Replicated
/// Counter*, PaPoC 2022; this type implements them by tracking increments individually.
#[doc(alias = "observed-reset counter")]
#[doc(alias = "embedded counter")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct ResettableCounter {
    runs: SmallVec<[Run; 1]>,
}

impl ResettableCounter {
    /// Returns the sum of the increments that have not been reset.
    ///
    /// The sum cannot overflow with fewer than 2^63 increments. Only a forged state can exceed the
    /// range of `i128`, in which case the result saturates.
    pub fn value(&self) -> i128 {
        let totals = self.runs.iter().map(Run::total);
        totals.fold(0, i128::saturating_add)
    }

    fn live(&self) -> CausalContext {
        self.dot_ranges().collect()
    }

    /// The increments of `events`.
    fn restricted_to(&self, events: &CausalContext) -> impl Iterator<Item = Run> {
        let events: Vec<Run> = events.ranges().map(|range| Run::new(range, 0)).collect();
        let parts = overlaps(&self.runs, &events).into_iter();
        parts.map(|(range, amount, _)| Run::new(range, amount))
    }

    /// Takes runs of different events, in any order.
    fn from_parts(mut parts: Vec<Run>) -> Self {
        parts.sort_unstable_by_key(Run::first);
        let mut runs: SmallVec<[Run; 1]> = SmallVec::new();
        for part in parts {
            match runs.last_mut() {
                Some(run) if run.is_extended_by(&part) => run.last = part.last,
                _ => runs.push(part),
            }
        }
        Self { runs }
    }

    /// Adds an increment that is new.
    fn insert(&mut self, dot: Dot, amount: i64) {
        let new = Run::new(dot.into(), amount);
        let i = self.runs.partition_point(|run| run.first() < dot);
        match i.checked_sub(1).map(|i| &mut self.runs[i]) {
            Some(run) if run.is_extended_by(&new) => run.last = new.last,
            _ => self.runs.insert(i, new),
        }
    }
}

impl Edit<'_, ResettableCounter> {
    /// Adds `amount`, which may be negative, to the counter.
    ///
    /// Adding zero changes nothing and generates no dot.
    #[doc(alias = "increment")]
    #[doc(alias = "decrement")]
    pub fn add(&mut self, amount: i64) {
        if amount == 0 {
            return;
        }
        let (counter, delta, events) = self.parts();
        let dot = events.mint();
        counter.insert(dot, amount);
        delta.insert(dot, amount);
    }

    /// Resets the counter by cancelling the increments that this change has observed. Concurrent
    /// increments survive.
    pub fn reset(&mut self) {
        let (counter, delta, events) = self.parts();
        let seen = events.make_all_obsolete(&counter.live());
        *counter = counter.unknown_to(&seen);
        *delta = delta.unknown_to(&seen);
    }
}

impl DotStore for ResettableCounter {
    fn is_bottom(&self) -> bool {
        self.runs.is_empty()
    }

    /// Iterates over one dot per increment, which can be a very large number. Prefer
    /// [`dot_ranges`](Self::dot_ranges).
    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.runs.iter().flat_map(Run::dots)
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.runs.iter().map(Run::range)
    }

    fn is_live(&self, dot: Dot) -> bool {
        let i = self.runs.partition_point(|run| run.first() <= dot);
        let run = i.checked_sub(1).map(|i| self.runs[i]);
        run.is_some_and(|run| run.replica == dot.replica && dot.counter <= run.last)
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let (here, there) = (self.live(), other.live());
        let both = overlaps(&self.runs, &other.runs).into_iter();
        let mut parts: Vec<Run> = both
            .map(|(range, a, b)| Run::new(range, a.min(b)))
            .collect();
        parts.extend(self.restricted_to(&theirs.unknown_of(&here.difference(&there))));
        parts.extend(other.restricted_to(&mine.unknown_of(&there.difference(&here))));
        let joined = Self::from_parts(parts);
        let changed = joined != *self;
        *self = joined;
        changed
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self::from_parts(
            self.restricted_to(&known.unknown_of(&self.live()))
                .collect(),
        )
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let mut both = overlaps(&self.runs, &other.runs).into_iter();
        let (range, ..) = both.find(|(_, a, b)| a != b)?;
        Some(Dot::new(range.replica, range.first))
    }

    fn heap_bytes(&self) -> usize {
        spilled_bytes(&self.runs)
    }
}

impl Cell for ResettableCounter {
    const PROVES_ITSELF: bool = false;

    /// Returns `true` if the counter has increments that have not been reset, even if they sum to
    /// zero.
    fn is_visible(&self) -> bool {
        !self.is_bottom()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.runs.iter().try_for_each(Run::validate)?;
        let pairs = self.runs.windows(2);
        if pairs.clone().any(|w| w[0].last_dot() >= w[1].first()) {
            return Err(InvalidBytes::Unsorted("runs of a counter"));
        }
        if pairs.into_iter().any(|w| w[0].is_extended_by(&w[1])) {
            return Err(InvalidBytes::Unsorted("runs of a counter that touch"));
        }
        Ok(())
    }
}

impl fmt::Display for ResettableCounter {
    /// Formats the counter's value as a plain number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(f)
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{ResettableCounter, Run};
    use crate::Cell as _;
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use smallvec::SmallVec;

    impl Serialize for ResettableCounter {
        /// Serialises a list of runs. Binary formats encode each run relative to the previous run
        /// of the same replica.
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if serializer.is_human_readable() {
                return serializer.collect_seq(&self.runs);
            }
            let mut before = None;
            let coded = self.runs.iter().map(|run| run.coded(before.replace(run)));
            serializer.collect_seq(coded)
        }
    }

    impl<'de> Deserialize<'de> for ResettableCounter {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            // Not into a `SmallVec`, which reserves whatever length the input announces.
            let coded: Vec<Run> = Deserialize::deserialize(deserializer)?;
            let mut runs = SmallVec::new();
            for run in coded {
                let run = run.decoded(runs.last()).map_err(D::Error::custom)?;
                runs.push(run);
            }
            let counter = Self { runs };
            counter.validate().map_err(D::Error::custom)?;
            Ok(counter)
        }
    }
}

#[cfg(test)]
mod tests;
