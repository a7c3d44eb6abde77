//! Deleting the whole value of a cell.

use crate::causal::{CausalContext, Cell, DotSet, DotStore, Edit};

/// A cell whose whole value can be deleted, for example when it expires.
///
/// The default methods delete the value by removing the cell's events, as [`OrMap`](crate::OrMap)
/// does for a removed key. That is correct for most types, so an empty `impl` is usually enough,
/// and `#[derive(Crdt)]` writes one. A type that must keep events after a deletion overrides all
/// three methods, as `DotFun<`[`Count`](crate::counter::Count)`>` does.
///
/// If an implementation keeps events after a deletion, it must be safe to [remove them
/// all](remove_observed) once every replica has seen the cell in its deleted state.
///
/// ```
/// use crdt::causal::Clear;
/// use crdt::causal::CausalContext;
/// use crdt::{AddWinsSet, CausalReplica, TotalWinsCounter, ObjectId, ReplicaId};
///
/// let mut a = CausalReplica::<(TotalWinsCounter, AddWinsSet<u8>)>::new(ObjectId(1), ReplicaId(1));
/// let _delta = a.change(|record| record.second().add(7));
/// let _delta = a.change(|record| Clear::clear_except(record, &CausalContext::default()));
/// assert!(!a.has_value());
/// ```
pub trait Clear: Cell {
    /// Returns `true` if the cell has a value, and `false` if it is empty or deleted.
    fn has_value(&self) -> bool {
        self.is_visible()
    }

    /// Deletes the cell's value as part of the change `edit`.
    ///
    /// The deletion undoes the events that the change has observed. Events whose dots are in
    /// `spared` keep their effect; pass an empty context to spare none.
    fn clear_except(edit: &mut Edit<'_, Self>, spared: &CausalContext) {
        const {
            assert!(
                !Self::FORGETS_LOSERS,
                "cannot clear a value whose type discards losing writes, because they could \
                 reappear; write a tombstone instead"
            );
        }
        remove_observed(edit, spared);
    }

    /// Returns a cell with the value that [`clear_except`](Self::clear_except) would leave.
    ///
    /// The result is for reading. Do not join it into a replica.
    #[must_use = "this returns a new cell and does not modify the original"]
    fn cleared_except(&self, spared: &CausalContext) -> Self {
        self.unknown_to(&live_except(self, spared))
    }
}

/// Removes from the store every event that the change `edit` has observed, unless its dot is in
/// `spared`.
///
/// This also removes tombstones and other events that the type keeps to record a deletion. To
/// delete a value, call [`Clear::clear_except`] instead.
///
/// Takes O(n log n) time for a store with n events.
pub fn remove_observed<S: DotStore>(edit: &mut Edit<'_, S>, spared: &CausalContext) {
    let (store, delta, events) = edit.parts();
    let removed = events.make_all_obsolete(&live_except(store, spared));
    *store = store.unknown_to(&removed);
    *delta = delta.unknown_to(&removed);
}

fn live_except(store: &impl DotStore, spared: &CausalContext) -> CausalContext {
    let live: CausalContext = store.dot_ranges().collect();
    live.difference(spared)
}

impl<A: Clear, B: Clear> Clear for (A, B) {
    fn has_value(&self) -> bool {
        self.0.has_value() || self.1.has_value()
    }

    fn clear_except(edit: &mut Edit<'_, Self>, spared: &CausalContext) {
        A::clear_except(&mut edit.first(), spared);
        B::clear_except(&mut edit.second(), spared);
    }

    fn cleared_except(&self, spared: &CausalContext) -> Self {
        (self.0.cleared_except(spared), self.1.cleared_except(spared))
    }
}

impl Clear for DotSet {}
