//! The operations that change a list.

use alloc::vec::Vec;

use super::{Items, OrList};
use crate::causal::{CausalContext, Crdt, Dot, DotStore as _, Edit};
use crate::sequence::PositionError;
use crate::sequence::position::{ITEM_SIZE, check};
use crate::sequence::run::{Anchor, Content, Run};
use crate::sequence::runs::Runs;

impl<T: Crdt> Edit<'_, OrList<T>> {
    /// Inserts an empty item before the item at `index`, applies `change` to it, and returns the
    /// closure's result.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if `index` is greater than the length.
    pub fn insert<R>(
        &mut self,
        index: usize,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> Result<R, PositionError> {
        check(index, self.len())?;
        Ok(self.insert_at(index, change))
    }

    /// Appends an empty item, applies `change` to it, and returns the closure's result.
    pub fn push<R>(&mut self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        self.insert_at(self.len(), change)
    }

    /// Applies `change` to the item at `index` and returns the closure's result.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if there is no item at `index`.
    pub fn update<R>(
        &mut self,
        index: usize,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> Result<R, PositionError> {
        let id = self.existing(index)?;
        Ok(self.items().update(id, |item| {
            let result = change(&mut item.second());
            // An item that outlived a concurrent removal is present only through its value.
            if item.is_bottom() {
                item.first().replace();
            }
            result
        }))
    }

    /// Removes the item at `index` by discarding the updates to it that this change has observed.
    /// A concurrent update keeps the item in the list.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if there is no item at `index`.
    pub fn remove(&mut self, index: usize) -> Result<(), PositionError> {
        let id = self.existing(index)?;
        self.remove_by_id(id);
        Ok(())
    }

    /// Removes every item, discarding the updates that this change has observed.
    pub fn clear(&mut self) {
        self.items().clear();
        self.parts().0.index.forget();
    }

    /// Moves the item at index `from` so that its index becomes `to`. The item keeps its ID.
    ///
    /// If the same item is moved concurrently, only one of the moves decides its position, and that
    /// may be the other move. Every move that this change has not observed counts as concurrent.
    ///
    /// # Errors
    /// [`PositionError::OutOfRange`] if there is no item at `from` or at `to`.
    pub fn move_item(&mut self, from: usize, to: usize) -> Result<(), PositionError> {
        let id = self.existing(from)?;
        self.existing(to)?;
        if from == to {
            return Ok(());
        }
        let target = if from < to { to + 1 } else { to };
        self.place_up_to(target.max(from + 1));
        let new = self.parts().2.next_dot();
        self.add_position(target, Some(id));
        let (list, delta, events) = self.parts();
        let (runs, index) = list.indexed();
        let mut reused = CausalContext::default();
        for node in index.positions.of(id).collect::<Vec<Dot>>() {
            index.order.set_visible(node, false);
            if index.positions.is_reused(node) {
                let claims = index.positions.events(runs, node);
                reused.extend(claims.filter(|dot| *dot != new && events.has_seen(*dot)));
            } else if node != new && events.has_seen(node) {
                runs.delete(&mut delta.store.0, events, node);
                index.positions.pairs.remove(&(id, node));
            }
        }
        list.refresh(id);
        self.replace_positions(&reused, Runs::default());
        Ok(())
    }

    /// Replaces the live positions `obsolete` with tombstones, and adds the generated runs `new`.
    pub(super) fn replace_positions(&mut self, obsolete: &CausalContext, mut new: Runs) {
        let (list, delta, events) = self.parts();
        for run in list.store.0.only(obsolete).iter() {
            events.supersede(run.dot);
            new.insert(Run {
                dot: events.mint(),
                content: Content::Deleted(run.node()),
                ..*run
            });
        }
        if !new.is_bottom() {
            let change = OrList::new((new, Items::default()));
            for list in [list, delta] {
                list.join(&CausalContext::default(), &change, obsolete);
            }
        }
    }

    pub(super) fn items(&mut self) -> Edit<'_, Items<T>> {
        let (list, delta, events) = self.parts();
        delta.index.forget();
        Edit::nested(&mut list.store.1, &mut delta.store.1, events)
    }

    fn insert_at<R>(&mut self, index: usize, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        let id = if let Some(anchor) = self.appending_anchor()
            && index == self.store.1.len()
        {
            let id = self.parts().2.mint();
            self.record_position(id, anchor, id);
            id
        } else {
            self.place_up_to(index);
            self.add_position(index, None)
        };
        let (result, is_refused) = self.items().update(id, |item| {
            item.first().replace();
            Edit::initialise(&mut item.second(), change)
        });
        if is_refused {
            self.remove_by_id(id);
        }
        result
    }

    pub(super) fn remove_by_id(&mut self, id: Dot) {
        self.items().remove(&id);
        self.parts().0.refresh(id);
    }

    /// Gives a position to each of the first `count` items that has none, without reordering them.
    fn place_up_to(&mut self, count: usize) {
        let (_, index) = self.parts().0.indexed();
        let placed = index.placed();
        let unplaced = index.unplaced.drain(..count.saturating_sub(placed));
        for (i, id) in unplaced.collect::<Vec<Dot>>().into_iter().enumerate() {
            self.add_position(placed + i, Some(id));
        }
    }

    /// Generates a visible position at `at` for the item `id` or for a new item. Returns the ID.
    fn add_position(&mut self, at: usize, id: Option<Dot>) -> Dot {
        let (list, _, events) = self.parts();
        let dot = events.mint();
        let item = id.unwrap_or(dot);
        let (_, index) = list.indexed();
        // Only a faulty peer can have referred to the ID of a new item.
        let is_claimed = id.is_none()
            && (index.positions.current(item).is_some()
                || index.unplaced.binary_search(&item).is_ok());
        // An index that was rebuilt during `place_up_to` lists the item as unplaced again.
        if let Ok(unplaced) = index.unplaced.binary_search(&item) {
            index.unplaced.remove(unplaced);
        }
        let (anchor, is_ordered) = index.order.insert(at, dot, ITEM_SIZE, "");
        index.positions.pairs.insert((item, dot));
        if !is_ordered || is_claimed {
            list.index.forget();
        }
        self.record_position(dot, anchor, item);
        item
    }

    /// Adds the position `dot` to the list and to the delta, but not to the list's index.
    fn record_position(&mut self, dot: Dot, anchor: Anchor, item: Dot) {
        let (list, delta, events) = self.parts();
        let run = Run {
            dot,
            len: 1,
            anchor,
            content: Content::Item(item),
        };
        list.store.0.insert_copy(&run);
        if events.needs_delta() {
            delta.store.0.insert(run);
            delta.index.forget();
        }
    }
}
