//! Finds the items of a list by index, and their indices by ID.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::causal::{CausalContext, Dot};
use crate::collections::sort::{collect_tree, sort_unstable_by_key};
use crate::sequence::Unit;
use crate::sequence::order::Order;
use crate::sequence::run::{Anchor, Run};
use crate::sequence::runs::Runs;

/// A join that brings more runs than this discards the index. Each can shift all unplaced items.
const MAX_FOLLOWED_RUNS: usize = 256;

/// The order of the items. It is a function of the positions and of the set of present items.
#[derive(Debug, Clone)]
pub(super) struct Index {
    /// A node is visible if it is the current position of a present item.
    pub(super) order: Order,
    pub(super) positions: Positions,
    /// The present items that have no position, in ascending order. They follow all others.
    pub(super) unplaced: Vec<Dot>,
}

/// The live positions.
#[derive(Debug, Clone)]
pub(super) struct Positions {
    /// `(item, node)` pairs. Each node has one [owner](Self::owner).
    pub(super) pairs: BTreeSet<(Dot, Dot)>,
    /// `(node, event)` pairs for the nodes that an undo has given to their items again.
    reused: BTreeSet<(Dot, Dot)>,
}

impl Positions {
    fn build(runs: &Runs) -> Self {
        let reused = runs.iter().filter(|run| run.is_undo());
        let mut positions = Self {
            pairs: BTreeSet::new(),
            reused: collect_tree(reused.map(|run| (run.node(), run.dot))),
        };
        let pairs = runs.iter().filter_map(|run| {
            if run.is_undo() {
                Some((positions.owner(runs, run.node())?, run.node()))
            } else {
                Some((run.item()?, run.dot))
            }
        });
        positions.pairs = collect_tree(pairs);
        positions
    }

    pub(super) fn of(&self, item: Dot) -> impl Iterator<Item = Dot> {
        paired_with(&self.pairs, item)
    }

    /// Iterates over the events that give `node` to an item, starting with the one that generated it.
    pub(super) fn events(&self, runs: &Runs, node: Dot) -> impl Iterator<Item = Dot> {
        let original = first_owner(runs, node).map(|_| node);
        original.into_iter().chain(paired_with(&self.reused, node))
    }

    /// Returns the position that counts: the original one while it is live, otherwise the greatest.
    /// A reused position loses to all others, so that a move wins over a concurrent undo.
    ///
    /// A move deletes the original position. A position beside it was therefore only generated
    /// for an item whose original position had not arrived yet.
    pub(super) fn current(&self, item: Dot) -> Option<Dot> {
        (self.of(item)).max_by_key(|node| (!self.is_reused(*node), *node == item, *node))
    }

    pub(super) fn is_reused(&self, node: Dot) -> bool {
        paired_with(&self.reused, node).next().is_some()
    }

    /// Returns the item of `node`. Only a faulty peer gives one node to several items.
    pub(super) fn owner(&self, runs: &Runs, node: Dot) -> Option<Dot> {
        first_owner(runs, node).or_else(|| runs.get(self.events(runs, node).next()?)?.item())
    }
}

/// Returns the item for which `node` was generated, if that event is live.
fn first_owner(runs: &Runs, node: Dot) -> Option<Dot> {
    runs.get(node).filter(|run| !run.is_undo())?.item()
}

fn paired_with(pairs: &BTreeSet<(Dot, Dot)>, key: Dot) -> impl Iterator<Item = Dot> {
    let from = pairs.range((key, Anchor::ROOT.parent())..);
    from.map_while(move |(first, second)| (*first == key).then_some(*second))
}

fn set_member(pairs: &mut BTreeSet<(Dot, Dot)>, pair: (Dot, Dot), is_member: bool) {
    if is_member {
        pairs.insert(pair);
    } else {
        pairs.remove(&pair);
    }
}

impl Index {
    /// `items` are the IDs of the present items, in ascending order.
    pub(super) fn build(runs: &Runs, items: &mut dyn Iterator<Item = Dot>) -> Self {
        let positions = Positions::build(runs);
        let mut current = Vec::new();
        let mut unplaced = Vec::new();
        for item in items {
            match positions.current(item) {
                Some(node) => current.push(node),
                None => unplaced.push(item),
            }
        }
        sort_unstable_by_key(&mut current, |it| *it);
        let mut order = Order::build(runs, &|run| current.binary_search(&run.dot).is_ok());
        for (node, _) in &positions.reused {
            order.set_visible(*node, current.binary_search(node).is_ok());
        }
        Self {
            order,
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
            None => self.positions.owner(runs, self.order.node_at(index)),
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
        let nodes = self.order.visible().flat_map(|nodes| {
            (nodes.first..=nodes.last).map(move |counter| Dot::new(nodes.replica, counter))
        });
        (nodes.filter_map(|node| self.positions.owner(runs, node)))
            .chain(self.unplaced.iter().copied())
    }

    /// Makes `item` appear at its current position, or disappear.
    pub(super) fn set_present(&mut self, item: Dot, is_present: bool) {
        let Some(node) = self.positions.current(item) else {
            match self.unplaced.binary_search(&item) {
                Ok(index) if !is_present => {
                    self.unplaced.remove(index);
                }
                Err(index) if is_present => self.unplaced.insert(index, item),
                _ => {}
            }
            return;
        };
        self.order.set_visible(node, is_present);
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
        let removed = runs.only(obsolete);
        let heads = Vec::from_iter(removed.iter().map(Run::head));
        if new.iter().nth(MAX_FOLLOWED_RUNS).is_some() || !self.order.follow(new, &heads) {
            return false;
        }
        let changes =
            (new.iter().map(|run| (run, true))).chain(removed.iter().map(|run| (run, false)));
        for (run, is_live) in changes {
            let Some(item) = run.item() else { continue };
            let node = run.node();
            let is_rival = |dot| runs.get(dot).and_then(Run::item) != Some(item);
            if self.positions.events(runs, node).any(is_rival) {
                return false;
            }
            self.set_present(item, false);
            hidden.push(item);
            let positions = &mut self.positions;
            set_member(
                &mut positions.reused,
                (node, run.dot),
                is_live && run.is_undo(),
            );
            let is_held = (positions.events(runs, node)).any(|dot| !obsolete.contains(dot));
            set_member(&mut positions.pairs, (item, node), is_held);
        }
        true
    }

    pub(super) fn heap_bytes(&self) -> usize {
        // The nodes of a `BTreeSet` are about two thirds full.
        let pairs = self.positions.pairs.len() + self.positions.reused.len();
        let dots = pairs * 3 + self.unplaced.capacity();
        self.order.heap_bytes() + dots * size_of::<Dot>()
    }
}
