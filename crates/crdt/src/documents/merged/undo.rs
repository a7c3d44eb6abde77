//! Reverts the removal and the creation of a `Merged` field. Its edits are not undone.

use alloc::vec::Vec;

use super::delta::is_identical;
use super::{Encoded, Merge, Merged, missing_from};
use crate::causal::{CausalContext, Dot, DotStore as _, Edit};
use crate::traits::undo::{Inverse, Undo, is_untouched};

impl<T: Merge + 'static> Undo for Merged<T> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old.stored(), self.stored()], dots) {
            return Inverse::default();
        }
        let is_undo = missing_from(self.stored(), old.stored()).any(|(_, value)| value.is_restored);
        if !is_undo && !self.stored().is_empty() && self.includes(old.stored(), T::eq) {
            return Inverse::default();
        }
        self.reversal(old, false)
    }

    fn inverse_of_creation(&self, old: &Self, _: &CausalContext) -> Inverse<Self> {
        self.reversal(old, true)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if edit.stored().is_empty() || !edit.includes(self.stored(), is_identical) {
            // The later edits stay, but a removal has taken the values of the version.
            let lost = self.unknown_to(&edit.dots().collect::<CausalContext>());
            Self::default().reversal(&lost, false).apply(edit);
        }
        // A marker can be all that keeps the enclosing entry present.
        if let Some(actor) = self.store.1.values().next().filter(|_| edit.is_bottom()) {
            edit.markers().add(*actor);
        }
    }
}

impl<T: Merge + 'static> Merged<T> {
    /// Returns the edit that removes the values of the change from `old`, and restores the values
    /// that the change removed. With `takes_edits`, it also removes the user's later edits.
    ///
    /// If any later edit would stay, no value is removed, because a delta builds on the others.
    fn reversal(&self, old: &Self, takes_edits: bool) -> Inverse<Self> {
        let owned = |(dot, value): (Dot, &Encoded)| (dot, value.clone());
        let added: Vec<_> = missing_from(self.stored(), old.stored())
            .map(owned)
            .collect();
        let removed: Vec<_> = missing_from(old.stored(), self.stored())
            .map(owned)
            .collect();
        let takes_edits = takes_edits && (old.is_bottom() || !added.is_empty());
        let earlier = old.stored().clone();
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let local = edit.parts().2.next_dot().replica;
            let mut matched: Vec<Dot> = Vec::new();
            for (own, value) in &added {
                // Undo rewrites a value under a new dot, and a separate edit can have equal bytes.
                let values = edit.stored().iter();
                let equal = values.filter(|(dot, held)| {
                    let is_own_edit = dot != own && dot.replica == local && !held.is_restored;
                    !is_own_edit && *held == value && !matched.contains(dot)
                });
                let best = equal.min_by_key(|(dot, held)| (dot != own, !held.is_restored));
                matched.extend(best.map(|(dot, _)| dot));
            }
            let is_reverted = |dot: Dot, value: &Encoded| {
                let is_own_edit = dot.replica == local && value.has_one_author;
                matched.contains(&dot) || (takes_edits && is_own_edit)
            };
            let is_later =
                |(dot, value)| !is_reverted(dot, value) && earlier.values().all(|old| old != value);
            let is_built_on = edit.stored().iter().any(is_later);
            if !is_built_on && edit.stored().iter().any(|it| is_reverted(it.0, it.1)) {
                let mut values = edit.stored_values();
                let (store, delta, events) = values.parts();
                store.retain(|dot, value| !(is_reverted(dot, value) && events.make_obsolete(dot)));
                delta.retain(|dot, _| store.is_live(dot));
                edit.markers().clear();
            }
            for (dot, mut value) in removed {
                value.has_one_author &= dot.replica == local;
                value.is_restored = true;
                edit.stored_values().add(value);
            }
        })
    }
}
