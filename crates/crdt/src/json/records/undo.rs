//! Reverts the changes to a [`RecordJson`].

use super::RecordJson;
use super::node::{Node, Object};
use crate::causal::{CausalContext, Edit, remove_observed};
use crate::map::undo::touched_entries;
use crate::traits::undo::{Inverse, Undo, inverse_of};

impl Undo for RecordJson {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = self.root.inverse(&old.root, dots);
        inverse.in_field(|json: &mut Self| &mut json.root)
    }

    fn complete_restoration(edit: &mut Edit<'_, Self>) {
        write_again(edit);
    }
}

/// Unlike that of a plain map, the undo of a creation leaves the tombstone of its container.
impl Undo for Object {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let entries = touched_entries([&old.entries, &self.entries], dots);
        let inverses = entries.map(|(key, nodes)| inverse_of(nodes, dots).in_entry(key));
        Inverse::from_iter(inverses).in_field(|object: &mut Self| &mut object.entries)
    }
}

impl Undo for Node {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = self.parts.inverse(&old.parts, dots);
        let inverse = inverse.in_field(|node: &mut Self| &mut node.parts);
        let generation = self.generation();
        let scalar = self.parts.0.get().cloned();
        inverse.nested(move |inverse, node: &mut Edit<'_, Self>| {
            // Another user may have replaced a container with a scalar, or the reverse.
            let is_current = generation.is_some() || node.parts.0.get() == scalar.as_ref();
            if is_current && node.generation() == generation {
                inverse.apply(node);
            }
        })
    }

    fn complete_restoration(edit: &mut Edit<'_, Self>) {
        write_again(edit);
    }
}

/// Replaces all events with new ones that give the same value.
fn write_again<T: Undo>(edit: &mut Edit<'_, T>) {
    let dots = edit.dot_ranges().collect();
    let restoration = inverse_of([Some(&**edit), None], &dots);
    remove_observed(edit, &CausalContext::default());
    restoration.apply(edit);
}
