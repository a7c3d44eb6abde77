//! Reverts additions and resets.
//!
//! Several users can restore one total concurrently. So a total of another writer returns under the
//! *successor* of its dot, which every replica derives alike. Its own writer takes it back instead,
//! so that it can undo its additions, and cancels the successor.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use twox_hash::XxHash3_64;

use super::{Counter, Total};
use crate::causal::{CausalContext, Dot, DotStore as _, Edit, ReplicaId, remove_observed};
use crate::traits::undo::{Inverse, Undo, is_untouched};

/// The last total of each writer.
type Totals = BTreeMap<ReplicaId, (Dot, i128)>;

/// The effect of a step on a counter.
struct Step {
    removed: Totals,
    added: Totals,
    was_empty: bool,
    /// Whether a total has outlived the step, which is therefore no reset or removal.
    has_kept: bool,
    result: i128,
}

impl Undo for Counter {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let mut step = Step {
            removed: old.by_writer(),
            added: self.by_writer(),
            was_empty: old.is_bottom(),
            has_kept: false,
            result: self.value(),
        };
        for (dot, _) in self.totals.iter().filter(|(dot, _)| old.is_live(*dot)) {
            step.removed.remove(&dot.replica);
            step.added.remove(&dot.replica);
            step.has_kept = true;
        }
        Inverse::new(move |edit: &mut Edit<'_, Self>| edit.revert(step))
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let now = edit.by_writer();
        let mut kept = CausalContext::default();
        let mut missing = Vec::new();
        for (writer, (dot, total)) in self.by_writer() {
            let equal = now.get(&writer).filter(|it| it.1 == total).map(|it| it.0);
            match equal.or_else(|| edit.live_copy(dot)) {
                Some(copy) if !kept.contains(copy) => kept.extend([copy]),
                _ => missing.push((dot, total)),
            }
        }
        remove_observed(edit, &kept);
        for (dot, total) in missing {
            if edit.claim(dot, Some(total), true) != Some(true) {
                let sum = edit.take_own_total().saturating_add(total);
                edit.totals().add(Total::new(sum));
            }
        }
    }
}

impl Edit<'_, Counter> {
    fn revert(&mut self, mut step: Step) {
        let local = self.parts().2.next_dot().replica;
        let now = self.by_writer();
        let is_as_left = now.is_empty() || self.value() == step.result;
        let own = step.added.remove(&local);
        let is_restore = step.has_kept || !step.added.is_empty();
        for (dot, _) in step.added.into_values() {
            self.remove_restored(dot);
        }
        if own.is_some() && !now.contains_key(&local) {
            return;
        }
        let mut sum = self.take_own_total();
        sum = sum.saturating_sub(own.map_or(0, |(_, total)| total));
        let mut has_total = false;
        for (writer, &(dot, total)) in &step.removed {
            let is_restored = if *writer == local {
                own.is_none() && self.claim(dot, None, is_as_left) == Some(false)
            } else {
                // The new total of another writer includes its removed total, unless that writer has
                // continued from a restored version.
                (now.contains_key(writer) && !is_restore)
                    || self.claim(dot, Some(total), is_as_left).is_some()
            };
            if !is_restored {
                sum = sum.saturating_add(total);
                has_total = true;
            }
        }
        // A total of zero keeps the counter present in its map.
        if sum != 0 || has_total || self.is_bottom() && !step.was_empty {
            self.totals().add(Total::new(sum));
        }
    }

    /// Claims the successor of `removed` for `total`, or cancels it. Returns `Some(false)` if
    /// another user has restored the total, and `None` if this change cannot claim dots.
    ///
    /// If the counter is empty or as the step has left it, a restored total was removed again, so
    /// the next successor follows.
    fn claim(&mut self, removed: Dot, total: Option<i128>, is_as_left: bool) -> Option<bool> {
        let (counter, delta, events) = self.parts();
        let mut dot = successor(removed);
        while !events.claim(dot, total.is_some())? {
            if !is_as_left || counter.is_live(dot) {
                return Some(false);
            }
            dot = successor(dot);
        }
        if let Some(total) = total {
            counter.totals.insert(dot, Total::new(total));
            delta.totals.insert(dot, Total::new(total));
        }
        Some(true)
    }

    /// Returns the dot under which a total is live, even if it was removed and restored.
    fn live_copy(&mut self, mut dot: Dot) -> Option<Dot> {
        let (counter, _, events) = self.parts();
        while !counter.is_live(dot) {
            events.known.as_ref().filter(|it| it.contains(dot))?;
            dot = successor(dot);
        }
        Some(dot)
    }

    fn remove_restored(&mut self, dot: Dot) {
        let Some(dot) = self.live_copy(dot) else {
            return;
        };
        let (counter, delta, events) = self.parts();
        events.supersede(dot);
        counter.totals.retain(|it, _| it != dot);
        delta.totals.retain(|it, _| it != dot);
    }
}

impl Counter {
    fn by_writer(&self) -> Totals {
        let totals = self.totals.iter();
        totals
            .map(|(dot, it)| (dot.replica, (dot, it.sum())))
            .collect()
    }
}

/// Returns the only dot of a writer that stands for the removed `dot`. All versions must agree.
fn successor(dot: Dot) -> Dot {
    let bytes = [dot.replica.0, dot.counter].map(u64::to_le_bytes);
    Dot::new(ReplicaId(XxHash3_64::oneshot(bytes.as_flattened())), 1)
}
