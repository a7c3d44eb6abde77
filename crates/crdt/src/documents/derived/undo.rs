//! Reverts the changes to derived structs and enums.

use alloc::boxed::Box;
use core::mem;

use super::{Enum, Field, project};
use crate::causal::{CausalContext, DotStore, Edit, remove_observed};
use crate::document::OneOf;
use crate::traits::undo::{
    Inverse, Undo, differing, has_own_event, is_untouched, live, may_remove, or_rewrite,
};

type Invert<F> = fn(&F, &F, &CausalContext) -> Inverse<F>;

/// Returns the inverse of the change to one field.
pub fn inverse<S: DotStore + 'static, F: Undo>(
    field: &Field<S, F>,
    [old, new]: [&S; 2],
    dots: &CausalContext,
    invert: Invert<F>,
) -> Inverse<S> {
    invert(field.of(new), field.of(old), dots).in_field(field.get_mut)
}

impl<E: Enum<Fields: Undo> + 'static> Undo for OneOf<E> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([&old.store.0, &self.store.0], dots) {
            let variant = self.index();
            let fields = self.store.1.inverse(&old.store.1, dots);
            return fields.nested(move |fields, edit: &mut Edit<'_, Self>| {
                if edit.index() == variant {
                    fields.apply(&mut project(edit, |all| &mut all.store.1));
                }
            });
        }
        self.inverse_of_switch(old, dots, Undo::inverse_of_creation)
    }

    fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if old.store.0.is_bottom() {
            return self.inverse(old, dots);
        }
        or_rewrite(self.inverse_of_switch(old, dots, Undo::inverse_of_removal))
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let mut both = project(edit, |it| &mut it.store);
        if both.0.get() != self.store.0.get() {
            remove_observed(&mut both.second(), &CausalContext::default());
        }
        self.store.restore_into(&mut both);
    }
}

impl<E: Enum<Fields: Undo> + 'static> OneOf<E> {
    /// Returns the edit that brings back the variant of `old`, with the fields that `invert` gives.
    fn inverse_of_switch(
        &self,
        old: &Self,
        dots: &CausalContext,
        invert: Invert<E::Fields>,
    ) -> Inverse<Self> {
        let (names, fields) = &self.store;
        let chosen = names
            .get()
            .filter(|name| Some(*name) != old.store.0.get())
            .cloned();
        // The fields of an unknown variant belong to the variant without a name.
        let variant = self.index().map_or("", |index| E::NAMES[index]);
        let outside_variant =
            move |all: &E::Fields| live(all).difference(&E::events_of(all, variant));

        let written = chosen
            .as_ref()
            .map(|_| E::events_of(fields, variant).intersection(dots));
        let cleared = Box::new(fields.unknown_to(&written.unwrap_or_default()));
        let mut content = fields.inverse_of_creation(&cleared, &differing(fields, &cleared));
        let own = names.live_of(dots);
        let left = live(fields);
        let restoration = invert(&cleared, &old.store.1, dots);

        names
            .inverse(&old.store.0, dots)
            .nested(move |switch, edit: &mut Edit<'_, Self>| {
                let mut both = project(edit, |all| &mut all.store);
                let ((names, all), _, events) = both.parts();
                // A concurrent switch to the same variant keeps it, with that user's content.
                let is_shared = !names.live_of(&own).is_empty()
                    && names
                        .unordered()
                        .filter(|name| Some(*name) == chosen.as_ref())
                        .count()
                        > 1;
                if chosen.is_some() && chosen.as_ref() == names.get() && !is_shared {
                    let now = Box::new(all.unknown_to(&outside_variant(all)));
                    if !may_remove(
                        &*now,
                        &left,
                        || mem::take(&mut content),
                        has_own_event(names, events),
                        events,
                    ) {
                        return;
                    }
                }

                // After another replica's switch, the fields of the old variant stay cleared.
                if !switch.takes_effect(&mut both.first()) {
                    return;
                }
                if chosen.is_some_and(|chosen| both.0.unordered().all(|name| *name != chosen)) {
                    // Like a switch, leave no tombstones, which would keep an earlier text from
                    // returning.
                    let spared = outside_variant(&both.1);
                    remove_observed(&mut both.second(), &spared);
                } else {
                    content.apply(&mut both.second());
                }
                restoration.apply(&mut both.second());
            })
    }
}
