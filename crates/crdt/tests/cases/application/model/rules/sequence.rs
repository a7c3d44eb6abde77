//! Texts and lists on a Fugue tree, by the rules S1 and S3 to S5 of `crdt::sequence`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Situation;
use super::place::{Fact, Id, Node, Place, Side, Writer};

/// The operation that wins when an item is updated and removed concurrently.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Wins {
    Update,
    Removal,
}

impl Fact {
    pub(super) fn is_position_of(&self, item: Id) -> bool {
        matches!(self, Self::Position(_, it) | Self::RestoredPosition(_, it) if *it == item)
    }

    pub(super) fn node(&self) -> Option<Node> {
        match self {
            Self::Character(node, _)
            | Self::Position(node, _)
            | Self::RestoredPosition(node, _)
            | Self::Tombstone(node) => Some(*node),
            _ => None,
        }
    }
}

fn traverse(node: Node, nodes: &BTreeSet<Node>, order: &mut Vec<Node>) {
    let children = |side| {
        nodes
            .iter()
            .filter(move |it| it.anchor == Some((node.id, side)))
    };
    Situation::InsertionsAtOnePosition.occurs_if(children(Side::Right).count() > 1);
    children(Side::Left).for_each(|child| traverse(*child, nodes, order));
    order.push(node);
    children(Side::Right).for_each(|child| traverse(*child, nodes, order));
}

/// The tree.
impl Place {
    /// Returns the nodes that live facts declare, in reading order (S3, S4).
    pub(super) fn order(&self) -> Vec<Node> {
        let nodes: BTreeSet<Node> = self.live().filter_map(|(_, fact)| fact.node()).collect();
        let mut order = Vec::new();
        for node in &nodes {
            let parent = node.anchor.map(|(parent, _)| parent);
            if !nodes.iter().any(|it| Some(it.id) == parent) {
                Situation::NodeWithoutParent.occurs_if(parent.is_some());
                traverse(*node, &nodes, &mut order);
            }
        }
        order
    }

    /// Returns a new leaf directly after `left`, or at the start (S5).
    pub(super) fn leaf_after(&self, writer: &mut Writer, left: Option<Node>) -> Node {
        let order = self.order();
        let next = order
            .iter()
            .position(|it| Some(*it) == left)
            .map_or(0, |index| index + 1);
        let as_right_child = left.map(|left| (left.id, Side::Right));
        let as_left_child = order.get(next).map(|next| (next.id, Side::Left));
        let is_free = order.iter().all(|it| it.anchor != as_right_child);
        let anchor = as_right_child.filter(|_| is_free).or(as_left_child);
        Node {
            anchor,
            id: writer.next_id(),
        }
    }

    /// Replaces the matching facts with tombstones of their nodes (S1).
    pub(super) fn delete(&mut self, writer: &mut Writer, matches: impl Fn(&Fact) -> bool) {
        for fact in self.retract(|_, fact| matches(fact)) {
            self.state(writer, Fact::Tombstone(fact.node().unwrap()));
        }
    }
}

/// Texts.
impl Place {
    pub(super) fn characters(&self) -> Vec<(Node, char)> {
        let character = |node| {
            self.live().find_map(|(_, fact)| match fact {
                Fact::Character(at, character) if *at == node => Some((node, *character)),
                _ => None,
            })
        };
        self.order().into_iter().filter_map(character).collect()
    }

    pub(super) fn text(&self) -> String {
        self.characters().iter().map(|it| it.1).collect()
    }

    pub(super) fn splice(&mut self, writer: &mut Writer, range: Range<usize>, text: &str) {
        let old = self.characters();
        let mut left = old[..range.start].last().map(|it| it.0);
        for (node, character) in &old[range] {
            self.delete(writer, |fact| *fact == Fact::Character(*node, *character));
        }
        for character in text.chars() {
            let node = self.leaf_after(writer, left);
            self.state(writer, Fact::Character(node, character));
            left = Some(node);
        }
    }
}

/// Lists. The positions are facts of the list, and each item is a child.
impl Place {
    /// Returns the position of `item`. A move wins over an undo, then the item's first position
    /// wins, and then that of the greatest writer.
    pub(super) fn position(&self, item: Id) -> Option<Node> {
        let all = Vec::from_iter(
            self.live()
                .map(|it| it.1)
                .filter(|it| it.is_position_of(item)),
        );
        Situation::ConcurrentMoves.occurs_if(all.len() > 1);
        let rank = |it: &&Fact| {
            (
                matches!(it, Fact::Position(..)),
                it.node().map(|it| (it.id == item, it.id)),
            )
        };
        all.into_iter().max_by_key(rank)?.node()
    }

    /// Returns the items in order. Items without a position are last, ordered by ID.
    pub(super) fn items(&self, wins: Wins) -> Vec<Id> {
        let mut placed = BTreeMap::new();
        let mut unplaced = Vec::new();
        for (key, item) in self.children.iter().filter(|(_, item)| item.is_live()) {
            let id = key.item();
            let is_hidden = wins == Wins::Removal && item.creations() == 0;
            Situation::UpdateOfRemovedRecord.occurs_if(is_hidden);
            if is_hidden {
                continue;
            }
            Situation::ItemOutlivesRemoval.occurs_if(item.creations() == 0);
            match self.position(id) {
                Some(node) => _ = placed.insert(node, id),
                None => unplaced.push(id),
            }
        }
        Situation::ItemWithoutPosition.occurs_if(!unplaced.is_empty());
        let placed = self
            .order()
            .into_iter()
            .filter_map(|node| placed.remove(&node));
        placed.chain(unplaced).collect()
    }

    pub(super) fn insert(&mut self, writer: &mut Writer, wins: Wins, index: usize) -> Id {
        let left = self.pin(writer, &self.items(wins)[..index]);
        let node = self.leaf_after(writer, left);
        self.state(writer, Fact::Position(node, node.id));
        self.child_mut(node.id).state(writer, Fact::Created);
        node.id
    }

    pub(super) fn move_item(&mut self, writer: &mut Writer, wins: Wins, from: usize, to: usize) {
        if from == to {
            return;
        }
        let mut items = self.items(wins);
        self.pin(writer, &items[..=from.max(to)]);
        let item = items.remove(from);
        let left = items[..to].last().and_then(|left| self.position(*left));
        self.move_after(writer, item, left);
    }

    pub(super) fn move_after(&mut self, writer: &mut Writer, item: Id, left: Option<Node>) {
        self.delete(writer, |fact| fact.is_position_of(item));
        let node = self.leaf_after(writer, left);
        self.state(writer, Fact::Position(node, item));
    }

    /// Gives a position to each of the first `items` that has none, so that an edit can land after
    /// them. Returns the position of the last.
    fn pin(&mut self, writer: &mut Writer, items: &[Id]) -> Option<Node> {
        let mut left = None;
        for item in items {
            if self.position(*item).is_none() {
                self.move_after(writer, *item, left);
            }
            left = self.position(*item);
        }
        left
    }
}
