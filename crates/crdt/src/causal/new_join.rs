//! Joins a delta whose live events are all new, along the places that the delta names.
//!
//! A delta names a replaced event only by its dot, so an ordinary join must search every place for
//! it. Most such events are at a place to which the delta writes. This join looks there first, and
//! searches the other places only for the events that it has not found.

use super::{CausalContext, DotStore, Search};
#[cfg(feature = "documents")]
use {
    super::search::joined_ranges,
    super::{Causal, DotRange, Knows as _},
    crate::lattice::Lattice as _,
};

/// The contexts of [`DotStore::join_new`].
#[derive(Debug)]
pub struct NewJoin<'a> {
    pub(crate) mine: &'a CausalContext,
    pub(crate) theirs: &'a CausalContext,
    /// The events that both sides know, which the join removes if they are live.
    pub(crate) obsolete: &'a CausalContext,
}

impl NewJoin<'_> {
    /// Joins one place as a whole.
    pub(crate) fn join<S: DotStore>(&self, store: &mut S, other: &S, removed: &mut Search) {
        if other.is_bottom() {
            return;
        }
        if !self.obsolete.is_empty() {
            store.search_dots(Some(self.obsolete), removed);
        }
        store.join(self.mine, other, self.theirs);
    }
}

#[cfg(feature = "documents")]
impl<S: DotStore> Causal<S> {
    /// Joins `delta`, none of whose live events is in this state's context.
    pub(crate) fn join_new(&mut self, delta: &Self) {
        let mut obsolete = CausalContext::default();
        if delta.context.intersects(&self.context) {
            obsolete = delta.context.intersection(&self.context);
        }
        let join = NewJoin {
            mine: &self.context,
            theirs: &delta.context,
            obsolete: &obsolete,
        };
        let mut removed = Search::default();
        self.store.join_new(&delta.store, &join, &mut removed);
        self.context.join(&delta.context);
        // An overwrite or a deleted character is the first thing that the join has found.
        let is_found = |range: DotRange| {
            removed
                .found
                .first()
                .is_some_and(|found| range.is_within(found))
        };
        if obsolete.ranges().all(is_found) {
            return;
        }
        let elsewhere = obsolete.difference(&CausalContext::of_ranges(removed.found));
        if !elsewhere.is_empty() {
            self.store.join(&self.context, &S::default(), &elsewhere);
        }
    }

    /// Returns `true` if the delta has live events, all of which are unknown to `known`, and
    /// removes at most 16 more events than it adds. That bounds the events by which the delta
    /// exceeds its difference from `known`.
    pub(crate) fn is_mostly_new(&self, known: &CausalContext) -> bool {
        /// One write can replace several concurrent values, or a small object.
        const SPARE_REMOVALS: u64 = 16;

        let mut live = 0_u64;
        for range in joined_ranges(&self.store) {
            if known.knows_any(range) {
                return false;
            }
            live = live.saturating_add(range.last - range.first + 1);
        }
        let removed = self.context.event_count().saturating_sub(live);
        live > 0 && removed <= live.saturating_add(SPARE_REMOVALS)
    }
}

#[cfg(all(test, feature = "documents"))]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::causal::{CausalReplica, DotSet, Edit, ObjectId, ReplicaId};
    use crate::lattice::Difference as _;
    use crate::map::OrMap;
    use crate::traits::Choices;

    type Maps = OrMap<usize, (DotSet, OrMap<usize, DotSet>)>;

    fn edit(maps: &mut Edit<'_, Maps>, choices: &mut Choices) {
        let key = choices.pick(100);
        let inner = choices.pick(3);
        match choices.pick(8) {
            0 => maps.remove(&key),
            1 => maps.update(key, |it| it.second().remove(&inner)),
            2 | 3 => maps.update(key, |it| it.first().replace()),
            _ => maps.update(key, |it| it.second().update(inner, |it| it.replace())),
        }
    }

    #[test]
    fn new_join_equals_the_ordinary_join_and_keeps_the_index_of_keys() {
        let mut whole_deltas = 0;
        for seed in 0..10 {
            let choices = &mut Choices::new(seed);
            let new = |id| CausalReplica::<Maps>::new(ObjectId(1), ReplicaId(id));
            let mut writers = [1, 2].map(new);
            let mut inbox = Vec::new();
            let mut plain = Causal::<Maps>::default();
            let mut fast = plain.clone();
            for _ in 0..400 {
                let writer = &mut writers[choices.pick(2)];
                if choices.pick(10) == 0 {
                    writer.join(&plain).unwrap();
                }
                let count = 1 + choices.pick(3);
                inbox.push(writer.change(|maps| (0..count).for_each(|_| edit(maps, choices))));
                if inbox.len() < 4 {
                    continue;
                }
                let delta = inbox.swap_remove(choices.pick(4));
                plain.join(&delta);
                if delta.is_mostly_new(fast.context()) {
                    fast.join_new(&delta);
                    whole_deltas += 1;
                } else {
                    fast.join_new(&delta.difference(&fast));
                }
                assert_eq!(fast, plain, "seed {seed}");
                // The look-up uses the index, and the digest does not.
                let live = plain.digest().live().intersection(delta.context());
                assert_eq!(fast.live_of(delta.context()), live, "seed {seed}");
            }
        }
        assert!(whole_deltas > 1_000, "{whole_deltas} deltas were new");
    }
}
