//! Version vectors: how many events of each replica have been seen.

use alloc::collections::{BTreeMap, btree_map};
use alloc::vec::{self, Vec};
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::iter::Zip;
use core::slice;
use either::Either;
use smallvec::SmallVec;

use crate::causal::{CounterOverflow, Dot, ReplicaId};
use crate::lattice::{Difference, Lattice};

/// Replicas kept inline, without a heap allocation.
const INLINE: usize = 4;

type Entry = (ReplicaId, u64);

/// Up to this number of replicas, an inline loop compares two lists faster than `==` does.
const SHORT: usize = 8;

/// The most replicas that are stored as a list, which bounds the numbers that a new replica moves.
const MAX_LIST: usize = 512;

/// A version vector: for each replica, the number of its events in a causal history that has no
/// gaps.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | increments at two replicas | the two vectors are concurrent, and their join counts both events |
///
/// **Order and join.** `a <= b` if every counter of `b` is at least the corresponding counter of
/// `a`. Two vectors can be concurrent. The join takes the maximum for each replica.
///
/// **Invariants.** Entries are sorted by replica, no replica appears twice, and no counter is zero.
/// Equal vectors therefore have the same encoding.
///
/// **Cost.** Comparison, join and the dominance test are linear in the number of replicas. They
/// need no search if both vectors list the same replicas. Joining a delta of one replica takes
/// logarithmic time. A vector of up to four replicas does not allocate. Binary formats store each
/// replica ID as the difference from the previous ID; text formats store the ID itself.
///
/// ```
/// use crdt::causal::VersionVector;
/// use crdt::ReplicaId;
///
/// let a = ReplicaId(1);
/// let b = ReplicaId(2);
/// let mut left = VersionVector::default();
/// left.increment(a);
/// let mut right = VersionVector::default();
/// right.increment(b);
/// assert!(left.is_concurrent(&right));
/// ```
///
/// **Not for** histories with gaps: a vector cannot represent "events 1 and 3, but not 2". Use
/// [`CausalContext`] instead.
///
/// Sources: Parker et al., *Detection of Mutual Inconsistency in Distributed Systems*, 1983; for
/// use in a store, DeCandia et al., *Dynamo*, 2007, section 4.4.
///
/// [`CausalContext`]: crate::CausalContext
#[doc(alias("vector clock", "VectorClock", "VClock"))]
#[derive(Clone, PartialEq, Eq)]
pub struct VersionVector {
    counters: Counters,
}

/// The number of replicas determines the variant, so equal vectors have the same one.
#[derive(Clone, PartialEq, Eq)]
enum Counters {
    /// The replica IDs in ascending order, followed by their counters in the same order. Each half
    /// can be scanned as one slice.
    List(SmallVec<[u64; 2 * INLINE]>),
    /// More than [`MAX_LIST`] replicas.
    Tree(BTreeMap<ReplicaId, u64>),
}

impl VersionVector {
    /// Creates a vector that covers no events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the counter of `replica`, or 0 if the vector has no entry for it.
    pub fn counter(&self, replica: ReplicaId) -> u64 {
        match &self.counters {
            Counters::List(numbers) => {
                let (replicas, counters) = halves(numbers);
                replicas
                    .binary_search(&replica.0)
                    .map_or(0, |i| counters[i])
            }
            Counters::Tree(tree) => tree.get(&replica).copied().unwrap_or(0),
        }
    }

    /// Returns `true` if the vector covers the event `dot`.
    pub fn contains(&self, dot: Dot) -> bool {
        dot.counter <= self.counter(dot.replica)
    }

    /// Returns `true` if the vector covers no events.
    pub fn is_empty(&self) -> bool {
        self.replica_count() == 0
    }

    /// Returns the number of replicas with at least one event.
    pub fn replica_count(&self) -> usize {
        match &self.counters {
            Counters::List(numbers) => numbers.len() / 2,
            Counters::Tree(tree) => tree.len(),
        }
    }

    /// Iterates over the replicas and their counters, in order of replica ID.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        self.into_iter()
    }

    /// Returns `true` if each vector covers an event that the other does not.
    pub fn is_concurrent(&self, other: &Self) -> bool {
        self.partial_cmp(other).is_none()
    }

    /// Returns `true` if this vector covers every event of `other`.
    ///
    /// This is equivalent to `self >= other`, but faster.
    #[doc(alias = "descends")]
    #[inline]
    pub fn dominates(&self, other: &Self) -> bool {
        if let Some((mine, theirs)) = self.aligned_with(other) {
            let counters = mine.iter().zip(theirs);
            return counters.fold(true, |all, (mine, theirs)| all & (mine >= theirs));
        }
        other.replica_count() <= self.replica_count()
            && other
                .iter()
                .all(|(id, counter)| self.counter(id) >= counter)
    }

    /// Increments the counter of `replica` and returns the dot of the new event.
    ///
    /// To replicate the increment, other replicas can join a vector whose only entry is the
    /// returned dot.
    ///
    /// `replica` must be the caller's own ID, and no other copy of the vector may be incremented
    /// under that ID. Otherwise two events get the same dot. This type does not enforce the rule;
    /// [`CausalReplica`](crate::CausalReplica) does.
    ///
    /// # Panics
    /// If the counter of `replica` is already `u64::MAX`. A vector from an untrusted source can
    /// contain that value, so use [`try_increment`](Self::try_increment) for such vectors.
    pub fn increment(&mut self, replica: ReplicaId) -> Dot {
        self.try_increment(replica)
            .expect("the replica's event counter overflowed u64")
    }

    /// Increments the counter of `replica` and returns the new dot, or an error on overflow.
    ///
    /// Use this instead of [`increment`](Self::increment) if the vector comes from an untrusted
    /// source.
    ///
    /// # Errors
    /// [`CounterOverflow`] if the counter of `replica` is already `u64::MAX`. The vector is
    /// unchanged.
    ///
    /// ```
    /// use crdt::causal::{Dot, VersionVector};
    /// use crdt::counter::CounterOverflow;
    /// use crdt::ReplicaId;
    ///
    /// let a = ReplicaId(1);
    /// let b = ReplicaId(2);
    /// let mut forged: VersionVector = [(a, u64::MAX)].into_iter().collect();
    /// assert_eq!(forged.try_increment(a), Err(CounterOverflow { replica: a }));
    /// assert_eq!(forged.try_increment(b), Ok(Dot::new(b, 1)));
    /// ```
    pub fn try_increment(&mut self, replica: ReplicaId) -> Result<Dot, CounterOverflow> {
        let counter = self.counter(replica).checked_add(1);
        let counter = counter.ok_or(CounterOverflow { replica })?;
        let dot = Dot::new(replica, counter);
        self.raise(dot);
        Ok(dot)
    }

    /// Raises the counter of `dot.replica` to at least `dot.counter`.
    ///
    /// To replicate this update, other replicas can join a vector whose only entry is `dot`.
    pub fn raise(&mut self, dot: Dot) {
        self.raise_entry((dot.replica, dot.counter));
    }

    /// Returns `true` if the counter grew.
    fn raise_entry(&mut self, (replica, counter): Entry) -> bool {
        if counter == 0 {
            return false;
        }
        let held = match &mut self.counters {
            Counters::Tree(tree) => tree.entry(replica).or_insert(0),
            Counters::List(numbers) => {
                let half = numbers.len() / 2;
                match numbers[..half].binary_search(&replica.0) {
                    Ok(i) => &mut numbers[half + i],
                    Err(i) => {
                        numbers.insert(half + i, counter);
                        numbers.insert(i, replica.0);
                        if half == MAX_LIST {
                            self.counters = Counters::Tree(self.iter().collect());
                        }
                        return true;
                    }
                }
            }
        };
        let grows = *held < counter;
        *held = counter.max(*held);
        grows
    }

    fn of_ascending(entries: &[Entry]) -> Self {
        if entries.len() > MAX_LIST {
            let counters = Counters::Tree(entries.iter().copied().collect());
            return Self { counters };
        }
        let replicas = entries.iter().map(|entry| entry.0.0);
        let counters = entries.iter().map(|entry| entry.1);
        let counters = Counters::List(replicas.chain(counters).collect());
        Self { counters }
    }

    /// Returns the counters of both vectors, if they are lists of the same replicas.
    #[inline]
    fn aligned_with<'a>(&'a self, other: &'a Self) -> Option<(&'a [u64], &'a [u64])> {
        let (Counters::List(mine), Counters::List(theirs)) = (&self.counters, &other.counters)
        else {
            return None;
        };
        let mine = halves(mine);
        let theirs = halves(theirs);
        same(mine.0, theirs.0).then_some((mine.1, theirs.1))
    }

    /// An arbitrary total order, for sorted containers. It says nothing about causality.
    pub(crate) fn canonical_order(&self, other: &Self) -> Ordering {
        self.iter().cmp(other.iter())
    }
}

/// Splits a list into its replicas and their counters.
#[inline]
fn halves(numbers: &[u64]) -> (&[u64], &[u64]) {
    numbers.split_at(numbers.len() / 2)
}

/// Whether two lists are equal.
#[inline]
fn same(a: &[u64], b: &[u64]) -> bool {
    if a.len() != b.len() || a.len() > SHORT {
        return a == b;
    }
    a.iter().zip(b).fold(0, |bits, (a, b)| bits | (a ^ b)) == 0
}

impl Lattice for VersionVector {
    #[inline]
    fn join(&mut self, other: &Self) -> bool {
        // Usually both vectors list the same replicas. The counters can then be compared
        // independently of each other, without a search.
        if let (Counters::List(mine), Counters::List(theirs)) =
            (&mut self.counters, &other.counters)
        {
            let half = mine.len() / 2;
            let mine = mine.split_at_mut(half);
            let theirs = halves(theirs);
            if same(mine.0, theirs.0) {
                let mut grows = false;
                for (mine, theirs) in mine.1.iter_mut().zip(theirs.1) {
                    grows |= *mine < *theirs;
                    *mine = (*mine).max(*theirs);
                }
                return grows;
            }
        }
        (other.iter()).fold(false, |grew, entry| self.raise_entry(entry) | grew)
    }
}

impl Difference for VersionVector {
    fn difference(&self, other: &Self) -> Self {
        let lacks = |&(replica, counter): &Entry| other.counter(replica) < counter;
        let lacked: SmallVec<[Entry; INLINE]> = self.iter().filter(lacks).collect();
        Self::of_ascending(&lacked)
    }
}

impl Default for VersionVector {
    fn default() -> Self {
        let counters = Counters::List(SmallVec::new());
        Self { counters }
    }
}

impl Hash for VersionVector {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match &self.counters {
            Counters::List(numbers) => numbers.hash(state),
            Counters::Tree(tree) => tree.hash(state),
        }
    }
}

impl PartialOrd for VersionVector {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if let Some((mine, theirs)) = self.aligned_with(other) {
            let mut below = true;
            let mut above = true;
            for (mine, theirs) in mine.iter().zip(theirs) {
                below &= mine <= theirs;
                above &= mine >= theirs;
            }
            return crate::lattice::order_of_inclusion(below, above);
        }
        crate::lattice::order_of_inclusion(other.dominates(self), self.dominates(other))
    }
}

impl FromIterator<(ReplicaId, u64)> for VersionVector {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, u64)>>(iter: I) -> Self {
        let mut entries: SmallVec<[Entry; INLINE]> = iter.into_iter().collect();
        entries.retain(|entry| entry.1 > 0);
        if !entries.is_sorted_by(|a, b| a.0 < b.0) {
            sort_highest_first(&mut entries);
            entries.dedup_by_key(|entry| entry.0);
        }
        Self::of_ascending(&entries)
    }
}

/// Sorts by replica, with the highest counter of each first. This function is not generic, so the
/// sort is compiled once for all iterators.
fn sort_highest_first(entries: &mut [Entry]) {
    entries.sort_unstable_by_key(|entry| (entry.0, core::cmp::Reverse(entry.1)));
}

/// Raises each replica's counter to at least the given one.
impl Extend<(ReplicaId, u64)> for VersionVector {
    fn extend<I: IntoIterator<Item = (ReplicaId, u64)>>(&mut self, entries: I) {
        for entry in entries {
            self.raise_entry(entry);
        }
    }
}

impl IntoIterator for VersionVector {
    type Item = (ReplicaId, u64);
    type IntoIter = vec::IntoIter<(ReplicaId, u64)>;

    fn into_iter(self) -> Self::IntoIter {
        Vec::from_iter(&self).into_iter()
    }
}

impl<'a> IntoIterator for &'a VersionVector {
    type Item = (ReplicaId, u64);
    type IntoIter = VersionVectorIter<'a>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        VersionVectorIter(match &self.counters {
            Counters::List(numbers) => {
                let (replicas, counters) = halves(numbers);
                Either::Left(replicas.iter().zip(counters))
            }
            Counters::Tree(tree) => Either::Right(tree.iter()),
        })
    }
}

/// An iterator over the replicas and counters of a [`VersionVector`], in order of replica ID.
#[derive(Debug, Clone)]
#[must_use = "iterators do nothing unless they are asked for items"]
pub struct VersionVectorIter<'a>(Either<ListIter<'a>, btree_map::Iter<'a, ReplicaId, u64>>);

type ListIter<'a> = Zip<slice::Iter<'a, u64>, slice::Iter<'a, u64>>;

impl Iterator for VersionVectorIter<'_> {
    type Item = (ReplicaId, u64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Either::Left(list) => list.next().map(|(id, counter)| (ReplicaId(*id), *counter)),
            Either::Right(tree) => tree.next().map(|(id, counter)| (*id, *counter)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        either::for_both!(&self.0, entries => entries.size_hint())
    }
}

impl ExactSizeIterator for VersionVectorIter<'_> {}

impl fmt::Display for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<")?;
        for (i, (replica, counter)) in self.iter().enumerate() {
            let comma = if i == 0 { "" } else { ", " };
            write!(f, "{comma}{replica}:{counter}")?;
        }
        f.write_str(">")
    }
}

impl fmt::Debug for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VersionVector({self})")
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::VersionVector;
    use crate::causal::ReplicaId;
    use crate::codec::InvalidBytes;
    use crate::codec::wire::{MaybeCompact, Number, compact};
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl Serialize for VersionVector {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if serializer.is_human_readable() {
                return serializer.collect_seq(self.iter().map(|(id, n)| (id, Number(n))));
            }
            let mut previous = 0;
            serializer.collect_seq(self.iter().map(|(ReplicaId(replica), counter)| {
                compact(
                    replica - core::mem::replace(&mut previous, replica),
                    counter,
                )
            }))
        }
    }

    impl<'de> Deserialize<'de> for VersionVector {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            // Decode into a `Vec`: a `SmallVec` would reserve any length that the input declares.
            let is_text = deserializer.is_human_readable();
            let mut list: Vec<MaybeCompact<Number, Number>> =
                Deserialize::deserialize(deserializer)?;
            if is_text && list.iter().all(|it| !it.is_compact) {
                list.sort_unstable_by_key(|it| it.pair.0.0);
            }
            let mut entries: Vec<(ReplicaId, u64)> = Vec::with_capacity(list.len());
            for MaybeCompact { pair, is_compact } in list {
                let (Number(replica), Number(counter)) = pair;
                let previous = entries.last().map(|e| e.0.0);
                let replica = match previous {
                    Some(previous) if is_compact => previous.checked_add(replica),
                    _ => Some(replica),
                };
                let Some(replica) = replica.filter(|id| previous.is_none_or(|p| p < *id)) else {
                    return Err(D::Error::custom(InvalidBytes::Unsorted("version vector")));
                };
                if counter == 0 {
                    return Err(D::Error::custom(InvalidBytes::ZeroCounter));
                }
                entries.push((ReplicaId(replica), counter));
            }
            Ok(Self::of_ascending(&entries))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(entries: &[(u64, u64)]) -> VersionVector {
        entries.iter().map(|&(r, c)| (ReplicaId(r), c)).collect()
    }

    #[test]
    fn order_is_that_of_every_counter() {
        let a = vector(&[(1, 2), (3, 1)]);
        assert_eq!(a.partial_cmp(&a), Some(Ordering::Equal));
        assert!(vector(&[(1, 2)]) < a);
        assert!(vector(&[(3, 1)]) < a);
        assert!(a > VersionVector::default());
        assert!(vector(&[(1, 3)]).is_concurrent(&a));
        assert!(vector(&[(2, 1)]).is_concurrent(&a));
        assert!(!a.is_concurrent(&a) && !a.is_concurrent(&vector(&[(1, 2)])));
    }

    #[test]
    fn a_history_holds_the_events_up_to_its_counters() {
        let history = vector(&[(1, 2)]);
        let held = |replica, counter| history.contains(Dot::new(ReplicaId(replica), counter));
        assert!(held(1, 1) && held(1, 2) && !held(1, 3) && !held(2, 1));
        assert!(!history.is_empty() && VersionVector::default().is_empty());
        assert_eq!(format!("{history:?}"), "VersionVector(<1:2>)");
    }

    #[test]
    fn zero_counters_are_not_stored() {
        assert_eq!(vector(&[(1, 0)]), VersionVector::default());
        let mut empty = VersionVector::default();
        empty.raise(Dot::new(ReplicaId(1), 0));
        assert_eq!(empty, VersionVector::default());
    }

    #[test]
    fn entries_come_in_any_order_and_the_highest_counter_of_a_replica_counts() {
        let sorted = vector(&[(1, 3), (2, 5)]);
        assert_eq!(sorted.replica_count(), 2);
        assert_eq!(vector(&[(2, 5), (1, 3)]), sorted);
        assert_eq!(vector(&[(1, 2), (1, 3), (2, 5)]), sorted);
        assert_eq!(vector(&[(2, 5), (1, 3), (1, 2)]), sorted);
        assert_eq!(vector(&[(1, 2), (1, 3)]), vector(&[(1, 3)]));
    }

    #[test]
    fn join_interleaves() {
        let mut a = vector(&[(1, 5), (3, 1)]);
        assert!(a.join(&vector(&[(0, 1), (1, 2), (2, 2), (4, 9)])));
        assert_eq!(a.to_string(), "<0:1, 1:5, 2:2, 3:1, 4:9>");
        assert!(!a.join(&vector(&[(4, 9)])));
    }

    #[test]
    fn vector_that_outgrows_its_list_keeps_its_order_and_equality() {
        let mut grown = VersionVector::default();
        let mut entries = Vec::new();
        for id in (0..MAX_LIST as u64 + 3).rev() {
            let before = grown.clone();
            let delta = vector(&[(id, 2)]);
            assert!(grown.join(&delta) && !grown.join(&delta));
            entries.insert(0, (id, 2));
            if entries.len() + 2 > MAX_LIST {
                assert_eq!(grown, vector(&entries));
                assert!(before < grown && delta < grown);
                assert_eq!(grown.difference(&before), delta);
            }
        }
        assert!(matches!(grown.counters, Counters::Tree(_)));
        assert_eq!(grown.increment(ReplicaId(7)), Dot::new(ReplicaId(7), 3));
    }

    /// The shortcut for equal lists of replicas, and the way without, against counter by counter.
    #[test]
    fn shortcuts_say_what_the_counters_say() {
        let counters = |bits: u64| -> VersionVector {
            let entries = (0..4).map(|i| (ReplicaId(i), bits >> (2 * i) & 3));
            entries.collect()
        };
        for a in (0..256).map(counters) {
            for b in (0..256).step_by(3).map(counters) {
                let all = |f: fn(u64, u64) -> bool| {
                    (0..4).map(ReplicaId).all(|r| f(a.counter(r), b.counter(r)))
                };
                let below = all(|a, b| a <= b);
                let above = all(|a, b| a >= b);
                assert_eq!(a.dominates(&b), above);
                assert_eq!(
                    a.partial_cmp(&b),
                    crate::lattice::order_of_inclusion(below, above)
                );
                let mut joined = a.clone();
                assert_eq!(joined.join(&b), !above, "{a} {b}");
                let max = |r| a.counter(r).max(b.counter(r));
                assert_eq!(joined, (0..4).map(ReplicaId).map(|r| (r, max(r))).collect());
            }
        }
    }
}
