//! Closed (sealed) writers: stopped incarnations whose surviving events all replicas have seen.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::causal::{CausalContext, DotRange, ReplicaId};
use crate::lattice::{Difference, Lattice};

/// The set of closed (sealed) writers, with the surviving events of each.
///
/// A replica that loses its data never writes under its old ID again. That writer can be *closed*
/// once it is certain that all of its surviving events are known to all replicas. Closing adds
/// every possible dot of the writer to the causal context of every key, so that no replica waits
/// for events that no longer exist. This type records which events survived. Every other event of a
/// closed writer is permanently **lost**.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | closing two writers | both writers are closed |
/// | closing one writer at two replicas | an event survives if either replica recorded it |
///
/// **Order and join.** The order is set inclusion. The join is the union of the writers and the
/// union of their surviving events.
///
/// **Invariants.** Every surviving event belongs to a closed writer. No range of surviving events
/// ends at `u64::MAX`.
///
/// **Cost.** The set stores one replica ID per data loss, plus one range for each gap that the loss
/// left in the writer's events.
///
/// ```
/// use crdt::causal::{CausalContext, Dot};
/// use crdt::store::Closed;
/// use crdt::{Lattice, ReplicaId};
///
/// let dead = ReplicaId(7);
/// let seen: CausalContext = [1, 2, 3].map(|counter| Dot::new(dead, counter)).into_iter().collect();
/// let mut here = Closed::default();
/// let mut there = Closed::default();
/// // Only the writer's first two events had reached another replica when it was closed.
/// let left = seen.ranges().next().map(|run| crdt::causal::DotRange { last: 2, ..run });
/// here.record(dead, &left.into_iter().collect());
/// there.join(&here);
/// assert!(there.contains(dead));
/// assert_eq!(there.lost_of(&seen).to_string(), "<7:0+3>");
/// ```
///
/// **Not for** writers that may return. If one of their events turns up after closing, it is
/// treated as lost.
///
/// Source: specific to this crate.
#[doc(alias("sealed", "sealed incarnations"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Closed {
    writers: BTreeSet<ReplicaId>,
    left: CausalContext,
}

impl Closed {
    /// Returns `true` if no writer is closed.
    pub fn is_empty(&self) -> bool {
        self.writers.is_empty()
    }

    /// Returns `true` if `writer` is closed.
    pub fn contains(&self, writer: ReplicaId) -> bool {
        self.writers.contains(&writer)
    }

    /// Iterates over the closed writers in order of replica ID.
    pub fn writers(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.writers.iter().copied()
    }

    /// Returns the surviving events of all closed writers.
    #[doc(alias = "surviving dots")]
    pub const fn left(&self) -> &CausalContext {
        &self.left
    }

    /// Records that `writer` is closed (will never write again), and that its events in `left`
    /// survived the loss of its data. Returns `true` if the set changed.
    ///
    /// Events of other writers in `left` are ignored. So are ranges of counters that end at
    /// `u64::MAX`: closing a writer adds such a range to a causal context, so it does not list real
    /// events. [`MapReplica::close`](crate::store::MapReplica::close) calls this method for its own
    /// map.
    pub fn record(&mut self, writer: ReplicaId, left: &CausalContext) -> bool {
        let is_new = self.writers.insert(writer);
        let runs = left.ranges();
        let left: CausalContext = runs
            .filter(|range| range.replica == writer && !is_tail(range))
            .collect();
        self.left.join(&left) | is_new
    }

    /// Returns the events in `context` that are permanently lost: they belong to a closed writer
    /// and did not survive.
    pub fn lost_of(&self, context: &CausalContext) -> CausalContext {
        let of_closed = context.ranges().filter(|r| self.contains(r.replica));
        let of_closed: CausalContext = of_closed.collect();
        of_closed.difference(&self.left)
    }

    /// Returns `context` without the lost events of closed writers.
    pub(crate) fn existing(&self, context: CausalContext) -> CausalContext {
        if self.is_empty() {
            context
        } else {
            context.difference(&self.lost_of(&context))
        }
    }

    /// Reduces each unbounded range of a closed writer in `context` to its surviving events.
    pub(crate) fn without_tails(&self, context: CausalContext) -> CausalContext {
        let is_cut = |range: &DotRange| is_tail(range) && self.contains(range.replica);
        if !context.ranges().any(|range| is_cut(&range)) {
            return context;
        }
        let (tails, rest): (Vec<_>, Vec<_>) = context.ranges().partition(is_cut);
        let tails: CausalContext = tails.into_iter().collect();
        let mut real: CausalContext = rest.into_iter().collect();
        real.join(&tails.intersection(&self.left));
        real
    }

    /// Computes [`without_tails`](Self::without_tails) in one pass and one copy, for the usual case
    /// that `context` contains all possible events of every closed writer. Returns `None`
    /// otherwise.
    pub(crate) fn without_whole_tails(&self, context: &CausalContext) -> Option<CausalContext> {
        let mut writers = self.writers().peekable();
        let mut real = self.left.clone();
        for range in context.ranges() {
            let is_whole = range.first == 1 && is_tail(&range);
            if !is_whole || writers.next_if_eq(&range.replica).is_none() {
                real.insert_range(range);
            }
        }
        writers.peek().is_none().then_some(real)
    }
}

/// Returns `true` if `range` is unbounded. Only closing a writer creates such a range.
const fn is_tail(range: &DotRange) -> bool {
    range.last == u64::MAX
}

impl Lattice for Closed {
    fn join(&mut self, other: &Self) -> bool {
        let before = self.writers.len();
        self.writers.extend(&other.writers);
        self.left.join(&other.left) | (self.writers.len() > before)
    }
}

impl Difference for Closed {
    /// Returns the writers and surviving events that `other` lacks. A writer that `other` already
    /// has is included only if it has additional surviving events.
    fn difference(&self, other: &Self) -> Self {
        let left = self.left.difference(&other.left);
        let new = self.writers.difference(&other.writers).copied();
        let writers = new.chain(left.ranges().map(|range| range.replica));
        Self {
            writers: writers.collect(),
            left,
        }
    }
}

impl PartialOrd for Closed {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let includes =
            |a: &Self, b: &Self| a.writers.is_superset(&b.writers) && a.left.includes(&b.left);
        crate::lattice::order_of_inclusion(includes(other, self), includes(self, other))
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{Closed, is_tail};
    use crate::causal::{CausalContext, ReplicaId};
    use crate::codec::InvalidBytes;
    use alloc::collections::BTreeSet;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer};

    impl<'de> Deserialize<'de> for Closed {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(rename = "Closed")]
            struct Wire {
                #[serde(deserialize_with = "writers")]
                writers: BTreeSet<ReplicaId>,
                left: CausalContext,
            }
            let Wire { writers, left } = Wire::deserialize(deserializer)?;
            if left.ranges().any(|range| !writers.contains(&range.replica)) {
                return Err(D::Error::custom(InvalidBytes::NotClosed));
            }
            if left.ranges().any(|range| is_tail(&range)) {
                return Err(D::Error::custom(InvalidBytes::CounterOverflow));
            }
            Ok(Self { writers, left })
        }
    }

    fn writers<'de, D: Deserializer<'de>>(decoder: D) -> Result<BTreeSet<ReplicaId>, D::Error> {
        let writers = crate::codec::wire::ascending(decoder, "closed writers")?;
        Ok(writers.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(replica: u64, first: u64, last: u64) -> DotRange {
        DotRange {
            replica: ReplicaId(replica),
            first,
            last,
        }
    }

    fn context(ranges: &[DotRange]) -> CausalContext {
        ranges.iter().copied().collect()
    }

    #[test]
    fn events_of_a_closed_writer_that_did_not_survive_are_lost() {
        let mut closed = Closed::default();
        closed.record(ReplicaId(7), &context(&[range(7, 1, 3), range(7, 5, 5)]));
        let seen = context(&[range(1, 1, 9), range(7, 2, 4)]);
        assert_eq!(closed.lost_of(&seen), context(&[range(7, 4, 4)]));
        assert!(closed.lost_of(&context(&[range(1, 1, 9)])).is_empty());
    }

    #[test]
    fn a_tail_stands_for_the_events_that_are_left() {
        let mut closed = Closed::default();
        closed.record(ReplicaId(7), &context(&[range(7, 1, 3)]));
        let all = context(&[range(1, 1, 9), range(7, 1, u64::MAX)]);
        let real = context(&[range(1, 1, 9), range(7, 1, 3)]);
        assert_eq!(closed.without_tails(all), real);
        assert_eq!(closed.without_tails(real.clone()), real);
        // Beyond what is left there is nothing.
        assert!(
            closed
                .without_tails(context(&[range(7, 4, u64::MAX)]))
                .is_empty()
        );
    }

    #[test]
    fn shortcut_for_whole_tails_agrees_with_the_general_case_or_declines() {
        let mut closed = Closed::default();
        closed.record(ReplicaId(2), &context(&[range(2, 1, 3), range(2, 5, 5)]));
        closed.record(ReplicaId(3), &CausalContext::default());
        let shapes = [(1, 0), (1, 4), (3, u64::MAX), (1, u64::MAX)];
        for choice in 0..256_usize {
            let shape = |replica: u64| shapes[choice >> (2 * (replica - 1)) & 3];
            let all = context(&[1, 2, 3, 4].map(|r| range(r, shape(r).0, shape(r).1)));
            let applies = shape(2) == shapes[3] && shape(3) == shapes[3];
            let expected = applies.then(|| closed.without_tails(all.clone()));
            assert_eq!(closed.without_whole_tails(&all), expected);
        }
    }

    #[test]
    fn record_keeps_only_bounded_ranges_of_the_writer() {
        let mut closed = Closed::default();
        let all = context(&[range(1, 1, 3), range(7, 1, 3), range(7, 9, u64::MAX)]);
        assert!(closed.record(ReplicaId(7), &all));
        assert_eq!(*closed.left(), context(&[range(7, 1, 3)]));
        assert!(!closed.record(ReplicaId(7), &context(&[range(7, 2, 3)])));
        assert!(closed.record(ReplicaId(7), &context(&[range(7, 5, 5)])));
    }

    #[test]
    fn a_difference_names_the_writers_of_what_is_left() {
        let mut one = Closed::default();
        one.record(ReplicaId(7), &context(&[range(7, 1, 3)]));
        let mut more = one.clone();
        more.record(ReplicaId(7), &context(&[range(7, 5, 5)]));
        more.record(ReplicaId(8), &CausalContext::default());
        let news = more.difference(&one);
        assert_eq!(news.to_string(), "{7, 8} leaving <7:0+5>");
        assert_eq!(one.difference(&more), Closed::default());
        assert_eq!(more.difference(&Closed::default()), more);
    }

    #[test]
    fn joining_tells_whether_there_was_news() {
        let mut one = Closed::default();
        assert!(one.is_empty());
        one.record(ReplicaId(7), &CausalContext::default());
        assert!(!one.is_empty(), "though nothing is left");
        let mut other = Closed::default();
        other.record(ReplicaId(7), &context(&[range(7, 1, 3)]));
        assert!(one.join(&other) && !one.join(&other));
        assert!(Closed::default().join(&one) && one == other);
    }
}
