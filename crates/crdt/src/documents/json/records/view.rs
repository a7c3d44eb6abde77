//! The view and the patches of a [`RecordJson`].

use serde_json::Value;

use super::RecordJson;
use super::node::{Held, Node, Object};
use crate::causal::{CausalContext, Cell as _, DotStore as _, Edit};
use crate::json::view::diff;
use crate::json::write_back::write_back;
use crate::lattice::Lattice as _;
use crate::traits::view::{Patches, View, ViewError, outranked};

impl View for RecordJson {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.to_value())
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        edit.set("", json).map_err(ViewError::new)
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        Self::write_json(edit, &Held::Object(&self.root).to_value_with(super::text))
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        self.root
            .entries
            .outranked_by(&document.root.entries, &earlier.root.entries)
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        diff_objects(&old.root, &self.root, dots, patches)
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        let marked = Held::Object(&edit.root).to_value_with(super::text);
        let enums = edit.parts().2.plain_enums.clone();
        write_back(&marked, [old, new], &enums, &mut |pointer, operation| {
            operation.apply_to_records(edit, pointer)
        })
    }
}

impl View for Node {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.as_item().to_value())
    }

    fn write_json(_: &mut Edit<'_, Self>, _: &Value) -> Result<(), ViewError> {
        unreachable!("`RecordJson` writes its own nodes, because it must check their depth")
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        let scalar = self
            .parts
            .0
            .outranked_by(&document.parts.0, &earlier.parts.0);
        let Some(optional) = self.parts.1.get() else {
            return scalar;
        };
        if let Some(creation) = document
            .parts
            .1
            .get()
            .and_then(|held| optional.outranked_creation(held))
        {
            return creation;
        }

        // A container would hide the user's scalar.
        let Some((_, (kind, (object, _)))) = document.container() else {
            let is_written = document.parts.0 != earlier.parts.0;
            return optional.dot_ranges().filter(|_| is_written).collect();
        };
        let [own, earlier] =
            [self, earlier].map(|node| node.container().map(|(_, container)| container));
        let [own_kind, earlier_kind] =
            [own, earlier].map(|container| container.map(|(kind, _)| kind));
        let [own, earlier] =
            [own, earlier].map(|container| container.map(|(_, (object, _))| &object.entries));
        outranked(own_kind, [Some(kind), earlier_kind])
            .joined(&outranked(own, [Some(&object.entries), earlier]))
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        if old.generation() != self.generation() {
            return patches.set(self);
        }
        match (old.as_item(), self.as_item()) {
            (Held::Scalar(old), Held::Scalar(new)) if old == new => Ok(()),
            (Held::Object(old), Held::Object(new)) => diff_objects(old, new, dots, patches),
            (Held::Array(old), Held::Array(new)) => diff([old, new], dots, patches),
            (Held::Text(old), Held::Text(new)) => diff([old, new], dots, patches),
            _ => patches.set(self),
        }
    }
}

fn diff_objects(
    old: &Object,
    new: &Object,
    dots: &CausalContext,
    patches: &mut Patches,
) -> Result<(), ViewError> {
    let entries = &new.entries;
    entries.diff_present(&old.entries, Node::is_visible, dots, patches)
}
