//! Finds the items of a list by index, and their indices by ID.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::sequence::Unit;
use crate::sequence::order::Order;
use crate::sequence::run::{Anchor, Run};
use crate::sequence::runs::Runs;
use crate::{CausalContext, Dot};

/// The order of the items. It is a function of the positions and of the set of present items.
#[derive(Debug, Clone)]
pub(super) struct Index {
    /// A node is visible if it is the current position of a present item.
    pub(super) order: Order,
    pub(super) positions: Positions,
    /// The present items that have no position, in ascending order. They follow all others.
    pub(super) unplaced: Vec<Dot>,
}

/// The live positions as `(item, node)` pairs.
#[derive(Debug, Clone)]
pub(super) struct Positions(pub(super) BTreeSet<(Dot, Dot)>);

impl Positions {
    pub(super) fn of(&self, item: Dot) -> impl Iterator<Item = Dot> {
        let from = self.0.range((item, Anchor::ROOT.parent())..);
        from.map_while(move |(owner, node)| (*owner == item).then_some(*node))
    }

    /// Returns the position that counts: the original one while it is live, otherwise the greatest.
    ///
    /// A move deletes the original position. A position beside it was therefore only generated
    /// for an item whose original position had not arrived yet.
    pub(super) fn current(&self, item: Dot) -> Option<Dot> {
        self.of(item).max_by_key(|node| (*node == item, *node))
    }
}

impl Index {
    /// `items` are the IDs of the present items, in ascending order.
    pub(super) fn build(runs: &Runs, items: &mut dyn Iterator<Item = Dot>) -> Self {
        let pairs = runs.iter().filter_map(|run| Some((run.item()?, run.dot)));
        let positions = Positions(pairs.collect());
        let (mut current, mut unplaced) = (Vec::new(), Vec::new());
        for item in items {
            match positions.current(item) {
                Some(node) => current.push(node),
                None => unplaced.push(item),
            }
        }
        current.sort_unstable();
        Self {
            order: Order::build(runs, &|run| current.binary_search(&run.dot).is_ok()),
            positions,
            unplaced,
        }
    }

    /// Returns the number of items that have a position.
    pub(super) fn placed(&self) -> usize {
        self.order.len(Unit::Char)
    }

    pub(super) fn id_at(&self, runs: &Runs, index: usize) -> Option<Dot> {
        match index.checked_sub(self.placed()) {
            None => runs.get(self.order.node_at(index))?.item(),
            Some(index) => self.unplaced.get(index).copied(),
        }
    }

    pub(super) fn index_of(&self, item: Dot) -> Option<usize> {
        let Some(node) = self.positions.current(item) else {
            return Some(self.placed() + self.unplaced.binary_search(&item).ok()?);
        };
        let (index, is_visible) = self.order.position_of(node)?;
        is_visible.then_some(index)
    }

    pub(super) fn ids(&self, runs: &Runs) -> impl Iterator<Item = Dot> {
        let placed = self.order.visible().flat_map(|nodes| runs.within(nodes));
        (placed.filter_map(Run::item)).chain(self.unplaced.iter().copied())
    }

    /// Makes `item` appear at its current position, or disappear.
    pub(super) fn set_present(&mut self, runs: &Runs, item: Dot, is_present: bool) {
        let Some(node) = self.positions.current(item) else {
            match (self.unplaced.binary_search(&item), is_present) {
                (Ok(index), false) => drop(self.unplaced.remove(index)),
                (Err(index), true) => self.unplaced.insert(index, item),
                (Ok(_), true) | (Err(_), false) => {}
            }
            return;
        };
        self.order.set_visible(runs, node, is_present);
    }

    /// Applies a join of the positions like [`Order::follow`]. The items whose positions change are
    /// hidden and appended to `hidden`; the caller shows those that are present.
    pub(super) fn follow(
        &mut self,
        runs: &Runs,
        new: &Runs,
        obsolete: &CausalContext,
        hidden: &mut Vec<Dot>,
    ) -> bool {
        if !self.order.follow(runs, new, obsolete) {
            return false;
        }
        let removed = obsolete.ranges().flat_map(|dots| runs.within(dots));
        let changes = (new.iter().map(|run| (run, true))).chain(removed.map(|run| (run, false)));
        for (run, is_live) in changes {
            let Some(item) = run.item() else { continue };
            self.set_present(runs, item, false);
            hidden.push(item);
            match is_live {
                true => self.positions.0.insert((item, run.dot)),
                false => self.positions.0.remove(&(item, run.dot)),
            };
        }
        true
    }

    pub(super) fn heap_bytes(&self) -> usize {
        // The nodes of a `BTreeSet` are about two thirds full.
        let dots = self.positions.0.len() * 3 + self.unplaced.capacity();
        self.order.heap_bytes() + dots * size_of::<Dot>()
    }
}
