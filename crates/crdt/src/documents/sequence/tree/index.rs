//! Resolves the placements of all nodes to a tree without cycles.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::Layout;
use super::siblings::{Child, MISSING, Siblings, rank};
use crate::causal::{Dot, DotFun};
use crate::collections::sort::{sort_by_key, sort_unstable_by_key};
use crate::sequence::Text;

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub(super) struct Position {
    pub(super) parent: Option<Dot>,
    pub(super) slot: Dot,
}

/// The payload of an insertion or move.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub(super) struct Placement {
    /// Orders the placements of one node.
    #[serde(with = "crate::codec::wire::number")]
    pub(super) time: u64,
    /// The time at which the node got this parent. It orders the nodes of a cycle.
    #[serde(with = "crate::codec::wire::number")]
    pub(super) since: u64,
    pub(super) target: Position,
    /// The position under the previous parent, or under the grandparent if there was none.
    pub(super) fallback: Position,
}

impl Placement {
    /// Returns the placement of `id` that counts. Without any, the node is on the top level.
    pub(super) fn of((_, registers): &Layout, id: Dot) -> Self {
        let live = registers.get(&id).into_iter().flat_map(DotFun::values);
        let root = Position {
            parent: None,
            slot: id,
        };
        live.copied().max_by_key(|it| it.time).unwrap_or(Self {
            time: 0,
            since: 0,
            target: root,
            fallback: root,
        })
    }
}

/// The visible tree.
#[derive(Debug, Clone, Default)]
pub(super) struct Index {
    /// The visible position and the time of each present node.
    nodes: BTreeMap<Dot, (Position, u64)>,
    children: BTreeMap<Option<Dot>, Siblings>,
    times: BTreeSet<(u64, Dot)>,
    /// The nodes that are not at their targets.
    pub(super) displaced: BTreeSet<Dot>,
    /// The absent parents and slots whose arrival would change the tree.
    pub(super) awaited: BTreeSet<Dot>,
    /// Whether a node may have a slot that has not arrived.
    pub(super) lacks_slot: bool,
}

impl Index {
    /// Places the `present` nodes, earliest move first. Each takes the first of its target, its
    /// fallback and the top level that exists and closes no cycle.
    pub(super) fn build(layout: &Layout, present: &mut dyn Iterator<Item = Dot>) -> Self {
        let nodes: Vec<_> = present.map(|id| (id, Placement::of(layout, id))).collect();
        let mut ancestors: Vec<usize> = (0..nodes.len()).collect();
        let mut by_time = ancestors.clone();
        sort_by_key(&mut by_time, |&node| nodes[node].1.since);
        let mut index = Self::default();
        let mut ranked = Vec::new();
        for node in by_time {
            let (id, placement) = nodes[node];
            let mut try_link = |parent: Dot| {
                let Ok(parent) = nodes.binary_search_by_key(&parent, |it| it.0) else {
                    index.awaited.insert(parent);
                    return false;
                };
                ancestors[node] = root_of(&mut ancestors, parent);
                ancestors[node] != node
            };
            let position = ([placement.target, placement.fallback].into_iter())
                .find(|choice| choice.parent.is_none_or(&mut try_link))
                .unwrap_or(Position {
                    parent: None,
                    slot: placement.target.slot,
                });
            if position != placement.target {
                index.displaced.insert(id);
            }
            index.nodes.insert(id, (position, placement.time));
            index.times.insert((placement.time, id));
            ranked.push((rank(&layout.0, position.slot), id, position));
        }
        sort_unstable_by_key(&mut ranked, |it| *it);
        for (rank, id, Position { parent, slot }) in ranked {
            index.note_slot(slot, rank);
            (index.children.entry(parent).or_default()).push(Child { id, slot });
        }
        index
    }

    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn position(&self, id: Dot) -> Option<Position> {
        Some(self.nodes.get(&id)?.0)
    }

    pub(super) fn children(&self, parent: Option<Dot>) -> &Siblings {
        self.children.get(&parent).unwrap_or(Siblings::NONE)
    }

    pub(super) fn index_of(&self, slots: &Text, id: Dot) -> Option<usize> {
        let Position { parent, slot } = self.position(id)?;
        self.children(parent).index_of(slots, Child { id, slot })
    }

    /// Iterates over `node` and its ancestors.
    pub(super) fn upwards(&self, node: Option<Dot>) -> impl Iterator<Item = Dot> {
        core::iter::successors(node, |id| self.position(*id)?.parent)
    }

    /// Returns `ids` with each node before its descendants.
    #[cfg(feature = "json")]
    pub(super) fn top_down(&self, ids: &BTreeSet<Dot>) -> Vec<Dot> {
        if ids.len() < 2 {
            return ids.iter().copied().collect();
        }
        let mut visited = BTreeSet::new();
        let mut sorted = Vec::new();
        for &id in ids {
            let start = sorted.len();
            let path = self.upwards(Some(id)).take_while(|id| visited.insert(*id));
            sorted.extend(path.filter(|id| ids.contains(id)));
            sorted[start..].reverse();
        }
        sorted
    }

    /// Returns `true` if `slots` gives all siblings the order that they have in this index.
    #[cfg(feature = "json")]
    pub(super) fn is_sorted(&self, slots: &Text) -> bool {
        (self.children.values()).all(|it| it.iter().is_sorted_by_key(|child| child.key(slots)))
    }

    /// Returns a time above those of all nodes. Only a faulty peer can exhaust the times. Moves
    /// then still apply, because they replace the placements before them.
    pub(super) fn next_time(&self) -> u64 {
        self.times.last().map_or(0, |it| it.0).saturating_add(1)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let nodes = self.len() * size_of::<(Dot, Position, u64, Child, u64, Dot)>();
        let parents = self.children.len() * size_of::<(Option<Dot>, Siblings, [Vec<Child>; 2])>();
        // The nodes of a B-tree are about two thirds full.
        (nodes + parents) * 3 / 2
    }

    /// Applies a join that has changed the placements or the presence of the nodes `ids`, and has
    /// kept the order of the slots. Returns `false` if the caller must discard the index.
    ///
    /// If no target is absent and the targets form no cycle, each node is at its target whatever
    /// the order of the moves. This method handles that case, and new nodes that nothing awaits.
    pub(super) fn follow(
        &mut self,
        layout: &Layout,
        ids: &BTreeSet<Dot>,
        is_present: &dyn Fn(Dot) -> bool,
    ) -> bool {
        let is_new = |id| !self.nodes.contains_key(id) && !self.awaited.contains(id);
        let may_release = !ids.iter().all(is_new) && !self.displaced.is_subset(ids);
        // Building is faster than changing a large part of the index node by node.
        if may_release || ids.len() > 16 + self.len() / 4 {
            return false;
        }
        for &id in ids {
            if self.nodes.contains_key(&id) && self.detach(&layout.0, id).is_none() {
                return false;
            }
            if is_present(id) {
                let placement = Placement::of(layout, id);
                self.attach(&layout.0, id, placement.target, placement.time);
            }
        }
        // A cycle uses up these steps, and so do moves that cost as much as building.
        let mut steps = 4 * self.len();
        for &id in ids {
            let has_children = self.children.contains_key(&Some(id));
            let is_linked = match self.position(id) {
                Some(position) => position.parent.is_none_or(is_present),
                None => !has_children,
            };
            if has_children {
                steps -= self.upwards(Some(id)).take(steps).count();
            }
            if !is_linked || (has_children && steps == 0) {
                return false;
            }
        }
        true
    }

    pub(super) fn attach(&mut self, slots: &Text, id: Dot, position: Position, time: u64) {
        self.nodes.insert(id, (position, time));
        self.times.insert((time, id));
        let Position { parent, slot } = position;
        self.note_slot(slot, rank(slots, slot));
        let siblings = self.children.entry(parent).or_default();
        siblings.add(slots, Child { id, slot });
    }

    /// Takes out the node `id`, which keeps its children. Returns its parent and its index, or
    /// `None` if the node is not where `slots` puts it.
    pub(super) fn detach(&mut self, slots: &Text, id: Dot) -> Option<(Option<Dot>, usize)> {
        let (Position { parent, slot }, time) = self.nodes.remove(&id)?;
        let index = self.children(parent).search(slots, Child { id, slot });
        self.times.remove(&(time, id));
        self.displaced.remove(&id);
        let child = self.children.get_mut(&parent)?.remove(index)?;
        if self.children(parent).len() == 0 {
            self.children.remove(&parent);
        }
        (child.id == id).then_some((parent, index))
    }

    fn note_slot(&mut self, slot: Dot, rank: usize) {
        if rank == MISSING {
            self.awaited.insert(slot);
            self.lacks_slot = true;
        }
    }
}

/// Finds the root of `node` in a union-find forest, and halves the path to it.
const fn root_of(ancestors: &mut [usize], mut node: usize) -> usize {
    while ancestors[node] != node {
        ancestors[node] = ancestors[ancestors[node]];
        node = ancestors[node];
    }
    node
}

#[cfg(test)]
mod tests;
