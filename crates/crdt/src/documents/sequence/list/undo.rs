//! Reverts the insertions, removals, moves and updates of items.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::OrList;
use super::index::Positions;
use crate::causal::{CausalContext, Dot, DotSet, DotStore as _, Edit};
use crate::collections::sort::{collect_tree, sort_by_key};
use crate::map::undo::{differing_keys, inverse_of_entry};
use crate::sequence::RecordList;
use crate::sequence::run::{Content, Run};
use crate::sequence::runs::Runs;
use crate::traits::undo::{Inverse, Undo, inverse_of_content, live, may_remove, restore_sequence};

/// A change to the position of one item. An item can lack a position.
struct Move {
    id: Dot,
    from: Option<Run>,
    to: Option<Dot>,
    /// The items around the old position, and around the new one.
    neighbours: [Option<Neighbours>; 2],
}

type Neighbours = [Option<Dot>; 2];

impl Move {
    /// Returns `false` if a later change has replaced the position.
    fn is_in_effect(&self, positions: &Positions) -> bool {
        match self.to {
            Some(to) => positions.of(self.id).any(|node| node == to),
            None => positions.current(self.id).is_none(),
        }
    }
}

impl<T: Undo> Undo for OrList<T> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let mut all = self.inverse_of_positions(old, dots);
        for (&id, entries @ [before, after]) in self.store.1.changed_since(&old.store.1, dots) {
            let is_present = self.shown(after).is_some();
            let is_inserted = is_present && old.shown(before).is_none();
            if is_inserted && self.removal_wins {
                let left = self.shown(after).map(live).unwrap_or_default();
                let content = inverse_of_content(id, self.shown(after), dots);
                all = all.then(Self::inverse_of_record(id, left, content));
                continue;
            }

            let content = inverse_of_item(entries, dots);
            all = all.then(content.nested(move |content, list: &mut Edit<'_, Self>| {
                let is_listed = list.by_id(id).is_some();
                list.parts().2.undo.is_used_up |= is_listed && !is_present;
                if list.removal_wins && is_listed != is_present {
                    return;
                }
                list.items().update(id, |item| content.apply(item));
                if is_inserted && !list.by_id(id).is_some_and(T::is_visible) {
                    list.items().remove(&id);
                }
                if list.by_id(id).is_some() != is_listed {
                    list.parts().0.refresh(id);
                }
            }));
        }
        all
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let restore = |list: &mut Edit<'_, Self>| {
            self.restore_positions(list);
            self.restore_items(list);
        };
        restore_sequence(edit, restore, |list| list.ids().eq(self.ids()));
    }
}

impl<T: Undo> Undo for RecordList<T> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        OrList::inverse(self, old, dots)
            .nested(|inverse, edit: &mut Edit<'_, Self>| inverse.apply(&mut edit.list()))
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        OrList::restore_into(self, &mut edit.list());
    }
}

impl<T: Undo> OrList<T> {
    /// Returns the edit that removes a record, which a step has inserted with `content`.
    fn inverse_of_record(id: Dot, left: CausalContext, content: Inverse<T>) -> Inverse<Self> {
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let (list, _, events) = edit.parts();
            if list
                .by_id(id)
                .is_some_and(|now| may_remove(now, &left, || content, true, events))
            {
                edit.remove_by_id(id);
            }
        })
    }

    fn neighbours(&self, id: Dot) -> Option<Neighbours> {
        let index = self.index_of(id)?;
        Some([index.checked_sub(1), Some(index + 1)].map(|index| self.id_at(index?)))
    }

    /// Returns the edit that gives items their old nodes again. A new node beside the old one would
    /// have no fixed order with an item that another replica inserts there concurrently.
    fn inverse_of_positions(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if self.has_positions_of(old) {
            return Inverse::default();
        }
        let [before, after] = [old, self].map(|list| list.store.0.touched(dots));
        if before.is_bottom() && after.is_bottom() {
            return Inverse::default();
        }
        let mut removed = Vec::from_iter(before.iter());
        sort_by_key(&mut removed, |run| run.node());
        let last_event_of = |node| {
            let run = *removed[..removed.partition_point(|run| run.node() <= node)].last()?;
            (run.node() == node).then(|| run.clone())
        };

        let positions = before.iter().chain(after.iter());
        let mut moves = Vec::new();
        let ids: BTreeSet<Dot> = collect_tree(positions.filter_map(Run::item));
        for id in ids {
            let [from, to] = [old, self].map(|list| list.position(id));
            if from != to && (from.is_some() || old.by_id(id).is_some()) {
                let from = from.and_then(last_event_of);
                let neighbours = [old, self].map(|list| list.neighbours(id));
                moves.push(Move {
                    id,
                    from,
                    to,
                    neighbours,
                });
            }
        }
        // Removing the list from its container leaves no tombstones.
        let dropped = self.undeclared(&before.iter().map(Run::nodes).collect());
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let runs = &edit.store.0;
            let positions = &edit.index().positions;
            // Other users' moves may have brought back the old order, and their undos rely on it.
            let is_back = |moved: &Move| match moved.neighbours {
                [Some(old), Some(new)] => old != new && edit.neighbours(moved.id) == Some(old),
                _ => false,
            };
            if moves.iter().all(is_back) {
                moves.clear();
            }
            moves.retain_mut(|moved| {
                if moved.is_in_effect(positions) {
                    return true;
                }
                // Another user may have moved the item away and back.
                moved.to = positions.current(moved.id);
                moved.neighbours[1].is_some() && moved.neighbours[1] == edit.neighbours(moved.id)
            });
            // The position of a concurrent move stays, and wins.
            let left = moves.iter().flat_map(|it| {
                (positions.of(it.id))
                    .filter(|node| Some(*node) == it.to || positions.is_reused(*node))
            });
            let obsolete = left.flat_map(|node| positions.events(runs, node)).collect();
            let reused = moves.iter().filter_map(|it| Some(it.from.as_ref()?.node()));
            let absent = edit.undeclared(&dropped).difference(&reused.collect());
            let mut new = Runs::default();
            let events = edit.parts().2;
            for tombstones in before.redeclare(&absent, false, events) {
                new.insert(tombstones);
            }
            for (id, from) in moves.into_iter().filter_map(|it| Some((it.id, it.from?))) {
                new.insert(reuse(&from, id, events.mint()));
            }
            edit.replace_positions(&obsolete, new);
        })
    }

    fn restore_positions(&self, edit: &mut Edit<'_, Self>) {
        let runs = &self.store.0;
        if *runs == edit.store.0 || (!edit.store.0.is_bottom() && self.ids().eq(edit.ids())) {
            return;
        }
        let positions = &edit.index().positions;
        let mut obsolete = Vec::new();
        let mut reused = Vec::new();
        for id in self
            .ids()
            .filter(|id| self.position(*id) != positions.current(*id))
        {
            obsolete.extend(
                positions
                    .of(id)
                    .flat_map(|it| positions.events(&edit.store.0, it)),
            );
            let event = |node| self.index().positions.events(runs, node).next();
            reused.extend(
                self.position(id)
                    .and_then(event)
                    .and_then(|it| Some((id, runs.get(it)?))),
            );
        }
        let absent = edit.undeclared(&runs.iter().map(Run::nodes).collect());
        let absent = absent.difference(&reused.iter().map(|(_, run)| run.node()).collect());
        let events = edit.parts().2;
        let mut new = Runs::from_iter(runs.redeclare(&absent, false, events));
        for (id, position) in reused {
            new.insert(reuse(position, id, events.mint()));
        }
        edit.replace_positions(&obsolete.into_iter().collect(), new);
    }

    /// Leaves the edits that a removal hides, because another user's undo may need them.
    fn restore_items(&self, edit: &mut Edit<'_, Self>) {
        for id in differing_keys(&self.store.1, &edit.store.1) {
            let version = self.store.1.get(&id);
            // Such edits can also be all that keeps the enclosing entry present.
            let is_needed = edit.store.0.is_bottom() || self.by_id(id).is_some();
            if let Some(version) = version.filter(|_| is_needed) {
                edit.items().update(id, |item| version.restore_into(item));
            } else if edit.by_id(id).is_some() {
                edit.items().remove(&id);
            }
            edit.parts().0.refresh(id);
        }
    }

    fn undeclared(&self, nodes: &CausalContext) -> CausalContext {
        if nodes.is_empty() {
            return CausalContext::default();
        }
        let declared = self.index().order.pieces(nodes);
        nodes.difference(&declared.map(|(piece, _)| piece).collect())
    }
}

/// Returns the result of [`inverse_of_entry`], with one wrapper less for an update.
fn inverse_of_item<T: Undo>(
    items: [Option<&(DotSet, T)>; 2],
    dots: &CausalContext,
) -> Inverse<(DotSet, T)> {
    match items {
        [Some(old), Some(new)] if old.0 == new.0 => {
            let update = new.1.inverse(&old.1, dots);
            update.nested(|update, item: &mut Edit<'_, (DotSet, T)>| {
                if !item.is_bottom() {
                    update.apply(&mut item.second());
                }
            })
        }
        _ => inverse_of_entry(items, dots),
    }
}

/// Returns the event `dot`, which gives the node of `position` to the item `id` again.
fn reuse(position: &Run, id: Dot, dot: Dot) -> Run {
    Run {
        dot,
        len: 1,
        anchor: position.anchor,
        content: Content::Reused((position.node(), id).into()),
    }
}
