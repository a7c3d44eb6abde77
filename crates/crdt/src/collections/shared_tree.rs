//! A grow-only B-tree whose clones share their nodes.
//!
//! A change to a clone copies one path, and a comparison of the two skips all other nodes. Finding
//! the delta of a change therefore takes O(log n). A [`SortedMap`](super::sorted_map::SortedMap)
//! has only two levels, so its clone is linear in the number of chunks.

mod iter;
#[cfg(test)]
mod tests;

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::{Bound, RangeBounds};

use crate::collections::advance_to;
use crate::collections::chunked::impl_by_entries;
pub(crate) use iter::{Iter, Keys, Values};

/// **Invariants.** Keys ascend strictly. A node has at most `MAX` items, and only the root can be
/// empty.
///
/// `MAX` is a parameter so that tests can build deep trees from few entries.
#[derive(Clone)]
pub(crate) struct SharedTree<K, V, const MAX: usize = 32> {
    root: Node<K, V>,
    len: usize,
}

#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone)]
struct Child<K, V> {
    /// The lowest key. The first child of a branch may also have lower ones.
    from: K,
    /// The number of entries in the child's leaves.
    len: usize,
    node: Arc<Node<K, V>>,
}

impl<K, V, const MAX: usize> SharedTree<K, V, MAX> {
    pub(crate) const fn new() -> Self {
        Self {
            root: Node::Leaf(Vec::new()),
            len: 0,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        Iter::new(&self.root, 0..self.len)
    }

    pub(crate) fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub(crate) fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }
}

impl<K: Ord, V, const MAX: usize> SharedTree<K, V, MAX> {
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let leaf = self.root.leaf_for(key);
        Some(&leaf[search(leaf, key).ok()?].1)
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Iterates over the entries within `bounds`. Reversed bounds yield nothing.
    pub(crate) fn range<Q: Ord + ?Sized>(&self, bounds: &impl RangeBounds<Q>) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let below = |key: &Q| self.root.count(&|it| it.borrow() < key);
        let up_to = |key: &Q| self.root.count(&|it| it.borrow() <= key);
        let start = match bounds.start_bound() {
            Bound::Unbounded => 0,
            Bound::Included(key) => below(key),
            Bound::Excluded(key) => up_to(key),
        };
        let end = match bounds.end_bound() {
            Bound::Unbounded => self.len,
            Bound::Included(key) => up_to(key),
            Bound::Excluded(key) => below(key),
        };
        Iter::new(&self.root, start..end)
    }

    /// Calls `visit` in key order with each entry and the value of its key in `other`. Stops and
    /// returns `false` as soon as `visit` returns `false`. May skip the entries that both trees
    /// share.
    pub(crate) fn all_beside(
        &self,
        other: &Self,
        mut visit: impl FnMut(&K, &V, Option<&V>) -> bool,
    ) -> bool {
        self.root.all_beside(&other.root, &mut visit)
    }
}

impl<K: Ord + Clone, V: Clone, const MAX: usize> SharedTree<K, V, MAX> {
    /// Builds a tree from entries whose keys ascend strictly.
    pub(crate) fn from_ascending(entries: Vec<(K, V)>) -> Self {
        let len = entries.len();
        if len <= MAX {
            let root = Node::Leaf(entries);
            return Self { root, len };
        }
        let mut children = group(entries, MAX, Node::Leaf);
        while children.len() > MAX {
            children = group(children, MAX, Node::Branch);
        }
        let root = Node::Branch(children);
        Self { root, len }
    }

    /// Returns the value of `key` mutably. Copies the shared nodes on its path.
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Leaf(entries) => {
                    return search(entries, key).ok().map(|at| &mut entries[at].1);
                }
                Node::Branch(children) => {
                    let at = route(children, key);
                    node = Arc::make_mut(&mut children[at].node);
                }
            }
        }
    }

    /// Inserts an entry whose key the tree must not have.
    pub(crate) fn insert_new(&mut self, key: K, value: V) {
        if let Some(sibling) = self.root.insert((key, value), MAX, true) {
            let first = core::mem::replace(&mut self.root, Node::Leaf(Vec::new()));
            self.root = Node::Branch(vec![Child::new(first), Child::new(sibling)]);
        }
        self.len += 1;
    }
}

impl<K: Clone, V: Clone, const MAX: usize> SharedTree<K, V, MAX> {
    /// Returns the entries in key order. Clones those that another tree shares.
    pub(crate) fn into_vec(self) -> Vec<(K, V)> {
        let mut all = Vec::new();
        self.root.move_to(&mut all);
        all
    }
}

impl<K, V> Node<K, V> {
    /// Returns the leaf with the entry at `index`, and the index of that leaf's first entry.
    fn leaf_at(&self, index: usize) -> (&[(K, V)], usize) {
        let mut node = self;
        let mut start = 0;
        loop {
            match node {
                Self::Leaf(entries) => return (entries, start),
                Self::Branch(children) => {
                    let mut at = 0;
                    while start + children[at].len <= index {
                        start += children[at].len;
                        at += 1;
                    }
                    node = &children[at].node;
                }
            }
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.iter().map(|it| it.len).sum(),
        }
    }

    fn key_at(&self, index: usize) -> &K {
        let (leaf, start) = self.leaf_at(index);
        &leaf[index - start].0
    }

    /// Counts the keys that satisfy `is_before`, which must all precede the others.
    fn count(&self, is_before: &impl Fn(&K) -> bool) -> usize {
        match self {
            Self::Leaf(entries) => entries.partition_point(|it| is_before(&it.0)),
            Self::Branch(children) => {
                let at = children[1..].partition_point(|it| is_before(&it.from));
                let passed: usize = children[..at].iter().map(|it| it.len).sum();
                passed + children[at].node.count(is_before)
            }
        }
    }
}

impl<K: Ord, V> Node<K, V> {
    /// Returns the leaf in which `key` is or would be.
    fn leaf_for<Q: Ord + ?Sized>(&self, key: &Q) -> &[(K, V)]
    where
        K: Borrow<Q>,
    {
        let mut node = self;
        loop {
            match node {
                Self::Leaf(entries) => return entries,
                Self::Branch(children) => node = &children[route(children, key)].node,
            }
        }
    }

    /// Implements `SharedTree::all_beside` for this node. `other` must hold all entries of the
    /// other tree whose keys are in this node's range.
    fn all_beside(&self, other: &Self, visit: &mut impl FnMut(&K, &V, Option<&V>) -> bool) -> bool {
        match self {
            Self::Leaf(entries) => {
                let mut theirs: &[(K, V)] = &[];
                entries.iter().all(|(key, value)| {
                    if theirs.last().is_none_or(|last| last.0 < *key) {
                        theirs = other.leaf_for(key);
                    }
                    visit(key, value, advance_to(&mut theirs, key))
                })
            }
            Self::Branch(children) => children.iter().enumerate().all(|(at, child)| {
                let rest = other.narrow(child, at);
                rest.is_none_or(|rest| child.node.all_beside(rest, visit))
            }),
        }
    }

    /// Returns the lowest node that covers all keys of another tree's `child`, or `None` if this
    /// tree shares that child. The search for a shared child tries the index `at` first.
    fn narrow(&self, child: &Child<K, V>, at: usize) -> Option<&Self> {
        let is_same = |own: &Child<K, V>| Arc::ptr_eq(&own.node, &child.node);
        let mut node = self;
        while let Self::Branch(children) = node {
            if children.get(at).is_some_and(is_same) || children.iter().any(is_same) {
                return None;
            }
            let first = route(children, child.node.key_at(0));
            if first != route(children, child.node.key_at(child.len - 1)) {
                break;
            }
            node = &children[first].node;
        }
        Some(node)
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Inserts a new entry, and returns the upper part of this node if that has to split. `is_last`
    /// tells whether the node has the tree's highest keys.
    fn insert(&mut self, entry: (K, V), max: usize, is_last: bool) -> Option<Self> {
        match self {
            Self::Leaf(entries) => {
                let at = entries.partition_point(|it| it.0 < entry.0);
                insert_or_split(entries, at, entry, max, is_last).map(Self::Leaf)
            }
            Self::Branch(children) => {
                let at = route(children, &entry.0);
                let has_last = is_last && at + 1 == children.len();
                let child = &mut children[at];
                let sibling = Arc::make_mut(&mut child.node).insert(entry, max, has_last);
                child.len += 1;
                let sibling = Child::new(sibling?);
                child.len -= sibling.len;
                insert_or_split(children, at + 1, sibling, max, is_last).map(Self::Branch)
            }
        }
    }
}

impl<K: Clone, V: Clone> Node<K, V> {
    fn move_to(self, all: &mut Vec<(K, V)>) {
        match self {
            Self::Leaf(entries) if all.is_empty() => *all = entries,
            Self::Leaf(entries) => all.extend(entries),
            Self::Branch(children) => {
                for child in children {
                    Arc::unwrap_or_clone(child.node).move_to(all);
                }
            }
        }
    }
}

impl<K: Clone, V> Child<K, V> {
    fn new(node: Node<K, V>) -> Self {
        Self {
            from: node.key_at(0).clone(),
            len: node.len(),
            node: Arc::new(node),
        }
    }
}

fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|it| it.0.borrow().cmp(key))
}

/// Returns the index of the child in which `key` is or would be.
fn route<K: Borrow<Q>, V, Q: Ord + ?Sized>(children: &[Child<K, V>], key: &Q) -> usize {
    children[1..].partition_point(|it| it.from.borrow() <= key)
}

/// Inserts `item`, and returns the items that no longer fit.
fn insert_or_split<T>(
    items: &mut Vec<T>,
    at: usize,
    item: T,
    max: usize,
    is_last: bool,
) -> Option<Vec<T>> {
    if items.len() < max {
        items.insert(at, item);
        return None;
    } else if at == max && is_last {
        // Ascending insertions then fill each node.
        return Some(vec![item]);
    }
    let mut upper = items.split_off(max / 2);
    match at.checked_sub(max / 2) {
        Some(at) => upper.insert(at, item),
        None => items.insert(at, item),
    }
    Some(upper)
}

/// Groups the items into nodes of at most `max` items each.
fn group<T, K: Clone, V>(
    items: Vec<T>,
    max: usize,
    node_of: fn(Vec<T>) -> Node<K, V>,
) -> Vec<Child<K, V>> {
    let count = items.len().div_ceil(max);
    let mut items = items.into_iter();
    let next = |_| Child::new(node_of(items.by_ref().take(max).collect()));
    (0..count).map(next).collect()
}

impl_by_entries!(SharedTree);
