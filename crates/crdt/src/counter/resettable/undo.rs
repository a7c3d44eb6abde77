//! Reverts increments and resets.

use super::{ResettableCounter, Run, restricted_to};
use crate::causal::{CausalContext, DotStore as _, Edit, remove_observed};
use crate::traits::undo::{Inverse, Undo, is_untouched, reissue};

/// The most increments that restore one sum. It bounds the work for a forged sum above 2^83.
const MAX_INCREMENTS: usize = 1 << 20;

impl Undo for ResettableCounter {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let added = self.live_of(dots);
        let was_empty = old.is_bottom();
        let has_removed = !old.live_of(dots).is_empty();
        let [removed_sum, added_sum] = [old, self].map(|counter| {
            let runs = restricted_to(&counter.list(), dots);
            runs.map(|it| Run::total(&it)).fold(0, i128::saturating_add)
        });
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let local = edit.parts().2.next_dot().replica;
            let live = edit.live();
            if live.includes(&added) {
                remove_observed(edit, &live.difference(&added));
                add(edit, removed_sum);
            } else if live.last_counter(local) > added.last_counter(local) {
                // The undo of a later reset has restored the increments as a part of one sum.
                add(edit, removed_sum.saturating_sub(added_sum));
            } else {
                return;
            }
            // Increments that cancel each other keep the counter present in its map.
            if was_empty && edit.value() == 0 && live.replicas().all(|it| it == local) {
                edit.reset();
            } else if has_removed && edit.live().last_counter(local) == 0 {
                edit.add(1);
                edit.add(-1);
            }
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if **edit != *self {
            remove_observed(edit, &self.live());
            reissue(edit, self.unknown_to(&edit.live()));
        }
    }
}

fn add(counter: &mut Edit<'_, ResettableCounter>, mut sum: i128) {
    for _ in 0..MAX_INCREMENTS {
        let amount = sum.clamp(i64::MIN.into(), i64::MAX.into());
        if amount == 0 {
            return;
        }
        counter.add(amount as i64);
        sum -= amount;
    }
}
