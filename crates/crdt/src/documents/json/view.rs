//! The patches of a JSON document.

use alloc::boxed::Box;
use serde_json::Value;

use super::OrJson;
use super::assign::copy;
use super::node::{Head, Node, Object};
use super::write_back::write_back;
use crate::causal::{CausalContext, Edit};
use crate::lattice::Lattice as _;
use crate::traits::undo::live;
use crate::traits::view::{Patches, View, ViewError, outranked};

impl View for OrJson {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.to_value())
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        edit.set("", json).map_err(ViewError::new)
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        copy(&self.root, &mut edit.project(|it| &mut it.root));
        Ok(())
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        self.root.outranked_by(&document.root, &earlier.root)
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        self.root.diff(&old.root, dots, patches)
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        write_back(
            &edit.to_template(),
            [old, new],
            &[],
            &mut |pointer, operation| operation.apply_to_json(edit, pointer),
        )
    }
}

impl View for Node {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.to_value())
    }

    fn write_json(_: &mut Edit<'_, Self>, _: &Value) -> Result<(), ViewError> {
        unreachable!("`OrJson` writes its own nodes, because it must check their depth")
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        let head = self
            .parts
            .0
            .outranked_by(&document.parts.0, &earlier.parts.0);
        let is_replaced = document.parts.0 != earlier.parts.0 && document.head() != self.head();
        if is_replaced {
            return head.joined(&live(&self.parts.1));
        }
        let empty = Object::default();
        let entries = [document.object().or(Some(&empty)), earlier.object()];
        head.joined(&outranked(self.object(), entries))
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        match (old.head(), self.head()) {
            (before, now) if before != now => patches.set(self),
            (_, Some(Head::Object)) => diff([old, self].map(Self::object), dots, patches),
            (_, Some(Head::Array)) => diff([old, self].map(Self::array), dots, patches),
            (_, Some(Head::Text)) => diff([old, self].map(Self::text), dots, patches),
            _ => Ok(()),
        }
    }
}

pub(super) fn diff<T: View>(
    containers: [Option<&T>; 2],
    dots: &CausalContext,
    patches: &mut Patches,
) -> Result<(), ViewError> {
    // The box keeps the stack frames of a deep document small.
    let empty = Box::default();
    let [old, new] = containers.map(|it| it.unwrap_or(&empty));
    new.diff(old, dots, patches)
}
