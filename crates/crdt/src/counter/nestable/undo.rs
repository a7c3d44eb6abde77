//! Reverts additions and resets.

use alloc::collections::BTreeMap;

use super::{Counter, Total};
use crate::causal::{CausalContext, DotStore as _, Edit, ReplicaId};
use crate::traits::undo::{Inverse, Undo, is_untouched};

impl Undo for Counter {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let [mut removed, mut added] = [old, self].map(Self::by_writer);
        let was_empty = old.is_bottom();
        for (dot, _) in self.totals.iter().filter(|(dot, _)| old.is_live(*dot)) {
            removed.remove(&dot.replica);
            added.remove(&dot.replica);
        }
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let (local, now) = (edit.parts().2.next_dot().replica, edit.by_writer());
            if added.contains_key(&local) && !now.contains_key(&local) {
                return;
            }
            // The new total of another writer includes its removed total.
            removed.retain(|writer, _| *writer == local || !now.contains_key(writer));
            let rest = (edit.take_own_total()).saturating_sub(*added.get(&local).unwrap_or(&0));
            let sum = removed.values().copied().fold(rest, i128::saturating_add);
            // A total of zero keeps the counter present in its map.
            if sum != 0 || !removed.is_empty() || edit.is_bottom() && !was_empty {
                edit.totals().add(Total::new(sum));
            }
        })
    }
}

impl Counter {
    /// Returns the last total of each writer.
    fn by_writer(&self) -> BTreeMap<ReplicaId, i128> {
        let totals = self.totals.iter();
        totals.map(|(dot, it)| (dot.replica, it.sum())).collect()
    }
}
