//! Causal contexts: exactly which events have been seen, gaps included.

#[cfg(feature = "serde")]
mod wire;

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

use crate::causal::ranges::{Range, Ranges};
use crate::causal::{Dot, Knows, ReplicaId, VersionVector};
use crate::collections::small_map::SmallMap;
use crate::collections::sort::{sort_by_key, sort_unstable_by_key};
use crate::lattice::{Difference, Lattice};

/// Replicas kept inline, without a heap allocation.
const INLINE: usize = 3;

/// An inclusive range of consecutive events of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct DotRange {
    /// The replica that generated the events.
    pub replica: ReplicaId,
    /// The counter of the first event.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub first: u64,
    /// The counter of the last event.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub last: u64,
}

impl DotRange {
    /// Returns `true` if all events of this range are in `other`.
    pub(crate) fn is_within(&self, other: &Self) -> bool {
        self.replica == other.replica && self.first >= other.first && self.last <= other.last
    }
}

impl From<Dot> for DotRange {
    fn from(dot: Dot) -> Self {
        Self {
            replica: dot.replica,
            first: dot.counter,
            last: dot.counter,
        }
    }
}

impl fmt::Display for DotRange {
    /// Formats the range as `1.3..9` (events 3 to 9 of replica 1), or as a dot if it has only one
    /// event.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Dot::new(self.replica, self.first))?;
        if self.last == self.first {
            Ok(())
        } else {
            write!(f, "..{}", self.last)
        }
    }
}

/// The exact set of events that a replica has seen, which may have gaps.
///
/// For each replica, the context stores a contiguous prefix of events plus the ranges that arrived
/// out of order.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two inserts | the context contains both events |
///
/// **Order and join.** The order is set inclusion, and the join is set union.
///
/// **Invariants.** The representation is always compact. Replicas are sorted and each has at least
/// one event. Ranges are sorted, and are neither overlapping nor adjacent. Equal sets therefore
/// compare equal and have the same encoding.
///
/// **Cost.** Union, difference and the inclusion test are linear in the number of ranges. A context
/// without gaps has one range per replica. Inserting the next event of a replica takes O(log r)
/// time for r replicas. A context of up to three replicas without gaps does not allocate.
///
/// ```
/// use crdt::causal::{CausalContext, Dot};
/// use crdt::ReplicaId;
///
/// let a = ReplicaId(1);
/// let mut seen = CausalContext::default();
/// seen.insert(Dot::new(a, 2));
/// assert!(!seen.contains(Dot::new(a, 1)), "event 1 is a gap, and is known to be one");
/// seen.insert(Dot::new(a, 1));
/// assert_eq!(seen.to_string(), "<1:2>");
/// ```
///
/// **Not for** histories that never have gaps. A [`VersionVector`](crate::VersionVector) is smaller
/// and faster.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.2.
#[doc(alias("dot context", "dot cloud", "causal history"))]
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct CausalContext {
    replicas: SmallMap<ReplicaId, Ranges, INLINE>,
}

impl CausalContext {
    /// Creates an empty context.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns `true` if the context contains no events.
    pub fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Returns `true` if the context contains `dot`.
    pub fn contains(&self, dot: Dot) -> bool {
        self.of(dot.replica)
            .is_some_and(|r| r.contains(dot.counter))
    }

    /// Returns `true` if the context contains every event in `range`, or if `range` is empty.
    pub fn contains_range(&self, range: DotRange) -> bool {
        range.last < range.first
            || self.of(range.replica).is_some_and(|r| {
                let DotRange { first, last, .. } = range;
                r.contains_range(Range { first, last })
            })
    }

    /// Builds a context from disjoint ranges. Returns `None` if two ranges overlap.
    pub(crate) fn of_disjoint(runs: impl Iterator<Item = DotRange>) -> Option<Self> {
        let mut runs: Vec<DotRange> = runs.collect();
        are_disjoint(&mut runs).then(|| runs.into_iter().collect())
    }

    /// Returns `true` if this context contains every event of `other`.
    #[doc(alias = "is_superset")]
    pub fn includes(&self, other: &Self) -> bool {
        let mut cursor = 0;
        other.replicas.iter().all(|(replica, theirs)| {
            let mine = self.replicas.seek(&mut cursor, *replica);
            mine.is_some_and(|ranges| ranges.includes(theirs))
        })
    }

    /// Returns `true` if the context contains all events `1..=counter` of `replica`.
    pub fn includes_prefix(&self, replica: ReplicaId, counter: u64) -> bool {
        counter == 0 || self.of(replica).is_some_and(|r| r.prefix() >= counter)
    }

    /// Returns the largest counter of `replica` in the context, or 0 if there is none.
    pub fn last_counter(&self, replica: ReplicaId) -> u64 {
        self.of(replica).map_or(0, Ranges::last)
    }

    /// Returns the number of events in the context, saturating at `u64::MAX`.
    pub fn event_count(&self) -> u64 {
        self.replicas
            .iter()
            .fold(0, |sum: u64, (_, r)| sum.saturating_add(r.count()))
    }

    /// Returns whether the context has more than `limit` ranges, without visiting every replica.
    pub(crate) fn has_more_ranges_than(&self, limit: usize) -> bool {
        let take =
            |left: usize, (_, ranges): (_, &Ranges)| left.checked_sub(ranges.as_slice().len());
        self.replicas.iter().try_fold(limit, take).is_none()
    }

    /// Returns whether the context has at most `limit` events, without counting any further.
    pub(crate) fn has_at_most(&self, limit: usize) -> bool {
        let take = |left: u64, range: DotRange| left.checked_sub(range.last - range.first + 1);
        self.ranges().try_fold(limit as u64, take).is_some()
    }

    /// Returns the number of stored ranges, which determines the context's size in memory.
    pub fn range_count(&self) -> usize {
        self.replicas.iter().map(|(_, r)| r.as_slice().len()).sum()
    }

    /// Iterates over the events as ranges, sorted by replica and then by counter.
    pub fn ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.replicas.iter().flat_map(|(replica, ranges)| {
            ranges.as_slice().iter().map(|r| DotRange {
                replica: *replica,
                first: r.first,
                last: r.last,
            })
        })
    }

    /// Iterates over the individual events.
    ///
    /// A small context can contain a very large number of events, so prefer
    /// [`ranges`](Self::ranges).
    pub fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.ranges()
            .flat_map(|r| (r.first..=r.last).map(move |c| Dot::new(r.replica, c)))
    }

    /// Inserts an event. Returns `true` if the context did not already contain it.
    ///
    /// A dot with counter 0 is not a valid event and is ignored. To replicate the insertion, other
    /// replicas can join a context that contains only `dot`.
    pub fn insert(&mut self, dot: Dot) -> bool {
        self.insert_range(dot.into())
    }

    /// Inserts a range of events. Returns `true` if at least one of them was new.
    ///
    /// Counter 0 is not a valid event and is ignored, and an empty range inserts nothing. To
    /// replicate the insertion, other replicas can join a context that contains only `range`.
    #[inline]
    pub fn insert_range(&mut self, range: DotRange) -> bool {
        let first = range.first.max(1);
        if range.last < first {
            return false;
        }
        let new = Range::new(first, range.last);
        if let Some(ranges) = self.replicas.get_mut(range.replica) {
            return ranges.insert(new);
        }
        self.insert_replica(range.replica, new);
        true
    }

    #[inline(never)]
    fn insert_replica(&mut self, replica: ReplicaId, range: Range) {
        self.replicas.insert(replica, Ranges::of(range));
    }

    /// Returns the events that are in `self` but not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        self.combine(other, |mine, theirs| match theirs {
            Some(theirs) => mine.difference(theirs),
            None => mine.clone(),
        })
    }

    /// Returns the events that are in both contexts.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let (fewer, more) = self.by_replica_count(other);
        fewer.combine(more, |mine, theirs| match theirs {
            Some(theirs) => mine.intersection(theirs),
            None => Ranges::default(),
        })
    }

    /// Returns `true` if the two contexts have at least one event in common.
    pub fn intersects(&self, other: &Self) -> bool {
        let (fewer, more) = self.by_replica_count(other);
        let mut cursor = 0;
        fewer.replicas.iter().any(|(replica, mine)| {
            let theirs = more.replicas.seek(&mut cursor, *replica);
            theirs.is_some_and(|theirs| mine.intersects(theirs))
        })
    }

    /// Returns the largest version vector within this context: each replica's events up to its
    /// first gap.
    pub fn prefix(&self) -> VersionVector {
        self.replicas
            .iter()
            .map(|(replica, ranges)| (*replica, ranges.prefix()))
            .collect()
    }

    fn combine(&self, other: &Self, f: impl Fn(&Ranges, Option<&Ranges>) -> Ranges) -> Self {
        let mut cursor = 0;
        let mut replicas = smallvec::SmallVec::new();
        for (replica, mine) in self.replicas.iter() {
            let ranges = f(mine, other.replicas.seek(&mut cursor, *replica));
            if !ranges.is_empty() {
                replicas.push((*replica, ranges));
            }
        }
        Self {
            replicas: SmallMap::from_ascending(replicas),
        }
    }

    #[inline]
    pub(crate) fn of(&self, replica: ReplicaId) -> Option<&Ranges> {
        self.replicas.get(replica)
    }

    pub(crate) fn replica_count(&self) -> usize {
        self.replicas.len()
    }

    /// Iterates over the replicas that have events, in ascending order.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.replicas.iter().map(|(replica, _)| *replica)
    }

    /// Returns both contexts, the one with fewer replicas first.
    fn by_replica_count<'a>(&'a self, other: &'a Self) -> (&'a Self, &'a Self) {
        if self.replica_count() <= other.replica_count() {
            (self, other)
        } else {
            (other, self)
        }
    }

    pub(super) fn of_ranges(mut ranges: RangeList) -> Self {
        sort_ranges(&mut ranges);
        let mut context = Self::default();
        for range in &ranges {
            context.insert_range(*range);
        }
        context
    }
}

impl Knows for CausalContext {
    fn knows(&self, dot: Dot) -> bool {
        self.contains(dot)
    }

    fn as_context(&self) -> Option<&CausalContext> {
        Some(self)
    }

    #[inline]
    fn knows_any(&self, range: DotRange) -> bool {
        let first = range.first.max(1);
        let last = range.last;
        first <= last
            && (self.of(range.replica)).is_some_and(|r| r.holds_any(Range { first, last }))
    }

    fn mask(&self, replica: ReplicaId, first: u64) -> u64 {
        self.of(replica).map_or(0, |ranges| ranges.mask(first))
    }
}

impl Lattice for CausalContext {
    fn join(&mut self, other: &Self) -> bool {
        let mut grew = false;
        let mut cursor = 0;
        for (replica, theirs) in other.replicas.iter() {
            match self.replicas.seek_mut(&mut cursor, *replica) {
                Some(mine) => grew |= mine.union(theirs),
                None => {
                    self.replicas.insert(*replica, theirs.clone());
                    grew = true;
                }
            }
        }
        grew
    }
}

impl Difference for CausalContext {
    fn difference(&self, other: &Self) -> Self {
        Self::difference(self, other)
    }
}

impl PartialOrd for CausalContext {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        crate::lattice::order_of_inclusion(other.includes(self), self.includes(other))
    }
}

impl FromIterator<Dot> for CausalContext {
    /// Builds a context from `n` dots in O(n log n), or in O(n) if they are in ascending order.
    fn from_iter<I: IntoIterator<Item = Dot>>(iter: I) -> Self {
        of_dots(iter.into_iter().collect())
    }
}

// This function is not generic, so its sort is compiled once for all iterators.
fn of_dots(mut dots: Vec<Dot>) -> CausalContext {
    sort_unstable_by_key(&mut dots, |it| *it);
    let mut context = CausalContext::default();
    context.extend(dots);
    context
}

impl FromIterator<DotRange> for CausalContext {
    /// Builds a context from `n` ranges in O(n log n), or in O(n) if they are in ascending order.
    fn from_iter<I: IntoIterator<Item = DotRange>>(iter: I) -> Self {
        let mut ranges = RangeList::new();
        for range in iter {
            push_range(&mut ranges, range);
        }
        Self::of_ranges(ranges)
    }
}

/// Ranges that need no allocation for a small change.
pub(crate) type RangeList = smallvec::SmallVec<[DotRange; 2]>;

/// Unites `range` with the last ranges if they are adjacent, because many stores list single dots.
#[inline]
pub(super) fn push_range(ranges: &mut RangeList, mut range: DotRange) {
    let precedes = |low: DotRange, high: DotRange| {
        let are_valid = (1..=low.last).contains(&low.first) && high.first <= high.last;
        low.last.checked_add(1) == Some(high.first) && low.replica == high.replica && are_valid
    };
    // The fields of a record have consecutive dots, but often in another order.
    let mut kept = ranges.as_slice();
    while let [earlier @ .., last] = kept {
        if precedes(*last, range) {
            range.first = last.first;
        } else if precedes(range, *last) {
            range.last = last.last;
        } else {
            break;
        }
        kept = earlier;
    }
    let len = kept.len();
    ranges.truncate(len);
    ranges.push(range);
}

/// Sorts by replica and then by first counter. This function is not generic, because the sort would
/// otherwise add 15 KB of code for each iterator type.
pub(crate) fn sort_ranges(ranges: &mut [DotRange]) {
    // A store's ranges are a few ascending series, which the stable sort only merges.
    sort_by_key(ranges, |range| (range.replica, range.first));
}

/// Sorts `ranges`, and returns `true` if no two of them overlap.
pub(super) fn are_disjoint(ranges: &mut [DotRange]) -> bool {
    sort_ranges(ranges);
    let overlap =
        |pair: &[DotRange]| pair[0].replica == pair[1].replica && pair[0].last >= pair[1].first;
    !ranges.windows(2).any(overlap)
}

impl Extend<Dot> for CausalContext {
    fn extend<I: IntoIterator<Item = Dot>>(&mut self, iter: I) {
        for dot in iter {
            self.insert(dot);
        }
    }
}

impl Extend<DotRange> for CausalContext {
    fn extend<I: IntoIterator<Item = DotRange>>(&mut self, iter: I) {
        for range in iter {
            self.insert_range(range);
        }
    }
}

impl From<&VersionVector> for CausalContext {
    fn from(vector: &VersionVector) -> Self {
        let mut context = Self::default();
        for (replica, last) in vector.iter() {
            context.insert_range(DotRange {
                replica,
                first: 1,
                last,
            });
        }
        context
    }
}

impl fmt::Display for CausalContext {
    /// Formats the context as, for example, `<1:7, 2:4+6..9+12>`. This means events 1 to 7 of
    /// replica 1, and events 1 to 4, 6 to 9 and 12 of replica 2.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<")?;
        for (i, (replica, ranges)) in self.replicas.iter().enumerate() {
            let comma = if i == 0 { "" } else { ", " };
            write!(f, "{comma}{replica}:{}", ranges.prefix())?;
            for range in ranges.as_slice().iter().filter(|r| r.first > 1) {
                match range.last - range.first {
                    0 => write!(f, "+{}", range.first)?,
                    _ => write!(f, "+{}..{}", range.first, range.last)?,
                }
            }
        }
        f.write_str(">")
    }
}

impl fmt::Debug for CausalContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CausalContext({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(dots: &[(u64, u64)]) -> CausalContext {
        dots.iter()
            .map(|&(r, c)| Dot::new(ReplicaId(r), c))
            .collect()
    }

    #[test]
    fn range_queries_agree_with_queries_of_single_events() {
        let c = context(&[(1, 1), (1, 2), (1, 5), (2, 3)]);
        let one_by_one = OneByOne(c.clone());
        for replica in (1..4).map(ReplicaId) {
            for first in 1..8 {
                for last in first..8 {
                    let run = DotRange {
                        replica,
                        first,
                        last,
                    };
                    let knows = |counter| c.contains(Dot::new(replica, counter));
                    let any = (first..=last).any(knows);
                    assert_eq!(one_by_one.knows_any(run), any, "{run}");
                    assert_eq!(c.knows_any(run), any, "{run}");
                }
            }
        }
    }

    #[test]
    fn gaps_are_kept_and_closed() {
        let mut c = context(&[(1, 1), (1, 2), (1, 5), (2, 3)]);
        assert_eq!(c.to_string(), "<1:2+5, 2:0+3>");
        let ranges: Vec<String> = c.ranges().map(|range| range.to_string()).collect();
        assert_eq!(ranges, ["1.1..2", "1.5", "2.3"]);
        assert!(c.includes_prefix(ReplicaId(1), 2));
        assert!(!c.includes_prefix(ReplicaId(1), 3));
        assert!(c.includes_prefix(ReplicaId(9), 0));
        let run = |first, last| DotRange {
            replica: ReplicaId(1),
            first,
            last,
        };
        assert!(c.contains_range(run(1, 2)) && c.contains_range(run(9, 8)));
        assert!(!c.contains_range(run(2, 3)) && !c.contains_range(run(2, 5)));
        assert!(c.contains_range(run(5, 5)) && !c.contains_range(run(4, 4)));
        let disjoint = [run(4, 5), run(1, 2)].into_iter();
        let both = context(&[(1, 1), (1, 2), (1, 4), (1, 5)]);
        assert_eq!(CausalContext::of_disjoint(disjoint), Some(both));
        let shared = [run(2, 3), run(1, 2)].into_iter();
        assert_eq!(CausalContext::of_disjoint(shared), None);
        c.insert_range(DotRange {
            replica: ReplicaId(1),
            first: 3,
            last: 4,
        });
        assert_eq!(c.to_string(), "<1:5, 2:0+3>");
        assert_eq!(
            (
                c.event_count(),
                c.range_count(),
                c.last_counter(ReplicaId(2))
            ),
            (6, 2, 3)
        );
    }

    #[test]
    fn set_operations_drop_replicas_without_events() {
        let a = context(&[(1, 1), (2, 1)]);
        let b = context(&[(2, 1), (3, 1)]);
        assert_eq!(a.difference(&b), context(&[(1, 1)]));
        assert_eq!(a.intersection(&b), context(&[(2, 1)]));
        assert!(a.intersects(&b));
        assert!(!a.difference(&b).intersects(&b));
        assert_eq!(a.partial_cmp(&b), None);
        assert!(a.clone().joined(&b).includes(&a));
    }

    #[test]
    fn inclusion_looks_at_every_replica() {
        let a = context(&[(1, 1), (2, 1), (4, 1)]);
        assert!(a.includes(&context(&[(2, 1), (4, 1)])));
        assert!(!a.includes(&context(&[(2, 1), (3, 1)])));
        assert!(!a.includes(&context(&[(5, 1)])));
        assert!(a.includes(&CausalContext::default()));
    }

    #[test]
    fn counter_zero_is_no_event() {
        assert!(context(&[(1, 0)]).is_empty());
    }

    #[test]
    fn a_vector_is_the_prefixes_of_a_context() {
        let c = context(&[(1, 1), (1, 2), (1, 5), (2, 3), (4, 1)]);
        assert_eq!(c.prefix().to_string(), "<1:2, 4:1>");
        let prefixes = context(&[(1, 1), (1, 2), (4, 1)]);
        assert_eq!(CausalContext::from(&c.prefix()), prefixes);
        assert_eq!(format!("{prefixes:?}"), "CausalContext(<1:2, 4:1>)");
    }

    /// Says of one event at a time whether it is known, as a type without ranges does.
    struct OneByOne(CausalContext);

    impl Knows for OneByOne {
        fn knows(&self, dot: Dot) -> bool {
            self.0.contains(dot)
        }
    }

    #[test]
    fn default_methods_of_knows_agree_with_a_context() {
        let seen = context(&[(1, 1), (1, 2), (1, 5), (1, 70), (2, 3), (3, u64::MAX)]);
        let single = OneByOne(seen.clone());
        assert!(single.as_context().is_none());
        for (first, last, known) in [(2, 4, true), (3, 4, false), (5, 5, true), (6, 6, false)] {
            let replica = ReplicaId(1);
            let run = DotRange {
                replica,
                first,
                last,
            };
            assert_eq!((seen.knows_any(run), single.knows_any(run)), (known, known));
        }
        let asked = context(&[(1, 2), (1, 3), (2, 3), (9, 1)]);
        let unknown = context(&[(1, 3), (9, 1)]);
        assert_eq!(seen.unknown_of(&asked), unknown);
        assert_eq!(single.unknown_of(&asked), unknown);
        for (replica, first, mask) in [(1, 1, 0b10011), (1, 69, 0b10), (3, u64::MAX - 1, 0b10)] {
            let replica = ReplicaId(replica);
            assert_eq!(seen.mask(replica, first), mask);
            assert_eq!(single.mask(replica, first), mask);
        }
        let spans = |replica| seen.spans(ReplicaId(replica)).collect::<Vec<_>>();
        assert_eq!(spans(1), [(1, 2), (5, 5), (70, 70)]);
        assert_eq!(spans(4), []);
        let everything: Vec<_> = single.spans(ReplicaId(4)).collect();
        assert_eq!(everything, [(1, u64::MAX)]);
    }
}
