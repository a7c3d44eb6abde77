//! The operations that change a tree.

use alloc::vec::Vec;

use super::index::{Placement, Position};
use super::siblings::{Child, MISSING, rank};
use super::{Layout, Nodes, Tree, TreeError};
use crate::causal::{Crdt, Dot, DotStore as _, Edit};
use crate::sequence::position::check;
use crate::traits::{Choices, Generate};

impl<T: Crdt> Edit<'_, Tree<T>> {
    /// Inserts an empty node before the child of `parent` at `index`, and applies `change` to it.
    /// Returns the node's ID and the closure's result. If the closure only calls `View::fill`, and
    /// that fails, the node is removed again.
    ///
    /// # Errors
    /// [`TreeError`] if `parent` is unknown, or `index` is greater than the number of its children.
    pub fn insert<R>(
        &mut self,
        parent: Option<Dot>,
        index: usize,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> Result<(Dot, R), TreeError> {
        parent.map_or(Ok(()), |parent| self.check_node(parent))?;
        check(index, self.index().children(parent).len())?;
        let target = self.new_position(parent, index);
        let id = target.slot;
        self.place(id, self.placement(id, target, self.index().next_time()));
        let (result, is_refused) = self.update(id, |value| Edit::initialise(value, change))?;
        if is_refused {
            self.discard(id);
        }
        Ok((id, result))
    }

    /// Appends an empty node to the children of `parent`, and applies `change` to it. Returns the
    /// node's ID and the closure's result.
    ///
    /// # Errors
    /// [`TreeError::UnknownNode`] if `parent` is not in the tree.
    pub fn push<R>(
        &mut self,
        parent: Option<Dot>,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> Result<(Dot, R), TreeError> {
        self.insert(parent, self.index().children(parent).len(), change)
    }

    /// Applies `change` to the value of the node `id` and returns the closure's result.
    ///
    /// # Errors
    /// [`TreeError::UnknownNode`] if the node is not in the tree.
    pub fn update<R>(
        &mut self,
        id: Dot,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> Result<R, TreeError> {
        self.check_node(id)?;
        Ok((self.store().second()).update(id, |node| change(&mut node.second())))
    }

    /// Moves the node `id` with its subtree, so that it becomes the child of `parent` at `index`.
    ///
    /// # Errors
    /// [`TreeError`] if a node is unknown, if `parent` is in the subtree of `id`, or if `index` is
    /// greater than the number of the parent's other children.
    pub fn move_node(
        &mut self,
        id: Dot,
        parent: Option<Dot>,
        index: usize,
    ) -> Result<(), TreeError> {
        self.check_move(id, parent)?;
        let from = self.index_of(id).filter(|_| self.parent(id) == parent);
        let others = self.index().children(parent).len() - usize::from(from.is_some());
        check(index, others)?;
        if from != Some(index) {
            self.pin_displaced();
            let before = index + usize::from(from.is_some_and(|from| from < index));
            let target = self.new_position(parent, before);
            self.place(id, self.placement(id, target, self.index().next_time()));
        }
        Ok(())
    }

    /// Removes the node `id` and its descendants, even if other replicas update or move them
    /// concurrently. A descendant whose insertion this change has not observed stays in the tree.
    ///
    /// # Errors
    /// [`TreeError::UnknownNode`] if the node is not in the tree.
    pub fn remove(&mut self, id: Dot) -> Result<(), TreeError> {
        self.check_node(id)?;
        self.pin_displaced();
        let subtree: Vec<Dot> = [id].into_iter().chain(self.descendants(Some(id))).collect();
        subtree.into_iter().rev().for_each(|id| self.discard(id));
        Ok(())
    }

    pub(super) fn store(&mut self) -> Edit<'_, (Layout, Nodes<T>)> {
        let (tree, delta, events) = self.parts();
        delta.index.forget();
        Edit::nested(&mut tree.store, &mut delta.store, events)
    }

    /// Writes the placement of `id`, and makes the node present. A move must not form a cycle.
    pub(super) fn place(&mut self, id: Dot, placement: Placement) {
        let Placement { target, time, .. } = placement;
        let is_new = self.get(id).is_none();
        let has_parent = target.parent.is_none_or(|it| self.get(it).is_some());
        self.store().first().second().update(id, |register| {
            // The new placement wins, so it also replaces those that the change has not observed.
            let (store, delta, events) = register.parts();
            store.dots().for_each(|dot| events.supersede(dot));
            *store = Default::default();
            *delta = Default::default();
            register.add(placement);
        });
        if is_new {
            (self.store().second()).update(id, |node| node.first().replace());
        }
        let Tree { store, index: lazy } = self.parts().0;
        let Some(index) = lazy.get_mut() else { return };
        let is_isolated = if is_new {
            !index.awaited.contains(&id)
        } else {
            index.detach(&store.0.0, id).is_some()
        };
        if is_isolated && has_parent {
            index.attach(&store.0.0, id, target, time);
        } else {
            lazy.forget();
        }
    }

    /// Removes one node. Any children that it still has go to their fallbacks.
    pub(super) fn discard(&mut self, id: Dot) {
        self.store().second().remove(&id);
        if self.get(id).is_some() {
            return;
        }
        self.store().first().second().remove(&id);
        let Tree { store, index: lazy } = self.parts().0;
        let Some(index) = lazy.get_mut() else { return };
        if index.detach(&store.0.0, id).is_none() || index.children(Some(id)).len() > 0 {
            lazy.forget();
        }
    }

    /// Makes the visible position of each displaced node its target (T2).
    pub(super) fn pin_displaced(&mut self) {
        for id in self.index().displaced.clone() {
            if let Some(position) = self.index().position(id) {
                self.place(id, self.pinned(id, position));
            }
        }
    }

    /// Generates a position before the child of `parent` at `index`.
    fn new_position(&mut self, parent: Option<Dot>, index: usize) -> Position {
        let siblings = self.index().children(parent);
        let rank_of = |child: &Child| rank(self.slots(), child.slot);
        let rank_at = |index| siblings.iter().nth(index).map(rank_of);
        let at = match (index.checked_sub(1).and_then(rank_at), rank_at(index)) {
            // No slot fits behind a missing slot or between equal ones, so renew those first.
            (Some(left), right) if left == right.unwrap_or(MISSING) => {
                let tied = siblings.iter().take(index).filter(|it| rank_of(it) == left);
                let tied: Vec<Dot> = tied.map(|child| child.id).collect();
                self.pin_displaced();
                for (count, &id) in tied.iter().enumerate() {
                    let slot = self.new_slot(left.saturating_add(count));
                    self.place(id, self.pinned(id, Position { parent, slot }));
                }
                left.saturating_add(tied.len())
            }
            (Some(left), _) => left.saturating_add(1),
            (None, Some(right)) => right,
            // Next to the parent, so that the node appears there if the parent is removed.
            (None, None) => (parent.and_then(|parent| self.index().position(parent)))
                .map_or(0, |it| rank(self.slots(), it.slot).saturating_add(1)),
        };
        let slot = self.new_slot(at);
        Position { parent, slot }
    }

    /// Generates a slot with the rank `at`, or the last slot if there are fewer.
    pub(super) fn new_slot(&mut self, at: usize) -> Dot {
        let (tree, _, events) = self.parts();
        // Skip the dots that a faulty peer has referred to in advance.
        let is_claimed = |id| {
            tree.store.1.contains_key(&id)
                || tree.index().awaited.contains(&id)
                || tree.slots().order().refers_to(id)
        };
        while is_claimed(events.next_dot()) {
            events.skip_dot();
        }
        let slot = events.next_dot();
        let at = at.min(tree.slots().len());
        let inserted = self.store().first().first().insert(at, ".");
        inserted.expect("the rank is at most the length");
        slot
    }
}

impl<T> Tree<T> {
    fn check_node(&self, id: Dot) -> Result<(), TreeError> {
        self.get(id).map(drop).ok_or(TreeError::UnknownNode(id))
    }

    pub(super) fn check_move(&self, id: Dot, parent: Option<Dot>) -> Result<(), TreeError> {
        ([id].into_iter().chain(parent)).try_for_each(|id| self.check_node(id))?;
        let has_children = self.children(Some(id)).next().is_some();
        if parent == Some(id) || has_children && self.index().upwards(parent).any(|it| it == id) {
            Err(TreeError::Cycle(id))
        } else {
            Ok(())
        }
    }

    /// Returns the placement that takes `id` from its visible position, if any, to `target`.
    pub(super) fn placement(&self, id: Dot, target: Position, time: u64) -> Placement {
        let held = Placement::of(&self.store.0, id);
        let (since, fallback) = match self.index().position(id) {
            Some(visible) if visible.parent != target.parent => (time, visible),
            Some(visible) if visible == held.target => (held.since, held.fallback),
            _ => {
                let parent = target.parent.and_then(|parent| self.parent(parent));
                (time, Position { parent, ..target })
            }
        };
        Placement {
            time,
            since,
            target,
            fallback,
        }
    }

    /// Returns a placement that keeps the node's time, so that it loses to a user's later move.
    pub(super) fn pinned(&self, id: Dot, target: Position) -> Placement {
        self.placement(id, target, Placement::of(&self.store.0, id).time)
    }
}

impl<T: Generate> Generate for Tree<T> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let [node, parent] = [(); 2].map(|()| edit.present().nth(choices.pick(edit.len() + 1)));
        let others = edit.children(parent).filter(|id| Some(*id) != node);
        let index = choices.pick(others.count() + 1);
        let result = match (node, choices.pick(9)) {
            (Some(id), 0) => edit.remove(id),
            (Some(id), 1..=4) if edit.check_move(id, parent).is_ok() => {
                edit.move_node(id, parent, index)
            }
            (Some(id), 5 | 6) => edit.update(id, |value| T::generate(value, choices)),
            (_, 7) => edit.insert(parent, index, |_| {}).map(drop),
            _ => (edit.insert(parent, index, |value| T::generate(value, choices))).map(drop),
        };
        result.expect("generated edits are possible");
    }
}
