//! A walk through nested stores that needs no context or iterator at each level.

use crate::causal::context::{RangeList, push_range};
use crate::causal::{CausalContext, DotRange, DotStore, Knows as _};

/// The progress of [`DotStore::search_dots`].
#[derive(Debug, Default)]
pub struct Search {
    /// The live ranges that overlap the wanted events, unless `wants_any` is set.
    pub(crate) found: RangeList,
    pub(crate) hits: usize,
    /// The number of map entries that were visited.
    pub(crate) visits: usize,
    /// Whether the first hit ends the search.
    pub(crate) wants_any: bool,
    /// Whether adjacent ranges become one, which saves memory but loses the store's grouping.
    joins_ranges: bool,
}

impl Search {
    pub(crate) fn for_any() -> Self {
        Self {
            wants_any: true,
            ..Self::default()
        }
    }

    pub(crate) const fn is_done(&self) -> bool {
        self.wants_any && self.hits > 0
    }

    /// Records the ranges in `live` that overlap `among`, or all of them if `among` is `None`.
    #[inline]
    pub(crate) fn scan(
        &mut self,
        among: Option<&CausalContext>,
        live: impl Iterator<Item = DotRange>,
    ) {
        for range in live {
            if among.is_none_or(|events| events.knows_any(range)) {
                self.hits += 1;
                if self.wants_any {
                    return;
                }
                // Most larger values then need one allocation.
                if self.found.len() == self.found.inline_size() {
                    self.found.reserve(12);
                }
                if self.joins_ranges {
                    push_range(&mut self.found, range);
                } else {
                    self.found.push(range);
                }
            }
        }
    }
}

/// Returns the live ranges of `store` that overlap `among`, or all of them. Equal stores list
/// all of their ranges in the same order.
pub(crate) fn live_ranges(
    store: &impl DotStore,
    among: Option<&CausalContext>,
) -> <RangeList as IntoIterator>::IntoIter {
    let mut search = Search::default();
    store.search_dots(among, &mut search);
    search.found.into_iter()
}

/// Returns all live dots of `store`, in fewer ranges than [`live_ranges`].
pub(crate) fn joined_ranges(store: &impl DotStore) -> RangeList {
    let mut search = Search {
        joins_ranges: true,
        ..Search::default()
    };
    store.search_dots(None, &mut search);
    search.found
}

pub(crate) fn live(store: &impl DotStore) -> CausalContext {
    CausalContext::of_ranges(joined_ranges(store))
}

/// Returns `true` if any of `events` is live in `store`.
pub(crate) fn has_any(store: &impl DotStore, events: &CausalContext) -> bool {
    let mut search = Search::for_any();
    store.search_dots(Some(events), &mut search);
    search.is_done()
}

/// Returns `true` if the two contexts of a join share no event. Returns `false` without checking if
/// `theirs` is large compared with a store of `len` entries, because the join would otherwise read
/// that context again for each small nested store.
pub(crate) fn are_disjoint(
    mine: &impl super::Knows,
    theirs: &impl super::Knows,
    len: usize,
) -> bool {
    let theirs = theirs
        .as_context()
        .filter(|it| !it.has_more_ranges_than(len + 16));
    let contexts = mine.as_context().zip(theirs);
    contexts.is_some_and(|(mine, theirs)| !mine.intersects(theirs))
}
