//! The view of a list, and its insertions, removals and moves.

use alloc::collections::BTreeSet;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use serde_json::Value;

use super::OrList;
use crate::causal::inspect::find_unknown;
use crate::causal::{CausalContext, Dot, DotStore as _, Edit, Segment};
use crate::collections::sort::sort_unstable_by_key;
use crate::sequence::RecordList;
use crate::sequence::matching::{ItemChange, interchangeable, item_changes, items};
use crate::sequence::run::Run;
use crate::traits::undo::live;
use crate::traits::view::{Action, Patches, View, ViewError, each_item, write};

const LOOKALIKES: &str = "it is not clear which of several equal items was removed, and they have \
                          fields that this version lacks; upgrade it, or use `change`";

impl<T: View> View for OrList<T> {
    fn to_json(&self) -> Result<Value, ViewError> {
        let view = |(index, item): (usize, &T)| item.to_json().map_err(|error| error.inside(index));
        self.iter().enumerate().map(view).collect()
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        each_item(json, |json| edit.push(|item| write(item, json)))
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        // A position keeps the key of an empty list in its map.
        if self.is_empty() && !self.is_bottom() {
            edit.push(|_| {});
            edit.clear();
        }
        self.iter()
            .try_for_each(|item| edit.push(|it| item.copy_contents(it)))
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        let mut updated = Vec::new();
        let mut ids = BTreeSet::new();
        for (&id, [before, after]) in self.store.1.changed_since(&old.store.1, dots) {
            match (old.shown(before), self.shown(after)) {
                (Some(old), Some(new)) => {
                    let index = patches.has_places.then(|| self.index_of(id)).flatten();
                    updated.push((index.unwrap_or(0), id, old, new));
                }
                (None, None) => {}
                _ if patches.has_places => {
                    ids.insert(id);
                }
                _ => patches.push_any(),
            }
        }
        if !self.has_positions_of(old) && !self.add_positioned(old, dots, &mut ids) {
            return patches.set(self);
        }
        if !ids.is_empty() {
            self.rearrange(old, &ids, patches)?;
        }

        sort_unstable_by_key(&mut updated, |(index, ..)| *index);
        for (index, id, old, new) in updated {
            patches.enter(Segment::Item(id), &index.to_string(), |patches| {
                new.diff(old, dots, patches)
            })?;
        }
        Ok(())
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        let has_parts = |index: usize| !(old[index].is_number() || old[index].is_boolean());
        let changes = item_changes(&edit.to_json()?, [old, new], &has_parts)?;
        // Items that look equal can differ in fields that this version of the type does not know.
        let has_unknown = |item: &T| find_unknown(item, &live(item)).is_some();
        for index in interchangeable(items(old)?, &changes) {
            if edit.get(index).is_some_and(has_unknown) {
                return Err(ViewError::new(LOOKALIKES).inside(index));
            }
        }
        for change in changes {
            let (index, result) = match change {
                ItemChange::Update { index, old, new } => (
                    index,
                    edit.update(index, |item| T::write_changes(item, old, new)),
                ),
                ItemChange::Insert { index, value } => {
                    (index, edit.insert(index, |item| write(item, value)))
                }
                ItemChange::Remove { index } => (index, edit.remove(index).map(Ok)),
                ItemChange::Move { from, to } => (from, edit.move_item(from, to).map(Ok)),
            };
            result
                .map_err(ViewError::new)?
                .map_err(|error| error.inside(index))?;
        }
        Ok(())
    }
}

impl<T: View> View for RecordList<T> {
    fn to_json(&self) -> Result<Value, ViewError> {
        OrList::to_json(self)
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        OrList::write_json(&mut edit.list(), json)
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        OrList::copy_contents(self, &mut edit.list())
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        OrList::diff(self, old, dots, patches)
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        OrList::write_changes(&mut edit.list(), old, new)
    }
}

impl<T: View> OrList<T> {
    /// Adds the items whose positions may have changed to `ids`. Returns `false` if the others may
    /// have another order.
    fn add_positioned(&self, old: &Self, dots: &CausalContext, ids: &mut BTreeSet<Dot>) -> bool {
        let [before, after] = [old, self].map(|list| list.store.0.touched(dots));
        let nodes = before.iter().chain(after.iter()).map(Run::nodes).collect();
        // A faulty peer's position can take the node of another item.
        let positions = before
            .iter()
            .chain(after.iter())
            .filter(|it| it.item().is_some());
        let owners =
            |run: &Run| [old, self].map(|it| it.index().positions.owner(&it.store.0, run.node()));
        ids.extend(positions.flat_map(owners).flatten());
        before.is_bottom() && after.is_bottom()
            || self.index().order.extends(&old.index().order, &nodes)
    }

    /// Records the removals from last to first, and then the insertions and moves in the new order.
    fn rearrange(
        &self,
        old: &Self,
        ids: &BTreeSet<Dot>,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        let mut left = Vec::new();
        let mut came = Vec::new();
        for &id in ids {
            let was_present = old.by_id(id).is_some();
            let is_present = self.by_id(id).is_some();
            if !(was_present && is_present && old.position(id) == self.position(id)) {
                left.extend(was_present.then_some(id));
                came.extend(is_present.then_some(id));
            }
        }

        // The *gap* of an item is the number of unchanged items before it.
        let mut leaving = Vec::new();
        for (rank, (index, id)) in old.in_order(&left).into_iter().enumerate().rev() {
            match self.by_id(id) {
                Some(_) => leaving.push((index - rank, index)),
                None => patches.push(Action::RemoveItem { index, id }),
            }
        }
        leaving.reverse();
        // Within a gap, the items that have arrived precede those that have yet to leave.
        let mut arrived: Vec<usize> = Vec::new();
        for (rank, (index, id)) in self.in_order(&came).into_iter().enumerate() {
            let from = old.index_of(id).and_then(|old_index| {
                let at = leaving.binary_search_by_key(&old_index, |it| it.1).ok()?;
                let (gap, _) = leaving.remove(at);
                Some(gap + at + arrived.partition_point(|it| *it <= gap))
            });
            let gap = index - rank;
            let to = index + leaving.partition_point(|it| it.0 < gap);
            arrived.push(gap);
            match (from, self.by_id(id)) {
                (Some(from), _) if from != to => patches.push(Action::MoveItem { from, to, id }),
                (None, Some(item)) => {
                    patches.push(Action::InsertItem {
                        index: to,
                        id,
                        value: item.to_json()?,
                    });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns those of `ids` that are in the list, by ascending index.
    fn in_order(&self, ids: &[Dot]) -> Vec<(usize, Dot)> {
        let mut items: Vec<_> = ids
            .iter()
            .filter_map(|&id| Some((self.index_of(id)?, id)))
            .collect();
        sort_unstable_by_key(&mut items, |it| *it);
        items
    }
}
