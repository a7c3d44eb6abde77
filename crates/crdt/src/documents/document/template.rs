//! Initial content that several devices can write without duplicating it.

mod contents;
mod numbers;
mod repetition;

use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use twox_hash::XxHash3_64;

use super::chunks::load;
use super::format::{self, File};
use super::{Document, DocumentError, frame};
use crate::causal::edit::Author;
use crate::causal::{Causal, CausalReplica, Crdt, ObjectId, ReplicaId};
use crate::codec::Shape;
use crate::codec::budget::Budget;
use crate::codec::cbor::json::with_floats;
use crate::codec::cbor::tree::HAS_ARBITRARY_PRECISION;
use crate::traits::view::{View, ViewError};
pub(crate) use contents::Contents;
use numbers::{misread, whole_as_integer, with_wrapped_numbers};

/// Stands for every document in the hash of a template, because a cluster that imports a document
/// changes its ID. The value is arbitrary, and frozen.
const ANY_DOCUMENT: ObjectId = ObjectId(7);

impl<T: View + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Adds initial content from plain data, as [`View::fill`] does, but only once per document.
    ///
    /// Equal content gets equal dots (write IDs) on every device. If several devices fill a
    /// document from the same template, the merged document therefore contains the content only
    /// once, and a part that was deleted stays deleted. Different templates merge like concurrent
    /// edits, so never change the template of existing documents. A whole number such as `1.0` is
    /// written as `1`, so Rust and JavaScript can share a template. An `f32` or `f64` that is not
    /// finite counts as `null`; pass a [`Float`](crate::Float) to keep it.
    ///
    /// A user's write to a register or a JSON key outranks a template's, and a record that this
    /// copy knows to be removed stays removed. The handle keeps a copy of its templates, which a
    /// restore adds to an older version.
    ///
    /// Texts, lists, sets and counts add up. The strings of an `OrJson` template are plain values,
    /// not editable text. The check for repetition misses counts, edited texts and items, the
    /// content of other devices, and a second template of an earlier run.
    ///
    /// ```
    /// use crdt::{Document, ObjectId, Text};
    ///
    /// let mut laptop = Document::<Text>::with_id(ObjectId(7))?;
    /// let mut phone = Document::<Text>::with_id(ObjectId(7))?;
    /// laptop.fill_template(&"Groceries")?;
    /// phone.fill_template(&"Groceries")?;
    /// laptop.merge(&phone.save()?)?;
    /// assert_eq!(laptop.to_string(), "Groceries");
    /// # Ok::<(), crdt::document::DocumentError>(())
    /// ```
    ///
    /// # Errors
    /// [`DocumentError::View`] if `plain` does not fit `T`, or is a new template that would repeat
    /// a text or an item of this copy. Also the errors of [`save`](Self::save).
    pub fn fill_template(&mut self, plain: &impl Serialize) -> Result<(), DocumentError> {
        self.add_template(&Forms::of_plain(plain)?)
    }

    /// Returns a template as bytes for [`fill_frozen_template`](Self::fill_frozen_template).
    /// [`Doc::freeze_template`](crate::Doc::freeze_template) explains their use.
    ///
    /// # Errors
    /// The errors of [`fill_template`](Self::fill_template).
    pub fn freeze_template(plain: &impl Serialize) -> Result<Vec<u8>, DocumentError> {
        let Forms::<T> { current, earlier } = Forms::of_plain(plain)?;
        let mut frozen = encode(&current)?;
        for form in &earlier {
            frozen.extend(encode(form)?);
        }
        Ok(frozen)
    }

    /// Adds a template like [`fill_template`](Self::fill_template), from the bytes that
    /// [`freeze_template`](Self::freeze_template) has returned for this or an earlier version of
    /// `T`.
    ///
    /// # Errors
    /// The errors of [`merge`](Self::merge), if `frozen` is not an intact template of this type.
    pub fn fill_frozen_template(&mut self, frozen: &[u8]) -> Result<(), DocumentError> {
        self.add_template(&Forms::of_frozen(frozen, &mut self.budget())?)
    }

    fn add_template(&mut self, forms: &Forms<T>) -> Result<(), DocumentError> {
        let state = self.replica.state();
        let template = forms.for_state(state);
        let fitted = self
            .template_contents
            .get_or_insert_default()
            .checked(template, state)?;
        self.join(None, &fitted, None)?;
        self.template_contents.get_or_insert_default().add(template);

        #[cfg(feature = "cluster")]
        {
            crate::lattice::Lattice::join(&mut self.templates.digest, &fitted.digest());
            let id = |form: &Causal<T>| form.context().replicas().next();
            for (current, earlier) in forms
                .earlier
                .iter()
                .filter_map(|form| id(&forms.current).zip(id(form)))
            {
                let renamed = super::handle::Renamed { current, earlier };
                if !self.templates.renamed.contains(&renamed) {
                    self.templates.renamed.push(renamed);
                }
            }
        }
        Ok(())
    }
}

/// The events of one template. Frozen, each form is a compact file of [`ANY_DOCUMENT`].
pub(crate) struct Forms<T> {
    current: Causal<T>,
    /// The events that earlier versions of this crate wrote instead.
    earlier: Vec<Causal<T>>,
}

impl<T: View + Shape + Serialize + DeserializeOwned> Forms<T> {
    fn of_plain(plain: &impl Serialize) -> Result<Self, DocumentError> {
        let mut written = crate::traits::view::template_to_json(plain)?;
        // Another crate can make `serde_json` keep the order of a hash map.
        written.sort_all_objects();
        let json = with_floats(&written, whole_as_integer);
        let current = events_of::<T>(&json)?;

        // Version 0.1.2 kept `1.0` in Rust, and misread some numbers from JavaScript.
        let mut earlier = Vec::new();
        for form in [written, with_floats(&json, misread)] {
            if form != json {
                earlier.push(events_of::<T>(&form)?);
            }
        }
        if HAS_ARBITRARY_PRECISION {
            // An object that only looks like a rich text may not take the wrapped numbers.
            earlier.extend(events_of(&with_wrapped_numbers(&json, false)));
        }
        earlier.retain(|form| form.context() != current.context());
        Ok(Self { current, earlier })
    }

    pub(crate) fn of_frozen(mut frozen: &[u8], budget: &mut Budget) -> Result<Self, DocumentError> {
        let current = Self::take_form(&mut frozen, budget)?;
        let mut earlier = Vec::new();
        while !frozen.is_empty() {
            earlier.push(Self::take_form(&mut frozen, budget)?);
        }
        Ok(Self { current, earlier })
    }

    /// Returns the form that `state` has, or else the current one.
    pub(crate) fn for_state(&self, state: &Causal<T>) -> &Causal<T> {
        let is_known = |form: &&Causal<T>| state.context().intersects(form.context());
        self.earlier.iter().find(is_known).unwrap_or(&self.current)
    }

    fn take_form(frozen: &mut &[u8], budget: &mut Budget) -> Result<Causal<T>, DocumentError> {
        let rest = frame::read(frozen).map_or(&[][..], |frame| frame.rest);
        let (File { document, state }, _) =
            load::<T>(&frozen[..frozen.len() - rest.len()], None, budget)?;
        *frozen = rest;
        if document != ANY_DOCUMENT || state.context().replica_count() > 1 {
            return Err(ViewError::new(
                "the bytes are a saved document, not the result of `freeze_template`",
            )
            .into());
        }
        state.validate()?;
        Ok(state)
    }
}

/// The writer's ID is a hash of the events themselves, so that one dot never gets two meanings.
fn events_of<T: View + Shape + Serialize + DeserializeOwned>(
    json: &Value,
) -> Result<Causal<T>, DocumentError> {
    let write = |writer| {
        let mut writer = CausalReplica::<T>::new(ANY_DOCUMENT, ReplicaId(writer));
        let (result, state) = writer.change_returning(|edit| {
            edit.parts().2.author = Author::Template;
            T::fill(edit, json)
        });
        result.map(|()| state)
    };
    Ok(write(XxHash3_64::oneshot(&encode(&write(1)?)?))?)
}

fn encode<T: Crdt + Shape + Serialize + DeserializeOwned>(
    state: &Causal<T>,
) -> Result<Vec<u8>, DocumentError> {
    let document = ANY_DOCUMENT;
    format::encode::<File<Causal<T>>>(&File { document, state })
}
