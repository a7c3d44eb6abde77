//! Applies patches to a view. Most actions edit a text, a list or a tree.

use serde_json::Value;

use super::rich_text::ops;
use super::tree::nodes;
use crate::traits::view::{Action, Patch, ViewError};

impl Patch {
    /// Applies the patch to the view of the whole document.
    ///
    /// # Errors
    /// [`ViewError`] if `view` lacks the value or position that the patch changes, for example
    /// because an earlier patch was not applied. `view` is then unchanged.
    pub fn apply(&self, view: &mut Value) -> Result<(), ViewError> {
        self.try_apply(view).ok_or_else(|| ViewError {
            pointer: self.pointer.clone(),
            reason: "the view lacks the place that the patch changes; apply all patches, in order"
                .into(),
        })
    }

    fn try_apply(&self, view: &mut Value) -> Option<()> {
        match (&self.action, view.pointer_mut(&self.pointer)) {
            (Action::Set(value), Some(target)) => target.clone_from(value),
            (Action::Set(_) | Action::Remove, _) => {
                let (parent, key) = self.pointer.rsplit_once('/')?;
                let entries = view.pointer_mut(parent)?.as_object_mut()?;
                let key = key.replace("~1", "/").replace("~0", "~");
                if let Action::Set(value) = &self.action {
                    entries.insert(key, value.clone());
                } else {
                    entries.remove(&key)?;
                }
            }
            (Action::Splice { range, text }, Some(Value::String(held))) => {
                let [start, end] = [range.start, range.end].map(|it| self.unit.to_byte(held, it));
                held.get(start?..end?)?;
                held.replace_range(start?..end?, text);
            }
            (Action::Splice { range, text }, Some(delta)) => {
                ops::edit(delta, range, self.unit, |ops, at| {
                    ops.splice(at, [ops::insert(text.as_str().into())]);
                })?;
            }
            (
                Action::Format {
                    range,
                    attributes,
                    embed,
                },
                Some(delta),
            ) => {
                ops::edit(delta, range, self.unit, |ops, at| {
                    for op in &mut ops[at] {
                        ops::format(op, attributes);
                        if let Some(embed) = embed {
                            op["insert"] = embed.clone();
                        }
                    }
                })?;
            }
            (Action::InsertItem { index, value, .. }, Some(Value::Array(items)))
                if *index <= items.len() =>
            {
                items.insert(*index, value.clone());
            }
            (Action::RemoveItem { index, .. }, Some(Value::Array(items)))
                if *index < items.len() =>
            {
                items.remove(*index);
            }
            (Action::MoveItem { from, to, .. }, Some(Value::Array(items)))
                if *from.max(to) < items.len() =>
            {
                let item = items.remove(*from);
                items.insert(*to, item);
            }
            (action, target) => nodes::apply(action, target?)?,
        }
        Some(())
    }
}
