//! A tree of named nodes. An edit refers to a node by its number in the order of creation.
//!
//! yrs has no tree. It stores the parent of each node in a map, so it neither orders siblings nor
//! prevents cycles.

use crdt::causal::Dot;
use crdt::{Edit, Register, Tree};
use loro::{LoroDoc, TreeID};
use yrs::{Map as _, MapPrelim, MapRef, TransactionMut};

use crate::Fallible;
use crate::app::{ROOT, Workload};
use crate::random::Random;

const NAME: &str = "A node's name";

pub enum OutlineEdit {
    Add {
        node: usize,
        parent: Option<usize>,
    },
    Move {
        node: usize,
        parent: usize,
        index: usize,
    },
}

/// The IDs of the nodes by number. One replica creates all nodes, so sorted IDs are in that order.
#[derive(Default)]
pub struct Outline {
    ours: Vec<Dot>,
    loro: Vec<TreeID>,
}

impl Workload for Outline {
    type Edit = OutlineEdit;
    type Ours = Tree<Register<String>>;
    type Yrs = MapRef;

    fn edit_ours(&mut self, tree: &mut Edit<'_, Self::Ours>, edit: &OutlineEdit) -> Fallible<()> {
        let ids = &mut self.ours;
        if ids.is_empty() {
            ids.extend(tree.iter().map(|(id, _)| id));
            ids.sort_unstable();
        }
        match *edit {
            OutlineEdit::Add { parent, .. } => {
                let (id, ()) = tree.push(parent.map(|it| ids[it]), |name| name.set(NAME))?;
                ids.push(id);
            }
            OutlineEdit::Move {
                node,
                parent,
                index,
            } => tree.move_node(ids[node], Some(ids[parent]), index)?,
        }
        Ok(())
    }

    fn edit_yrs(nodes: &MapRef, txn: &mut TransactionMut, edit: &OutlineEdit) -> Fallible<()> {
        match *edit {
            OutlineEdit::Add { node, parent } => {
                let node = nodes.insert(txn, node.to_string(), MapPrelim::from([("name", NAME)]));
                node.insert(txn, "parent", parent.map_or(-1, |it| it as i32));
            }
            OutlineEdit::Move { node, parent, .. } => {
                let node = nodes
                    .get(txn, &node.to_string())
                    .and_then(|it| it.cast::<MapRef>().ok());
                node.ok_or("the node is missing")?
                    .insert(txn, "parent", parent as i32);
            }
        }
        Ok(())
    }

    fn edit_loro(&mut self, doc: &LoroDoc, edit: &OutlineEdit) -> Fallible<()> {
        let tree = doc.get_tree(ROOT);
        let ids = &mut self.loro;
        if ids.is_empty() {
            *ids = tree.nodes();
            ids.sort_unstable();
        }
        match *edit {
            OutlineEdit::Add { parent, .. } => {
                let id = tree.create(parent.map(|it| ids[it]))?;
                tree.get_meta(id)?.insert("name", NAME)?;
                ids.push(id);
            }
            OutlineEdit::Move {
                node,
                parent,
                index,
            } => tree.mov_to(ids[node], ids[parent], index)?,
        }
        Ok(())
    }
}

/// A person who moves random nodes, with their subtrees, to random other parents.
pub struct Mover {
    random: Random,
    parents: Vec<Option<usize>>,
    child_counts: Vec<usize>,
}

impl Mover {
    /// Gives each node a random earlier node as its parent, so about half of the nodes are leaves.
    pub fn new(nodes: usize) -> Self {
        let mut random = Random::default();
        let mut parents = vec![None; nodes];
        let mut child_counts = vec![0; nodes];
        for (node, slot) in parents.iter_mut().enumerate().skip(1) {
            let parent = random.below(node);
            *slot = Some(parent);
            child_counts[parent] += 1;
        }
        Self {
            random,
            parents,
            child_counts,
        }
    }

    /// Returns the edits that create the tree. Call this before the first move.
    pub fn fill(&self) -> Vec<OutlineEdit> {
        let nodes = self.parents.iter().copied().enumerate();
        nodes
            .map(|(node, parent)| OutlineEdit::Add { node, parent })
            .collect()
    }

    pub fn next_move(&mut self) -> OutlineEdit {
        loop {
            let node = self.random.below(self.parents.len());
            let parent = self.random.below(self.parents.len());
            let mut ancestors = std::iter::successors(Some(parent), |it| self.parents[*it]);
            if self.parents[node] == Some(parent) || ancestors.any(|it| it == node) {
                continue;
            }
            let old_parent = self.parents[node].replace(parent);
            self.child_counts[old_parent.expect("the root cannot move")] -= 1;
            self.child_counts[parent] += 1;
            let index = self.random.below(self.child_counts[parent]);
            return OutlineEdit::Move {
                node,
                parent,
                index,
            };
        }
    }
}
