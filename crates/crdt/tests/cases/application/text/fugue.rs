//! Compares `Text` with a tree that follows the Fugue paper, one node per character.

use std::collections::{BTreeMap, BTreeSet};

use crdt::causal::Dot;
use crdt::laws::Choices;
use crdt::{Causal, ReplicaId, Text};

use super::{read, rebuilt, replica, splice};

/// The parent, and whether the node is a right child. `None` is the root.
type Anchor = Option<(Dot, bool)>;

/// A state or a delta.
#[derive(Clone, Default)]
struct Tree {
    nodes: BTreeMap<Dot, (Anchor, char)>,
    deleted: BTreeSet<Dot>,
}

impl Tree {
    fn join(&mut self, other: &Self) {
        self.nodes.extend(&other.nodes);
        self.deleted.extend(&other.deleted);
    }

    /// Returns all nodes in order. Nodes whose parent is absent follow the children of the root.
    fn order(&self) -> Vec<Dot> {
        fn visit(children: &BTreeMap<Anchor, Vec<Dot>>, anchor: Anchor, order: &mut Vec<Dot>) {
            for node in children.get(&anchor).into_iter().flatten() {
                visit(children, Some((*node, false)), order);
                order.push(*node);
                visit(children, Some((*node, true)), order);
            }
        }
        let mut children = BTreeMap::<Anchor, Vec<Dot>>::new();
        let mut order = Vec::new();
        for (node, (anchor, _)) in &self.nodes {
            children.entry(*anchor).or_default().push(*node);
        }
        for anchor in children.keys() {
            if anchor.is_none_or(|(parent, _)| !self.nodes.contains_key(&parent)) {
                visit(&children, *anchor, &mut order);
            }
        }
        order
    }

    fn visible(&self) -> Vec<Dot> {
        let order = self.order().into_iter();
        order.filter(|node| !self.deleted.contains(node)).collect()
    }

    fn anchor_at(&self, position: usize) -> Anchor {
        let order = self.order();
        let Some(left) = position.checked_sub(1).map(|i| self.visible()[i]) else {
            return order.first().map(|first| (*first, false));
        };
        if self
            .nodes
            .values()
            .all(|(anchor, _)| *anchor != Some((left, true)))
        {
            return Some((left, true));
        }
        let next = order.iter().skip_while(|node| **node != left).nth(1);
        Some((*next.unwrap(), false))
    }

    /// Edits the tree and returns the delta. `last` is the writer's latest dot.
    fn splice(&mut self, last: &mut Dot, at: usize, removed: usize, new: &str) -> Self {
        let mut delta = Self::default();
        for node in &self.visible()[at..at + removed] {
            last.counter += 1;
            delta.nodes.insert(*node, self.nodes[node]);
            delta.deleted.insert(*node);
        }
        self.join(&delta);
        let mut anchor = self.anchor_at(at);
        for character in new.chars() {
            last.counter += 1;
            delta.nodes.insert(*last, (anchor, character));
            anchor = Some((*last, true));
        }
        self.join(&delta);
        delta
    }
}

/// Three writers edit near each other, and receive deltas late, twice and out of order.
fn run(seed: u64, steps: usize) {
    let mut choices = Choices::new(seed);
    let mut texts = [1, 2, 3].map(replica::<Text>);
    let mut trees = [1, 2, 3].map(|id| (Tree::default(), Dot::new(ReplicaId(id), 0)));
    let mut deltas: Vec<(Causal<Text>, Tree)> = Vec::new();
    let mut delivered = [0; 3];
    for step in 0..steps {
        let i = choices.pick(3);
        let other = choices.pick(3);
        let len = texts[i].len();
        match choices.pick(10) {
            0 => {
                let state = texts[other].state().clone();
                let tree = trees[other].0.clone();
                texts[i].join(&state).unwrap();
                trees[i].0.join(&tree);
            }
            kind @ 1..4 => {
                let is_reordered = kind == 1 && seed.is_multiple_of(2);
                let from = delivered[i] + if is_reordered { 2 } else { 0 };
                for (delta, tree) in deltas.iter().skip(from).take(4) {
                    texts[i].join(delta).unwrap();
                    trees[i].0.join(tree);
                    delivered[i] += usize::from(!is_reordered);
                }
            }
            _ => {
                let at = [0, 1, len / 2, len, choices.pick(len)][choices.pick(5)].min(len);
                let removed = [0, 0, 1, 3][choices.pick(4)].min(len - at);
                let letter = char::from_u32(0x61 + step as u32).unwrap();
                let new = letter.to_string().repeat(choices.pick(3));
                let (tree, last) = &mut trees[i];
                let expected = tree.splice(last, at, removed, &new);
                deltas.push((splice(&mut texts[i], at, removed, &new), expected));
            }
        }
        let tree = &trees[i].0;
        let expected: String = tree
            .visible()
            .iter()
            .map(|node| tree.nodes[node].1)
            .collect();
        assert_eq!(read(&texts[i]), expected, "seed {seed}, step {step}");
        if step % 8 == 0 {
            assert_eq!(
                read(&rebuilt(&*texts[i])),
                expected,
                "seed {seed}, step {step}"
            );
        }
    }
}

#[test]
fn concurrent_edits_agree_with_the_fugue_tree() {
    (0..30).for_each(|seed| run(seed, 50));
    (30..32).for_each(|seed| run(seed, 300));
}
