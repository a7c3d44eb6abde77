//! The view of a `Merged` field is the serde form of its value.

use alloc::vec::Vec;
use serde_json::Value;

use super::{Encoded, Merge, Merged};
use crate::causal::edit::Author;
use crate::causal::{CausalContext, DotStore as _, Edit};
use crate::codec::cbor::tree::{HAS_ARBITRARY_PRECISION, Tree};
use crate::sequence::matching::patched;
use crate::traits::view::{Patches, View, ViewError, from_json, restored, to_json};

impl<T: Merge> View for Merged<T> {
    fn to_json(&self) -> Result<Value, ViewError> {
        to_json(&**self)
    }

    /// Stores `json` itself, so that a template with a hash set has the same bytes on every device.
    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        let mut value = Encoded::from_plain(json).map_err(ViewError::new)?;
        if HAS_ARBITRARY_PRECISION && edit.parts().2.author == Author::Template {
            // Version 0.1.3 kept the wrapped numbers of `serde_json`, and the template's ID must
            // stay.
            let wrapped = Tree::serialized(json).map_err(ViewError::new)?;
            let wrapped = Encoded::from_plain(&wrapped).ok();
            value = wrapped
                .filter(|wrapped| wrapped.check::<T>().is_ok())
                .unwrap_or(value);
        }
        if let Some((read, tree)) = restored::<T>(json, value.check::<T>().is_ok())? {
            if read.ne(&read) {
                return Err(ViewError::new(
                    "a `Merged` value must equal itself, so store a NaN as a `Float`",
                ));
            }
            value = Encoded::from_plain(&tree).map_err(ViewError::new)?;
        }
        value.check::<T>().map_err(ViewError::new)?;
        if value.has_ignored_field::<T>().map_err(ViewError::new)? {
            return Err(ViewError::new("it has a field that the type lacks"));
        }
        value.has_one_author = true;
        edit.stored_values().add(value);
        Ok(())
    }

    /// Copies the stored bytes, which may have data that `T` lacks.
    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        // Without a value, a map would lack this field's key.
        if self.stored().is_empty() && !self.is_bottom() {
            return edit.update(|_| ()).map_err(ViewError::new);
        }
        for value in self.stored().values() {
            edit.stored_values().add(Encoded {
                markers: Vec::new(),
                has_one_author: true,
                is_restored: false,
                ..value.clone()
            });
        }
        Ok(())
    }

    /// Compares the events, because equal hash sets can have different views.
    fn diff(&self, old: &Self, _: &CausalContext, patches: &mut Patches) -> Result<(), ViewError> {
        if self.stored() == old.stored() {
            return Ok(());
        }
        patches.set(self)
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Result<(), ViewError> {
        let wanted: T = from_json(&patched(&edit.to_json()?, old, new)?)?;
        edit.update(|value| value.merge(&wanted))
            .map_err(ViewError::new)?;
        if ***edit != wanted {
            return Err(ViewError::new(
                "the field's merge would bring back what the change removes",
            ));
        }
        Ok(())
    }
}
