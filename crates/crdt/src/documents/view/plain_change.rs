//! The effect of a closure on the plain form of a value.

use alloc::format;
use core::marker::PhantomData;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::causal::Edit;
use crate::causal::inspect::find_unknown;
use crate::causal::search::live;
use crate::codec::cbor::{json, tree};
use crate::sequence::matching::Relocations;
use crate::traits::view::{
    View, ViewError, convert, each_entry, each_item, input_to_json, is_json, to_json,
};

/// Returns the error for a move of a record that would lose `loss`. `cure` tells the user how to
/// avoid the loss.
fn refused_move(loss: &str, cure: &str) -> ViewError {
    ViewError::new(format_args!(
        "the change seems to remove a record and add it again elsewhere, which would lose {loss}; \
         {cure}; if the two records are unrelated, give them different `id`s or use two calls"
    ))
}

fn loses_unknown_fields() -> ViewError {
    let cure = "upgrade this app, or keep the records in a `Tree` and use `move_node` in `change`";
    refused_move("the fields of a newer app", cure)
}

/// A `P` as JSON, before and after an edit.
pub(crate) struct PlainChange<P> {
    old: Value,
    new: Value,
    plain: PhantomData<P>,
}

impl<P: Serialize + DeserializeOwned> PlainChange<P> {
    pub(crate) fn of<T: View, R>(
        value: &T,
        change: impl FnOnce(&mut P) -> R,
    ) -> Result<(R, Self), ViewError> {
        let mut plain = value.to_plain()?;
        let (old, had_non_finite) = convert(&plain)?;
        let result = change(&mut plain);
        let new = if had_non_finite {
            to_json(&plain)?
        } else {
            input_to_json(&plain)?
        };
        Ok((
            result,
            Self {
                old,
                new,
                plain: PhantomData,
            },
        ))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.old == self.new
    }

    /// After an error, a part of the change may have been written.
    pub(crate) fn write<T: View>(&self, edit: &mut Edit<'_, T>) -> Result<(), ViewError> {
        let moves = Relocations::of(&edit.to_json()?, &self.old, &self.new);
        if let Some(field) = &moves.omitted {
            let loss = format!("its field {field:?}");
            return Err(refused_move(
                &loss,
                "add that to the plain type, or use `change`",
            ));
        }

        // The view does not show which records have unknown fields, but the removed events do.
        let has_unknown = || find_unknown(&**edit, &live(&**edit)).is_some();
        if moves.has_exchanged && has_unknown() {
            return Err(loses_unknown_fields());
        }
        let before = (moves.has_removed && has_unknown()).then(|| T::clone(edit));
        self.write_unchecked(edit)?;
        let removes_unknown =
            |before: T| find_unknown(&before, &live(&before).difference(&live(&**edit))).is_some();
        if before.is_some_and(removes_unknown) {
            return Err(loses_unknown_fields());
        }
        Ok(())
    }

    fn write_unchecked<T: View>(&self, edit: &mut Edit<'_, T>) -> Result<(), ViewError> {
        if is_json::<P>() {
            return T::write_changes(edit, &self.old, &self.new);
        }
        edit.parts().2.plain_enums =
            json::enums_in::<P>(tree::write(&self.old).map_err(ViewError::new)?);
        T::write_changes(edit, &self.old, &self.new)?;
        check_skipped(&self.new, &to_json(&T::to_plain::<P>(edit)?)?)
    }
}

/// A field that serde skips in `new` was left empty. This checks that it `reads` back as skipped.
fn check_skipped(new: &Value, reads: &Value) -> Result<(), ViewError> {
    match (new, reads) {
        (Value::Object(new), Value::Object(_)) => each_entry(reads, |key, reads| {
            let skipped =
                || ViewError::new("serde skips its new value, which is not the empty one");
            check_skipped(new.get(key).ok_or_else(skipped)?, reads)
        }),
        // A set can read back in another order.
        (Value::Array(new), Value::Array(items)) if key_count(items) > key_count(new) => {
            let mut new = new.iter();
            each_item(reads, |reads| {
                new.next().map_or(Ok(()), |new| check_skipped(new, reads))
            })
        }
        _ => Ok(()),
    }
}

fn key_count<'a>(values: impl IntoIterator<Item = &'a Value>) -> usize {
    let count = |value: &Value| match value {
        Value::Array(items) => key_count(items),
        Value::Object(fields) => fields.len() + key_count(fields.values()),
        _ => 0,
    };
    values.into_iter().map(count).sum()
}
