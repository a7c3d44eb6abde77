//! Live events with a value each.

#[cfg(feature = "serde")]
use alloc::vec::Vec;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};
use smallvec::SmallVec;

use crate::causal::search::Search;
use crate::causal::{CausalContext, Cell, Dot, DotStore, Edit, Knows};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::collections::sort::sort_by;
use crate::collections::text;
use crate::memory_use::spilled_bytes;

/// A dot store that maps the dot of each live event to a value. It is the building block of
/// registers and counters.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two new events | both are live, each with its value |
/// | a removal and a new event | the new event is live |
///
/// **Order and join.** As for every [`DotStore`], the join keeps an event if the other replica also
/// stores it or has not seen it. If one dot has two different values, the join keeps the smaller
/// value. Correct replicas never produce that case.
///
/// **Invariants.** The events are sorted by dot, and the dots are unique.
///
/// **Cost.** A join takes time linear in the number of events in both stores. A store with one
/// event does not allocate.
///
/// ```
/// use crdt::causal::DotFun;
/// use crdt::{Causal, CausalReplica, ObjectId, ReplicaId};
///
/// let mut a = CausalReplica::<DotFun<&str>>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<DotFun<&str>>::new(ObjectId(1), ReplicaId(2));
/// let tea = a.change(|v| v.replace("tea"));
/// let coffee = b.change(|v| v.replace("coffee"));
/// a.join(&coffee)?;
/// b.join(&tea)?;
/// assert_eq!(a.values().collect::<Vec<_>>(), [&"tea", &"coffee"]);
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// **When not to use it.** Every join visits all events, which is slow for large collections. Use
/// [`AddWinsSet`](crate::AddWinsSet) or [`OrMap`](crate::OrMap) for those.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.1.
#[doc(alias = "dot function")]
#[derive(Debug, Eq)]
pub struct DotFun<V> {
    events: SmallVec<[(Dot, V); 1]>,
}

impl<V> DotFun<V> {
    /// Iterates over the live events as `(dot, value)` pairs, in ascending dot order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Dot, &V)> + '_ {
        self.events.iter().map(|(dot, value)| (*dot, value))
    }

    /// Iterates over the values of the live events, in ascending dot order.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> + '_ {
        self.events.iter().map(|(_, value)| value)
    }

    /// Returns the value of the event `dot`, or `None` if that event is not live.
    pub fn value(&self, dot: Dot) -> Option<&V> {
        self.position(dot).ok().map(|i| &self.events[i].1)
    }

    /// Returns the number of live events.
    pub fn len(&self) -> usize {
        self.events.len()
    }

    /// Returns `true` if the store has no live events.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Adds an event. An event that is already live keeps its value.
    pub(crate) fn insert(&mut self, dot: Dot, value: V) {
        if self.is_empty() {
            self.events.push((dot, value));
        } else if let Err(i) = self.position(dot) {
            self.events.insert(i, (dot, value));
        }
    }

    /// Keeps only the events for which `keep` returns `true`.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(Dot, &V) -> bool) {
        self.events.retain(|(dot, value)| keep(*dot, value));
    }

    #[cfg(feature = "documents")]
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.events.iter_mut().map(|(_, value)| value)
    }

    pub(crate) fn clear(&mut self) {
        self.events.clear();
    }

    /// Wraps decoded events without checking them. Call [`validate`](Self::validate) afterwards.
    #[cfg(feature = "serde")]
    pub(crate) fn from_decoded(events: Vec<(Dot, V)>) -> Self {
        Self {
            events: events.into_iter().collect(),
        }
    }

    #[cfg(feature = "json")]
    pub(crate) fn into_events(self) -> impl Iterator<Item = (Dot, V)> {
        self.events.into_iter()
    }

    /// Checks that the dots ascend strictly and that no counter is zero.
    pub(crate) fn validate(&self) -> Result<(), InvalidBytes> {
        if self.events.iter().any(|e| e.0.counter == 0) {
            return Err(InvalidBytes::ZeroCounter);
        }
        if self.events.windows(2).any(|w| w[0].0 >= w[1].0) {
            return Err(InvalidBytes::Unsorted("dots of a store"));
        }
        Ok(())
    }

    fn sort(&mut self) {
        if !self.events.is_sorted_by_key(|event| event.0) {
            sort_by(&mut self.events, |a, b| a.0.cmp(&b.0));
        }
    }

    fn position(&self, dot: Dot) -> Result<usize, usize> {
        self.events.binary_search_by_key(&dot, |e| e.0)
    }
}

impl<V: Clone + Ord + Debug + Hash> Edit<'_, DotFun<V>> {
    /// Replaces the events that this change has observed with one new event that carries `value`.
    pub fn replace(&mut self, value: V) {
        self.clear();
        self.add(value);
    }

    /// Adds a new event that carries `value`, and keeps all existing events.
    pub fn add(&mut self, value: V) {
        let (store, delta, events) = self.parts();
        let dot = events.mint();
        if events.needs_delta() {
            delta.insert(dot, value.clone());
        }
        store.insert(dot, value);
    }

    /// Removes the events that this change has observed. Concurrent events survive.
    pub fn clear(&mut self) {
        let (store, delta, events) = self.parts();
        store.retain(|dot, _| !events.make_obsolete(dot));
        delta.clear();
    }
}

/// Cloning, like comparison, has a fast path for the common case of exactly one live event.
impl<V: Clone> Clone for DotFun<V> {
    #[inline]
    fn clone(&self) -> Self {
        let events = match self.events.as_slice() {
            [one] => SmallVec::from_buf([one.clone()]),
            events => events.iter().cloned().collect(),
        };
        Self { events }
    }
}

impl<V: PartialEq> PartialEq for DotFun<V> {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self.events.as_slice(), other.events.as_slice()) {
            ([mine], [theirs]) => mine == theirs,
            (mine, theirs) => mine == theirs,
        }
    }
}

impl<V: Hash> Hash for DotFun<V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.events.hash(state);
    }
}

impl<V> Default for DotFun<V> {
    fn default() -> Self {
        Self {
            events: SmallVec::new(),
        }
    }
}

impl<V> FromIterator<(Dot, V)> for DotFun<V> {
    fn from_iter<I: IntoIterator<Item = (Dot, V)>>(iter: I) -> Self {
        let mut store = Self {
            events: iter.into_iter().collect(),
        };
        store.sort();
        store.events.dedup_by_key(|event| event.0);
        store
    }
}

impl<V: Clone + Ord + Debug + Hash> DotStore for DotFun<V> {
    fn is_bottom(&self) -> bool {
        self.events.is_empty()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.events.iter().map(|e| e.0)
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.position(dot).is_ok()
    }

    #[inline]
    fn search_dots(&self, among: Option<&CausalContext>, search: &mut Search) {
        search.scan(among, self.dot_ranges());
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        if let ([(dot, _)], []) = (self.events.as_slice(), other.events.as_slice()) {
            // Fast path for the most common removal: that of the store's only event.
            let goes = theirs.knows(*dot);
            if goes {
                self.events.clear();
            }
            return goes;
        }
        let held = self.events.len();
        let mut changed = false;
        self.events.retain(|(dot, value)| match other.value(*dot) {
            Some(theirs) => {
                if theirs < value {
                    value.clone_from(theirs);
                    changed = true;
                }
                true
            }
            None => !theirs.knows(*dot),
        });
        let kept = self.events.len();
        for (dot, value) in &other.events {
            let position = || self.events[..kept].binary_search_by_key(dot, |event| event.0);
            if !mine.knows(*dot) && position().is_err() {
                self.events.push((*dot, value.clone()));
            }
        }
        self.sort();
        changed || kept != held || self.events.len() != kept
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let unknown = self.events.iter().filter(|e| !known.knows(e.0));
        Self {
            events: unknown.cloned().collect(),
        }
    }

    fn reissued(&self, offset: u64) -> Self {
        self.iter()
            .map(|(dot, value)| (dot.reissued(offset), value.clone()))
            .collect()
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let differs = |(dot, value): &(Dot, &V)| other.value(*dot).is_some_and(|v| v != *value);
        self.iter().find(differs).map(|(dot, _)| dot)
    }

    fn heap_bytes(&self) -> usize {
        spilled_bytes(&self.events)
    }
}

impl<V: Clone + Ord + Debug + Hash> Cell for DotFun<V> {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        Self::validate(self)
    }
}

impl<V: fmt::Display> fmt::Display for DotFun<V> {
    /// Formats each event as `dot: value`, for example `{1.3: tea, 2.1: coffee}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::map(f, self.iter())
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::DotFun;
    use crate::causal::dot_list::{DeltaDots, ListedDot};
    use crate::codec::wire::refunded;
    use core::fmt;
    use core::marker::PhantomData;
    use serde::de::{DeserializeSeed, Error as _, SeqAccess, Visitor};
    use serde::ser::SerializeSeq as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl<V: Serialize> Serialize for DotFun<V> {
        /// Serialises a list of `(dot, value)` pairs. Binary formats use delta encoding for the
        /// dots.
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let readable = serializer.is_human_readable();
            let mut list = serializer.serialize_seq(Some(self.len()))?;
            let mut code = DeltaDots::default();
            for (dot, value) in self.iter() {
                if readable {
                    list.serialize_element(&(dot, value))?;
                } else {
                    list.serialize_element(&(code.encode(dot), value))?;
                }
            }
            list.end()
        }
    }

    impl<'de, V: Deserialize<'de>> Deserialize<'de> for DotFun<V> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            // A single event is stored inline.
            refunded(deserializer, Events(PhantomData), |store| {
                usize::from(store.len() == 1) * size_of::<(ListedDot, V)>()
            })
        }
    }

    struct Events<V>(PhantomData<V>);

    impl<'de, V: Deserialize<'de>> DeserializeSeed<'de> for Events<V> {
        type Value = DotFun<V>;

        fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<DotFun<V>, D::Error> {
            from.deserialize_seq(self)
        }
    }

    impl<'de, V: Deserialize<'de>> Visitor<'de> for Events<V> {
        type Value = DotFun<V>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a sequence")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut listed: A) -> Result<DotFun<V>, A::Error> {
            let mut store = DotFun::default();
            let mut code = DeltaDots::default();
            while let Some((dot, value)) = listed.next_element::<(ListedDot, V)>()? {
                let dot = code.decode(dot).map_err(A::Error::custom)?;
                store.events.push((dot, value));
            }
            store.validate().map_err(A::Error::custom)?;
            Ok(store)
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;
        use crate::causal::{Dot, ReplicaId};
        use crate::codec::InvalidBytes;

        #[test]
        fn dots_that_are_not_ascending_are_refused() {
            let dot = |r, c| Dot::new(ReplicaId(r), c);
            for dots in [
                vec![dot(1, 2), dot(1, 1)],
                vec![dot(1, 1), dot(1, 1)],
                vec![dot(1, 0)],
            ] {
                let list: Vec<(Dot, u8)> = dots.into_iter().map(|d| (d, 7)).collect();
                let json = serde_json::to_string(&list).expect("a list encodes");
                let error = serde_json::from_str::<DotFun<u8>>(&json).expect_err("invalid");
                let causes = [
                    InvalidBytes::ZeroCounter,
                    InvalidBytes::Unsorted("dots of a store"),
                ];
                assert!(
                    causes
                        .iter()
                        .any(|c| error.to_string().contains(&c.to_string()))
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CausalContext, ReplicaId};

    #[test]
    fn join_of_two_values_under_one_dot_keeps_the_smaller() {
        let dot = Dot::new(ReplicaId(1), 1);
        let seen: CausalContext = [dot].into_iter().collect();
        let of = |value| DotFun::from_iter([(dot, value)]);
        for (mine, theirs, changes) in [('b', 'a', true), ('a', 'b', false), ('a', 'a', false)] {
            let mut store = of(mine);
            assert_eq!(store.join(&seen, &of(theirs), &seen), changes);
            assert_eq!(store, of('a'));
            assert_eq!(
                of(mine).conflict(&of(theirs)),
                (mine != theirs).then_some(dot)
            );
        }
    }
}
