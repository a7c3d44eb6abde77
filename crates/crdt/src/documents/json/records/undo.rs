//! Reverts the changes to a [`RecordJson`].
//!
//! An undo restores a container even though it hides a concurrent scalar, because the step may hold
//! the container's only copy.

use super::RecordJson;
use super::node::{Node, Object, edit_optional, entries, scalar};
use crate::causal::{CausalContext, DotStore as _, Edit};
use crate::json::node::Head;
use crate::map::undo::{restore_records, touched_entries};
use crate::traits::undo::{Inverse, Undo, restore_field, rewrite};

impl Undo for RecordJson {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = self.root.inverse(&old.root, dots);
        inverse.in_field(|json: &mut Self| &mut json.root)
    }

    /// The switch to a variant also removes the fields of the old variant.
    fn inverse_of_creation(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = self.root.revert(&old.root, dots, self.root.is_bottom());
        inverse.in_field(|json: &mut Self| &mut json.root)
    }

    fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = self.root.inverse_of_removal(&old.root, dots);
        inverse.in_field(|json: &mut Self| &mut json.root)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_field(&self.root, edit, |it| &mut it.root);
    }
}

/// Unlike that of a plain map, the undo of a creation leaves the tombstone of its container.
impl Undo for Object {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        self.revert(old, dots, false)
    }

    fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        self.revert(old, dots, true)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_records(&self.entries, &mut entries(edit));
    }
}

impl Object {
    fn revert(&self, old: &Self, dots: &CausalContext, is_dropped: bool) -> Inverse<Self> {
        let entries = touched_entries([&old.entries, &self.entries], dots);
        let empty = Node::default();
        let inverses = entries.map(|(key, nodes)| {
            let [old, new] = nodes.map(|node| node.unwrap_or(&empty));
            new.revert(old, dots, is_dropped).in_entry(key)
        });
        Inverse::from_iter(inverses).in_field(|object: &mut Self| &mut object.entries)
    }
}

impl Undo for Node {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        self.revert(old, dots, self.is_bottom())
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_field(&self.parts, edit, |it| &mut it.parts);
    }
}

impl Node {
    /// Returns the generation of the container, and the scalar.
    fn identity(&self) -> (Option<u64>, Option<Head>) {
        (self.generation(), self.parts.0.get().cloned())
    }

    /// `is_dropped` tells that the change removed this node with its whole object or item.
    fn revert(&self, old: &Self, dots: &CausalContext, is_dropped: bool) -> Inverse<Self> {
        let inverse = self.parts.inverse(&old.parts, dots);
        let inverse = inverse.in_field(|node: &mut Self| &mut node.parts);
        let (generation, scalar) = self.identity();
        let removed = self.held().is_none().then(|| old.identity());
        inverse.nested(move |inverse, node: &mut Edit<'_, Self>| {
            // Another user may have replaced a container with a scalar, or the reverse.
            let is_current = match generation {
                Some(generation) => node
                    .parts
                    .1
                    .get()
                    .is_some_and(|all| all.is_created(generation)),
                None => node.generation().is_none() && node.parts.0.get() == scalar.as_ref(),
            };
            if is_current {
                return inverse.apply(node);
            }
            node.parts().2.undo.is_used_up |= removed == Some(node.identity());
            if is_dropped {
                restore_beneath(inverse, node);
            }
        })
    }
}

/// Restores the old value under another user's newer one, as if the undo had come first.
///
/// That user may be removing the record too. Such a removal takes the newer value, and the restored
/// record would otherwise lack this field. If the old value would hide the newer one, the newer one
/// is written again instead.
fn restore_beneath(inverse: Inverse<Node>, node: &mut Edit<'_, Node>) {
    let (store, delta, events) = node.parts();
    let mut restored = Node::default();
    inverse.apply(&mut Edit::new(&mut restored, &mut Node::default(), events));
    let nothing = CausalContext::default();
    let mut joined = store.clone();
    joined.join(&nothing, &restored, &nothing);
    if joined.as_item().to_value() == store.as_item().to_value() {
        *store = joined;
        delta.join(&nothing, &restored, &nothing);
    } else if store.generation().is_some() {
        edit_optional(node, rewrite);
    } else {
        rewrite(&mut scalar(node));
    }
}
