//! A pair of dot stores, for records whose fields have different types.

use crate::causal::dot_store::count_digest;
use crate::causal::search::{Search, live};
use crate::causal::{CausalContext, Cell, Dot, DotRange, DotStore, Edit, Knows, NewJoin, Stable};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::lattice::Lattice as _;

/// A pair of dot stores is a record with two fields, such as a title and a set of tags. Nest pairs
/// to get more fields.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | changes to different fields | both apply |
/// | two changes to one field | the field's type resolves the conflict |
///
/// **Order and join.** Each field is compared and joined separately. Each event belongs to one
/// field.
///
/// **Invariants.** No dot is live in both fields.
///
/// **Cost.** The sum of the costs of the fields. Both fields share one causal context.
///
/// ```
/// use crdt::{AddWinsSet, CausalReplica, MvCell, ObjectId, OrMap, ReplicaId};
///
/// type Note = (MvCell<String>, AddWinsSet<String>);
/// let mut notes = CausalReplica::<OrMap<u32, Note>>::new(ObjectId(1), ReplicaId(1));
/// let delta = notes.change(|notes| {
///     notes.update(7, |note| {
///         note.first().set("Shopping".into());
///         note.second().add("home".into());
///     });
/// });
/// assert_eq!(delta.context().event_count(), 2);
/// let (title, tags) = notes.get(&7).expect("the note was written");
/// assert!(title.values().eq(["Shopping"]) && tags.contains("home"));
/// ```
///
/// **When not to use it.** If field names are chosen at run time, use an [`OrMap`](crate::OrMap). A
/// tuple does not implement `Display`, so print the fields individually.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.3 (a map
/// with fixed keys).
impl<A: DotStore, B: DotStore> DotStore for (A, B) {
    const FORGETS_LOSERS: bool = A::FORGETS_LOSERS || B::FORGETS_LOSERS;

    fn is_bottom(&self) -> bool {
        self.0.is_bottom() && self.1.is_bottom()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.dots().chain(self.1.dots())
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.0.dot_ranges().chain(self.1.dot_ranges())
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.0.is_live(dot) || self.1.is_live(dot)
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        self.0.live_of(events).joined(&self.1.live_of(events))
    }

    #[inline]
    fn search_dots(&self, among: Option<&CausalContext>, search: &mut Search) {
        self.0.search_dots(among, search);
        self.1.search_dots(among, search);
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let first = self.0.join(mine, &other.0, theirs);
        self.1.join(mine, &other.1, theirs) | first
    }

    fn join_new(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        self.0.join_new(&other.0, join, removed);
        self.1.join_new(&other.1, join, removed);
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        (self.0.unknown_to(known), self.1.unknown_to(known))
    }

    fn reissued(&self, offset: u64) -> Self {
        (self.0.reissued(offset), self.1.reissued(offset))
    }

    fn losers_in(&self, other: &Self) -> CausalContext {
        self.0
            .losers_in(&other.0)
            .joined(&self.1.losers_in(&other.1))
    }

    fn purge(&mut self, stable: &Stable) -> CausalContext {
        self.0.purge(stable).joined(&self.1.purge(stable))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let in_part = self
            .0
            .conflict(&other.0)
            .or_else(|| self.1.conflict(&other.1));
        if self.1.is_bottom() && other.1.is_bottom() {
            return in_part;
        }
        in_part.or_else(|| {
            // A dot occurs once in each pair, so one that is in both first fields is nowhere else.
            let mine = live(&self.0);
            let theirs = live(&other.0);
            first_live(&other.1, &mine.difference(&theirs))
                .or_else(|| first_live(&self.1, &theirs.difference(&mine)))
        })
    }

    fn mark_count(&self) -> usize {
        self.0.mark_count() + self.1.mark_count()
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes() + self.1.heap_bytes()
    }

    fn live_digest(&self) -> Option<u128> {
        let kept = (self.0.live_digest(), self.1.live_digest());
        if kept == (None, None) {
            return None;
        }
        let first = kept.0.unwrap_or_else(|| count_digest(&self.0));
        let second = kept.1.unwrap_or_else(|| count_digest(&self.1));
        Some(first.wrapping_add(second))
    }
}

/// Returns the first of `dots` that is live in `store`.
fn first_live(store: &impl DotStore, dots: &CausalContext) -> Option<Dot> {
    if dots.is_empty() {
        return None;
    }
    // Compare ranges, not single dots: a few bytes can encode a huge range of events.
    dots.intersection(&live(store)).dots().next()
}

impl<A: Cell, B: Cell> Cell for (A, B) {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        self.0.is_visible() || self.1.is_visible()
    }

    /// Returns the larger sibling count of the two fields, so a record has a conflict if either
    /// field has one.
    fn sibling_count(&self) -> usize {
        self.0.sibling_count().max(self.1.sibling_count())
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.0.validate().and_then(|()| self.1.validate())
    }
}

impl<A: DotStore, B: DotStore> Edit<'_, (A, B)> {
    /// Returns an [`Edit`] for changing the first field of the pair.
    pub const fn first(&mut self) -> Edit<'_, A> {
        let (store, delta, events) = self.parts();
        Edit::nested(&mut store.0, &mut delta.0, events)
    }

    /// Returns an [`Edit`] for changing the second field of the pair.
    pub const fn second(&mut self) -> Edit<'_, B> {
        let (store, delta, events) = self.parts();
        Edit::nested(&mut store.1, &mut delta.1, events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::{DotFun, DotSet};
    use crate::{AddWinsSet, CausalReplica, ObjectId, ReplicaId};

    type Both = (DotSet, DotFun<char>);

    const DOT: Dot = Dot::new(ReplicaId(1), 1);
    const OTHER: Dot = Dot::new(ReplicaId(2), 1);

    fn first() -> Both {
        (DotSet::from_iter([DOT]), DotFun::default())
    }

    fn second(dot: Dot, value: char) -> Both {
        (DotSet::default(), DotFun::from_iter([(dot, value)]))
    }

    #[test]
    fn one_dot_in_two_parts_or_with_two_values_is_a_conflict() {
        let seconds = [second(DOT, 'a'), second(DOT, 'b'), second(OTHER, 'a')];
        assert_eq!(first().conflict(&seconds[0]), Some(DOT));
        assert_eq!(seconds[0].conflict(&first()), Some(DOT));
        assert_eq!(seconds[0].conflict(&seconds[1]), Some(DOT));
        assert_eq!(seconds[0].conflict(&seconds[2]), None);
        assert_eq!(first().conflict(&seconds[2]), None);
        assert_eq!(first().conflict(&first()), None);
    }

    #[test]
    fn the_digest_of_a_pair_is_that_of_its_events_whichever_part_keeps_one() {
        let mut replica = CausalReplica::<(AddWinsSet<u8>, DotSet)>::new(ObjectId(1), ReplicaId(1));
        let _delta = replica.change(|pair| {
            pair.first().extend([1, 2]);
            pair.second().replace();
        });
        let (kept, counted) = replica.state().store();
        let swapped = (counted.clone(), kept.clone());
        let both = (swapped.clone(), (DotSet::default(), DotSet::default()));
        let of_events = count_digest(&swapped);
        assert_ne!(of_events, 0);
        assert_eq!(replica.live_digest(), Some(of_events));
        assert_eq!(swapped.live_digest(), Some(of_events));
        assert_eq!(both.live_digest(), Some(of_events));
        assert_eq!(
            both.1.live_digest(),
            None,
            "counting is left to who needs it"
        );
    }

    #[test]
    fn a_join_has_changed_something_if_either_part_or_both_have() {
        let nothing = CausalContext::default();
        let seen = CausalContext::from_iter([DOT, OTHER]);
        let both = (first().0, second(OTHER, 'a').1);
        for news in [first(), second(OTHER, 'a'), both] {
            let mut store = Both::default();
            assert!(store.is_bottom() && !news.is_bottom());
            assert!(store.join(&nothing, &news, &seen));
            assert_eq!(store, news);
            assert!(!store.join(&seen, &news, &seen));
        }
    }
}
