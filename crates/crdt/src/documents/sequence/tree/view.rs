//! The view of a tree, and its insertions, moves and removals.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use serde_json::{Value, json};

use super::Tree;
use super::index::{Index, Position};
use super::nodes::{name, node};
use super::siblings::{Child, Siblings};
use crate::causal::path::escape;
use crate::causal::{CausalContext, Dot, DotStore as _, Edit, Segment};
use crate::collections::sort::collect_tree;
use crate::sequence::Text;
use crate::traits::view::{
    Action, Patches, View, ViewError, changed_entries, each_entry, write, write_changes,
};

impl<T: View> View for Tree<T> {
    fn to_json(&self) -> Result<Value, ViewError> {
        let children = |parent| self.children(parent).map(name).collect();
        let mut view = json!({"nodes": {}});
        view["roots"] = children(None);
        for (id, value) in self.iter() {
            let in_node = |error: ViewError| error.inside("value").inside(name(id)).inside("nodes");
            let value = value.to_json().map_err(in_node)?;
            view["nodes"][name(id)] = node(self.parent(id), children(Some(id)), value);
        }
        Ok(view)
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        let mut named = BTreeMap::new();
        let mut roots = (json, "");
        if !json.is_array() {
            check_fields(json, &["nodes", "roots"])?;
            let nodes = json["nodes"].as_object();
            named.extend(nodes.ok_or_else(|| error_at("/nodes", "expected an object"))?);
            roots = (&json["roots"], "/roots");
        }
        // Lists of children with their pointers, and with the ID and the name of their parent.
        let mut pending = Vec::from([(roots.0, roots.1.to_string(), None, None)]);
        while let Some((list, at, parent, parent_name)) = pending.pop() {
            let list = (list.as_array()).ok_or_else(|| error_at(&at, "expected an array"))?;
            for (index, item) in list.iter().enumerate() {
                let (node, at) = match item {
                    Value::String(name) => (named.remove(name), format!("/nodes/{}", escape(name))),
                    _ => (Some(item), format!("{at}/{index}")),
                };
                let node = node.ok_or_else(|| error_at(&at, "it is missing or listed twice"))?;
                let id = write_node(edit, node, parent, parent_name)
                    .map_err(|it| error_at(&format!("{at}{}", it.pointer), &it.reason))?;
                if !node["children"].is_null() {
                    pending.push((&node["children"], at + "/children", Some(id), item.as_str()));
                }
            }
        }
        named.keys().next().map_or(Ok(()), |name| {
            Err(ViewError::new("no root leads to it")
                .inside(name)
                .inside("nodes"))
        })
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        // A slot keeps the key of an empty tree in its map.
        if self.is_empty() && !self.is_bottom() {
            edit.new_slot(0);
        }
        let mut copies = BTreeMap::new();
        for (id, value) in self.iter() {
            let parent = self.parent(id).and_then(|it| copies.get(&it).copied());
            let pushed = edit.push(parent, |it| value.copy_contents(it));
            let (copy, copied) = pushed.map_err(ViewError::new)?;
            copied?;
            copies.insert(id, copy);
        }
        Ok(())
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        let ids = self.touched_since(old, dots);
        if self.is_rearranged(old, dots, &ids) {
            // Slots change their order only if they arrive out of order, or the tree is removed.
            if !self.only_adds_slots(old, dots) && !old.index().is_sorted(self.slots()) {
                return patches.set_if_changed(old, self);
            }
            self.rearrange(old, &self.repositioned(old, &ids), patches)?;
        }
        for id in ids {
            if let Some((old, new)) = old.get(id).zip(self.get(id)) {
                let names = ["nodes", &name(id), "value"];
                patches.enter_all(Segment::Item(id), &names, |it| new.diff(old, dots, it))?;
            }
        }
        Ok(())
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        let refusal = || ViewError::new("only the values of a tree can be edited as plain data");
        let ids: BTreeMap<_, _> = collect_tree(edit.iter().map(|(id, _)| (name(id), id)));
        let mut write_node = |name: &str, old: &Value, new: Option<&Value>| {
            let (id, new) = ids.get(name).zip(new).ok_or_else(refusal)?;
            changed_entries(old, new, |field, old, new| {
                if field != "value" {
                    return Err(refusal());
                }
                let written = edit.update(*id, |value| {
                    write_changes(value, old, new.unwrap_or(&Value::Null))
                });
                written.map_err(ViewError::new)?
            })
        };
        changed_entries(old, new, |field, old, new| match (field, new) {
            ("nodes", Some(new)) => changed_entries(old, new, &mut write_node),
            _ => Err(refusal()),
        })
    }
}

impl<T: crate::causal::Crdt> Tree<T> {
    /// Returns the nodes that have one of `dots` in either tree.
    pub(super) fn touched_since(&self, old: &Self, dots: &CausalContext) -> BTreeSet<Dot> {
        let mut ids = BTreeSet::new();
        for ((_, registers), nodes) in [&old.store, &self.store] {
            ids.extend(registers.touched(dots).map(|(id, _)| id));
            ids.extend(nodes.touched(dots).map(|(id, _)| id));
        }
        ids
    }

    /// Returns `false` if only values have changed. This needs no index.
    pub(super) fn is_rearranged(
        &self,
        old: &Self,
        dots: &CausalContext,
        ids: &BTreeSet<Dot>,
    ) -> bool {
        old.store.0.live_of(dots) != self.store.0.live_of(dots)
            || (ids.iter()).any(|&id| old.get(id).is_some() != self.get(id).is_some())
    }

    /// Returns `true` if all slots of the nodes of `old` have kept their order.
    fn only_adds_slots(&self, old: &Self, dots: &CausalContext) -> bool {
        let slots = self.slots();
        let touched = slots.nodes_since(old.slots(), dots);
        slots.order().extends(old.slots().order(), &touched)
            && slots.deleted_by(dots).is_empty()
            && !old.index().lacks_slot
    }

    /// Returns the nodes that were inserted, moved or removed, given the `touched` ones.
    pub(super) fn repositioned(&self, old: &Self, touched: &BTreeSet<Dot>) -> BTreeSet<Dot> {
        let old = old.index();
        let new = self.index();
        let ids = touched.iter().chain(&old.displaced).chain(&new.displaced);
        let is_moved = |id: &Dot| old.position(*id) != new.position(*id);
        collect_tree(ids.copied().filter(is_moved))
    }
}

impl<T: View> Tree<T> {
    /// Records the insertions and moves from the top down, and then the removals from the bottom
    /// up. The view is therefore a tree after each patch.
    fn rearrange(
        &self,
        old: &Self,
        ids: &BTreeSet<Dot>,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        let mut view = Draft {
            old: old.index(),
            slots: self.slots(),
            moves: BTreeMap::new(),
        };
        for id in self.index().top_down(ids) {
            let Some((position, value)) = self.index().position(id).zip(self.get(id)) else {
                continue;
            };
            let from = view.detach(id);
            let to = view.attach(id, position);
            match from {
                Some(from) if from == to => {}
                Some(from) => patches.push(Action::MoveNode { id, from, to }),
                None => {
                    let value = value.to_json()?;
                    patches.push(Action::InsertNode { id, to, value });
                }
            }
        }
        for id in old.index().top_down(ids).into_iter().rev() {
            if self.get(id).is_none()
                && let Some(from) = view.detach(id)
            {
                patches.push(Action::RemoveNode { id, from });
            }
        }
        Ok(())
    }
}

/// The old tree with the patches so far. Each node is detached and attached at most once.
struct Draft<'a> {
    old: &'a Index,
    slots: &'a Text,
    /// For each parent, the children that have left and those that have come.
    moves: BTreeMap<Option<Dot>, (Siblings, Siblings)>,
}

impl Draft<'_> {
    fn detach(&mut self, id: Dot) -> Option<(Option<Dot>, usize)> {
        let Position { parent, slot } = self.old.position(id)?;
        let child = Child { id, slot };
        let (left, come) = self.moves.entry(parent).or_default();
        let before = self.old.index_of(self.slots, id)?;
        let index = before + come.search(self.slots, child) - left.add(self.slots, child);
        Some((parent, index))
    }

    fn attach(&mut self, id: Dot, Position { parent, slot }: Position) -> (Option<Dot>, usize) {
        let child = Child { id, slot };
        let (left, come) = self.moves.entry(parent).or_default();
        let before = self.old.children(parent).search(self.slots, child);
        let index = before + come.add(self.slots, child) - left.search(self.slots, child);
        (parent, index)
    }
}

fn write_node<T: View>(
    edit: &mut Edit<'_, Tree<T>>,
    node: &Value,
    parent: Option<Dot>,
    parent_name: Option<&str>,
) -> Result<Dot, ViewError> {
    check_fields(node, &["children", "parent", "value"])?;
    if !node["parent"].is_null() && node["parent"] != json!(parent_name) {
        return Err(error_at("/parent", "that node does not list this child"));
    }
    let pushed = edit.push(parent, |value| write(value, &node["value"]));
    let (id, written) = pushed.map_err(ViewError::new)?;
    written.map(|()| id).map_err(|it| it.inside("value"))
}

fn check_fields(json: &Value, known: &[&str]) -> Result<(), ViewError> {
    each_entry(json, |field, _| {
        if known.contains(&field) {
            Ok(())
        } else {
            Err(ViewError::new(format!("expected a field of {known:?}")))
        }
    })
}

fn error_at(pointer: &str, reason: &str) -> ViewError {
    ViewError {
        pointer: pointer.into(),
        reason: reason.into(),
    }
}
