//! Reverts the insertions, removals, moves and updates of items.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::List;
use crate::sequence::run::{Content, Run};
use crate::undo::containers::{inverse_of_entry, touched_entries};
use crate::undo::{Inverse, Undo};
use crate::{CausalContext, Dot, Edit, RecordList};

/// A change to the position of one item. An item can lack a position.
struct Move {
    id: Dot,
    from: Option<Run>,
    to: Option<Dot>,
}

impl<T: Undo> Undo for List<T> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let mut inverses = Vec::from([self.inverse_of_positions(old, dots)]);
        for (id, entries) in touched_entries([&old.store.1, &self.store.1], dots) {
            let [was_present, is_present] = [old, self].map(|list| list.by_id(id).is_some());
            let needs_position = !is_present && old.position(id).is_some();
            let content = inverse_of_entry(entries, dots).in_entry(id);
            inverses.push(content.nested(move |content, list: &mut Edit<'_, Self>| {
                // The position is gone if another replica has removed the whole list.
                if needs_position && list.position(id).is_none()
                    || list.removal_wins && list.by_id(id).is_some() != is_present
                {
                    return;
                }
                match list.removal_wins && is_present && !was_present {
                    true => list.items().remove(&id),
                    false => content.apply(&mut list.items()),
                }
                list.parts().0.refresh(id);
            }));
        }
        Inverse::from_iter(inverses)
    }
}

impl<T: Undo> Undo for RecordList<T> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        List::inverse(self, old, dots)
            .nested(|inverse, edit: &mut Edit<'_, Self>| inverse.apply(&mut edit.list()))
    }
}

impl<T: Undo> List<T> {
    /// Returns the edit that gives items their old nodes again. A new node beside the old one would
    /// have no fixed order with an item that another replica inserts there concurrently.
    fn inverse_of_positions(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let [before, after] = [old, self].map(|list| list.store.0.touched(dots));
        let removed: BTreeMap<Dot, &Run> = before.iter().map(|run| (run.node(), run)).collect();
        let positions = before.iter().chain(after.iter());
        let mut moves = Vec::new();
        for id in positions.filter_map(Run::item).collect::<BTreeSet<_>>() {
            let [from, to] = [old, self].map(|list| list.position(id));
            if from != to && (from.is_some() || old.by_id(id).is_some()) {
                let from = from.and_then(|node| removed.get(&node).copied().cloned());
                moves.push(Move { id, from, to });
            }
        }
        // Removing the list from its container leaves no tombstones.
        let dropped = self.undeclared(&before.iter().map(Run::nodes).collect());
        if moves.is_empty() && dropped.is_empty() {
            return Inverse::default();
        }
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            moves.retain(|it| edit.position(it.id) == it.to);
            let reused = moves.iter().filter_map(|it| Some(it.from.as_ref()?.node()));
            let absent = edit.undeclared(&dropped).difference(&reused.collect());
            let mut runs = before.redeclare(&absent, false, edit.parts().2);
            for Move { id, from, .. } in moves {
                edit.delete_positions(id, None);
                runs.extend(from.map(|from| Run {
                    dot: edit.parts().2.mint(),
                    len: 1,
                    anchor: from.anchor,
                    content: Content::Reused((from.node(), id).into()),
                }));
            }
            let (store, delta, _) = edit.parts();
            for list in [store, delta] {
                runs.iter().for_each(|run| list.store.0.insert_copy(run));
                list.index.forget();
            }
        })
    }

    fn position(&self, id: Dot) -> Option<Dot> {
        self.index().positions.current(id)
    }

    fn undeclared(&self, nodes: &CausalContext) -> CausalContext {
        if nodes.is_empty() {
            return CausalContext::default();
        }
        let declared = self.index().order.pieces(nodes);
        nodes.difference(&declared.map(|(piece, _)| piece).collect())
    }
}
