//! Large values: keeping their histories, and building deltas from those.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell as _};
use crdt::store::{Claim, KeyListing, Knowledge, Listing};
use std::sync::Arc;

use super::LocalState;
use super::history::{History, LARGE_BYTES, Step};
use crate::api::Policy;
use crate::protocol::message::StoreListing;

/// A change to one key, for the other replicas.
#[derive(Debug)]
pub(crate) struct Update<C> {
    pub(crate) listing: Arc<StoreListing<C>>,
    /// The events that a replica must have seen first. `None` if the listing has the whole value.
    pub(crate) requires: Option<Arc<CausalContext>>,
}

impl<C> Update<C> {
    pub(crate) fn whole(listing: StoreListing<C>) -> Self {
        Self {
            listing: Arc::new(listing),
            requires: None,
        }
    }
}

impl<P: Policy> LocalState<P> {
    /// Returns whether `key` has a history. Starts one if the value is large.
    pub(crate) fn track(&mut self, key: &Bytes) -> bool {
        if P::BY_TIME || P::Cell::PROVES_ITSELF {
            return false;
        }
        if self.histories.contains_key(key) {
            return true;
        }
        let weight = self.cell(key).map_or(0, P::weight);
        if weight >= LARGE_BYTES {
            let history = History::new(self.replica.events_of_key(key), weight);
            self.histories.insert(key.clone(), history);
        }
        weight >= LARGE_BYTES
    }

    #[cfg(feature = "sim")]
    pub(crate) fn has_histories(&self) -> bool {
        !self.histories.is_empty() || !self.with_steps.is_empty()
    }

    /// Returns the changes to `key` that a replica with the causal context `known` lacks, if the
    /// key's history has them. `with_knowledge` adds the rest of the key's causal context.
    pub(crate) fn changes_since(
        &self,
        key: &Bytes,
        known: &CausalContext,
        with_knowledge: bool,
    ) -> Option<StoreListing<P::Cell>> {
        let history = self.histories.get(key)?;
        let others = with_knowledge.then(|| self.replica.events_of_key(key));
        history.since(key, known, others)
    }

    /// Returns an empty delta that requires the current state of `key`, if the key has a history.
    /// A replica that lacks any change refuses the delta, and so reports what it has.
    pub(crate) fn empty_delta(&self, key: &Bytes) -> Option<Update<P::Cell>> {
        let requires = Some(Arc::new(self.histories.get(key)?.requires()));
        let claim = Claim::Context(Arc::default());
        let listing = KeyListing::new(key.clone(), P::Cell::default(), claim, []).ok()?;
        let listing = Arc::new(Listing::Key(listing));
        Some(Update { listing, requires })
    }

    /// Iterates over the deltas of large values that a peer with the causal context `remote` lacks.
    pub(crate) fn missing_deltas<'a>(
        &'a self,
        remote: &'a Knowledge<Bytes>,
    ) -> impl Iterator<Item = KeyListing<Bytes, P::Cell>> + 'a {
        let changed = self.with_steps.iter();
        changed.filter_map(|key| match self.changes_since(key, remote.base(), false)? {
            Listing::Key(delta) if !delta.covered().is_empty() => Some(delta),
            _ => None,
        })
    }

    /// Drops the changes that every replica has, or under gossip is assumed to have.
    pub(crate) fn trim_histories(&mut self, known_to_all: &CausalContext) {
        self.with_steps.retain(|key| {
            self.histories.get_mut(key).is_some_and(|history| {
                history.trim(known_to_all);
                history.has_steps()
            })
        });
    }

    /// Returns the effect that joining `listing` will have, if its key has a history.
    pub(super) fn step_of(&mut self, listing: &StoreListing<P::Cell>) -> Option<Step<P::Cell>> {
        let Listing::Key(listing) = listing else {
            return None;
        };
        let key = listing.key();
        if !self.track(key) {
            return None;
        }
        Step::of_join::<P>(self.cell(key)?, self.knowledge().of_key(key), listing)
    }

    /// Adds a change that the map has undergone to the history of `key`, and to the next batch.
    ///
    /// The batch gets the whole value once the stored deltas outweigh it.
    pub(super) fn record_step(&mut self, key: &Bytes, step: Step<P::Cell>) {
        let (Some(history), Some(cell)) =
            (self.histories.get_mut(key), self.replica.map().get(key))
        else {
            return self.drop_history(key);
        };
        self.journal.note_delta(key, &step.cell, &step.claim);
        history.push(step, || self.replica.events_of_key(key));
        self.with_steps.insert(key.clone());
        if history.is_outgrown() {
            debug_assert!(history.backup.as_ref().is_none_or(|backup| backup == cell));
            let weight = P::weight(cell);
            history.set_weight(weight);
            self.journal.note_key(key);
            if weight < LARGE_BYTES / 2 {
                self.drop_history(key);
            }
        }
    }

    /// Ends the history of `key`, and saves the whole value.
    pub(super) fn drop_history(&mut self, key: &Bytes) {
        self.histories.remove(key);
        self.journal.note_key(key);
    }
}
