//! The sizes of a document's content and history.

use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::unwritable;
use super::{Crdt, Document, DocumentError};
use crate::causal::Causal;
use crate::causal::inspect::surplus_bytes;
use crate::codec::Shape;
use crate::codec::compact::{self, Tables};

/// The two parts of a document's size in the compact format. A sync server limits each of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sizes {
    /// The bytes of the values that a reader sees. Removing values lowers this number. A link
    /// that concurrent deletions have left without text counts until the next edit of that text.
    pub content_bytes: usize,
    /// The bytes that only merging needs: the positions in texts, lists and trees, removed keys,
    /// edits that a concurrent removal has hidden, formats without text, the list of writers, and
    /// the part of a `Merged` field's stored values that exceeds their merge.
    pub history_bytes: usize,
}

impl Sizes {
    /// Encodes a state in the compact format, and measures it. All values of a `Merged` field
    /// count as content.
    pub(crate) fn encode(state: &impl Serialize) -> Result<(Vec<u8>, Self), DocumentError> {
        let mut bytes = Vec::new();
        let encoded = compact::encode_counting(state, &mut Tables::new(0), &mut bytes);
        let history_bytes = encoded.map_err(unwritable)?;
        let sizes = Self {
            content_bytes: bytes.len() - history_bytes,
            history_bytes,
        };
        Ok((bytes, sizes))
    }

    /// Counts only the merge of each `Merged` field of `state` as content.
    pub(crate) fn with_merged_values<T: Crdt + Shape>(self, state: &Causal<T>) -> Self {
        let measure = || self.without_surplus(state, true);
        // A node keeps serving a document whose values make the application's merge panic.
        #[cfg(feature = "std")]
        return std::panic::catch_unwind(core::panic::AssertUnwindSafe(measure)).unwrap_or(self);
        #[cfg(not(feature = "std"))]
        measure()
    }

    /// Counts only the largest value of each `Merged` field as content, and so runs no merge.
    #[cfg(feature = "cluster")]
    pub(crate) fn with_largest_values<T: Crdt + Shape>(self, state: &Causal<T>) -> Self {
        self.without_surplus(state, false)
    }

    fn without_surplus<T: Crdt + Shape>(self, state: &Causal<T>, merges: bool) -> Self {
        if T::ALWAYS_DECODES {
            return self;
        }
        let surplus = surplus_bytes(state.store(), state.context(), merges).min(self.content_bytes);
        Self {
            content_bytes: self.content_bytes - surplus,
            history_bytes: self.history_bytes + surplus,
        }
    }
}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Measures the content and the history. This encodes the whole document.
    ///
    /// ```
    /// use crdt::{Document, Text};
    ///
    /// let mut note = Document::<Text>::new()?;
    /// note.change(|text| text.push_str(&"tea ".repeat(100)));
    /// assert!(note.encoded_sizes()?.content_bytes > 400);
    /// note.change(|text| text.set(""));
    /// assert!(note.encoded_sizes()?.content_bytes < 4);
    /// # Ok::<(), crdt::document::DocumentError>(())
    /// ```
    ///
    /// # Errors
    /// The errors of [`save`](Self::save) for a value that cannot be encoded.
    pub fn encoded_sizes(&self) -> Result<Sizes, DocumentError> {
        let state = self.replica.state();
        Ok(Sizes::encode(state)?.1.with_merged_values(state))
    }
}
