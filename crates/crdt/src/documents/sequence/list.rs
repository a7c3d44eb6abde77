//! A list of nested values that can be reordered.

mod appended;
mod edit;
mod index;
pub(crate) mod iter;
#[cfg(feature = "json")]
mod undo;
#[cfg(feature = "json")]
mod view;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use either::Either;

use self::index::Index;
use super::PositionError;
use super::run::Run;
use super::runs::Runs;
use crate::causal::contents::wants_contents;
use crate::causal::search::has_any;
use crate::causal::{CausalContext, Cell, Clear, Crdt, Dot, DotSet};
use crate::causal::{
    DotStore, Edit, Knows, NewJoin, Paths, Search, Segment, Stable, forward_store,
};
use crate::clock::Timestamp;
use crate::codec::InvalidBytes;
use crate::collections::lazy::Lazy;
use crate::collections::text;
use crate::map::DotMap;
use crate::traits::{Choices, Generate};

/// The ranges of a removal in which a join looks for the item, before it indexes all dots.
const REMOVAL_GUESSES: usize = 8;

/// The items by ID. The dot set keeps an item present while its value is empty.
pub(super) type Items<T> = DotMap<Dot, (DotSet, T)>;

/// A list of CRDTs with observed removal: an update wins over the concurrent removal of its item.
/// Items can be inserted, updated, moved and removed.
///
/// Each item has an ID, a [`Dot`] that is the same on all replicas and survives moves. An item
/// exists from its insertion until its removal, even if its value is empty.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | insertions at one index | each writer's items stay together |
/// | updates of one item | the item's type resolves the conflict |
/// | move and update of one item | both apply |
/// | two moves of one item | the item appears once, where the writer with the greater replica ID put it |
/// | move and remove of one item | the item is removed |
/// | update and remove of one item | the item stays, with only the updates that the remove did not observe, as in an [`OrMap`](crate::OrMap) |
/// | insertion or update, and removal of the list from its container | only the inserted or updated items stay |
///
/// **Order and join.** The list stores each item's position (its place in the order) and its value
/// as events with dots. These events are compared and joined by the rules of [`DotStore`].
///
/// **Invariants.** Every item appears exactly once, and replicas with the same live events have the
/// same order. An item whose position has not arrived, or was removed together with the list,
/// appears at the end.
///
/// **Cost.** Access by index or ID, an edit and the join of its delta take O(log n) time for n
/// positions. As in a [`Text`](super::Text), the first read or edit has to sort the positions again
/// after a delta that arrived out of order, after some large joins, and after decoding.
///
/// **Metadata of deletions.** A removed item's value is not stored. Each removal and each move
/// leaves one position behind, of at most about 200 bytes in memory and 5 bytes encoded.
/// [`purge`](crate::CausalReplica::purge) keeps these positions, because other positions refer to
/// them. Removing the whole list from its container removes them too.
///
/// ```
/// use crdt::{Doc, OrList, Text};
///
/// let mut a = Doc::<OrList<Text>>::new()?;
/// a.change(|list| list.push(|item| item.push_str("milk")));
/// a.change(|list| list.push(|item| item.push_str("tea")));
/// let mut b = Doc::<OrList<Text>>::open(&a.save()?)?;
/// // A moves the tea to the front while B edits it.
/// a.change(|list| list.move_item(1, 0))?;
/// b.change(|list| list.update(1, |item| item.insert(0, "green ")))??;
/// a.merge(&b.save()?)?;
/// assert_eq!(a.to_string(), "[green tea, milk]");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** For records that must stay removed, use a
/// [`RecordList`](super::RecordList). If the order does not matter or follows from the values, use an
/// [`OrMap`](crate::OrMap) or an [`AddWinsSet`](crate::AddWinsSet), whose removals leave no
/// metadata. For characters, use [`Text`](super::Text).
///
/// Source: Weidner and Kleppmann, *The Art of the Fugue*, 2023, for the order; Kleppmann, *Moving
/// Elements in List CRDTs*, 2020, for moves.
#[doc(alias("array", "vector", "movable list"))]
#[derive(Clone)]
pub struct OrList<T> {
    /// The positions, and the items by ID. An item's ID is the dot of its first position.
    pub(super) store: (Runs, Items<T>),
    /// Clones share the index until one of them inserts, removes or moves an item.
    index: Lazy<Arc<Index>>,
    /// Whether an item without a dot in its dot set is hidden, as in a `RecordList`.
    pub(super) removal_wins: bool,
}

impl<T> OrList<T> {
    pub(super) const fn new(store: (Runs, Items<T>)) -> Self {
        Self {
            store,
            index: Lazy::new(),
            removal_wins: false,
        }
    }

    pub(super) fn with_removal_winning(self, removal_wins: bool) -> Self {
        Self {
            removal_wins,
            ..Self::new(self.store)
        }
    }

    /// Returns the number of items.
    pub fn len(&self) -> usize {
        if !self.removal_wins || self.is_appended() {
            return self.store.1.len();
        }
        self.index().placed() + self.index().unplaced.len()
    }

    /// Returns `true` if the list has no items. It may still have positions of removed items.
    pub fn is_empty(&self) -> bool {
        self.store.1.is_empty() || self.len() == 0
    }

    /// Returns the item at `index`, or `None` if the index is out of range.
    pub fn get(&self, index: usize) -> Option<&T> {
        self.by_id(self.id_at(index)?)
    }

    /// Returns the item with the ID `id`, or `None` if it is not in the list.
    pub fn by_id(&self, id: Dot) -> Option<&T> {
        self.shown(self.store.1.get(&id))
    }

    /// Returns the value of a stored item, unless the item is hidden.
    fn shown<'a>(&self, item: Option<&'a (DotSet, T)>) -> Option<&'a T> {
        let (presence, value) = item?;
        (!self.removal_wins || !presence.is_empty()).then_some(value)
    }

    /// Returns the ID of the item at `index`, or `None` if the index is out of range.
    pub fn id_at(&self, index: usize) -> Option<Dot> {
        if self.is_appended() {
            return self.store.1.keys().nth(index).copied();
        }
        self.index().id_at(&self.store.0, index)
    }

    /// Returns the index of the item with the ID `id`, or `None` if it is not in the list.
    pub fn index_of(&self, id: Dot) -> Option<usize> {
        if self.is_appended() {
            return self.store.1.keys().position(|key| *key == id);
        }
        self.index().index_of(id)
    }

    /// Iterates over the IDs of the items in list order.
    pub fn ids(&self) -> impl Iterator<Item = Dot> {
        if self.is_appended() {
            return Either::Left(self.store.1.keys().copied());
        }
        Either::Right(self.index().ids(&self.store.0))
    }

    /// Iterates over the items in list order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.ids().filter_map(|id| self.by_id(id))
    }

    /// Returns the position that counts for the item `id`, even if the item was removed.
    #[cfg(feature = "json")]
    fn position(&self, id: Dot) -> Option<Dot> {
        if self.is_appended() {
            return self.by_id(id).map(|_| id);
        }
        self.index().positions.current(id)
    }

    #[cfg(feature = "json")]
    fn has_positions_of(&self, other: &Self) -> bool {
        self.store.0.live_digest() == other.store.0.live_digest()
    }

    fn index(&self) -> &Index {
        self.index
            .get_or_make(|| build(&self.store, self.removal_wins))
    }

    fn indexed(&mut self) -> (&mut Runs, &mut Index) {
        let index = self
            .index
            .get_mut_or_make(|| build(&self.store, self.removal_wins));
        (&mut self.store.0, Arc::make_mut(index))
    }

    fn existing(&self, position: usize) -> Result<Dot, PositionError> {
        let len = self.len();
        (self.id_at(position)).ok_or(PositionError::OutOfRange { position, len })
    }

    /// Joins the positions. The caller must refresh the items that this adds to `affected`.
    fn join_positions(
        &mut self,
        mine: &impl Knows,
        other: &Self,
        theirs: &impl Knows,
        affected: &mut Vec<Dot>,
    ) -> bool {
        let positions = &mut self.store.0;
        positions.join_observed(mine, &other.store.0, theirs, |runs, new, obsolete| {
            if let Some(index) = self.index.get_mut()
                && !Arc::make_mut(index).follow(runs, new, obsolete, affected)
            {
                self.index.forget();
            }
        })
    }

    /// Updates the index after `id` was inserted, removed or moved.
    fn refresh(&mut self, id: Dot) {
        let is_present = self.by_id(id).is_some();
        if let Some(index) = self.index.get_mut() {
            Arc::make_mut(index).set_present(id, is_present);
        }
    }
}

fn build<T>((positions, items): &(Runs, Items<T>), removal_wins: bool) -> Arc<Index> {
    let present = items
        .iter()
        .filter(|(_, (presence, _))| !removal_wins || !presence.is_empty());
    Arc::new(Index::build(positions, &mut present.map(|(id, _)| *id)))
}

impl<T: Crdt> DotStore for OrList<T> {
    forward_store!(lookups to store);

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let mut affected = Vec::new();
        let mut changed = self.join_positions(mine, other, theirs, &mut affected);
        let items = &mut self.store.1;
        if let Some(removed) = theirs.as_context().filter(|_| other.is_bottom()) {
            // An item's first event follows its ID.
            for range in removed.ranges().take(REMOVAL_GUESSES) {
                items.expect_removal(&Dot::new(range.replica, range.first - 1));
            }
        }
        items.join_telling(mine, &other.store.1, theirs, |id, was_present, value| {
            changed = true;
            if self.removal_wins || was_present != value.is_some() {
                affected.push(*id);
            }
        });
        // Rebuilding is faster than changing a large part of the index item by item.
        if affected.len() > 16 + items.len() / 4 {
            self.index.forget();
        }
        for id in affected {
            self.refresh(id);
        }
        changed
    }

    fn join_new(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        let (positions, items) = &other.store;
        if !self.store.1.joins_by_key(items) {
            return join.join(self, other, removed);
        }

        let mut affected = Vec::new();
        if !positions.is_bottom() {
            self.store.0.search_dots(Some(join.obsolete), removed);
            self.join_positions(join.mine, other, join.theirs, &mut affected);
        }
        let len = self.store.1.len();
        self.store.1.join_new(items, join, removed);
        for (id, (presence, _)) in items {
            if !presence.is_empty() || self.store.1.len() != len {
                affected.push(*id);
            }
        }
        for id in affected {
            self.refresh(id);
        }
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self::new(self.store.unknown_to(known)).with_removal_winning(self.removal_wins)
    }

    fn reissued(&self, offset: u64) -> Self {
        Self::new(self.store.reissued(offset)).with_removal_winning(self.removal_wins)
    }

    fn losers_in(&self, other: &Self) -> CausalContext {
        self.store.losers_in(&other.store)
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.store.conflict(&other.store)
    }

    fn purge(&mut self, stable: &Stable) -> CausalContext {
        let len = self.len();
        let purged = self.store.purge(stable);
        if self.len() != len {
            self.index.forget();
        }
        purged
    }

    fn mark_count(&self) -> usize {
        let positions = self.store.0.iter().filter_map(Run::item).count();
        self.store.mark_count() + positions - self.index().placed()
    }

    fn heap_bytes(&self) -> usize {
        self.store.heap_bytes() + self.index.get().map_or(0, |index| index.heap_bytes())
    }
}

impl<T: Crdt> Cell for OrList<T> {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.store.1.validate()
    }
}

impl<T: Crdt> Clear for OrList<T> {}

impl<T: Crdt> Crdt for OrList<T> {
    /// Records the list's own path for insertions, removals and moves, and a path through
    /// [`Segment::Item`] for each change inside an item.
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        #[cfg(feature = "json")]
        paths.record_orphans(|| self.index().order.has_orphans());
        let (positions, items) = &self.store;
        let mut is_reordered = has_any(positions, dots);
        for (id, (presence, value)) in items.touched(dots) {
            // A delta lacks the presence of an item that it only updates.
            let was_removed = presence.is_bottom()
                && (paths.is_in_whole_state()
                    || !positions.is_bottom() && self.index().positions.current(*id).is_some());
            if was_removed && self.removal_wins && paths.is_in_whole_state() {
                continue;
            }
            // The update may have brought back an item that was removed concurrently.
            is_reordered |= was_removed || presence.dots().any(|dot| dots.contains(dot));
            paths.enter(Segment::Item(*id), |paths| value.locate(dots, paths));
        }
        if is_reordered {
            paths.record();
        }
    }
}

impl<T: Generate> Generate for OrList<T> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let len = edit.len();
        let index = choices.pick(len);
        let target = choices.pick(len);
        let result = match choices.pick(if len == 0 { 3 } else { 9 }) {
            0 => edit.insert(choices.pick(len + 1), |_| {}),
            1 | 2 => edit.insert(choices.pick(len + 1), |item| T::generate(item, choices)),
            3 => edit.remove(index),
            4 | 5 => edit.move_item(index, target),
            _ => edit.update(index, |item| T::generate(item, choices)),
        };
        result.expect("generated indices are in range");
    }
}

forward_store!(standard traits of OrList);

impl<T: fmt::Debug> fmt::Debug for OrList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            return f.debug_list().entries(self.iter()).finish();
        }
        f.debug_struct("OrList")
            .field("positions", &self.store.0)
            .field("items", &self.store.1)
            .finish()
    }
}

impl<T: fmt::Display> fmt::Display for OrList<T> {
    /// Formats the items in list order, for example `[tea, milk]`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        text::list(f, "[", self.iter(), "]")
    }
}
