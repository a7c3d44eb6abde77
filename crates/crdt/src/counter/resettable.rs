//! A counter that can be reset exactly, and nested.

mod run;
#[cfg(feature = "json")]
mod undo;

use alloc::vec::Vec;
use core::fmt;
use smallvec::SmallVec;

use crate::causal::contents::debug_with_contents;
use crate::causal::{CausalContext, Cell, Clear, Crdt, Dot, DotRange, DotStore, Edit, Knows};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::lattice::Lattice as _;
use run::{Run, Runs, overlaps};

/// An observed-reset counter, which can be incremented, decremented, reset, and used as a value in
/// an [`OrMap`](crate::OrMap).
///
/// Each increment is a separate event with a positive or negative amount. A reset cancels exactly
/// the increments that it has observed, so only concurrent increments survive. No undo or restore
/// makes an increment count twice, so this is the counter for an application's document.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two increments | both are counted |
/// | increment and reset | only the concurrent increment is counted |
/// | two resets that observed all increments | the value is zero |
/// | two resets that observed different increments | only increments that neither observed are counted |
///
/// **Order and join.** The counter behaves like a [`DotFun`](crate::causal::DotFun) from dots to
/// amounts. As for every [`DotStore`], the join keeps an increment if the other replica also stores
/// it or has not seen it. If one dot has two different amounts, the join keeps the smaller amount.
/// Correct replicas never produce that case.
///
/// **Invariants.** Increments are run-length encoded: a *run* is a sequence of consecutive dots
/// from one replica with the same amount. Runs are sorted, disjoint and as long as possible, so
/// equal states have the same representation. No amount is zero.
///
/// **Cost.** Time and memory are linear in the number of runs, not in the number of increments. A
/// replica that always adds 1 needs a single run between two resets, however high it counts. A
/// replica starts a new run when it adds a different amount, or after it has changed another part
/// of the object, such as another key of the enclosing map. Joining a delta visits only the runs of
/// the replicas that the delta names, unless the counter is a value in a map.
///
/// ```
/// use crdt::counter::ResettableCounter;
/// use crdt::{CausalReplica, ObjectId, ReplicaId};
///
/// let mut a = CausalReplica::<ResettableCounter>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<ResettableCounter>::new(ObjectId(1), ReplicaId(2));
/// b.join(&a.change(|visits| visits.add(4)))?;
/// // B resets the counter while A concurrently increments it.
/// let reset = b.change(|visits| visits.reset());
/// let more = a.change(|visits| visits.add(1));
/// a.join(&reset)?;
/// b.join(&more)?;
/// assert_eq!(a.state(), b.state());
/// assert_eq!(a.value(), 1, "the reset cancelled only the 4 that it had observed");
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// **When not to use it.** For millions of increments that alternate with other changes, because
/// each starts a new run. Use [`TotalWinsCounter`](crate::TotalWinsCounter) there, or
/// [`RunningTotalCounter`](crate::counter::RunningTotalCounter) for exact resets.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7. The
/// reset semantics are from Weidner, Almeida, *An Oblivious Observed-Reset Embeddable Replicated
/// Counter*, PaPoC 2022; this type implements them by tracking increments individually.
#[doc(alias("observed-reset counter", "embedded counter"))]
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct ResettableCounter {
    runs: Runs,
}

debug_with_contents!(ResettableCounter, runs, |this, f| this.value().fmt(f));

/// Sorted runs.
type List = SmallVec<[Run; 1]>;

impl ResettableCounter {
    /// Returns the sum of the increments that have not been reset.
    ///
    /// The sum cannot overflow with fewer than 2^63 increments. Only a forged state can exceed the
    /// range of `i128`, in which case the result saturates.
    pub fn value(&self) -> i128 {
        let totals = self.runs.iter().map(|run| run.total());
        totals.fold(0, i128::saturating_add)
    }

    fn live(&self) -> CausalContext {
        self.dot_ranges().collect()
    }

    fn list(&self) -> List {
        self.runs.iter().collect()
    }

    /// Records a new increment, extending the preceding run if possible.
    fn insert(&mut self, dot: Dot, amount: i64) {
        let new = Run::new(dot.into(), amount);
        match self.runs.up_to(dot) {
            Some(mut run) if run.is_extended_by(&new) => {
                run.last = new.last;
                self.runs.insert(run);
            }
            _ => self.runs.insert(new),
        }
    }

    /// Returns the runs that a join with `other` can change: those of the replicas that it names.
    fn affected_by(&self, other: &Self, theirs: &impl Knows) -> List {
        let is_small = |seen: &&CausalContext| !seen.has_more_ranges_than(self.runs.len() / 4);
        let Some(seen) = theirs.as_context().filter(is_small) else {
            return self.list();
        };
        let named = other.live().joined(seen);
        let dots = named
            .replicas()
            .map(|id| Dot::new(id, 0)..=Dot::new(id, u64::MAX));
        dots.flat_map(|dots| self.runs.starting_in(dots)).collect()
    }
}

fn events_of(runs: &[Run]) -> CausalContext {
    runs.iter().map(Run::range).collect()
}

/// Returns the parts of `runs` that are in `events`.
fn restricted_to(runs: &[Run], events: &CausalContext) -> impl Iterator<Item = Run> + use<> {
    let events: Vec<Run> = events.ranges().map(|range| Run::new(range, 0)).collect();
    let parts = overlaps(runs, &events).into_iter();
    parts.map(|(range, amount, _)| Run::new(range, amount))
}

/// Sorts disjoint runs, and merges consecutive runs that have the same amount.
fn united(mut parts: Vec<Run>) -> List {
    parts.sort_unstable_by_key(Run::first);
    let mut runs = List::new();
    for part in parts {
        match runs.last_mut() {
            Some(run) if run.is_extended_by(&part) => run.last = part.last,
            _ => runs.push(part),
        }
    }
    runs
}

fn validate(runs: &[Run]) -> Result<(), InvalidBytes> {
    runs.iter().try_for_each(Run::validate)?;
    let pairs = runs.windows(2);
    if pairs.clone().any(|w| w[0].last_dot() >= w[1].first()) {
        return Err(InvalidBytes::Unsorted("runs of a counter"));
    }
    if pairs.into_iter().any(|w| w[0].is_extended_by(&w[1])) {
        return Err(InvalidBytes::Unsorted("runs of a counter that touch"));
    }
    Ok(())
}

impl Edit<'_, ResettableCounter> {
    /// Adds `amount`, which may be negative, to the counter.
    ///
    /// Adding zero changes nothing and generates no dot.
    #[doc(alias("increment", "decrement"))]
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
        self.runs.len() == 0
    }

    /// Iterates over one dot per increment, which can be a very large number. Prefer
    /// [`dot_ranges`](Self::dot_ranges).
    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.runs.iter().flat_map(|run| run.dots())
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.runs.iter().map(|run| run.range())
    }

    fn is_live(&self, dot: Dot) -> bool {
        let run = self.runs.up_to(dot);
        run.is_some_and(|run| dot.counter <= run.last)
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        events.intersection(&events_of(&self.affected_by(&Self::default(), events)))
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let held = self.affected_by(other, theirs);
        let received = other.list();
        let here = events_of(&held);
        let there = events_of(&received);
        let both = overlaps(&held, &received).into_iter();
        let mut parts: Vec<Run> = both
            .map(|(range, a, b)| Run::new(range, a.min(b)))
            .collect();
        let kept = theirs.unknown_of(&here.difference(&there));
        parts.extend(restricted_to(&held, &kept));
        let new = mine.unknown_of(&there.difference(&here));
        parts.extend(restricted_to(&received, &new));
        let joined = united(parts);
        if joined == held {
            return false;
        }
        if held.len() == self.runs.len() {
            self.runs = Runs::from_ascending(&joined);
        } else {
            held.into_iter().for_each(|run| self.runs.remove(run));
            joined.into_iter().for_each(|run| self.runs.insert(run));
        }
        true
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let unknown = restricted_to(&self.list(), &known.unknown_of(&self.live()));
        let runs = Runs::from_ascending(&united(unknown.collect()));
        Self { runs }
    }

    fn reissued(&self, offset: u64) -> Self {
        let mut runs = Runs::default();
        for mut run in self.runs.iter() {
            run.replica = run.replica.reissued(offset);
            runs.insert(run);
        }
        Self { runs }
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let mut both = overlaps(&self.list(), &other.list()).into_iter();
        let (range, ..) = both.find(|(_, a, b)| a != b)?;
        Some(Dot::new(range.replica, range.first))
    }

    fn heap_bytes(&self) -> usize {
        self.runs.heap_bytes()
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
        validate(&self.list())
    }
}

impl Clear for ResettableCounter {}

impl Crdt for ResettableCounter {}

impl fmt::Display for ResettableCounter {
    /// Formats the counter's value as a plain number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(f)
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{List, ResettableCounter, Run, Runs, validate};
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl Serialize for ResettableCounter {
        /// Serialises a list of runs. Binary formats encode each run relative to the previous run
        /// of the same replica.
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if serializer.is_human_readable() {
                return serializer.collect_seq(self.runs.iter());
            }
            let mut before = None;
            let coded = self
                .runs
                .iter()
                .map(|run| run.coded(before.replace(run).as_ref()));
            serializer.collect_seq(coded)
        }
    }

    impl<'de> Deserialize<'de> for ResettableCounter {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            // Decode into a `Vec`, because a `SmallVec` reserves any length that the input claims.
            let coded: Vec<Run> = Deserialize::deserialize(deserializer)?;
            let mut runs = List::new();
            for run in coded {
                let run = run.decoded(runs.last()).map_err(D::Error::custom)?;
                runs.push(run);
            }
            validate(&runs).map_err(D::Error::custom)?;
            let runs = Runs::from_ascending(&runs);
            Ok(Self { runs })
        }
    }
}

#[cfg(test)]
mod tests;
