//! Runs the closure of a local change, and keeps the state valid if it panics.

use super::CausalReplica;
use crate::causal::{Causal, CausalContext, DotStore, Edit, Events};

impl<S: DotStore> CausalReplica<S> {
    /// Replaces the events `dots` with their copies in `other`. They must be live in both stores.
    #[cfg(feature = "postcard")]
    pub(crate) fn replace_events(&mut self, other: &Causal<S>, dots: &CausalContext) {
        let copies = other.unknown_to(&other.context.difference(dots));
        let Causal { store, context } = &mut self.state;
        store.join(context, &S::default(), dots);
        store.join(&context.difference(dots), &copies, dots);
    }

    /// Applies a local change, and returns the result of the closure with the delta.
    #[cfg(feature = "postcard")]
    pub(crate) fn change_returning<R>(
        &mut self,
        change: impl FnOnce(&mut Edit<'_, S>) -> R,
    ) -> (R, Causal<S>) {
        let mut delta = Causal::default();
        let (result, _) = self.change_into(&mut delta, true, change);
        (result, delta)
    }

    #[cfg(all(feature = "cluster", feature = "json"))]
    pub(crate) const fn set_object(&mut self, object: crate::causal::ObjectId) {
        self.object = object;
    }

    /// Copies this handle with its ID. The caller must discard one of the two, with its deltas.
    #[cfg(feature = "postcard")]
    pub(crate) fn draft(&self) -> Self {
        Self {
            state: self.state.clone(),
            frontier: self.frontier.clone(),
            ..*self
        }
    }

    /// Applies a change like [`change_returning`](Self::change_returning). If it fails or panics,
    /// the state becomes a clone of `before`, which must equal the current state.
    #[cfg(feature = "json")]
    pub(crate) fn transact<R, E>(
        &mut self,
        before: &Causal<S>,
        change: impl FnOnce(&mut Edit<'_, S>) -> Result<R, E>,
    ) -> Result<(R, Causal<S>), E> {
        let rollback = Rollback {
            before,
            minted: self.minted,
            replica: self,
        };
        let (result, delta) = rollback.replica.change_returning(change);
        if result.is_ok() || delta.context.is_empty() {
            core::mem::forget(rollback);
        }
        Ok((result?, delta))
    }

    /// Applies a change and records it in `delta`, which must be empty. A delta is large, so
    /// returning it with the result would copy it.
    #[inline]
    pub(super) fn apply<R>(
        &mut self,
        seen: Option<CausalContext>,
        delta: &mut Causal<S>,
        change: impl FnOnce(&mut Edit<'_, S>) -> R,
    ) -> R {
        let mut under_way = Change {
            events: Events::new(self.id, self.minted, seen),
            minted: &mut self.minted,
            state: &mut self.state,
            delta: &mut delta.context,
            is_whole: false,
        };
        let result = change(&mut Edit::nested(
            &mut under_way.state.store,
            &mut delta.store,
            &mut under_way.events,
        ));
        if !delta.store.is_bottom() {
            under_way.events.check_minted(&delta.store);
        }
        under_way.is_whole = true;
        result
    }
}

/// Dropping this discards a change. Its dots have not left the replica, so they can be used again.
#[cfg(feature = "json")]
struct Rollback<'a, S: DotStore> {
    before: &'a Causal<S>,
    minted: u64,
    replica: &'a mut CausalReplica<S>,
}

#[cfg(feature = "json")]
impl<S: DotStore> Drop for Rollback<'_, S> {
    fn drop(&mut self) {
        self.replica.state = self.before.clone();
        self.replica.minted = self.minted;
    }
}

/// A change in progress. Dropping it records its events in the causal context, even after a panic,
/// so that no dot in the store is generated again.
struct Change<'a, S: DotStore> {
    events: Events,
    minted: &'a mut u64,
    state: &'a mut Causal<S>,
    delta: &'a mut CausalContext,
    /// False until the change has returned.
    is_whole: bool,
}

impl<S: DotStore> Drop for Change<'_, S> {
    #[inline]
    fn drop(&mut self) {
        *self.minted = self.events.last();
        self.events.note_in(self.delta, &mut self.state.context);
        if !self.is_whole {
            repair(self.state);
        }
    }
}

/// Replaces the store after a panic with a copy, which has its own digests and indices, and no
/// event that was never generated (I1).
#[cold]
fn repair<S: DotStore>(state: &mut Causal<S>) {
    let live: CausalContext = state.store.dot_ranges().collect();
    state.store = state.store.unknown_to(&live.difference(&state.context));
}
