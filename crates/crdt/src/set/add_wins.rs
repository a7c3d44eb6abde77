//! A set in which a concurrent add wins over a remove.

#[cfg(feature = "json")]
mod undo;

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};
use foldhash::fast::FixedState;
use hashbrown::HashSet;

use crate::causal::contents::wants_contents;
use crate::causal::dot_blocks::{self, DotBlocks, DotChange};
use crate::causal::dot_store::{digest_of_range, look_for};
use crate::causal::search::are_disjoint;
use crate::causal::{CausalContext, Cell, Clear, Crdt, Dot, DotStore, Edit, Knows, value_index};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::collections::lazy::Lazy;
use crate::collections::text;
use crate::set::lookup::Lookup;

/// An observed-remove set (OR-Set), in which an add wins over a concurrent remove of the same
/// element. It leaves no tombstones.
///
/// | Concurrent operations on one element | Outcome |
/// |---|---|
/// | add and add | present |
/// | add and remove | present, because the remove did not observe the add |
/// | remove and remove | absent |
///
/// **Order and join.** Each add has its own dot, and an element is present while at least one of
/// its adds is live (stored). As for every [`DotStore`], the join keeps an add if the other replica
/// also stores it or has not seen it.
///
/// **Invariants.** Each live dot occurs only once in the set.
///
/// **Cost.**
///
/// - Lookups, adds and removes take constant time, using a hash index. An add or a remove also
///   visits each live add of its element.
/// - The index is built on first use: by an edit, a lookup, [`len`](Self::len) or
///   [`iter`](Self::iter). A join that changes more than an eighth of the set discards the index.
/// - Joining a full state takes a few operations per 64 consecutive events of a writer, plus work
///   proportional to the differences. Joining a delta takes time proportional to the data that the
///   delta affects.
/// - Each live add stores the element, one bit, and 8 to 18 bytes of index. Removed elements take
///   no space.
///
/// ```
/// use crdt::{AddWinsSet, Doc};
///
/// let mut a = Doc::<AddWinsSet<String>>::new()?;
/// a.change(|tags| tags.extend(["sun", "sea"].map(String::from)));
/// let mut b = Doc::<AddWinsSet<String>>::open(&a.save()?)?;
/// // A clears the set while B adds one of its elements again.
/// a.change(|tags| tags.clear());
/// b.change(|tags| tags.add("sea".into()));
/// a.merge(&b.save()?)?;
/// assert!(a.iter().eq(["sea"]), "the clear had not seen the second add");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** If a remove must win over a concurrent add, use
/// [`RemoveWinsSet`](crate::RemoveWinsSet). The hash index has a fixed seed, so an attacker who
/// chooses the elements can make lookups of those elements slow. The results stay correct.
///
/// Source: Bieniusa et al., *An Optimized Conflict-free Replicated Set*, 2012. The semantics are
/// from Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.3.5.
#[doc(alias("ORSet", "OR-Set", "AWSet", "ORSWOT", "observed-remove set"))]
pub struct AddWinsSet<E> {
    /// The element of each live add.
    adds: DotBlocks<E>,
    live_digest: u128,
    /// The element index. It is built on first use, and discarded by a join that changes many adds.
    lookup: Lazy<Lookup>,
}

impl<E: Hash + Eq> AddWinsSet<E> {
    /// Returns `true` if `element` is in the set.
    pub fn contains<Q>(&self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let lookup = self.lookup();
        lookup.contains(&self.adds, &lookup.wanted(element))
    }

    /// Iterates over the elements, yielding each element once.
    ///
    /// Elements are ordered by the dot of their first live add: by replica ID, and then in the
    /// order in which that replica added them. If any element has several live adds, the iterator
    /// allocates one pointer per element to skip duplicates.
    pub fn iter(&self) -> AddWinsSetIter<'_, E> {
        let len = self.len();
        let seen = || HashSet::with_capacity_and_hasher(len, value_index::hasher());
        AddWinsSetIter {
            adds: self.adds.iter(),
            seen: (self.adds.len() > len).then(seen),
        }
    }

    /// Returns the number of distinct elements.
    pub fn len(&self) -> usize {
        self.lookup().distinct()
    }

    /// Returns `true` if the set has no elements.
    pub const fn is_empty(&self) -> bool {
        self.adds.len() == 0
    }

    fn lookup(&self) -> &Lookup {
        self.lookup.get_or_make(|| Lookup::of(&self.adds))
    }
}

/// An iterator over the distinct elements of an [`AddWinsSet`], in the order described at
/// [`AddWinsSet::iter`].
#[derive(Debug)]
#[must_use = "iterators do nothing unless they are asked for items"]
pub struct AddWinsSetIter<'a, E> {
    adds: dot_blocks::Iter<'a, E>,
    /// The elements already yielded, or `None` if no element has more than one live add.
    seen: Option<HashSet<&'a E, FixedState>>,
}

impl<'a, E: Hash + Eq> Iterator for AddWinsSetIter<'a, E> {
    type Item = &'a E;

    fn next(&mut self) -> Option<&'a E> {
        let seen = &mut self.seen;
        let mut elements = self.adds.by_ref().map(|(_, element)| element);
        elements.find(|element| seen.as_mut().is_none_or(|seen| seen.insert(element)))
    }
}

impl<'a, E: Hash + Eq> IntoIterator for &'a AddWinsSet<E> {
    type Item = &'a E;
    type IntoIter = AddWinsSetIter<'a, E>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<E: Eq + Clone + Debug + Hash> Edit<'_, AddWinsSet<E>> {
    /// Adds `element`.
    ///
    /// This records a new add even if the element is already present, so that the element survives
    /// a concurrent remove.
    pub fn add(&mut self, element: E) {
        let (set, delta, events) = self.parts();
        let lookup = set.lookup.get_mut_or_make(|| Lookup::of(&set.adds));
        let wanted = lookup.wanted(&element);
        let places = lookup.places(&set.adds, &wanted);
        let mut is_new = true;
        for at in places {
            let dot = set.adds.dot(at);
            if !events.make_obsolete(dot) {
                is_new = false;
                continue;
            }
            delta.drop_add(dot);
            if set.adds.remove_at(at).is_some() {
                set.live_digest = set.live_digest.wrapping_sub(digest_of_range(dot.into()));
                lookup.note_removed(&set.adds, at, &wanted);
            }
        }
        let dot = events.mint();
        let digest = digest_of_range(dot.into());
        let at = set.adds.insert(dot, element.clone());
        set.live_digest = set.live_digest.wrapping_add(digest);
        if is_new {
            lookup.note_new(&set.adds, at, wanted.hash);
        } else {
            lookup.note_added(&set.adds, at);
        }
        delta.insert_with(dot, element, digest);
    }

    /// Adds each of `elements` to the set.
    pub fn extend(&mut self, elements: impl IntoIterator<Item = E>) {
        for element in elements {
            self.add(element);
        }
    }

    /// Removes `element` by discarding the adds of it that this change has observed. A concurrent
    /// add keeps the element in the set.
    pub fn remove<Q>(&mut self, element: &Q)
    where
        E: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let (set, delta, events) = self.parts();
        let lookup = set.lookup.get_mut_or_make(|| Lookup::of(&set.adds));
        let wanted = lookup.wanted(element);
        for at in lookup.places(&set.adds, &wanted) {
            let dot = set.adds.dot(at);
            if events.make_obsolete(dot) {
                set.adds.remove_at(at);
                set.live_digest = set.live_digest.wrapping_sub(digest_of_range(dot.into()));
                lookup.note_removed(&set.adds, at, &wanted);
                delta.drop_add(dot);
            }
        }
    }

    /// Removes all elements by discarding the adds that this change has observed. Concurrently
    /// added elements stay in the set.
    pub fn clear(&mut self) {
        let (set, delta, events) = self.parts();
        for dot in set.dots().collect::<Vec<_>>() {
            if events.make_obsolete(dot) {
                set.drop_add(dot);
                delta.drop_add(dot);
            }
        }
    }
}

impl<E: Eq + Clone + Debug + Hash> AddWinsSet<E> {
    fn of(adds: DotBlocks<E>) -> Self {
        let digest = |sum: u128, dot: Dot| sum.wrapping_add(digest_of_range(dot.into()));
        Self {
            live_digest: adds.iter().map(|(dot, _)| dot).fold(0, digest),
            adds,
            lookup: Lazy::new(),
        }
    }

    /// Returns `true` if a join changes so many adds that rebuilding the index is faster than
    /// updating it.
    fn changes_much(&self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let few = self.adds.len() / 8;
        let named = theirs.as_context().map(CausalContext::event_count);
        named.is_none_or(|events| events > few as u64) && {
            let removed = self.adds.obsolete_in(&other.adds, theirs);
            let added = other.adds.news_for(&self.adds, mine);
            removed.chain(added).nth(few).is_some()
        }
    }

    /// Stores an add under `dot`, which must not be live yet. `digest` is the digest of `dot`.
    fn insert_with(&mut self, dot: Dot, element: E, digest: u128) {
        self.live_digest = self.live_digest.wrapping_add(digest);
        if self.adds.len() == 0 {
            self.adds = DotBlocks::of_one(dot, element);
            self.lookup.forget();
            return;
        }
        let at = self.adds.insert(dot, element);
        if let Some(lookup) = self.lookup.get_mut() {
            lookup.note_added(&self.adds, at);
        }
    }

    fn drop_add(&mut self, dot: Dot) {
        if self.adds.len() == 0 {
            return;
        }
        let Some((at, element)) = self.adds.remove(dot) else {
            return;
        };
        self.live_digest = self.live_digest.wrapping_sub(digest_of_range(dot.into()));
        if let Some(lookup) = self.lookup.get_mut() {
            let wanted = lookup.wanted(&element);
            lookup.note_removed(&self.adds, at, &wanted);
        }
    }
}

impl<E: Eq + Clone + Debug + Hash> DotStore for AddWinsSet<E> {
    fn is_bottom(&self) -> bool {
        self.adds.len() == 0
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.adds.iter().map(|(dot, _)| dot)
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.adds.get(dot).is_some()
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        let scanned = self.adds.len().max(self.adds.writer_count());
        if events.has_at_most(scanned) {
            events.dots().filter(|dot| self.is_live(*dot)).collect()
        } else {
            look_for(events, self)
        }
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        if self.lookup.get().is_some() && self.changes_much(mine, other, theirs) {
            self.lookup.forget();
        }
        // Neither side has seen any event of the other, so all live events of both stay.
        let is_disjoint = are_disjoint(mine, theirs, other.adds.len());
        let counted = if is_disjoint { other.live_digest } else { 0 };
        let mut digest = self.live_digest.wrapping_add(counted);
        let mut lookup = self.lookup.get_mut();
        let mut changed = false;
        let at_once = lookup.is_some();
        let mut note = |adds: &DotBlocks<E>, change: DotChange<E>| {
            changed = true;
            match change {
                DotChange::Added { at } => {
                    // The digest already includes all events of a disjoint set.
                    if !is_disjoint {
                        digest = digest.wrapping_add(digest_of_range(adds.dot(at).into()));
                    }
                    if let Some(lookup) = &mut lookup {
                        lookup.note_added(adds, at);
                    }
                }
                DotChange::Removed { at, value } => {
                    digest = digest.wrapping_sub(digest_of_range(adds.dot(at).into()));
                    if let Some(lookup) = &mut lookup {
                        let wanted = lookup.wanted(&value);
                        lookup.note_removed(adds, at, &wanted);
                    }
                }
            }
        };
        if !is_disjoint {
            self.adds
                .drop_obsolete(&other.adds, theirs, at_once, &mut note);
        }
        self.adds.take_news(mine, &other.adds, at_once, &mut note);
        self.live_digest = digest;
        changed
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self::of(self.adds.unknown_to(known))
    }

    fn reissued(&self, offset: u64) -> Self {
        let mut set = Self::default();
        for (dot, element) in self.adds.iter() {
            let dot = dot.reissued(offset);
            set.insert_with(dot, element.clone(), digest_of_range(dot.into()));
        }
        set
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let differs = |(dot, e): &(Dot, &E)| other.adds.get(*dot).is_some_and(|held| held != *e);
        self.adds.iter().find(differs).map(|(dot, _)| dot)
    }

    fn live_digest(&self) -> Option<u128> {
        Some(self.live_digest)
    }

    fn heap_bytes(&self) -> usize {
        let lookup = self.lookup.get().map_or(0, Lookup::heap_bytes);
        self.adds.heap_bytes() + lookup
    }
}

impl<E: Clone> Clone for AddWinsSet<E> {
    fn clone(&self) -> Self {
        Self {
            adds: self.adds.clone(),
            live_digest: self.live_digest,
            lookup: self.lookup.clone(),
        }
    }
}

impl<E> Default for AddWinsSet<E> {
    fn default() -> Self {
        Self {
            adds: DotBlocks::default(),
            live_digest: 0,
            lookup: Lazy::new(),
        }
    }
}

impl<E: PartialEq> PartialEq for AddWinsSet<E> {
    fn eq(&self, other: &Self) -> bool {
        self.live_digest == other.live_digest && self.adds == other.adds
    }
}

impl<E: Eq> Eq for AddWinsSet<E> {}

impl<E: Hash> Hash for AddWinsSet<E> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.adds.hash(state);
    }
}

impl<E: Eq + Clone + Debug + Hash> Cell for AddWinsSet<E> {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        Ok(())
    }
}

impl<E: Eq + Clone + Debug + Hash> Clear for AddWinsSet<E> {}

impl<E: Clone + Eq + Debug + Hash> Crdt for AddWinsSet<E> {}

impl<E: Debug> Debug for AddWinsSet<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            // Concurrent adds store one element several times, and this type need not be comparable
            // here.
            let mut shown = alloc::collections::BTreeSet::new();
            let elements = self.adds.iter().map(|(_, element)| element);
            return f
                .debug_set()
                .entries(elements.filter(|element| shown.insert(alloc::format!("{element:?}"))))
                .finish();
        }
        f.debug_map().entries(self.adds.iter()).finish()
    }
}

impl<E: Hash + Eq + fmt::Display> fmt::Display for AddWinsSet<E> {
    /// Formats the elements, for example `{milk, tea}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::list(f, "{", self.iter(), "}")
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::AddWinsSet;
    use crate::causal::dot_blocks::DotBlocks;
    use core::fmt::Debug;
    use core::hash::Hash;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl<E: Serialize> Serialize for AddWinsSet<E> {
        /// Serialises the live adds grouped by replica, with delta encoding for the dot counters.
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.adds.serialize(serializer)
        }
    }

    impl<'de, E: Eq + Clone + Debug + Hash + Deserialize<'de>> Deserialize<'de> for AddWinsSet<E> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            Ok(Self::of(DotBlocks::deserialize(deserializer)?))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Causal, Difference as _, Lattice as _, ReplicaId};
    use alloc::collections::{BTreeMap, BTreeSet};
    use proptest::prelude::*;

    /// The reference model: a map from each element to the dots of its live adds.
    type Plain = crate::map::DotMap<u8, crate::causal::DotSet>;

    fn dot(replica: u64, counter: u64) -> Dot {
        Dot::new(ReplicaId(replica), counter)
    }

    /// Generates dots of three writers, with counters that are small or close to `u64::MAX`.
    fn dots() -> impl Strategy<Value = Dot> {
        let counter = prop_oneof![1_u64..200, (u64::MAX - 70)..=u64::MAX];
        (1_u64..4, counter).prop_map(|(r, c)| dot(r, c))
    }

    /// Returns the element that `dot` adds, which is the same on all replicas.
    fn element(dot: Dot) -> u8 {
        (dot.counter % 29) as u8
    }

    fn states(
        live: &BTreeSet<Dot>,
        dead: &BTreeSet<Dot>,
    ) -> ((AddWinsSet<u8>, Plain), CausalContext) {
        let context = live.union(dead).copied().collect();
        let mut set = AddWinsSet::default();
        let mut plain: BTreeMap<u8, crate::causal::DotSet> = BTreeMap::new();
        for dot in live.difference(dead) {
            set.insert_with(*dot, element(*dot), digest_of_range((*dot).into()));
            plain.entry(element(*dot)).or_default().insert(*dot);
        }
        ((set, Plain::from_ascending(plain)), context)
    }

    fn check_same(set: &AddWinsSet<u8>, plain: &Plain) -> Result<(), TestCaseError> {
        let of_plain = plain.dots().collect::<BTreeSet<_>>();
        prop_assert_eq!(set.dots().collect::<BTreeSet<_>>(), of_plain);
        prop_assert_eq!(
            set.iter().copied().collect::<BTreeSet<_>>(),
            plain.keys().copied().collect()
        );
        prop_assert_eq!((set.len(), set.iter().count()), (plain.len(), plain.len()));
        prop_assert_eq!(set.live_digest(), plain.live_digest());
        for e in 0..30 {
            prop_assert_eq!(set.contains(&e), plain.contains_key(&e));
        }
        Ok(())
    }

    proptest! {
        #[test]
        fn the_set_is_the_map_of_dot_sets_that_it_stands_for(
            sides in proptest::collection::vec(
                (proptest::collection::btree_set(dots(), 0..90), proptest::collection::btree_set(dots(), 0..30)), 2),
            shared in proptest::collection::btree_set(dots(), 0..90),
        ) {
            let sides: Vec<_> = sides
                .iter()
                .map(|(live, dead)| states(&live.union(&shared).copied().collect(), dead))
                .collect();
            let ((mut set, mut plain), mine) = sides[0].clone();
            let ((other, other_plain), theirs) = sides[1].clone();
            check_same(&set, &plain)?;
            let unknown = set.unknown_to(&theirs);
            check_same(&unknown, &plain.unknown_to(&theirs))?;
            for events in [&theirs, &other.dots().take(3).collect()] {
                prop_assert_eq!(set.live_of(events), look_for(events, &plain));
            }
            let changed = set.join(&mine, &other, &theirs);
            prop_assert_eq!(changed, plain.join(&mine, &other_plain, &theirs));
            check_same(&set, &plain)?;
            #[cfg(feature = "serde")]
            {
                let bytes = postcard::to_stdvec(&set).unwrap();
                prop_assert_eq!(&postcard::from_bytes::<AddWinsSet<u8>>(&bytes).unwrap(), &set);
                let json = serde_json::to_string(&set).unwrap();
                prop_assert_eq!(&serde_json::from_str::<AddWinsSet<u8>>(&json).unwrap(), &set);
            }
        }

        #[test]
        fn join_of_disjoint_contexts_equals_the_join_of_the_map_of_dot_sets(
            live in proptest::collection::btree_set(dots(), 0..200),
            dead in proptest::collection::btree_set(dots(), 0..30),
            // A large divisor makes a small delta, for which the set keeps its index.
            divisor in 2_u64..40,
        ) {
            let split = |all: &BTreeSet<Dot>| all.iter().partition(|d| d.counter % divisor == 0);
            let live: (BTreeSet<Dot>, _) = split(&live);
            let dead: (BTreeSet<Dot>, _) = split(&dead);
            let ((other, other_plain), theirs) = states(&live.0, &dead.0);
            let ((mut set, mut plain), mine) = states(&live.1, &dead.1);
            prop_assert!(!mine.intersects(&theirs));
            check_same(&set, &plain)?;
            let changed = set.join(&mine, &other, &theirs);
            prop_assert_eq!(changed, plain.join(&mine, &other_plain, &theirs));
            check_same(&set, &plain)?;
        }
    }

    #[test]
    fn elements_are_told_apart_by_value_and_counted_once() {
        let mut a = crate::CausalReplica::<AddWinsSet<u64>>::new(crate::ObjectId(1), ReplicaId(1));
        let mut b = crate::CausalReplica::<AddWinsSet<u64>>::new(crate::ObjectId(1), ReplicaId(2));
        let first = a.change(|set| set.extend(0..100));
        let second = b.change(|set| set.extend(50..150));
        a.join(&second).unwrap();
        b.join(&first).unwrap();
        assert_eq!(a.state(), b.state());
        assert_eq!(
            (a.len(), a.iter().count(), a.dots().count()),
            (150, 150, 200)
        );
        let removed = a.change(|set| set.remove(&70));
        let whole: Causal<AddWinsSet<u64>> = a.state().clone();
        assert_eq!(whole.difference(b.state()), removed);
        b.join(&removed).unwrap();
        assert_eq!(
            (b.contains(&70), b.contains(&71), b.len()),
            (false, true, 149)
        );
        assert!(!b.state().clone().join(a.state()));
        let cleared = b.change(|set| set.clear());
        a.join(&cleared).unwrap();
        assert!(a.is_empty() && a.is_bottom());
    }

    #[test]
    fn a_dot_with_two_elements_is_reported() {
        let of = |e| {
            let mut set = AddWinsSet::default();
            set.insert_with(dot(1, 1), e, digest_of_range(dot(1, 1).into()));
            set
        };
        assert_eq!(of(1).conflict(&of(2)), Some(dot(1, 1)));
        assert_eq!(of(1).conflict(&of(1)), None);
    }
}
