//! The view of a `Merged` field is the serde form of its value.

use serde_json::Value;

use super::{Encoded, Merge, Merged};
use crate::causal::{CausalContext, Edit};
use crate::traits::view::{Patches, View, ViewError, to_json};

impl<T: Merge> View for Merged<T> {
    fn to_json(&self) -> Result<Value, ViewError> {
        to_json(&**self)
    }

    /// Stores `json` itself, so that a template with a hash set has the same bytes on every device.
    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        let value = Encoded::from_plain(json).map_err(ViewError::new)?;
        let (mut value, _) = value.checked::<T>().map_err(ViewError::new)?;
        if value.has_unknown_field {
            return Err(ViewError::new("it has a field that the type lacks"));
        }
        value.has_one_author = true;
        edit.stored_values().add(value);
        Ok(())
    }

    /// Compares the events, because equal hash sets can have different views.
    fn diff(&self, old: &Self, _: &CausalContext, patches: &mut Patches) -> Result<(), ViewError> {
        if self.stored() == old.stored() {
            return Ok(());
        }
        patches.set(self)
    }
}
