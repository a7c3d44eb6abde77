//! Reverts the changes to derived structs and enums.

use super::{Enum, Field, project};
use crate::causal::{CausalContext, DotStore, Edit, remove_observed};
use crate::document::OneOf;
use crate::traits::undo::{Inverse, Undo};

/// Returns the inverse of the change to one field.
pub fn inverse<S: DotStore + 'static, F: Undo>(
    field: &Field<S, F>,
    [old, new]: [&S; 2],
    dots: &CausalContext,
    invert: fn(&F, &F, &CausalContext) -> Inverse<F>,
) -> Inverse<S> {
    invert(field.of(new), field.of(old), dots).in_field(field.get_mut)
}

impl<E: Enum<Fields: Undo> + 'static> Undo for OneOf<E> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let tag = self.store.0.inverse(&old.store.0, dots);
        if tag.is_empty() {
            let fields = self.store.1.inverse(&old.store.1, dots);
            return fields.in_field(|it: &mut Self| &mut it.store.1);
        }
        let fields = self.store.1.inverse_of_creation(&old.store.1, dots);
        Inverse::new(|edit: &mut Edit<'_, Self>| {
            // After another replica's switch, the fields of the old variant stay cleared.
            if tag.takes_effect(&mut project(edit, |it| &mut it.store.0)) {
                fields.apply(&mut project(edit, |it| &mut it.store.1));
            }
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let mut both = project(edit, |it| &mut it.store);
        if both.0.get() != self.store.0.get() {
            remove_observed(&mut both.second(), &CausalContext::default());
        }
        self.store.restore_into(&mut both);
    }
}
