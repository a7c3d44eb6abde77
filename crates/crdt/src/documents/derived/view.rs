//! The *views* of structs and enums that derive `Crdt`: their contents as JSON, without metadata.
//!
//! Each function covers the fields of one `variant`. The fields of a struct have the variant `""`.

use alloc::vec::Vec;
pub use serde_json::Value;

use super::{Enum, Field, project, select};
use crate::causal::unknown::ADDED;
use crate::causal::{CausalContext, Edit};
use crate::document::OneOf;
use crate::lattice::Lattice as _;
use crate::traits::view::{self, Patches, View, ViewError, changed_entries, each_entry, write};

const NO_SUCH_FIELD: &str = "the type has no such field";

/// The result of the functions in this module.
pub type Viewed<T = ()> = Result<T, ViewError>;

/// The bounds on the key of a map that has a view.
pub trait Key: serde::Serialize + serde::de::DeserializeOwned {}

impl<T: serde::Serialize + serde::de::DeserializeOwned> Key for T {}

/// A [`Struct`](super::Struct) whose fields all have views.
pub trait ViewFields: Sized {
    /// Passes each field to `visitor`.
    fn fields(visitor: &mut impl ViewVisitor<Self>);
}

/// An operation on each field of a [`ViewFields`].
pub trait ViewVisitor<S> {
    /// Applies the operation to one field.
    fn visit<F: View>(&mut self, field: Field<S, F>);
}

/// Returns an object with the views of the fields.
pub fn to_json<S: ViewFields>(this: &S, variant: &str) -> Viewed<Value> {
    let fields = fold!(ViewVisitor, [this: &'a S, variant: &'a str],
        fields: Vec<Viewed<(&'static str, Value)>> = Vec::new(),
        |field: View| if field.variant == *variant && field.of(this).__unknown().is_none() {
            fields.push(match field.of(this).to_json() {
                Ok(json) => Ok((field.name, json)),
                Err(error) if field.name.is_empty() => Err(error),
                Err(error) => Err(error.inside(field.name)),
            });
        }
    );
    fields.into_iter().collect()
}

/// Writes the entries of an object to the fields.
pub fn write_json<S: ViewFields>(edit: &mut Edit<'_, S>, variant: &str, json: &Value) -> Viewed {
    write_field(edit, (variant, ""), json).unwrap_or_else(|| {
        each_entry(json, |name, json| {
            let written = write_field(edit, (variant, name), json)
                .or_else(|| write_field(edit, (variant, renamed::<S>(variant, name)?), json));
            written.unwrap_or_else(|| Err(ViewError::new(NO_SUCH_FIELD)))
        })
    })
}

/// Returns the name in Rust of the field that is stored as `stored_name`.
fn renamed<S: ViewFields>(variant: &str, stored_name: &str) -> Option<&'static str> {
    fold!(ViewVisitor, [variant: &'a str, stored_name: &'a str],
        name: Option<&'static str> = None,
        |field: View| if field.variant == *variant && field.rename == Some(stored_name) {
            *name = Some(field.name);
        }
    )
}

/// Writes one field, or returns `None` if there is no such field.
fn write_field<S: ViewFields>(
    edit: &mut Edit<'_, S>,
    name: (&str, &str),
    json: &Value,
) -> Option<Viewed> {
    let edit = project(edit, |all| all);
    fold!(ViewVisitor, [edit: Edit<'a, S>, name: (&'a str, &'a str), json: &'a Value],
        result: Option<Viewed> = None,
        |field: View| if (field.variant, field.name) == *name {
            *result = Some(write(&mut project(edit, field.get_mut), json));
        }
    )
}

/// Writes the entries that differ between two objects to the fields.
pub fn write_changes<S: ViewFields>(
    edit: &mut Edit<'_, S>,
    variant: &str,
    old: &Value,
    new: &Value,
) -> Viewed {
    change_field(edit, (variant, ""), old, new).unwrap_or_else(|| {
        changed_entries(old, new, |name, old, new| {
            let written = change_field(edit, (variant, name), old, new.unwrap_or(&Value::Null));
            written.unwrap_or_else(|| Err(ViewError::new(NO_SUCH_FIELD)))
        })
    })
}

/// Changes one field, or returns `None` if there is no such field.
fn change_field<S: ViewFields>(
    edit: &mut Edit<'_, S>,
    name: (&str, &str),
    old: &Value,
    new: &Value,
) -> Option<Viewed> {
    let edit = project(edit, |all| all);
    fold!(ViewVisitor,
        [edit: Edit<'a, S>, name: (&'a str, &'a str), old: &'a Value, new: &'a Value],
        result: Option<Viewed> = None,
        |field: View| if (field.variant, field.name) == *name {
            *result = Some(view::write_changes(&mut project(edit, field.get_mut), old, new));
        }
    )
}

/// Copies the fields to an empty value.
pub fn copy<S: ViewFields>(this: &S, variant: &str, edit: &mut Edit<'_, S>) -> Viewed {
    let edit = project(edit, |all| all);
    fold!(ViewVisitor, [this: &'a S, variant: &'a str, edit: Edit<'a, S>],
        result: Viewed = Ok(()),
        |field: View| if field.variant == *variant && result.is_ok() {
            *result = field.of(this).copy_contents(&mut project(edit, field.get_mut));
        }
    )
}

/// Applies `View::outranked_by` to the fields of all variants.
pub fn outranked_by<S: ViewFields>([this, document, earlier]: [&S; 3]) -> CausalContext {
    fold!(ViewVisitor, [this: &'a S, document: &'a S, earlier: &'a S],
        events: CausalContext = CausalContext::default(),
        |field: View| {
            events.join(&field.of(this).outranked_by(field.of(document), field.of(earlier)));
        }
    )
}

/// Records the patches of the fields.
pub fn diff<S: ViewFields>(
    [old, new]: [&S; 2],
    variant: &str,
    dots: &CausalContext,
    patches: &mut Patches,
) -> Viewed {
    fold!(ViewVisitor,
        [old: &'a S, new: &'a S, variant: &'a str, dots: &'a CausalContext, patches: &'a mut Patches],
        result: Viewed = Ok(()),
        |field: View| if field.variant == *variant && result.is_ok() {
            *result = patches.enter_field(field.name, |patches| {
                field.of(new).diff(field.of(old), dots, patches)
            });
        }
    )
}

impl<E: Enum<Fields: ViewFields>> View for OneOf<E> {
    fn to_json(&self) -> Viewed<Value> {
        let Some(variant) = self.index().map(|index| E::NAMES[index]) else {
            return Ok(Value::Null);
        };
        let mut fields = to_json(&self.store.1, variant).map_err(|error| error.inside(variant))?;
        if fields.as_object().is_some_and(|it| it.is_empty()) {
            return Ok(variant.into());
        }
        let unnamed = fields.get_mut("").map(Value::take);
        Ok(Value::from_iter([(variant, unnamed.unwrap_or(fields))]))
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Viewed {
        let mut write_variant = |variant: &str, json: &Value| {
            let find = |names: &[&str]| {
                names
                    .iter()
                    .position(|name| name.trim_start_matches(ADDED) == variant)
            };
            let unknown =
                || ViewError::new(format_args!("expected one of the variants {:?}", E::NAMES));
            let index = find(E::NAMES)
                .or_else(|| find(E::STORED_NAMES))
                .ok_or_else(unknown)?;
            let mut fields = select(edit, index);
            match json {
                Value::Null => Ok(()),
                _ => write_json(&mut fields, E::NAMES[index], json),
            }
        };
        match json {
            Value::String(variant) => write_variant(variant, &Value::Null),
            Value::Object(entries) if entries.len() == 1 => each_entry(json, write_variant),
            _ => Err(ViewError::new(
                "expected the name of a variant, or an object with one key",
            )),
        }
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Viewed {
        if self.is_unknown() {
            return Err(ViewError::new("this version lacks the variant; upgrade it"));
        }
        let Some(index) = self.index() else {
            return Ok(());
        };
        // The unknown fields belong to no variant.
        copy(&self.store.1, "", &mut select(edit, index))?;
        copy(&self.store.1, E::NAMES[index], &mut select(edit, index))
    }

    fn outranked_by(&self, document: &Self, earlier: &Self) -> CausalContext {
        let variant = self
            .store
            .0
            .outranked_by(&document.store.0, &earlier.store.0);
        variant.joined(&outranked_by(
            [self, document, earlier].map(|all| &all.store.1),
        ))
    }

    fn diff(&self, old: &Self, dots: &CausalContext, patches: &mut Patches) -> Viewed {
        match self.index() {
            index if index != old.index() => patches.set(self),
            None => Ok(()),
            Some(index) => patches.enter_field(E::NAMES[index], |patches| {
                diff(
                    [&old.store.1, &self.store.1],
                    E::NAMES[index],
                    dots,
                    patches,
                )
            }),
        }
    }

    fn write_changes(edit: &mut Edit<'_, Self>, old: &Value, new: &Value) -> Viewed {
        let variant = edit.index().map(|index| (index, E::NAMES[index]));
        if let Some((index, variant)) = variant
            && let Some(new) = new.get(variant)
        {
            return write_changes(&mut select(edit, index), variant, &old[variant], new)
                .map_err(|error| error.inside(variant));
        }
        if new.is_null() {
            edit.clear();
        }
        write(edit, new)
    }
}
