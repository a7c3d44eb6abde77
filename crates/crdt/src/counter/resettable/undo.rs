//! Reverts increments and resets. Each increment returns as a [copy](revive) of itself.

use super::{ResettableCounter, Runs, restricted_to, united};
use crate::causal::{CausalContext, DotStore as _, Edit, remove_observed};
use crate::traits::undo::{Inverse, Undo, is_untouched, revive, without_copies};

impl Undo for ResettableCounter {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let added = self.live_of(dots);
        let removed = restricted_to(&old.affected_by(&Self::default(), dots), dots);
        let runs = Runs::from_ascending(&united(removed.collect()));
        let removed = Self { runs };
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            edit.parts().2.undo.is_used_up |= !removed.is_bottom();
            remove_observed(edit, &without_copies(&edit.live(), &added));
            revive(edit, &removed);
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let now = edit.live();
        // Other increments with the same sum would add to those of a concurrent restore.
        let has_all = without_copies(&self.live(), &now).is_empty();
        if has_all && !self.is_bottom() && self.value() == edit.value() {
            return;
        }
        remove_observed(edit, &now.difference(&without_copies(&now, &self.live())));
        revive(edit, self);
    }
}
