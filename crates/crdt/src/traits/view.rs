//! The [`View`] trait, and helpers for its implementations.

mod error;
mod patch;
mod patch_json;

pub use error::ViewError;
pub use patch::{Action, Patch, Patches};

use alloc::boxed::Box;
use alloc::string::String;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::causal::{CausalContext, Crdt, Edit};
use crate::codec::cbor::json;
use crate::codec::cbor::tree::{self, Tree};
use crate::codec::envelope::depth::{Limit, Limited};

/// A CRDT that converts to and from plain data. See the [module documentation](crate::view).
///
/// `#[derive(Crdt)]` implements this trait if all fields do.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be converted to and from plain data",
    note = "each key, element and value in it needs `#[derive(Value)]`, or serde's traits"
)]
pub trait View: Crdt {
    /// Returns the view: the current value as plain JSON, without CRDT metadata.
    ///
    /// # Errors
    /// If the serialisation of a value fails. Such a value cannot be saved either.
    fn to_json(&self) -> Result<Value, ViewError>;

    /// Reads the view into a plain type, such as a struct with the same field names.
    ///
    /// # Errors
    /// If the view does not fit `P`; the error names the field. A register that can be empty needs
    /// an `Option` or `#[serde(default)]`; under serde's `flatten`, `tag` and `untagged`, an
    /// `Option`.
    fn to_plain<P: DeserializeOwned>(&self) -> Result<P, ViewError> {
        to_plain(&self.to_json()?)
    }

    /// Fills a new document, item or entry from plain data. Missing and `null` fields stay empty.
    ///
    /// If several devices fill one value, its texts and lists appear once per device. For a
    /// document that several devices create, use
    /// [`Document::fill_template`](crate::Document::fill_template).
    ///
    /// # Errors
    /// If `plain` does not fit this type or has an `f32` or `f64` that is not finite, or if the
    /// value has been written before: writing back a stale copy would revert remote edits. The
    /// value is then unchanged, and an item or entry that was created only for it is removed.
    fn fill(edit: &mut Edit<'_, Self>, plain: &impl Serialize) -> Result<(), ViewError> {
        if !edit.is_bottom() {
            return Err(ViewError::new(
                "only a new value can be filled; edit its fields instead",
            ));
        }
        let events = edit.parts().2;
        let checked = input_to_json(plain).and_then(|json| {
            let [store, delta] = &mut [Self::default(), Self::default()];
            write(&mut Edit::nested(store, delta, &mut events.trial()), &json).map(|()| json)
        });
        let json = checked.inspect_err(|_| events.refusal = Some(events.mark()))?;
        write(edit, &json)
    }

    /// Initialises an empty CRDT from `json`, which is never `null`.
    ///
    /// Implement this method for your own CRDT. Callers should use [`fill`](Self::fill), which
    /// validates the data before it writes anything.
    ///
    /// # Errors
    /// If `json` does not fit this type. A part of it may have been written.
    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError>;

    /// Writes the difference between two plain forms of this value, which may lack some fields.
    /// `null` stands for an empty value. After an error, a part may have been written.
    #[doc(hidden)]
    fn write_changes(
        _edit: &mut Edit<'_, Self>,
        _old: &Value,
        _new: &Value,
    ) -> Result<(), ViewError> {
        Err(ViewError::new(
            "this type cannot be edited as plain data; use its own methods",
        ))
    }

    /// Writes this value to an empty CRDT. Containers pass the call on, so that the copy also has
    /// what the view does not show, such as which strings of a JSON value are texts.
    #[doc(hidden)]
    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        write(edit, &self.to_json()?)
    }

    /// Returns the events of this template that would hide a user's write in `document`, or bring
    /// back what a user has removed from the `earlier` templates.
    #[doc(hidden)]
    fn outranked_by(&self, _document: &Self, _earlier: &Self) -> CausalContext {
        CausalContext::default()
    }

    /// Records the patches from the view of `old` to this view. The two stores differ only in
    /// `dots`. The default assigns the whole view.
    #[doc(hidden)]
    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        if super::undo::is_untouched([self, old], dots) {
            Ok(())
        } else {
            patches.set_if_changed(old, self)
        }
    }
}

/// Applies [`View::outranked_by`] to a value that can be absent.
pub(crate) fn outranked<T: View>(
    template: Option<&T>,
    [document, earlier]: [Option<&T>; 2],
) -> CausalContext {
    match (template, document, earlier) {
        (Some(template), Some(document), _) => {
            template.outranked_by(document, earlier.unwrap_or(&Box::default()))
        }
        (Some(template), None, Some(_)) => super::undo::live(template),
        _ => CausalContext::default(),
    }
}

/// Writes `json` to a new value, or nothing if it is `null`.
pub(crate) fn write<T: View>(edit: &mut Edit<'_, T>, json: &Value) -> Result<(), ViewError> {
    match json {
        Value::Null => Ok(()),
        _ => T::write_json(edit, json),
    }
}

/// Returns `true` if `S` is the serialiser of views.
pub(crate) fn is_view<S>() -> bool {
    typeid::of::<S>() == typeid::of::<Limited<'_, serde_json::value::Serializer>>()
}

pub(crate) fn to_json(plain: &impl Serialize) -> Result<Value, ViewError> {
    Ok(convert(plain)?.0)
}

/// Converts the data for `fill`. A text or a JSON value would take an infinite float for a string.
pub(crate) fn input_to_json(plain: &impl Serialize) -> Result<Value, ViewError> {
    match convert(plain)? {
        (json, false) => Ok(json),
        (_, true) => Err(ViewError::new(
            "it has an infinite float or a NaN; pass a `Float` or \"inf\", \"-inf\" or \"NaN\"",
        )),
    }
}

/// Converts a template. Released templates have `null` for a float that is not finite, and their
/// IDs depend on that.
pub(crate) fn template_to_json<P: Serialize>(plain: &P) -> Result<Value, ViewError> {
    match input_to_json(plain) {
        Err(error) if !is_json::<P>() => {
            serde_json::to_value(Limit::default().apply(plain)).map_err(|_| error)
        }
        result => result,
    }
}

/// Returns the JSON form of `plain`, and whether `plain` has a float that is not finite.
pub(crate) fn convert<P: Serialize>(plain: &P) -> Result<(Value, bool), ViewError> {
    let limit = Limit::default();
    match serde_json::to_value(limit.apply(plain)) {
        Ok(json) if is_json::<P>() || !limit.has_non_finite.get() => return Ok((json, false)),
        Err(error) if is_json::<P>() || limit.is_exceeded() => return Err(ViewError::new(error)),
        _ => {}
    }

    let limit = Limit::for_tree();
    let tree = tree::write_within(plain, &limit).map_err(ViewError::new)?;
    Ok((json::from_tree(&tree), limit.has_non_finite.get()))
}

pub(crate) fn from_json<P: DeserializeOwned>(json: &Value) -> Result<P, ViewError> {
    let plain = P::deserialize(json);
    match restored(json, plain.is_ok())? {
        Some((value, _)) => Ok(value),
        None => plain.map_err(ViewError::new),
    }
}

fn to_plain<P: DeserializeOwned>(json: &Value) -> Result<P, ViewError> {
    from_json(json).or_else(|error| {
        let tree = tree::write(json).map_err(|_| error)?;
        json::read_with_defaults(tree)
            .map_err(|(keys, reason)| keys.iter().rfold(ViewError::new(reason), ViewError::inside))
    })
}

/// Reads a view in which strings stand for other values, or returns `None` if there are no such
/// strings. `is_readable` tells whether a plain read has succeeded.
pub(crate) fn restored<P: DeserializeOwned>(
    json: &Value,
    is_readable: bool,
) -> Result<Option<(P, Tree)>, ViewError> {
    // Most views need no tree.
    if is_json::<P>() || (is_readable && !has_null_key(json)) {
        return Ok(None);
    }
    tree::write(json).map_or(Ok(None), |tree| {
        json::restore(&tree, is_readable).map_err(ViewError::new)
    })
}

/// Returns `true` for the types that the browser's modules convert, which need no fallback. The
/// compiler then leaves that code out.
#[inline(always)]
pub(crate) fn is_json<P>() -> bool {
    typeid::of::<P>() == typeid::of::<Value>() || typeid::of::<P>() == typeid::of::<String>()
}

/// Returns `true` if a key may stand for `None`, which a plain read can take for a string.
fn has_null_key(json: &Value) -> bool {
    match json {
        Value::Array(items) => items.iter().any(has_null_key),
        Value::Object(fields) => {
            fields.contains_key(json::NULL_KEY) || fields.values().any(has_null_key)
        }
        _ => false,
    }
}

/// Calls [`View::write_changes`] if there are any.
pub(crate) fn write_changes<T: View>(
    edit: &mut Edit<'_, T>,
    old: &Value,
    new: &Value,
) -> Result<(), ViewError> {
    if old == new {
        return Ok(());
    }
    T::write_changes(edit, old, new)
}

/// Passes each key whose value differs to `write`, with its old value or `null`, and its new value.
pub(crate) fn changed_entries(
    old: &Value,
    new: &Value,
    mut write: impl FnMut(&str, &Value, Option<&Value>) -> Result<(), ViewError>,
) -> Result<(), ViewError> {
    if !old.is_null() {
        each_entry(old, |key, old| match new.get(key) {
            None => write(key, old, None),
            Some(_) => Ok(()),
        })?;
    }
    if new.is_null() {
        return Ok(());
    }
    each_entry(new, |key, new| match old.get(key) {
        Some(old) if old == new => Ok(()),
        _ => write(key, &old[key], Some(new)),
    })
}

/// Reads a value that serde may have left out.
pub(crate) fn or_default<P: DeserializeOwned + Default>(json: &Value) -> Result<P, ViewError> {
    from_json::<Option<P>>(json).map(Option::unwrap_or_default)
}

/// Passes each item of an array to `write`.
pub(crate) fn each_item(
    json: &Value,
    mut write: impl FnMut(&Value) -> Result<(), ViewError>,
) -> Result<(), ViewError> {
    let items = json
        .as_array()
        .ok_or_else(|| ViewError::new("expected an array"))?;
    (items.iter().enumerate())
        .try_for_each(|(index, item)| write(item).map_err(|it| it.inside(index)))
}

/// Passes each entry of an object to `write`.
pub(crate) fn each_entry(
    json: &Value,
    mut write: impl FnMut(&str, &Value) -> Result<(), ViewError>,
) -> Result<(), ViewError> {
    let entries = json
        .as_object()
        .ok_or_else(|| ViewError::new("expected an object"))?;
    (entries.iter()).try_for_each(|(key, value)| write(key, value).map_err(|it| it.inside(key)))
}
