//! Initial content that several devices can write without duplicating it.

mod numbers;

use alloc::vec;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use twox_hash::XxHash3_64;

use super::format::File;
use super::{Document, DocumentError, Format};
use crate::causal::{Causal, CausalReplica, ObjectId, ReplicaId};
use crate::codec::Shape;
use crate::codec::cbor::json::with_floats;
use crate::codec::cbor::tree::HAS_ARBITRARY_PRECISION;
use crate::traits::view::View;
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
    /// written as `1`, so Rust and JavaScript can share a template.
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
    /// [`DocumentError::View`] if `plain` does not fit `T`, and the errors of [`save`](Self::save).
    pub fn fill_template(&mut self, plain: &impl Serialize) -> Result<(), DocumentError> {
        let mut written = crate::traits::view::input_to_json(plain)?;
        // Another crate can make `serde_json` keep the order of a hash map.
        written.sort_all_objects();
        let json = with_floats(&written, whole_as_integer);
        let current = self.template_id(&json)?;
        // Version 0.1.2 kept `1.0` in Rust, and misread some numbers from JavaScript.
        let mut forms = vec![written, with_floats(&json, misread)];
        if HAS_ARBITRARY_PRECISION {
            // An object that only looks like a rich text may not take the wrapped numbers.
            let wrapped = with_wrapped_numbers(&json, false);
            forms.extend(self.template_id(&wrapped).is_ok().then_some(wrapped));
        }
        for form in forms {
            if form == json {
                continue;
            }
            let earlier = self.template_id(&form)?;
            if self.replica.state().context().last_counter(earlier) > 0 {
                return self.add_template(&form, earlier);
            }
            #[cfg(feature = "cluster")]
            {
                let renamed = super::handle::Renamed { current, earlier };
                self.templates.renamed.retain(|it| *it != renamed);
                self.templates.renamed.push(renamed);
            }
        }
        self.add_template(&json, current)
    }

    fn add_template(&mut self, json: &Value, writer: ReplicaId) -> Result<(), DocumentError> {
        let template = self.template(json, writer)?;
        self.join(None, &template, None)?;
        #[cfg(feature = "cluster")]
        crate::lattice::Lattice::join(&mut self.templates.digest, &template.digest());
        Ok(())
    }

    fn template(&self, json: &Value, writer: ReplicaId) -> Result<Causal<T>, DocumentError> {
        let mut writer = CausalReplica::<T>::new(ANY_DOCUMENT, writer);
        let (result, state) = writer.change_returning(self.format(), |edit| T::fill(edit, json));
        result?;
        Ok(state)
    }

    /// The ID covers the events themselves, so that one dot never gets two meanings.
    fn template_id(&self, json: &Value) -> Result<ReplicaId, DocumentError> {
        let file = File {
            document: ANY_DOCUMENT,
            state: &self.template(json, ReplicaId(1))?,
        };
        let events = Format::Compact.encode::<File<Causal<T>>>(&file)?;
        Ok(ReplicaId(XxHash3_64::oneshot(&events)))
    }
}
