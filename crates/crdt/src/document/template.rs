//! Initial content that several devices can write without duplicating it.

use serde::Serialize;
use serde::de::DeserializeOwned;
use twox_hash::XxHash3_64;

use super::format::File;
use super::{Document, DocumentError, Format};
use crate::causal::{Causal, CausalReplica, ObjectId, ReplicaId};
use crate::codec::Shape;
use crate::traits::view::View;

/// Stands for every document in the hash of a template, because a cluster that imports a document
/// changes its ID. The value is arbitrary, and frozen.
const ANY_DOCUMENT: ObjectId = ObjectId(7);

impl<T: View + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Adds initial content from plain data, as [`View::fill`] does, but only once per document.
    ///
    /// Equal content gets equal dots (write IDs) on every device. If several devices fill a
    /// document from the same template, the merged document therefore contains the content only
    /// once, and a part that was deleted stays deleted. Different templates merge like concurrent
    /// edits, so never change the template of existing documents. The JSON numbers `1.0` and `1`
    /// make two templates different. JavaScript can write only `1`, so use that form in a template
    /// that JavaScript code also fills.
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
        let mut json = crate::traits::view::to_json(plain)?;
        // Another crate can make `serde_json` keep the order of a hash map.
        json.sort_all_objects();
        let (document, format) = (ANY_DOCUMENT, self.format());
        let written_by = |id| {
            let mut writer = CausalReplica::<T>::new(document, ReplicaId(id));
            let (result, state) = writer.change_returning(format, |edit| T::fill(edit, &json));
            result.map(|()| state)
        };
        // The ID covers the events themselves, so that one dot never gets two meanings.
        let state = &written_by(1)?;
        let events = Format::Compact.encode::<File<Causal<T>>>(&File { document, state })?;
        self.join(None, &written_by(XxHash3_64::oneshot(&events))?)
            .map(drop)
    }
}
