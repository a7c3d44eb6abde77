//! The membership views and watermarks that determine when a tombstone can be purged.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::fmt::{self, Display};

use crate::causal::{CausalContext, ReplicaId};
use crate::clock::Timestamp;
use crate::clock::horizon::Horizon;
use crate::collections::text;
use crate::lattice::{Difference, Lattice};

/// A membership view: the incarnations that have occupied each position in a replica set. A
/// *position* is the number of one member of the set, and an *incarnation* is one replica ID under
/// which that member has written.
///
/// The highest replica ID at a position is the current incarnation. The lower IDs are previous
/// incarnations. They block the garbage collection of tombstones until they are *retired*, which
/// means that no more of their writes can arrive.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two incarnations recorded for one position | both are kept, and the higher ID is current |
///
/// **Order and join.** The order is set inclusion, and the join is set union. A view only ever
/// gains incarnations.
///
/// **Invariants.** Every position in the view has at least one incarnation.
///
/// **Cost.** The view stores one replica ID per position, plus one per data loss.
///
/// ```
/// use crdt::causal::OwnerView;
/// use crdt::{Lattice, ReplicaId};
///
/// let mut here = OwnerView::default();
/// let mut there = OwnerView::default();
/// here.record(0, ReplicaId(11));
/// there.record(0, ReplicaId(10));
/// assert!(there.join(&here));
/// assert_eq!(there.current(0), Some(ReplicaId(11)));
/// assert!(there.is_fenced(0, ReplicaId(10)), "the dead incarnation is refused");
/// ```
///
/// **Not for** groups whose members join and leave. The positions are fixed, and the IDs at each
/// position must increase.
///
/// Source: specific to this crate.
#[doc(alias = "membership view")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct OwnerView {
    positions: BTreeMap<u32, BTreeSet<ReplicaId>>,
}

impl OwnerView {
    /// Records that `replica` is or was the incarnation at `position`. Returns `true` if the view
    /// changed.
    ///
    /// The delta of this change is a view that contains only this entry.
    pub fn record(&mut self, position: u32, replica: ReplicaId) -> bool {
        self.positions.entry(position).or_default().insert(replica)
    }

    /// Returns the current incarnation at `position`, or `None` if the view has none.
    pub fn current(&self, position: u32) -> Option<ReplicaId> {
        self.positions
            .get(&position)
            .and_then(|all| all.last().copied())
    }

    /// Returns `true` if a later incarnation has replaced `replica` at `position`. Messages from a
    /// replaced incarnation must be rejected.
    pub fn is_fenced(&self, position: u32, replica: ReplicaId) -> bool {
        self.current(position)
            .is_some_and(|current| replica < current)
    }

    /// Iterates over all current and previous incarnations, sorted by position and then by replica
    /// ID.
    pub fn incarnations(&self) -> impl Iterator<Item = (u32, ReplicaId)> + '_ {
        self.positions
            .iter()
            .flat_map(|(p, all)| all.iter().map(|r| (*p, *r)))
    }

    /// Iterates over the positions, each with its current incarnation.
    pub fn currents(&self) -> impl Iterator<Item = (u32, ReplicaId)> + '_ {
        self.positions
            .iter()
            .filter_map(|(p, all)| all.last().map(|r| (*p, *r)))
    }
}

impl OwnerView {
    /// Returns a copy of the view without its retired incarnations: the previous incarnations from
    /// which no more writes can arrive.
    ///
    /// `retired` maps a position to the first replica ID to keep; lower IDs at that position are
    /// omitted. A replica that can receive no more writes from those incarnations may use the
    /// result to compute its [horizon](Promises::horizon). Do not send the result to other
    /// replicas.
    #[must_use = "the view itself stays as it is"]
    pub fn without_those_before(&self, retired: &BTreeMap<u32, ReplicaId>) -> Self {
        let mut view = self.clone();
        for (position, replicas) in &mut view.positions {
            if let Some(first) = retired.get(position) {
                replicas.retain(|replica| replica >= first);
            }
        }
        view.positions.retain(|_, replicas| !replicas.is_empty());
        view
    }
}

impl Lattice for OwnerView {
    fn join(&mut self, other: &Self) -> bool {
        other
            .incarnations()
            .fold(false, |grew, (p, r)| self.record(p, r) | grew)
    }
}

impl Difference for OwnerView {
    fn difference(&self, other: &Self) -> Self {
        let mut news = Self::default();
        for (position, replica) in self.incarnations() {
            let held = other.positions.get(&position);
            if held.is_none_or(|all| !all.contains(&replica)) {
                news.record(position, replica);
            }
        }
        news
    }
}

impl PartialOrd for OwnerView {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        if self == other {
            return Some(core::cmp::Ordering::Equal);
        }
        let includes = |a: &Self, b: &Self| {
            b.positions
                .iter()
                .all(|(p, ids)| a.positions.get(p).is_some_and(|all| all.is_superset(ids)))
        };
        crate::lattice::order_of_inclusion(includes(other, self), includes(self, other))
    }
}

/// A low watermark: a lower bound on the timestamps of one incarnation's future writes.
///
/// The incarnation guarantees that each of its events with a counter above `counter` has a
/// timestamp above `time`.
#[doc(alias("low watermark", "watermark", "closed timestamp"))]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Promise {
    /// The exclusive lower bound on the timestamps of the incarnation's later events.
    pub time: Timestamp,
    /// The number of events that the incarnation had generated when it made the promise.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub counter: u64,
}

/// The highest [`Promise`] (low watermark) of each incarnation, used to decide when tombstones can
/// be purged.
///
/// Replicas relay promises to each other unchanged. A replica must join the sender's [`OwnerView`]
/// before it joins the sender's promises. Otherwise it could overlook a new incarnation, which
/// could then write with a timestamp below tombstones that have already been purged.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two promises of one incarnation | the higher promise wins |
/// | promises of two incarnations | both are kept |
///
/// **Order and join.** The join keeps the higher promise of each incarnation. Promises are compared
/// by time and then by counter.
///
/// **Invariants.** There is at most one promise per incarnation. After making a promise, an
/// incarnation must issue only timestamps above the promised time.
///
/// **Cost.** The state is three integers per incarnation. A join takes logarithmic time for each
/// promise of the other side. Computing the horizon is linear in the number of incarnations in the
/// view.
///
/// ```
/// use crdt::causal::{CausalContext, Dot};
/// use crdt::causal::{OwnerView, Promise, Promises};
/// use crdt::{Lattice, ReplicaId, Timestamp};
///
/// let me = ReplicaId(1);
/// let other = ReplicaId(2);
/// let mut view = OwnerView::default();
/// view.record(0, me);
/// view.record(1, other);
/// let mut promises = Promises::default();
/// let mut news = Promises::default();
/// news.record(other, Promise { time: Timestamp(20), counter: 1 });
/// let mut known = CausalContext::default();
/// let horizon = |promises: &Promises, known: &_| promises.horizon(&view, 2, me, known, Timestamp(30));
/// assert!(horizon(&promises, &known).is_none(), "the other owner has promised nothing");
/// promises.join(&news);
/// assert!(horizon(&promises, &known).is_none(), "an event from before its promise is not here");
/// known.insert(Dot::new(other, 1));
/// assert_eq!(horizon(&promises, &known).map(|horizon| horizon.time()), Some(Timestamp(20)));
/// ```
///
/// **Not for** systems where a writer's clock can fall back below its promise, or where some
/// writers are unknown.
///
/// Source: specific to this crate. The closed timestamps in Taft et al., *CockroachDB: The
/// Resilient Geo-Distributed SQL Database*, SIGMOD 2020, are the same kind of guarantee.
#[doc(alias("low watermarks", "closed timestamps"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Promises {
    by_replica: BTreeMap<ReplicaId, Promise>,
}

impl Promises {
    /// Returns the highest known promise of `replica`, if any.
    pub fn of(&self, replica: ReplicaId) -> Option<Promise> {
        self.by_replica.get(&replica).copied()
    }

    /// Iterates over the incarnations and their promises, in order of replica ID.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, Promise)> + '_ {
        self.by_replica.iter().map(|(r, p)| (*r, *p))
    }

    /// Records a promise of `replica`. Returns `true` if it is the first or is higher than the
    /// stored one.
    ///
    /// The delta of this change contains only this promise.
    pub fn record(&mut self, replica: ReplicaId, promise: Promise) -> bool {
        let higher = self.of(replica).is_none_or(|held| held < promise);
        if higher {
            self.by_replica.insert(replica, promise);
        }
        higher
    }

    /// Computes the garbage-collection watermark: the timestamp up to which replica `own` may purge
    /// tombstones.
    ///
    /// `base` is that replica's base causal context (the events that it has seen for all keys), and
    /// `clock` is its current clock value. `owners` is the size of the replica set, in which each
    /// member has one position. The result is the minimum of `clock` and the low watermarks
    /// ([`Promise`]s) of all other incarnations in `view`.
    ///
    /// Returns `None` in any of these cases:
    ///
    /// - `view` is empty or has fewer than `owners` positions.
    /// - Another incarnation in `view` has no recorded promise.
    /// - `base` lacks an event that another incarnation generated before its promise.
    pub fn horizon(
        &self,
        view: &OwnerView,
        owners: usize,
        own: ReplicaId,
        base: &CausalContext,
        clock: Timestamp,
    ) -> Option<Horizon> {
        if view.currents().count() < owners.max(1) {
            return None;
        }
        let mut time = clock;
        for (_, replica) in view.incarnations().filter(|(_, r)| *r != own) {
            let promise = self.of(replica)?;
            if !base.includes_prefix(replica, promise.counter) {
                return None;
            }
            time = time.min(promise.time);
        }
        Some(Horizon { time })
    }

    /// Returns the incarnations in `view` that prevent purging tombstones with timestamp `time`,
    /// each with the reason.
    ///
    /// An empty result does not guarantee that the tombstones can be purged. A
    /// [`horizon`](Self::horizon) also requires a view with all positions, and never exceeds the
    /// local clock.
    pub fn held_back_by(
        &self,
        view: &OwnerView,
        own: ReplicaId,
        base: &CausalContext,
        time: Timestamp,
    ) -> Vec<(ReplicaId, HeldBack)> {
        let others = view.incarnations().filter(|(_, r)| *r != own);
        let reason = |replica| match self.of(replica) {
            None => Some(HeldBack::NoPromise),
            Some(promise) if !base.includes_prefix(replica, promise.counter) => {
                Some(HeldBack::EventsMissing {
                    promised: promise.counter,
                })
            }
            Some(promise) if promise.time < time => Some(HeldBack::PromisedBelow {
                promised: promise.time,
            }),
            Some(_) => None,
        };
        others
            .filter_map(|(_, replica)| Some((replica, reason(replica)?)))
            .collect()
    }
}

/// The reason why an incarnation prevents a tombstone from being purged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum HeldBack {
    /// This replica has received no [`Promise`] (low watermark) from the incarnation.
    #[error("the replica has not reported a lower bound for the timestamps of its future writes")]
    NoPromise,
    /// Some events that the incarnation generated before its promise have not reached this replica.
    #[error("some of the replica's first {promised} writes have not arrived at this node")]
    EventsMissing {
        /// The number of events that the incarnation had generated when it made the promise.
        #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
        promised: u64,
    },
    /// The incarnation's promise is below the tombstone's timestamp, so it may still issue an older
    /// write.
    #[error("the replica may still write with any timestamp above {promised}")]
    PromisedBelow {
        /// The promised time: all of the incarnation's later writes have higher timestamps.
        promised: Timestamp,
    },
}

impl Lattice for Promises {
    fn join(&mut self, other: &Self) -> bool {
        other
            .iter()
            .fold(false, |grew, (r, p)| self.record(r, p) | grew)
    }
}

impl Difference for Promises {
    fn difference(&self, other: &Self) -> Self {
        let higher =
            |(replica, promise): &(ReplicaId, Promise)| other.of(*replica) < Some(*promise);
        let mut news = Self::default();
        news.by_replica.extend(self.iter().filter(higher));
        news
    }
}

impl PartialOrd for Promises {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        let includes = |a: &Self, b: &Self| b.iter().all(|(r, p)| a.of(r).is_some_and(|q| q >= p));
        crate::lattice::order_of_inclusion(includes(other, self), includes(self, other))
    }
}

impl Display for OwnerView {
    /// Formats the incarnations at each position with the current one last, for example
    /// `{0: 1 < 11, 1: 5}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        let mut before = None;
        for (position, replica) in self.incarnations() {
            match before {
                Some(same) if same == position => write!(f, " < {replica}")?,
                Some(_) => write!(f, ", {position}: {replica}")?,
                None => write!(f, "{position}: {replica}")?,
            }
            before = Some(position);
        }
        f.write_str("}")
    }
}

impl Display for Promise {
    /// Formats the promise as, for example, `above @300 after 2`: all events after the second have
    /// timestamps above 300.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "above {} after {}", self.time, self.counter)
    }
}

impl Display for Promises {
    /// Formats each replica ID with its promise, for example `{11: above @300 after 2}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::map(f, self.iter())
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{OwnerView, Promise, Promises};
    use crate::causal::ReplicaId;
    use crate::codec::InvalidBytes;
    use crate::codec::wire::Number;
    use alloc::collections::{BTreeMap, BTreeSet};
    use serde::{Deserialize, Deserializer};

    /// The incarnations at one position.
    struct Incarnations(BTreeSet<ReplicaId>);

    impl<'de> Deserialize<'de> for Incarnations {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let all = crate::codec::wire::ascending(deserializer, "incarnations")?;
            if all.is_empty() {
                let error = InvalidBytes::Empty("a position of an owner view");
                return Err(serde::de::Error::custom(error));
            }
            Ok(Self(all.into_iter().collect()))
        }
    }

    impl<'de> Deserialize<'de> for OwnerView {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(rename = "OwnerView")]
            struct Wire {
                #[serde(deserialize_with = "positions")]
                positions: BTreeMap<Number<u32>, Incarnations>,
            }
            let Wire { positions } = Wire::deserialize(deserializer)?;
            let positions = positions.into_iter().map(|(p, all)| (p.0, all.0));
            Ok(Self {
                positions: positions.collect(),
            })
        }
    }

    /// JSON keys are strings, and serde does not convert buffered keys back to integers.
    fn positions<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<Number<u32>, Incarnations>, D::Error> {
        crate::codec::wire::ascending_map(deserializer, "positions of an owner view")
    }

    impl<'de> Deserialize<'de> for Promises {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(rename = "Promises")]
            struct Wire {
                #[serde(deserialize_with = "by_replica")]
                by_replica: BTreeMap<ReplicaId, Promise>,
            }
            let Wire { by_replica } = Wire::deserialize(deserializer)?;
            Ok(Self { by_replica })
        }
    }

    fn by_replica<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<ReplicaId, Promise>, D::Error> {
        crate::codec::wire::ascending_map(deserializer, "promises")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dot;

    const A: ReplicaId = ReplicaId(1);
    const B: ReplicaId = ReplicaId(2);
    const C: ReplicaId = ReplicaId(3);

    fn promise(counter: u64, time: u64) -> Promise {
        Promise {
            counter,
            time: Timestamp(time),
        }
    }

    fn view() -> OwnerView {
        let mut view = OwnerView::default();
        view.record(0, A);
        view.record(1, B);
        view
    }

    #[test]
    fn the_horizon_needs_every_owner_and_every_promised_event() {
        let mut promises = Promises::default();
        let mut view = view();
        let mut base = CausalContext::default();
        let horizon = |promises: &Promises, view: &OwnerView, base: &CausalContext| {
            promises
                .horizon(view, 2, A, base, Timestamp(50))
                .map(|h| h.time())
        };
        assert_eq!(
            horizon(&promises, &view, &base),
            None,
            "B has promised nothing"
        );
        promises.record(B, promise(1, 20));
        assert_eq!(
            horizon(&promises, &view, &base),
            None,
            "an event of B is missing"
        );
        base.insert(Dot::new(B, 1));
        assert_eq!(horizon(&promises, &view, &base), Some(Timestamp(20)));
        promises.record(B, promise(1, 70));
        assert_eq!(
            horizon(&promises, &view, &base),
            Some(Timestamp(50)),
            "the own clock counts"
        );
        view.record(1, C);
        assert_eq!(
            horizon(&promises, &view, &base),
            None,
            "the new incarnation has promised nothing"
        );
        promises.record(C, promise(0, 90));
        assert_eq!(
            horizon(&promises, &view, &base),
            Some(Timestamp(50)),
            "the dead one still counts"
        );
        assert_eq!(
            promises.horizon(&view, 3, A, &base, Timestamp(50)),
            None,
            "an owner is unheard of"
        );
    }

    #[test]
    fn incarnations_before_a_retired_one_are_left_out() {
        let mut all = view();
        all.record(1, C);
        let without = |position, first| all.without_those_before(&[(position, first)].into());
        let left = |view: &OwnerView| view.incarnations().collect::<Vec<_>>();
        assert_eq!(left(&without(1, C)), [(0, A), (1, C)]);
        assert_eq!(without(1, B), all);
        assert_eq!(without(2, C), all, "nobody is at that position");
        // A position where all are retired is not in it, so that the others are all that is waited for.
        let mut others = OwnerView::default();
        others.record(0, A);
        assert_eq!(without(1, ReplicaId(4)), others);
    }

    #[test]
    fn nobody_is_no_proof() {
        let base = CausalContext::default();
        let clock = Timestamp(50);
        let horizon = |view: &OwnerView| Promises::default().horizon(view, 0, A, &base, clock);
        assert_eq!(horizon(&OwnerView::default()), None);
        let mut alone = OwnerView::default();
        alone.record(0, A);
        assert!(horizon(&alone).is_some());
    }

    #[test]
    fn held_back_by_names_each_replica_that_prevents_a_purge() {
        let mut promises = Promises::default();
        let view = view();
        let mut base = CausalContext::default();
        let held = |promises: &Promises, base: &CausalContext| {
            promises.held_back_by(&view, A, base, Timestamp(30))
        };
        assert_eq!(held(&promises, &base), [(B, HeldBack::NoPromise)]);
        promises.record(B, promise(1, 20));
        let promised = 1;
        let time = Timestamp(20);
        assert_eq!(
            held(&promises, &base),
            [(B, HeldBack::EventsMissing { promised })]
        );
        base.insert(Dot::new(B, 1));
        let promised = time;
        assert_eq!(
            held(&promises, &base),
            [(B, HeldBack::PromisedBelow { promised })]
        );
        promises.record(B, promise(1, 30));
        assert_eq!(held(&promises, &base), []);
    }

    #[test]
    fn a_lower_promise_changes_nothing() {
        let mut promises = Promises::default();
        assert!(promises.record(B, promise(5, 20)));
        assert!(!promises.record(B, promise(4, 10)));
        assert_eq!(promises.of(B), Some(promise(5, 20)));
    }
}
