//! Compares random histories with a naive model, and local edits with a plain tree.

#![expect(clippy::disallowed_macros, reason = "a failure shows its seed")]

use std::collections::{BTreeMap, BTreeSet};

use crdt::Causal;
use crdt::causal::{CausalContext, Clear};
use crdt::laws::Choices;

use super::*;
use crate::samples::{is_full, sample};

/// The children of the top level and of each node.
type Plain = BTreeMap<Option<Dot>, Vec<Dot>>;

#[derive(Debug, Clone, Copy)]
pub(super) enum Op {
    Place(Dot, Option<Dot>, usize),
    Remove(Dot),
}

fn plain(tree: &Names) -> Plain {
    let parents = tree.iter().map(|(id, _)| Some(id)).chain([None]);
    let plain: Plain = parents
        .map(|it| (it, tree.children(it).collect()))
        .collect();
    for (parent, children) in &plain {
        for (index, id) in children.iter().enumerate() {
            assert_eq!(
                (tree.parent(*id), tree.index_of(*id)),
                (*parent, Some(index))
            );
        }
    }
    assert!(tree.iter().map(|(id, _)| id).eq(subtree(&plain, None)));
    assert_eq!(tree.len() + 1, plain.len());
    plain
}

fn subtree(plain: &Plain, top: Option<Dot>) -> Vec<Dot> {
    let below = plain[&top].iter().flat_map(|id| subtree(plain, Some(*id)));
    top.into_iter().chain(below).collect()
}

/// Makes a random edit, and checks that it has the same effect as on a plain tree and no other.
pub(super) fn checked_edit(tree: &mut Edit<'_, Names>, choices: &mut Choices) -> Op {
    let mut expected = plain(tree);
    let mut pick = || *expected.keys().nth(choices.pick(expected.len())).unwrap();
    let node = pick();
    let parent = pick();
    let inside = node.map(|_| subtree(&expected, node)).unwrap_or_default();
    let parent = parent.filter(|it| !inside.contains(it));
    for children in expected.values_mut() {
        children.retain(|id| Some(*id) != node);
    }
    let index = choices.pick(expected[&parent].len() + 1);
    let op = match node {
        Some(id) if choices.pick(8) == 0 => tree.remove(id).map(|()| Op::Remove(id)),
        Some(id) => (tree.move_node(id, parent, index)).map(|()| Op::Place(id, parent, index)),
        None => (tree.insert(parent, index, |_| {})).map(|(id, ())| Op::Place(id, parent, index)),
    };
    match op.unwrap() {
        Op::Remove(_) => expected.retain(|id, _| id.is_none_or(|id| !inside.contains(&id))),
        Op::Place(id, ..) => {
            expected.entry(Some(id)).or_default();
            expected.get_mut(&parent).unwrap().insert(index, id);
        }
    }
    assert_eq!(plain(tree), expected, "{op:?}");
    assert_eq!(plain(&rebuilt(tree)), expected, "{op:?}, rebuilt");
    op.unwrap()
}

/// A writer and its step.
type Stamp = (usize, usize);

/// A path in a Fugue tree. Each step goes left (-1) or right (1), and `END` follows the last.
type Key = Vec<(i8, Stamp)>;
const END: (i8, Stamp) = (0, (0, 0));

#[derive(Clone)]
struct Move {
    time: u64,
    since: u64,
    choices: [(Option<Dot>, Key); 3],
}

/// Everything that a replica has heard of. Nothing is ever dropped.
#[derive(Clone, Default)]
struct Model {
    keys: BTreeSet<Key>,
    moves: BTreeMap<(Dot, Stamp), Move>,
    overwritten: BTreeSet<(Dot, Stamp)>,
    removed: BTreeSet<Dot>,
}

/// The winning move of each node, and the choice that it takes.
type Resolved = BTreeMap<Dot, (Move, usize)>;

fn place_of(nodes: &Resolved, id: Dot) -> &(Option<Dot>, Key) {
    &nodes[&id].0.choices[nodes[&id].1]
}

impl Model {
    fn join(&mut self, other: Self) {
        self.keys.extend(other.keys);
        self.moves.extend(other.moves);
        self.overwritten.extend(other.overwritten);
        self.removed.extend(other.removed);
    }

    fn resolve(&self) -> Resolved {
        let mut live: Vec<_> = self.moves.iter().collect();
        live.retain(|(key, _)| !self.overwritten.contains(key) && !self.removed.contains(&key.0));
        live.sort_by_key(|(key, it)| (it.time, key.1));
        let mut nodes = Resolved::new();
        nodes.extend(live.into_iter().map(|(key, it)| (key.0, (it.clone(), 0))));
        loop {
            let parent = |id: &Dot| place_of(&nodes, *id).0;
            let is_orphan = |id: &&Dot| parent(id).is_some_and(|it| !nodes.contains_key(&it));
            let above = |id: &Dot| std::iter::successors(parent(id), parent).take(nodes.len());
            let cyclic = nodes.keys().filter(|id| above(id).any(|it| it == **id));
            let latest = || cyclic.max_by_key(|id| (nodes[id].0.since, **id));
            match nodes.keys().find(is_orphan).or_else(latest).copied() {
                Some(id) => nodes.get_mut(&id).unwrap().1 += 1,
                None => return nodes,
            }
        }
    }

    fn plain(&self) -> Plain {
        let nodes = self.resolve();
        let mut ids: Vec<Dot> = nodes.keys().copied().collect();
        ids.sort_by_key(|id| &place_of(&nodes, *id).1);
        let under = |parent| {
            ids.iter()
                .copied()
                .filter(|id| place_of(&nodes, *id).0 == parent)
                .collect()
        };
        let parents = nodes.keys().map(|id| Some(*id)).chain([None]);
        parents.map(|parent| (parent, under(parent))).collect()
    }

    fn key_after(&mut self, left: Option<&Key>, stamp: Stamp) -> Key {
        let path = |key: &Key| key[..key.len() - 1].to_vec();
        let right = self.keys.iter().find(|key| Some(*key) > left);
        let left = left.map(path).unwrap_or_default();
        let key = match right.filter(|right| right.starts_with(&left)) {
            Some(right) => [path(right), vec![(-1, stamp), END]].concat(),
            None => [left, vec![(1, stamp), END]].concat(),
        };
        self.keys.insert(key.clone());
        key
    }

    fn write(&mut self, nodes: &Resolved, at: (Dot, Stamp), time: u64, to: (Option<Dot>, Key)) {
        let grandparent = to.0.and_then(|parent| place_of(nodes, parent).0);
        let (since, fallback) = match nodes.get(&at.0) {
            Some((held, taken)) if held.choices[*taken].0 != to.0 => {
                (time, held.choices[*taken].clone())
            }
            Some((held, 0)) => (held.since, held.choices[1].clone()),
            _ => (time, (grandparent, to.1.clone())),
        };
        let choices = [to.clone(), fallback, (None, to.1)];
        let earlier = self.moves.keys().filter(|key| key.0 == at.0 && **key != at);
        self.overwritten.extend(earlier);
        self.moves.insert(
            at,
            Move {
                time,
                since,
                choices,
            },
        );
    }

    fn pin(&mut self, stamp: Stamp) {
        let nodes = self.resolve();
        for (id, (held, taken)) in nodes.iter().filter(|(_, it)| it.1 > 0) {
            self.write(
                &nodes,
                (*id, stamp),
                held.time,
                held.choices[*taken].clone(),
            );
        }
    }

    fn apply(&mut self, op: Op, stamp: Stamp) {
        let plain = self.plain();
        let (id, parent, index) = match op {
            Op::Place(id, parent, index) if plain[&parent].get(index) == Some(&id) => return,
            Op::Place(id, parent, index) => (id, parent, index),
            Op::Remove(id) => {
                self.pin(stamp);
                return self.removed.extend(subtree(&plain, Some(id)));
            }
        };
        if plain.contains_key(&Some(id)) {
            self.pin(stamp);
        }
        let nodes = self.resolve();
        let key = |id: Dot| place_of(&nodes, id).1.clone();
        let others: Vec<_> = plain[&parent].iter().filter(|it| **it != id).collect();
        let left = match (index, others.first()) {
            (0, None) => parent.map(key),
            (0, Some(first)) => self.keys.range(..key(**first)).next_back().cloned(),
            _ => Some(key(*others[index - 1])),
        };
        let time = nodes.values().map(|it| it.0.time).max().unwrap_or(0) + 1;
        let key = self.key_after(left.as_ref(), stamp);
        self.write(&nodes, (id, stamp), time, (parent, key));
    }
}

#[test]
fn random_histories_of_three_replicas_agree_with_the_model() {
    // Whether a node took its fallback or the top level, and whether its target existed.
    let mut conflicts = BTreeSet::new();
    for seed in 0..sample(12, 10_000) {
        let mut choices = Choices::new(seed);
        let mut trees = [1, 2, 3].map(replica);
        let mut models = <[Model; 3]>::default();
        for step in 0..50 {
            let i = choices.pick(3);
            let other = choices.pick(3);
            if choices.pick(3) == 0 {
                let state = trees[other].state().clone();
                let model = models[other].clone();
                trees[i].join(&state).unwrap();
                models[i].join(model);
                let nodes = models[i].resolve();
                for (held, taken) in nodes.values().filter(|it| it.1 > 0) {
                    conflicts.insert((*taken, nodes.contains_key(&held.choices[0].0.unwrap())));
                }
            } else {
                let _delta =
                    trees[i].change(|t| models[i].apply(checked_edit(t, &mut choices), (i, step)));
            }
            assert_eq!(
                plain(&trees[i]),
                models[i].plain(),
                "seed {seed}, step {step}"
            );
        }
    }
    if is_full() {
        assert_eq!(conflicts.len(), 4, "{conflicts:?}");
    }
}

#[test]
fn edit_never_moves_an_unrelated_node_after_reordered_deltas_or_a_cleared_tree() {
    for seed in 0..sample(20, 10_000) {
        println!("seed {seed}");
        let mut choices = Choices::new(seed);
        let mut trees = [1, 2, 3].map(replica);
        let mut deltas = vec![Causal::default()];
        for _ in 0..90 {
            let tree = &mut trees[choices.pick(3)];
            match choices.pick(50) {
                0 => {
                    deltas.push(tree.change(|t| Clear::clear_except(t, &CausalContext::default())));
                }
                1..20 => deltas.push(tree.change(|t| checked_edit(t, &mut choices))),
                _ => drop(tree.join(&deltas[choices.pick(deltas.len())]).unwrap()),
            }
        }
        let [a, b, c] = trees.map(|mut tree| {
            deltas
                .iter()
                .try_for_each(|it| tree.join(it).map(drop))
                .unwrap();
            plain(&tree)
        });
        assert_eq!((&a, &a), (&b, &c));
    }
}

#[test]
fn many_siblings_keep_the_order_of_a_vector() {
    let mut choices = Choices::new(1);
    let mut expected = Vec::new();
    let _delta = replica(1).change(|tree| {
        for len in 0..500 {
            let index = choices.pick(len + 1);
            expected.insert(index, tree.insert(None, index, |_| {}).unwrap().0);
        }
        while !expected.is_empty() {
            let [from, to, removed] = [(); 3].map(|()| choices.pick(expected.len()));
            let id = expected.remove(from);
            expected.insert(to, id);
            tree.move_node(id, None, to).unwrap();
            tree.remove(expected.remove(removed)).unwrap();
            assert_eq!(tree.children(None).collect::<Vec<_>>(), expected);
        }
    });
}
