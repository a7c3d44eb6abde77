//! The view and the patches of a [`RecordJson`].

use serde_json::Value;

use super::RecordJson;
use super::node::{Held, Node, Object};
use crate::causal::{CausalContext, Cell as _, Edit};
use crate::json::view::diff;
use crate::traits::view::{Patches, View, ViewError};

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

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        diff_objects(&old.root, &self.root, dots, patches)
    }
}

impl View for Node {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.as_item().to_value())
    }

    fn write_json(_: &mut Edit<'_, Self>, _: &Value) -> Result<(), ViewError> {
        unreachable!("`RecordJson` writes its own nodes, because it must check their depth")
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
