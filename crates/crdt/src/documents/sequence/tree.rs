//! A tree of nested values whose nodes can be moved.

// The state has three parts, each with the ordinary join:
//
// - The *slots* are the characters of a text. Each insertion and move adds one, and their order is
//   the order of siblings. A node's ID is the dot of its first slot.
// - Each node has a register with its `Placement`. The one with the greatest time and dot counts.
// - Each node has a value, and is present while its dot set has a dot.
//
// T1. The visible tree is a function of the live events. `Index::build` defines it for every set of
//     events. Each incremental update gives the same result, or discards the index.
// T2. A local edit moves no other node. A node that is not at its target is *displaced*, and a move
//     or removal could release it, so those edits first make its visible position its target.

mod edit;
mod index;
#[cfg(feature = "json")]
pub(super) mod nodes;
mod siblings;
#[cfg(feature = "json")]
mod undo;
#[cfg(feature = "json")]
mod view;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;

use self::index::{Index, Placement};
use super::{PositionError, Text};
use crate::causal::contents::{Shown, wants_contents};
use crate::causal::{CausalContext, Cell, Clear, Crdt, Dot, DotFun};
use crate::causal::{DotSet, DotStore, Knows, Paths, Segment, Stable, forward_store};
use crate::codec::InvalidBytes;
use crate::collections::lazy::Lazy;
use crate::map::DotMap;

type Layout = (Text, DotMap<Dot, DotFun<Placement>>);
type Nodes<T> = DotMap<Dot, (DotSet, T)>;

/// An ordered tree whose nodes are CRDTs. Nodes can be inserted, updated, moved and removed.
///
/// Each node has an ID, a [`Dot`] that is the same on all replicas and survives moves. The parent
/// `None` stands for the top level, which can have any number of nodes.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | insertions at one index | each writer's nodes stay together |
/// | updates of one node | the value's type resolves the conflict |
/// | move and update of one node | both apply |
/// | two moves of one node | the later move decides both the parent and the index |
/// | moves that form a cycle | the node of the latest move stays where it was |
/// | remove of a subtree, and update or move of a node in it | the node is removed |
/// | remove of a node, and move of another node into it | the other node stays where it was |
/// | remove of a node, and insertion into it | the new node goes to the removed node's parent |
///
/// A node remembers one previous parent, to which it returns if its move cannot apply. If that
/// parent is also removed or would form a cycle, the node goes to the top level. In the table,
/// "later" refers to a logical clock, with dots breaking ties. To keep nodes that others move out
/// of a deleted folder, move the folder to a trash node instead of removing it.
///
/// **Order and join.** Each placement of a node (by an insertion or a move) and each write to a
/// node's value is an event. The state consists of these events, which are compared and joined by
/// the rules of [`DotStore`]. Cycles are resolved when the tree is read, so the state needs no log
/// of moves.
///
/// **Invariants.** Every node appears exactly once, and replicas with the same live events have the
/// same tree. A local edit moves no unrelated node. No operation uses recursion to walk the tree,
/// so a deep tree cannot overflow the stack.
///
/// **View.** `{"roots": [id], "nodes": {id: {"parent": id, "children": [id], "value": view}}}`,
/// with IDs as strings. `View::fill` assigns new IDs. It accepts this form with any names as IDs,
/// and the nested form `[{"value": view, "children": [{"value": view}]}]`. A derived struct with a
/// tree of its own type has a view only if that field has `#[crdt(recursive, view)]`.
///
/// **Undo.** Undoing a removal restores the subtree with its IDs and with the concurrent edits in
/// it. Undoing an insertion removes the node's whole value, and keeps the nodes that others have
/// put into the node. A move is not undone if the node has moved again, or if its old parent is
/// removed or has become its descendant.
///
/// **Cost.** For n insertions and moves so far, and k siblings:
///
/// | Operation | Time |
/// |---|---|
/// | `get`, `parent`, `update`; the join and the patch of an update | O(log n) |
/// | `insert`, `index_of`; `remove`, per removed node | O(log k · log n + √k) |
/// | `move_node` | as `insert`, and O(log n) per new ancestor if the node has children |
/// | the join, the patch and the undo of an insertion, move or removal | as the edit, and O(log n) per ancestor |
/// | the first use of the structure after loading, or after a join with conflicting moves | O(n log n) |
///
/// Each insertion and move leaves as much metadata behind as one character of a [`Text`]. An update
/// or move that was concurrent with a removal stays in the state, hidden, until the tree itself is
/// removed.
///
/// ```
/// use crdt::{Doc, Text, Tree};
///
/// let mut a = Doc::<Tree<Text>>::new()?;
/// let (home, ()) = a.change(|tree| tree.push(None, |name| name.push_str("home")))?;
/// let (work, ()) = a.change(|tree| tree.push(None, |name| name.push_str("work")))?;
/// let mut b = Doc::<Tree<Text>>::open(&a.save()?)?;
/// // Each replica moves one folder into the other. Only one of the moves applies.
/// a.change(|tree| tree.move_node(home, Some(work), 0))?;
/// b.change(|tree| tree.move_node(work, Some(home), 0))?;
/// a.merge(&b.save()?)?;
/// let parents = (a.parent(home), a.parent(work));
/// assert!(parents == (Some(work), None) || parents == (None, Some(home)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** If items never change their parent, nested
/// [`RecordList`](super::RecordList)s are smaller and join faster.
#[doc(alias("movable tree", "hierarchy", "outline"))]
#[derive(Clone)]
pub struct Tree<T> {
    store: (Layout, Nodes<T>),
    index: Lazy<Index>,
}

/// The error returned for an impossible edit of a [`Tree`]. The tree is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TreeError {
    /// The tree has no node with this ID.
    #[error("the tree has no node {0}; it was removed, or has not arrived yet")]
    UnknownNode(Dot),
    /// The move would make the node with this ID its own ancestor.
    #[error("node {0} cannot move into its own subtree; choose a parent outside it")]
    Cycle(Dot),
    /// The index is greater than the number of the parent's other children.
    #[error(transparent)]
    Position(#[from] PositionError),
}

impl<T> Tree<T> {
    const fn new(store: (Layout, Nodes<T>)) -> Self {
        Self {
            store,
            index: Lazy::new(),
        }
    }

    /// Returns the number of nodes on all levels.
    pub fn len(&self) -> usize {
        self.index().len()
    }

    /// Returns `true` if the tree has no nodes.
    pub fn is_empty(&self) -> bool {
        self.present().next().is_none()
    }

    /// Returns the value of the node `id`, or `None` if it is not in the tree.
    pub fn get(&self, id: Dot) -> Option<&T> {
        let (presence, value) = self.store.1.get(&id)?;
        (!presence.is_empty()).then_some(value)
    }

    /// Returns the parent of the node `id`, or `None` if it is on the top level or not in the tree.
    pub fn parent(&self, id: Dot) -> Option<Dot> {
        self.index().position(id)?.parent
    }

    /// Iterates over the IDs of the children of `parent` in order. An unknown node has none.
    pub fn children(&self, parent: Option<Dot>) -> impl DoubleEndedIterator<Item = Dot> {
        self.index().children(parent).iter().map(|child| child.id)
    }

    /// Returns the index of the node `id` among its siblings, or `None` if it is not in the tree.
    pub fn index_of(&self, id: Dot) -> Option<usize> {
        self.index().index_of(self.slots(), id)
    }

    /// Iterates over the IDs and values of all nodes depth-first, each parent before its children.
    pub fn iter(&self) -> impl Iterator<Item = (Dot, &T)> {
        (self.descendants(None)).filter_map(|id| Some((id, self.get(id)?)))
    }

    fn descendants(&self, parent: Option<Dot>) -> impl Iterator<Item = Dot> {
        let mut pending: Vec<Dot> = self.children(parent).rev().collect();
        core::iter::from_fn(move || {
            let id = pending.pop()?;
            pending.extend(self.children(Some(id)).rev());
            Some(id)
        })
    }

    fn present(&self) -> impl Iterator<Item = Dot> {
        (self.store.1.iter()).filter_map(|(id, node)| (!node.0.is_empty()).then_some(*id))
    }

    const fn slots(&self) -> &Text {
        &self.store.0.0
    }

    fn index(&self) -> &Index {
        (self.index).get_or_make(|| Index::build(&self.store.0, &mut self.present()))
    }

    fn validate_ids(&self) -> Result<(), InvalidBytes> {
        let ((_, registers), nodes) = &self.store;
        let placements = registers.values().flat_map(DotFun::values);
        let positions = placements.flat_map(|it| [&it.target, &it.fallback]);
        let named = positions.flat_map(|it| it.parent.iter().chain([&it.slot]));
        let mut ids = named.chain(registers.keys()).chain(nodes.keys());
        if ids.any(|id| id.counter == 0) {
            Err(InvalidBytes::ZeroCounter)
        } else {
            Ok(())
        }
    }
}

impl<T: Crdt> DotStore for Tree<T> {
    forward_store!(lookups to store);
    forward_store!(copies of store);

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let ((slots, registers), nodes) = &mut self.store;
        slots.take_reordered();
        let mut changed = slots.join(mine, other.slots(), theirs);
        let lacks_slot = self.index.get().is_some_and(|it| it.lacks_slot);
        if changed && (slots.take_reordered() || lacks_slot || other.slots().mark_count() > 0) {
            self.index.forget();
        }
        let index = self.index.get();
        let mut rearranged = BTreeSet::new();
        registers.join_telling(mine, &other.store.0.1, theirs, |id, _, _| {
            changed = true;
            if index.is_some() {
                rearranged.insert(*id);
            }
        });
        nodes.join_telling(mine, &other.store.1, theirs, |id, _, node| {
            changed = true;
            let is_present = node.is_some_and(|(presence, _)| !presence.is_empty());
            if index.is_some_and(|it| it.position(*id).is_some() != is_present) {
                rearranged.insert(*id);
            }
        });
        let (layout, nodes) = &self.store;
        let is_present = |id| nodes.get(&id).is_some_and(|node| !node.0.is_empty());
        if let Some(index) = self.index.get_mut()
            && !index.follow(layout, &rearranged, &is_present)
        {
            self.index.forget();
        }
        changed
    }

    fn purge(&mut self, stable: &Stable) -> CausalContext {
        self.store.1.purge(stable)
    }

    fn mark_count(&self) -> usize {
        self.store.mark_count() + self.slots().len().saturating_sub(self.present().count())
    }

    fn heap_bytes(&self) -> usize {
        self.store.heap_bytes() + self.index.get().map_or(0, Index::heap_bytes)
    }
}

impl<T: Crdt> Cell for Tree<T> {
    forward_store!(cell to store);

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }
}

impl<T: Crdt> Clear for Tree<T> {}

impl<T: Crdt> Crdt for Tree<T> {
    /// Records the tree's own path for insertions, removals and moves, and a path through
    /// [`Segment::Item`] for each change inside a node.
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        let mut is_rearranged = !self.store.0.live_of(dots).is_empty();
        for (id, (presence, value)) in self.store.1.touched(dots) {
            is_rearranged |= presence.dots().any(|dot| dots.contains(dot));
            // A delta lacks the presence of a node that it only updates.
            if !presence.is_empty() || !paths.is_in_whole_state() {
                paths.enter(Segment::Item(*id), |paths| value.locate(dots, paths));
            }
        }
        if is_rearranged {
            paths.record();
        }
    }
}

forward_store!(standard traits of Tree);

impl<T: fmt::Debug> fmt::Debug for Tree<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            // Each value follows its depth, because nested output would recurse without a limit.
            let mut ancestors = Vec::new();
            let nodes = self.iter().map(|(id, value)| {
                let parent = ancestors
                    .iter()
                    .rposition(|ancestor| Some(*ancestor) == self.parent(id));
                let depth = parent.map_or(0, |depth| depth + 1);
                ancestors.truncate(depth);
                ancestors.push(id);
                Shown(move |f| {
                    f.debug_struct("Node")
                        .field("depth", &depth)
                        .field("value", value)
                        .finish()
                })
            });
            return f.debug_list().entries(nodes).finish();
        }
        f.debug_tuple("Tree").field(&self.store).finish()
    }
}

impl<T: serde::Serialize> serde::Serialize for Tree<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use crate::codec::wire::History;
        let ((slots, registers), nodes) = &self.store;
        let is_absent = |id: &Dot| self.get(*id).is_none();
        let registers = registers.with_history(|id, _| is_absent(id));
        let nodes = nodes.with_history(|_, (presence, _)| presence.is_empty());
        ((History::new(slots), registers), nodes).serialize(serializer)
    }
}

impl<'de, T: DotStore + serde::Deserialize<'de>> serde::Deserialize<'de> for Tree<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let tree = Self::new(serde::Deserialize::deserialize(deserializer)?);
        tree.validate_ids().map_err(serde::de::Error::custom)?;
        Ok(tree)
    }
}
