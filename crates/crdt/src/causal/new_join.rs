//! Joins a delta whose live events are all new, along the places that the delta names.
//!
//! A delta names a replaced event only by its dot, so an ordinary join must search every place for
//! it. Most such events are at a place to which the delta writes. This join looks there first, and
//! searches the other places only for the events that it has not found.

use super::search::{Search, joined_ranges};
use super::{Causal, CausalContext, DotStore, Knows as _};
use crate::lattice::Lattice as _;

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

impl<S: DotStore> Causal<S> {
    /// Joins `delta`, none of whose live events is in this state's context.
    pub(crate) fn join_new(&mut self, delta: &Self) {
        let obsolete = delta.context.intersection(&self.context);
        let join = NewJoin {
            mine: &self.context,
            theirs: &delta.context,
            obsolete: &obsolete,
        };
        let mut removed = Search::default();
        self.store.join_new(&delta.store, &join, &mut removed);
        self.context.join(&delta.context);
        if obsolete.is_empty() {
            return;
        }
        let elsewhere = obsolete.difference(&removed.found.into_iter().collect());
        if !elsewhere.is_empty() {
            self.store.join(&self.context, &S::default(), &elsewhere);
        }
    }

    /// Returns `true` if all live events are unknown to `known`, and are at least half of the
    /// context. Such a delta is hardly larger than its difference from a state with that context.
    #[cfg(feature = "postcard")]
    pub(crate) fn is_mostly_new(&self, known: &CausalContext) -> bool {
        let mut live = 0_u64;
        for range in joined_ranges(&self.store) {
            if known.knows_any(range) {
                return false;
            }
            live = live.saturating_add(range.last - range.first + 1);
        }
        live > 0 && self.context.event_count() <= live.saturating_mul(2)
    }
}
