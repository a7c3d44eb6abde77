//! A map's causal context: a base common to all keys, plus additional context for key ranges.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

use crate::causal::{CausalContext, Dot, DotRange, Knows, ReplicaId};
use crate::lattice::{Difference, Lattice};
use crate::store::cut::Interval;
use crate::store::exceptions::Exceptions;

/// The causal context of a map: the events that a replica has seen, tracked per key range.
///
/// The context of a key `k` is `base + exception(k)`. The *base* is the context common to all keys.
/// An *exception* is additional context that applies to one key range only. The distinction matters
/// because an event that is known but not live is treated as obsolete (invariant I2 of
/// [`CausalMap`](crate::store::CausalMap)). Applying one key's context to all keys would discard
/// writes that the replica has not received.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two replicas learn about different keys or events | the join contains everything that either learned |
///
/// **Order and join.** `a <= b` if, for every key, the context in `b` includes the context in `a`.
/// The join is the union of the contexts for each key.
///
/// **Invariants.** The base contains every event that is known for all keys. No exception contains
/// an event of the base. Exceptions are stored in a normal form. Equivalent contexts therefore
/// compare equal.
///
/// **Cost.** A query searches the list of exceptions, which is empty on most replicas, and then
/// looks in one or two contexts. Joining the context of one key takes additional time linear in the
/// number of exceptions, if there are any.
///
/// ```
/// use crdt::store::{Knowledge, MapReplica};
/// use crdt::{Lattice, MvCell, ReplicaId};
///
/// let mut a: MapReplica<&str, MvCell<u8>> = MapReplica::new(ReplicaId(1));
/// let _tea = a.write("tea", |cell, dot| cell.write(dot, 1));
/// let _milk = a.write("milk", |cell, dot| cell.write(dot, 2));
/// assert_eq!(a.knowledge().base().to_string(), "<1:2>");
/// // B receives only "milk", as in a read repair. Event 2 affected no other key, so it enters
/// // B's base. Event 1 is known for "milk" only.
/// let mut b: MapReplica<&str, MvCell<u8>> = MapReplica::new(ReplicaId(2));
/// b.join(&a.list_key("milk"));
/// assert_eq!(b.knowledge().base().to_string(), "<1:0+2>");
/// assert!(b.knowledge() < a.knowledge());
/// assert_eq!(b.knowledge().of_key(&"milk").to_context().to_string(), "<1:2>");
/// assert_eq!(b.knowledge().of_key(&"tea").to_context().to_string(), "<1:0+2>");
/// let both: Knowledge<&str> = b.knowledge().clone().joined(a.knowledge());
/// assert_eq!(both, *a.knowledge());
/// ```
///
/// **Not for** objects that need only one context; use [`CausalContext`] for those. Also avoid it
/// for replicas that only ever receive individual keys, because each such key needs an exception
/// until its events enter the base.
///
/// Sources: Novik et al., *Peer-to-Peer Replication in WinFS*, 2006 (knowledge with exceptions);
/// Gonçalves et al., *DottedDB*, SRDS 2017.
#[doc(alias("causal context", "map context"))]
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Knowledge<K> {
    base: CausalContext,
    exceptions: Exceptions<K>,
    /// Whether the invariants are suspended for a batch of joins. See `defer_tidying`.
    is_untidy: bool,
}

/// A borrowed view of one key's causal context: the map's base context plus any additional context
/// for that key.
///
/// Joins query this view directly, without computing the union of the two parts.
#[derive(Debug, Clone, Copy)]
pub struct Known<'a> {
    base: &'a CausalContext,
    beyond: Option<&'a CausalContext>,
}

impl<'a> Known<'a> {
    /// Returns the events known for this key in addition to the base context, if there are any.
    pub const fn beyond(&self) -> Option<&'a CausalContext> {
        self.beyond
    }

    /// Returns the union of the base context and the additional context as an owned value.
    pub fn to_context(&self) -> CausalContext {
        let mut context = self.base.clone();
        if let Some(beyond) = self.beyond {
            context.join(beyond);
        }
        context
    }

    /// Returns `true` if every event in `context` is known for this key.
    pub fn includes(&self, context: &CausalContext) -> bool {
        match self.beyond {
            None => self.base.includes(context),
            Some(beyond) => {
                self.base.includes(context) || beyond.includes(&context.difference(self.base))
            }
        }
    }
}

impl Knows for Known<'_> {
    fn knows(&self, dot: Dot) -> bool {
        self.base.contains(dot) || self.beyond.is_some_and(|c| c.contains(dot))
    }

    fn mask(&self, replica: ReplicaId, first: u64) -> u64 {
        let beyond = self.beyond.map_or(0, |c| c.mask(replica, first));
        self.base.mask(replica, first) | beyond
    }

    fn unknown_of(&self, events: &CausalContext) -> CausalContext {
        let unknown = events.difference(self.base);
        match self.beyond {
            Some(beyond) => unknown.difference(beyond),
            None => unknown,
        }
    }
}

impl<K: Ord + Clone> Knowledge<K> {
    /// Returns the base context: the events that are known for all keys.
    pub const fn base(&self) -> &CausalContext {
        &self.base
    }

    /// Returns the causal context of `key`.
    pub fn of_key(&self, key: &K) -> Known<'_> {
        Known {
            base: &self.base,
            beyond: self.exceptions.of_key(key),
        }
    }

    /// Returns the number of exceptions: key ranges that have context in addition to the base.
    pub fn exception_count(&self) -> usize {
        self.exceptions.len()
    }

    /// Iterates in key order over the key ranges that have context in addition to the base, each
    /// with that additional context.
    pub fn exceptions(&self) -> impl Iterator<Item = (Interval<K>, &Arc<CausalContext>)> + '_ {
        self.exceptions.iter()
    }

    /// Returns the union of the exceptions: the events that are known for some keys, but not all.
    ///
    /// Only for the crate `replica`. Any release may remove it.
    #[doc(hidden)]
    pub const fn excepted(&self) -> &CausalContext {
        self.exceptions.named()
    }

    /// Splits `interval` into ranges whose keys share one causal context, and returns each range
    /// with its context.
    pub fn within(&self, interval: &Interval<K>) -> Vec<(Interval<K>, Known<'_>)> {
        let parts = self.exceptions.within(interval).into_iter();
        parts
            .map(|(part, beyond)| {
                (
                    part,
                    Known {
                        base: &self.base,
                        beyond,
                    },
                )
            })
            .collect()
    }

    /// Returns `true` if every event in `context` is known for every key in `interval`.
    pub fn includes_within(&self, interval: &Interval<K>, context: &CausalContext) -> bool {
        if self.base.includes(context) {
            return true;
        }
        self.within(interval)
            .iter()
            .all(|(_, known)| known.includes(context))
    }

    /// Returns `true` if, for every key, this context contains all events that `other` contains.
    pub fn includes(&self, other: &Self) -> bool {
        self.includes_within(&Interval::all(), &other.base)
            && other
                .exceptions()
                .all(|(interval, beyond)| self.includes_within(&interval, beyond))
    }

    /// Returns the largest counter of `replica` that is known for any key, or 0 if there is none.
    pub fn last_counter(&self, replica: ReplicaId) -> u64 {
        let beyond = self.exceptions.named().last_counter(replica);
        self.base.last_counter(replica).max(beyond)
    }

    /// Returns a copy of this causal context in which `events` count as seen for all keys.
    ///
    /// Use this to avoid sending events twice. Call it on a peer's context with the events that are
    /// already on their way to that peer, and pass the result to
    /// [`delta_since`](crate::store::MapReplica::delta_since), which then leaves those events out.
    #[must_use = "this returns a new context and does not modify the original"]
    pub fn with_events(&self, events: &CausalContext) -> Self {
        let mut extended = self.clone();
        extended.join_base(events);
        extended
    }

    /// Returns the subset of `events` that is in the causal context of at least one key.
    pub(crate) fn known_of_any_key(&self, events: &CausalContext) -> CausalContext {
        let beyond = self.exceptions.named().intersection(events);
        self.base.intersection(events).joined(&beyond)
    }

    /// Adds an event to the base. The caller must hold the event's effect.
    pub(crate) fn insert(&mut self, dot: Dot) -> bool {
        let grew = self.base.insert(dot);
        if grew {
            self.settle();
        }
        grew
    }

    /// Adds events like [`insert`](Self::insert), with one pass over the exceptions. Calls `on_new`
    /// for each event that the base lacked.
    pub(crate) fn insert_all(
        &mut self,
        dots: impl Iterator<Item = Dot>,
        mut on_new: impl FnMut(Dot),
    ) {
        let mut grew = false;
        for dot in dots {
            if self.base.insert(dot) {
                grew = true;
                on_new(dot);
            }
        }
        if grew {
            self.settle();
        }
    }

    /// Adds every possible dot of `writer` to the base. Returns `true` if the base grew.
    pub(crate) fn close(&mut self, writer: ReplicaId) -> bool {
        let grew = self.base.insert_range(DotRange {
            replica: writer,
            first: 1,
            last: u64::MAX,
        });
        if grew {
            self.settle();
        }
        grew
    }

    /// Adds events to the base.
    pub(crate) fn join_base(&mut self, context: &CausalContext) -> bool {
        let grew = self.base.join(context);
        if grew {
            self.settle();
        }
        grew
    }

    /// Adds `context` to the context of every key in `interval`. Returns `true` if any of them
    /// grew.
    pub(crate) fn join_within(&mut self, interval: &Interval<K>, context: &CausalContext) -> bool {
        if *interval == Interval::all() {
            return self.join_base(context);
        }
        if self.base.includes(context) {
            return false;
        }
        let beyond = Arc::new(context.difference(&self.base));
        let grew = self.exceptions.join(interval, &beyond);
        if grew {
            self.settle();
        }
        grew
    }

    /// Suspends the invariants, or restores them. While they are suspended, the causal context of
    /// each key is still correct.
    pub(crate) fn defer_tidying(&mut self, is_deferred: bool) {
        self.is_untidy = is_deferred;
        self.settle();
    }

    /// Restores the invariants: adds the events known for all keys to the base, and removes the
    /// base's events from the exceptions.
    fn settle(&mut self) {
        if self.is_untidy || self.exceptions.is_empty() {
            return;
        }
        if let Some(meet) = self.exceptions.meet() {
            self.base.join(&meet);
        }
        self.exceptions.strip(&self.base);
    }
}

impl<K: Ord + Clone + fmt::Debug> Lattice for Knowledge<K> {
    fn join(&mut self, other: &Self) -> bool {
        let mut grew = self.join_base(&other.base);
        for (interval, beyond) in other.exceptions() {
            grew |= self.join_within(&interval, beyond);
        }
        grew
    }
}

impl<K: Ord + Clone + fmt::Debug> Difference for Knowledge<K> {
    /// Returns, for each key, the events that `self` has seen and `other` has not.
    ///
    /// If `other` knows an event of this base for some keys only, the result contains the event for
    /// just the remaining keys.
    fn difference(&self, other: &Self) -> Self {
        let mut news = Self::default();
        let shared = self.base.difference(&other.base);
        if self.exceptions.is_empty() && other.exceptions.is_empty() {
            news.base = shared;
            return news;
        }
        let shared = Arc::new(shared);
        for (part, mine) in self.within(&Interval::all()) {
            for (part, theirs) in other.within(&part) {
                let beyond = match (mine.beyond, theirs.beyond) {
                    (None, None) => Arc::clone(&shared),
                    _ => Arc::new(mine.to_context().difference(&theirs.to_context())),
                };
                news.exceptions.join(&part, &beyond);
            }
        }
        news.settle();
        news
    }
}

impl<K: Ord + Clone> PartialOrd for Knowledge<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        crate::lattice::order_of_inclusion(other.includes(self), self.includes(other))
    }
}

impl<K> Default for Knowledge<K> {
    fn default() -> Self {
        Self {
            base: CausalContext::default(),
            exceptions: Exceptions::default(),
            is_untidy: false,
        }
    }
}

impl<K: Ord + Clone> fmt::Display for Knowledge<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.exceptions.len() {
            0 => write!(f, "{}", self.base),
            1 => write!(f, "{} and 1 exception", self.base),
            n => write!(f, "{} and {n} exceptions", self.base),
        }
    }
}

impl<K: Ord + Clone + fmt::Debug> fmt::Debug for Knowledge<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Knowledge")
            .field("base", &self.base)
            .field("exceptions", &self.exceptions().collect::<Vec<_>>())
            .finish()
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::Knowledge;
    use crate::causal::CausalContext;
    use crate::codec::InvalidBytes;
    use crate::store::cut::Interval;
    use crate::store::exceptions::Exceptions;
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(rename = "Knowledge")]
    struct Wire<K: Ord> {
        base: CausalContext,
        exceptions: Vec<(Interval<K>, CausalContext)>,
    }

    impl<K: Ord + Clone + Serialize> Serialize for Knowledge<K> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let exceptions = self
                .exceptions()
                .map(|(i, c)| (i, CausalContext::clone(c)))
                .collect();
            Wire {
                base: self.base.clone(),
                exceptions,
            }
            .serialize(serializer)
        }
    }

    impl<'de, K: Ord + Clone + Deserialize<'de>> Deserialize<'de> for Knowledge<K> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let Wire::<K> { base, exceptions } = Wire::deserialize(deserializer)?;
            let count = exceptions.len();
            if exceptions.windows(2).any(|w| w[0].0.end() > w[1].0.start()) {
                return Err(D::Error::custom(InvalidBytes::Unsorted("exceptions")));
            }
            let exceptions = Exceptions::of_steps(exceptions);
            if exceptions.named().intersects(&base)
                || !exceptions.is_normal(count)
                || exceptions.meet().is_some()
            {
                return Err(D::Error::custom(InvalidBytes::Exceptions));
            }
            Ok(Self {
                base,
                exceptions,
                is_untidy: false,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(counters: &[u64]) -> CausalContext {
        let dots = counters.iter().map(|c| Dot::new(ReplicaId(1), *c));
        dots.collect()
    }

    #[test]
    fn context_of_a_key_is_the_base_plus_its_exception() {
        let mut knowledge = Knowledge::<u8>::default();
        assert!(knowledge.join_base(&of(&[1, 2])) && !knowledge.join_base(&of(&[2])));
        assert!(knowledge.join_within(&Interval::of_key(&7), &of(&[2, 4, 70])));
        for (key, seen) in [(7, of(&[1, 2, 4, 70])), (8, of(&[1, 2]))] {
            let known = knowledge.of_key(&key);
            assert_eq!(known.to_context(), seen);
            for first in [1, 4, 65] {
                let mask = known.mask(ReplicaId(1), first);
                assert_eq!(mask, seen.mask(ReplicaId(1), first));
            }
            for asked in [of(&[1]), of(&[2, 4]), of(&[2, 3, 4])] {
                assert_eq!(known.unknown_of(&asked), asked.difference(&seen));
                assert_eq!(known.includes(&asked), seen.includes(&asked));
            }
        }
        assert_eq!(knowledge.to_string(), "<1:2> and 1 exception");
        assert_eq!(knowledge.exception_count(), 1);
        assert_eq!(Knowledge::<u8>::default().exception_count(), 0);
        let exceptions: Vec<_> = knowledge.exceptions().collect();
        let expected = format!(
            "Knowledge {{ base: {:?}, exceptions: {exceptions:?} }}",
            knowledge.base()
        );
        assert_eq!(format!("{knowledge:?}"), expected);
    }

    #[test]
    fn knowledge_is_ordered_by_what_is_known_of_each_key() {
        let of_key = |key: u8, counters: &[u64]| {
            let mut knowledge = Knowledge::default();
            knowledge.join_within(&Interval::of_key(&key), &of(counters));
            knowledge
        };
        let mut everywhere = Knowledge::default();
        everywhere.join_base(&of(&[1]));
        assert!(Knowledge::default() < of_key(7, &[1]));
        assert!(of_key(7, &[1]) < everywhere && everywhere > of_key(7, &[1]));
        assert_eq!(of_key(7, &[1]).partial_cmp(&of_key(8, &[1])), None);
        assert_eq!(everywhere.partial_cmp(&of_key(7, &[2])), None);
        let same = of_key(7, &[1]).partial_cmp(&of_key(7, &[1]));
        assert_eq!(same, Some(Ordering::Equal));
    }
}
