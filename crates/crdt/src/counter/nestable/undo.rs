//! Reverts increments and resets, one [chain](super::chain) at a time.

use alloc::vec::Vec;
use twox_hash::XxHash3_64;

use super::chain::{Chain, Increments};
use super::{Total, TotalWinsCounter};
use crate::causal::{CausalContext, Dot, DotStore as _, Edit, ReplicaId};
use crate::traits::undo::{Inverse, Undo, is_untouched};

/// One chain in two states of a counter. At least one of them has it.
struct Change {
    key: u64,
    before: Option<Chain>,
    after: Option<Chain>,
}

impl Change {
    fn only_adds(&self) -> bool {
        let none = Increments::default();
        let sets = [&self.before, &self.after]
            .map(|chain| chain.as_ref().map_or(&none, |chain| &chain.counted));
        Increments::select(sets, |[before, after]| before && !after) == none
    }
}

impl Undo for TotalWinsCounter {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let changes = changes(old, self);
        let is_reset = self.is_bottom();
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let events = edit.parts().2;
            events.undo.is_used_up |= is_reset;
            let local = events.next_dot().replica;

            let now = edit.chains();
            // A total without a mark may have outlived the reset inside its writer's next one.
            let may_have_survived = |removed: &Chain| {
                let writer = removed.dot.replica;
                let is_next = |chain: &Chain| chain.is_unmarked && chain.dot.replica == writer;
                is_reset && removed.is_unmarked && writer != local && now.values().any(is_next)
            };
            for change in changes {
                if !change.before.as_ref().is_some_and(may_have_survived) {
                    edit.revert(&change, now.get(&change.key));
                }
            }
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let is_restored =
            |now: &Self| now.value() == self.value() && now.is_bottom() == self.is_bottom();
        let changes = changes(self, edit);
        // Other increments with the same sum would add to those of a concurrent restore.
        if is_restored(edit) && changes.iter().all(Change::only_adds) {
            return;
        }

        // Removals come first, because they include the copies that version 0.1.3 has made.
        let (removals, others): (Vec<_>, _) = changes
            .into_iter()
            .partition(|change| change.before.is_none());
        for change in removals.iter().chain(&others) {
            if let (Some(wanted), Some(_)) = (&change.before, &change.after) {
                edit.cancel_successor(wanted.dot);
            }
            edit.revert(change, change.after.as_ref());
        }

        // An older version or a faulty peer can leave entries that form no proper chain.
        if !is_restored(edit) {
            edit.reset();
            if !self.is_bottom() {
                edit.totals().add(Total::new(self.value()));
            }
        }
    }
}

/// Returns the chains of which different increments count.
fn changes(old: &TotalWinsCounter, new: &TotalWinsCounter) -> Vec<Change> {
    let mut later = new.chains();
    let mut changes = Vec::new();
    for (key, chain) in old.chains() {
        let after = later.remove(&key);
        if after
            .as_ref()
            .is_none_or(|after| after.counted != chain.counted)
        {
            let before = Some(chain);
            changes.push(Change { key, before, after });
        }
    }
    changes.extend(later.into_iter().map(|(key, chain)| Change {
        key,
        before: None,
        after: Some(chain),
    }));
    changes
}

impl Edit<'_, TotalWinsCounter> {
    /// Takes back the increments that `change` has added, and brings back those that it has
    /// removed.
    fn revert(&mut self, change: &Change, now: Option<&Chain>) {
        let [before, after] = [&change.before, &change.after].map(Option::as_ref);
        let copy = after
            .into_iter()
            .chain(before)
            .find_map(|chain| self.copy_by_0_1_3(chain));
        let now = now.or(copy.as_ref());

        let none = Increments::default();
        let sets = [before, after, now].map(|chain| chain.map_or(&none, |chain| &chain.counted));
        let counted = Increments::select(
            sets,
            |[before, after, now]| if before == after { now } else { before },
        );
        let Some(chain) = now.or(before).filter(|_| counted != *sets[2]) else {
            return;
        };
        if now.is_none() {
            self.cancel_successor(chain.dot);
        }
        self.write_chain(chain, &counted);
    }

    fn copy_by_0_1_3(&mut self, chain: &Chain) -> Option<Chain> {
        let dot = self.last_successor(chain.dot)?;
        let counted = Increments::up_to(chain.top);
        self.is_live(dot).then_some(Chain {
            dot,
            counted,
            ..*chain
        })
    }

    /// Removes in advance the copy of `dot` that version 0.1.3 may be making.
    fn cancel_successor(&mut self, dot: Dot) {
        if let Some(unused) = self.last_successor(dot).filter(|last| !self.is_live(*last)) {
            self.parts()
                .2
                .claim(&CausalContext::from_iter([unused]), false);
        }
    }

    /// Follows the [`successor`]s of `dot` to the first that is live or unused. Returns `None` if
    /// this change cannot know that.
    fn last_successor(&mut self, dot: Dot) -> Option<Dot> {
        let (counter, _, events) = self.parts();
        let known = events.known.as_ref()?;
        let mut dot = successor(dot);
        while known.contains(dot) && !counter.is_live(dot) {
            dot = successor(dot);
        }
        Some(dot)
    }
}

/// Returns the dot under which version 0.1.3 restores the total of `dot`.
fn successor(dot: Dot) -> Dot {
    let bytes = [dot.replica.0, dot.counter].map(u64::to_le_bytes);
    Dot::new(ReplicaId(XxHash3_64::oneshot(bytes.as_flattened())), 1)
}
