//! Joining two maps, key by key for a small delta, or else in one ordered pass over both.

use core::fmt::Debug;
use core::hash::Hash;

use super::DotMap;
use super::searching::FEW_KEYS;
use crate::causal::search::{are_disjoint, has_any, joined_ranges};
use crate::causal::{CausalContext, DotStore, Knows, NewJoin, Search, live_digest};
use crate::collections::sorted_map::{Fresh, Met, Policy};
use crate::map::key_index::KeyIndex;

/// Up to this number of ranges, a context is cheap enough to examine once for each value.
const FEW_RANGES: usize = 256;

/// Returns `true` if asking a large value for `events` is faster than scanning the value.
pub(super) fn is_brief(events: &CausalContext) -> bool {
    !events.has_more_ranges_than(FEW_RANGES)
}

impl<K: Ord + Clone + Debug + Hash, S: DotStore> DotMap<K, S> {
    /// Joins `other` as [`DotStore::join`] does. For each changed key in order, calls `tell` with
    /// the key, whether it was present, and its new value.
    pub(crate) fn join_telling(
        &mut self,
        mine: &impl Knows,
        other: &Self,
        theirs: &impl Knows,
        mut tell: impl FnMut(&K, bool, Option<&S>),
    ) {
        let context = theirs.as_context();
        let few = context.and_then(|theirs| self.keys_of(other, theirs));
        let (Some(context), Some(keys)) = (context, few) else {
            // This join visits every key, so rebuilding the index later has a similar cost.
            self.keys_by_dot.forget();
            return self.join_all(mine, other, theirs, tell);
        };
        self.note_delta(mine, other, context);
        let absent = S::default();
        for key in &keys {
            let other = other.entries.get(key).unwrap_or(&absent);
            self.join_key(key, mine, other, theirs, &mut tell);
        }
    }

    /// Returns `true` if [`DotStore::join_new`] changes only the keys of `other`.
    pub(crate) fn joins_by_key(&self, other: &Self) -> bool {
        other.len() <= FEW_KEYS.max(self.len() / 4)
    }

    /// Implements [`DotStore::join_new`].
    pub(super) fn join_new_keys(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        if !self.joins_by_key(other) {
            return join.join(self, other, removed);
        }
        for (key, new) in other {
            let searched = removed.found.len();
            match self.entries.find_from_end(key) {
                Ok(place) => {
                    self.note_latest(place);
                    let value = self.entries.value_mut(place);
                    let before = live_digest(value);
                    value.join_new(new, join, removed);
                    let after = live_digest(value);
                    if value.is_bottom() {
                        self.entries.remove_at(place);
                    }
                    self.note_digest(before, after);
                }
                Err(place) => {
                    let place = self.entries.insert_at(place, key.clone(), new.clone());
                    self.note_latest(place);
                    self.note_digest(0, live_digest(new));
                }
            }
            if let Some(index) = self.keys_by_dot.get_mut() {
                let found = removed.found[searched..].iter().copied().collect();
                for range in join.obsolete.intersection(&found).ranges() {
                    index.remove(range);
                }
                for range in joined_ranges(new) {
                    index.insert(range, key.clone());
                }
            }
        }
        if self.keys_by_dot.get().is_some_and(KeyIndex::is_worn) {
            self.keys_by_dot.forget();
        }
    }

    fn join_key(
        &mut self,
        key: &K,
        mine: &impl Knows,
        other: &S,
        theirs: &impl Knows,
        tell: &mut impl FnMut(&K, bool, Option<&S>),
    ) {
        let held = self.entries.get_mut(key);
        if held.as_deref() == Some(other) {
            return;
        }
        let mut absent = S::default();
        let is_held = held.is_some();
        let value = held.unwrap_or(&mut absent);
        let before = live_digest(value);
        if !value.join(mine, other, theirs) {
            return;
        }
        let emptied = value.is_bottom();
        let after = live_digest(value);
        tell(key, is_held, (!emptied).then_some(&*value));
        if emptied {
            self.entries.remove(key);
        } else if !is_held {
            self.entries.insert(key.clone(), absent);
        }
        self.note_digest(before, after);
    }

    /// Joins all keys of both maps, and calls `tell` as [`join_telling`](Self::join_telling) does.
    fn join_all(
        &mut self,
        mine: &impl Knows,
        other: &Self,
        theirs: &impl Knows,
        tell: impl FnMut(&K, bool, Option<&S>),
    ) {
        let is_disjoint = are_disjoint(mine, theirs, other.len());
        let news = if is_disjoint { other.live_digest } else { 0 };
        let mut join = Join {
            mine,
            theirs,
            few_events: (theirs.as_context()).filter(|seen| is_brief(seen)),
            is_disjoint,
            digest: self.live_digest.wrapping_add(news),
            tell,
        };
        self.entries.merge_with(&other.entries, &mut join);
        self.live_digest = join.digest;
    }
}

/// The per-key merge policy for a join that visits both maps in order.
struct Join<'a, M, T, F> {
    mine: &'a M,
    theirs: &'a T,
    /// The context of the other side, if it has few ranges, as that of a small delta does.
    few_events: Option<&'a CausalContext>,
    /// Whether the two causal contexts share no event, so neither side has removed the other's
    /// events.
    is_disjoint: bool,
    /// The running digest of the live dots. If the contexts are disjoint, it starts with the other
    /// map's digest included, and `meet` subtracts the part that it would otherwise count twice.
    digest: u128,
    tell: F,
}

impl<M: Knows, T: Knows, F> Join<'_, M, T, F> {
    fn lacks_all(&self, theirs: &impl DotStore) -> bool {
        self.is_disjoint || !theirs.dot_ranges().any(|live| self.mine.knows_any(live))
    }
}

impl<K, S, M, T, F> Policy<K, S> for Join<'_, M, T, F>
where
    S: DotStore,
    M: Knows,
    T: Knows,
    F: FnMut(&K, bool, Option<&S>),
{
    #[inline]
    fn looks_at_own(&self) -> bool {
        !self.is_disjoint
    }

    #[inline]
    fn differs(&self, mine: &S, theirs: Option<&S>) -> bool {
        match (theirs, self.few_events) {
            (Some(theirs), _) => mine != theirs,
            // Only stores that are built to be large keep a digest.
            (None, Some(few)) if mine.live_digest().is_some() => has_any(mine, few),
            (None, _) => mine.dot_ranges().any(|live| self.theirs.knows_any(live)),
        }
    }

    fn meet(&mut self, key: &K, mine: &mut S, theirs: Option<&S>) -> Met {
        let before = live_digest(mine);
        let changed = match theirs {
            Some(theirs) => mine.join(self.mine, theirs, self.theirs),
            None => mine.join(self.mine, &S::default(), self.theirs),
        };
        let counted = theirs.filter(|_| self.is_disjoint).map_or(0, live_digest);
        self.digest = self.digest.wrapping_sub(counted);
        if !changed {
            return Met::Stays;
        }
        let emptied = mine.is_bottom();
        let others = self.digest.wrapping_sub(before);
        self.digest = others.wrapping_add(live_digest(mine));
        (self.tell)(key, true, (!emptied).then_some(&*mine));
        if emptied { Met::Gone } else { Met::Changed }
    }

    #[inline]
    fn takes_whole(&self, theirs: &S) -> bool {
        self.lacks_all(theirs)
    }

    #[inline]
    fn fresh(&mut self, key: &K, theirs: &S) -> Fresh<S> {
        if self.lacks_all(theirs) {
            if !self.is_disjoint {
                self.digest = self.digest.wrapping_add(live_digest(theirs));
            }
            (self.tell)(key, false, Some(theirs));
            return Fresh::Whole;
        }
        let news = theirs.unknown_to(self.mine);
        if news.is_bottom() {
            return Fresh::Nothing;
        }
        self.digest = self.digest.wrapping_add(live_digest(&news));
        (self.tell)(key, false, Some(&news));
        Fresh::Part(news)
    }
}
