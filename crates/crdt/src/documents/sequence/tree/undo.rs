//! Reverts the insertions, removals, moves and updates of nodes.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::Tree;
use super::index::{Placement, Position};
use crate::causal::{CausalContext, Dot, DotStore as _, Edit, remove_observed};
use crate::sequence::Text;
use crate::sequence::run::plus;
use crate::traits::undo::{
    Inverse, Undo, inverse_of, inverse_of_content, is_untouched, live, may_remove, restore_sequence,
};

/// A node that a change has moved or removed.
struct Departure {
    id: Dot,
    /// Its target is the node's visible position before the change. Reusing that slot restores the
    /// order of siblings exactly.
    before: Placement,
    after: Option<Position>,
    /// Before and after the change.
    surroundings: [Option<Surroundings>; 2],
}

/// The parent of a node, and its siblings on both sides.
type Surroundings = [Option<Dot>; 3];

impl<T: Undo> Undo for Tree<T> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let ids = self.touched_since(old, dots);
        let mut inserted = Vec::new();
        let mut values = Vec::new();
        for &id in &ids {
            let both = [old, self].map(|tree| tree.store.1.get(&id).map(|(_, value)| value));
            match [old, self].map(|tree| tree.get(id).is_some()) {
                [false, true] => {
                    let left = both[1].map(live).unwrap_or_default();
                    inserted.push((id, left, inverse_of_content(id, both[1], dots)));
                }
                [_, is_present] => values.push((id, is_present, inverse_of(both, dots))),
            }
        }
        let mut departures = self.departures(old, dots, &ids);
        // A restored node can bring back children that the step has not written.
        let restored = inserted.iter().filter(|(id, ..)| !dots.contains(*id));
        let children = restored.flat_map(|(id, ..)| self.children(Some(*id)));
        let mut placed = BTreeSet::from_iter(children.chain(inserted.iter().map(|(id, ..)| *id)));
        let slots = inverse_of_slots(old.slots(), self.slots(), dots);
        let was_dropped = self.is_bottom();
        let had_events = !old.is_bottom();
        Inverse::new(move |tree: &mut Edit<'_, Self>| {
            let needs_event = had_events && (was_dropped || !tree.is_bottom());
            let has_returned =
                |node: &Departure| node.after.is_none() && tree.get(node.id).is_some();
            tree.parts().2.undo.is_used_up |= departures.iter().any(has_returned);
            if departures.iter().all(|node| node.is_back(tree)) {
                departures.clear();
            }
            departures.retain(|it| it.is_in_effect(tree));
            placed.extend(departures.iter().map(|it| it.id));
            let doomed = removable(tree, inserted, &placed);

            if !slots.is_empty() {
                slots.apply(&mut tree.store().first().first());
                tree.parts().0.index.forget();
            }
            for (id, is_present, value) in values {
                if tree.get(id).is_some() == is_present {
                    (tree.store().second()).update(id, |node| value.apply(&mut node.second()));
                }
            }
            departures.iter().for_each(|it| it.revert(tree));
            if !doomed.is_empty() {
                tree.pin_displaced();
            }
            doomed.into_iter().rev().for_each(|id| tree.discard(id));
            // Hidden events can be all that kept the enclosing entry present.
            if needs_event && tree.is_bottom() {
                tree.new_slot(0);
            }
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if *self == **edit {
            return;
        }
        let is_right = |tree: &Self| tree.descendants(None).eq(self.descendants(None));
        restore_sequence(edit, |tree| self.restore_nodes(tree), is_right);
        if edit.is_bottom() && !self.is_bottom() {
            edit.new_slot(0);
        }
    }
}

impl<T: Undo> Tree<T> {
    /// Places the nodes from the top down, which forms no cycle, and then removes the others.
    fn restore_nodes(&self, tree: &mut Edit<'_, Self>) {
        let dropped = live(self.slots()).difference(&live(tree.slots()));
        inverse_of([Some(self.slots()), None], &dropped).apply(&mut tree.store().first().first());
        tree.parts().0.index.forget();
        tree.pin_displaced();
        let is_in_order = self.descendants(None).eq(tree.descendants(None))
            && self
                .descendants(None)
                .all(|id| self.parent(id) == tree.parent(id));
        for (id, value) in self.iter() {
            let target = self.index().position(id).expect("the node is present");
            match tree.index().position(id) {
                // With the old time, a concurrent move wins.
                None => tree.place(id, self.pinned(id, target)),
                Some(position) if position == target || is_in_order => {}
                Some(_) => tree.place(id, tree.placement(id, target, tree.index().next_time())),
            }
            if tree.get(id) != Some(value) {
                (tree.store().second()).update(id, |node| value.restore_into(&mut node.second()));
            }
        }
        let added = tree.descendants(None).filter(|id| self.get(*id).is_none());
        for id in Vec::from_iter(added).into_iter().rev() {
            tree.discard(id);
        }
    }

    /// Returns the departures from the top of `old` down. Reverting them in that order forms no
    /// cycle, unless other changes have intervened.
    fn departures(&self, old: &Self, dots: &CausalContext, ids: &BTreeSet<Dot>) -> Vec<Departure> {
        // Updates and insertions move no node, so they need not build the index of `old`.
        let stays = |&id: &Dot| match [old, self].map(|tree| tree.get(id).is_some()) {
            [true, true] => Placement::of(&old.store.0, id) == Placement::of(&self.store.0, id),
            [false, true] => dots.contains(id) && self.slots().is_live(id),
            _ => false,
        };
        if ids.iter().all(stays) || !self.is_rearranged(old, dots, ids) {
            return Vec::new();
        }
        let departure = |id| {
            Some(Departure {
                id,
                before: old.pinned(id, old.index().position(id)?),
                after: self.index().position(id),
                surroundings: [old, self].map(|tree| surroundings(tree, id)),
            })
        };
        let ids = old.index().top_down(&self.repositioned(old, ids));
        ids.into_iter().filter_map(departure).collect()
    }
}

impl Departure {
    /// Returns `true` if other users' changes have brought back the node's old surroundings.
    fn is_back<T>(&self, tree: &Tree<T>) -> bool {
        let [before, after] = self.surroundings;
        before != after && before == surroundings(tree, self.id)
    }

    /// Returns `false` if another change has since restored the node, or moved it elsewhere.
    fn is_in_effect<T>(&self, tree: &Tree<T>) -> bool {
        let target = Placement::of(&tree.store.0, self.id).target;
        tree.index().position(self.id) == self.after
            || Some(target) == self.after
            || surroundings(tree, self.id) == self.surroundings[1]
    }

    fn revert<T: Undo>(&self, tree: &mut Edit<'_, Tree<T>>) {
        let Self {
            id, before, after, ..
        } = *self;
        let held = Placement::of(&tree.store.0, id);
        if after.is_none() {
            // A move that was concurrent with the removal takes effect now.
            tree.place(id, core::cmp::max_by_key(held, before, |it| it.time));
        } else if tree.check_move(id, before.target.parent).is_ok() {
            tree.pin_displaced();
            tree.place(
                id,
                tree.placement(id, before.target, tree.index().next_time()),
            );
        }
    }
}

/// Returns the `inserted` nodes that an undo [may remove](may_remove). A child that the step has
/// not `placed` counts as another user's content, and a node that stays keeps its ancestors.
fn removable<T: Undo>(
    edit: &mut Edit<'_, Tree<T>>,
    inserted: Vec<(Dot, CausalContext, Inverse<T>)>,
    placed: &BTreeSet<Dot>,
) -> Vec<Dot> {
    let (tree, _, events) = edit.parts();
    let mut ids = Vec::new();
    let mut spared = BTreeSet::new();
    for (id, left, content) in inserted {
        let is_sparing = events.undo.spares_others || events.undo.has_skipped;
        if is_sparing
            && tree
                .children(Some(id))
                .any(|child| !placed.contains(&child))
        {
            events.undo.is_used_up = true;
        } else if tree
            .get(id)
            .is_some_and(|now| may_remove(now, &left, || content, true, events))
        {
            ids.push(id);
            continue;
        }
        spared.extend(tree.index().upwards(tree.parent(id)));
    }
    ids.retain(|id| !spared.contains(id));
    ids
}

fn surroundings<T>(tree: &Tree<T>, id: Dot) -> Option<Surroundings> {
    let index = tree.index_of(id)?;
    let parent = tree.parent(id);
    let sibling = |index| Some(tree.index().children(parent).iter().nth(index)?.id);
    Some([
        parent,
        index.checked_sub(1).and_then(sibling),
        sibling(index + 1),
    ])
}

/// Reverts the removal of slots with the whole tree, and their restoration. Both can change
/// the order of the other slots. A new slot cannot, so it stays.
fn inverse_of_slots(old: &Text, new: &Text, dots: &CausalContext) -> Inverse<Text> {
    let restored = events_and_slots(new, dots).filter(|(event, slot)| event != slot);
    let restored: CausalContext = restored.map(|(_, slot)| slot).collect();
    let removal = (!restored.is_empty()).then(|| {
        Inverse::new(move |slots: &mut Edit<'_, Text>| {
            let all = events_and_slots(slots, &slots.dot_ranges().collect());
            let spared = all.filter(|(_, slot)| !restored.contains(*slot));
            remove_observed(slots, &spared.map(|(event, _)| event).collect());
        })
    });
    let restoration = inverse_of([Some(old), None], dots);
    removal.into_iter().chain([restoration]).collect()
}

/// Pairs each live insertion or restoration in `dots` with the slot that it declares.
fn events_and_slots(slots: &Text, dots: &CausalContext) -> alloc::vec::IntoIter<(Dot, Dot)> {
    let mut pairs = Vec::new();
    for run in slots.touched(dots).iter().filter(|run| !run.is_tombstone()) {
        pairs.extend((0..run.len).map(|offset| (plus(run.dot, offset), plus(run.node(), offset))));
    }
    pairs.into_iter()
}
