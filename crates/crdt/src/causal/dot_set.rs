//! Live events without values.

use core::fmt;

use crate::causal::{Cell, Dot, DotFun, DotStore, Edit, forward_store};
use crate::collections::text;

/// A dot store whose events carry no values. It is the building block of flags and set elements.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two new events | both are live |
/// | a removal and a new event | the new event is live |
///
/// **Order and join.** As for every [`DotStore`], the join keeps a dot if the other replica also
/// stores it or has not seen it.
///
/// **Invariants.** The dots are sorted and unique.
///
/// **Cost.** A join takes time linear in the number of events in both sets. A set with one event
/// does not allocate.
///
/// ```
/// use crdt::causal::DotSet;
/// use crdt::{CausalReplica, ObjectId, ReplicaId};
///
/// let mut a = CausalReplica::<DotSet>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<DotSet>::new(ObjectId(1), ReplicaId(2));
/// b.join(&a.change(|dots| dots.replace()))?;
/// // A removes the existing event while B concurrently replaces it.
/// let removed = a.change(|dots| dots.clear());
/// let replaced = b.change(|dots| dots.replace());
/// a.join(&replaced)?;
/// b.join(&removed)?;
/// assert_eq!(a.state(), b.state());
/// assert_eq!(a.to_string(), "1@1 {2.1} <1:1, 2:1>", "the remove had not seen the second event");
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// **When not to use it.** If each event needs a value, use [`DotFun`].
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.1.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct DotSet {
    pub(crate) dots: DotFun<()>,
}

impl DotSet {
    /// Returns the number of live events.
    pub fn len(&self) -> usize {
        self.dots.len()
    }

    /// Returns `true` if the set has no live events.
    pub fn is_empty(&self) -> bool {
        self.dots.is_empty()
    }

    pub(crate) fn insert(&mut self, dot: Dot) {
        self.dots.insert(dot, ());
    }
}

impl Edit<'_, DotSet> {
    /// Replaces the events that this change has observed with one new event.
    pub fn replace(&mut self) {
        self.project(|it| &mut it.dots).replace(());
    }

    /// Removes the events that this change has observed. Concurrent events survive.
    pub fn clear(&mut self) {
        self.project(|it| &mut it.dots).clear();
    }
}

impl FromIterator<Dot> for DotSet {
    fn from_iter<I: IntoIterator<Item = Dot>>(iter: I) -> Self {
        Self {
            dots: iter.into_iter().map(|dot| (dot, ())).collect(),
        }
    }
}

impl DotStore for DotSet {
    forward_store!(lookups to dots);
    forward_store!(joins to dots);

    fn conflict(&self, _: &Self) -> Option<Dot> {
        None
    }

    fn heap_bytes(&self) -> usize {
        self.dots.heap_bytes()
    }
}

impl Cell for DotSet {
    forward_store!(cell to dots);

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }
}

impl fmt::Display for DotSet {
    /// Formats each dot as `replica.counter`, for example `{1.3, 2.1}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::list(f, "{", self.dots(), "}")
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::DotSet;
    use crate::causal::dot_list::{self, DeltaDots};
    use crate::causal::{Cell as _, DotStore as _};
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl Serialize for DotSet {
        /// Serialises a list of dots. Binary formats use delta encoding for the dots.
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if serializer.is_human_readable() {
                return serializer.collect_seq(self.dots());
            }
            let mut code = DeltaDots::default();
            serializer.collect_seq(self.dots.iter().map(|(dot, ())| code.encode(dot)))
        }
    }

    impl<'de> Deserialize<'de> for DotSet {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let dots = dot_list::deserialize(deserializer)?;
            let dots = dots.into_iter().map(|dot| (dot, ())).collect();
            let set = Self {
                dots: crate::causal::DotFun::from_decoded(dots),
            };
            set.validate().map_err(D::Error::custom)?;
            Ok(set)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CausalReplica, ObjectId, ReplicaId};

    #[test]
    fn event_replaced_within_its_change_is_not_in_the_delta() {
        let mut replica = CausalReplica::<DotSet>::new(ObjectId(1), ReplicaId(1));
        let delta = replica.change(|dots| {
            dots.replace();
            dots.replace();
        });
        let last = Dot::new(ReplicaId(1), 2);
        assert_eq!(delta.store().dots().collect::<Vec<_>>(), [last]);
        assert_eq!(replica.state(), &delta);
        assert_eq!(delta.to_string(), "{1.2} <1:2>");
    }

    #[test]
    fn dots_are_shown_in_order_between_commas() {
        let dots = [(2, 1), (1, 3)].map(|(r, c)| Dot::new(ReplicaId(r), c));
        assert_eq!(DotSet::from_iter(dots).to_string(), "{1.3, 2.1}");
    }
}
