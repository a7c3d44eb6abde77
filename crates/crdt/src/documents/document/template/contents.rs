//! What the templates of one handle contain, and how they give way to the edits of users.

use super::repetition::check_repetition;
use crate::causal::{Causal, CausalContext, Crdt, Digest};
use crate::lattice::Lattice as _;
use crate::traits::undo::live;
use crate::traits::view::{View, ViewError};

/// The join of the templates that one handle has filled in.
#[derive(Debug)]
pub(crate) struct Contents<T> {
    all: Causal<T>,
    /// [`View::outranked_by`], which a restore needs without that trait.
    outranked_by: fn(&T, &T, &T) -> CausalContext,
}

impl<T: View> Default for Contents<T> {
    fn default() -> Self {
        Self {
            all: Causal::default(),
            outranked_by: T::outranked_by,
        }
    }
}

impl<T: View> Contents<T> {
    /// Returns the [`fitted`](Self::fitted) template, unless it would repeat an earlier one.
    pub(crate) fn checked(
        &self,
        template: &Causal<T>,
        state: &Causal<T>,
    ) -> Result<Causal<T>, ViewError> {
        let fitted = self.fitted(template, state);
        if !state.context().intersects(template.context()) {
            // The first template precedes all edits, so it is compared with the whole state. Users
            // may have written the content of a later template themselves, so a later one is
            // compared only with the earlier templates.
            let earlier = if self.all.is_bottom() {
                state
            } else {
                &self.all
            };
            check_repetition([template, &fitted], earlier)?;
        }
        Ok(fitted)
    }
}

impl<T: Crdt> Contents<T> {
    /// Returns `template`, with those of its new events removed that the edits in `state` outrank.
    fn fitted(&self, template: &Causal<T>, state: &Causal<T>) -> Causal<T> {
        // After a restart, the events that an earlier call has removed must be found again. A
        // read-only device would otherwise take their removal for an edit.
        let earlier = self.all.unknown_to(template.context());
        let outranked = (self.outranked_by)(template, state, &earlier);
        without(template, outranked.difference(&state.live_of(&outranked)))
    }

    pub(crate) fn add(&mut self, template: &Causal<T>) {
        self.all.join(template);
    }

    /// Adds the templates that a saved `version` lacks.
    pub(crate) fn complete(&self, version: &mut Causal<T>) {
        let later = live(self.all.store()).difference(version.context());
        let earlier = self.all.unknown_to(&later);
        let outranked =
            (self.outranked_by)(&self.all.unknown_to(version.context()), version, &earlier);
        version.join(&without(&self.all, outranked));
    }
}

fn without<T: Crdt>(template: &Causal<T>, events: CausalContext) -> Causal<T> {
    let nothing = CausalContext::default();
    let removal = Digest::new(nothing.clone(), events).complete(Causal::<T>::default(), &nothing);
    removal.unwrap_or_default().joined(template)
}
