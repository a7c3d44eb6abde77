//! Incremental saving: a stored document is a set of chunks, and its state is their join.

mod stored;

use alloc::vec;
use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format::encode;
use super::{Crdt, Document, DocumentError};
use crate::causal::{Causal, ReplicaId};
use crate::codec::Shape;
pub(crate) use stored::{Ancestry, load};
use stored::{Contents, Header, Stored};

/// Deltas may take this many bytes even if the whole state is smaller, because replacing a file
/// costs more than appending to it.
const MIN_DELTA_BYTES: u64 = 16 << 10;

/// Bytes to store, from [`Document::changes_since`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Chunk {
    /// The encoded chunk. `Document::open` and `Document::merge` take a document's chunks
    /// concatenated, in any order.
    pub bytes: Vec<u8>,
    /// Whether the chunk contains the whole document. If `true`, store it in place of the chunks
    /// that the `Document` has read from or written to your storage, in one atomic step. If
    /// `false`, store it in addition to those chunks.
    pub is_whole: bool,
    /// The save point to pass to the next [`Document::changes_since`], once this chunk is durable.
    pub saved: SavePoint,
}

/// A record of which changes of one [`Document`] handle have been saved. Pass it to
/// [`Document::changes_since`] to get the unsaved ones. The default means that nothing is saved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SavePoint {
    handle: Option<ReplicaId>,
    /// The version in the handle's latest chunk. Without one, the store has the chunks that the
    /// handle was opened from.
    version: Option<u64>,
    /// The size of the intact chunks, and of the largest whole one.
    bytes: u64,
    whole_bytes: u64,
}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Returns a chunk with the changes that your store lacks, or `None` if it lacks nothing. The
    /// *store* is the file or database that holds the document, and `saved` is its save point.
    ///
    /// The chunk for one keystroke takes under 100 bytes, however large the document is.
    ///
    /// `stored_len` is the current size of the store in bytes. The chunk contains the whole
    /// document, instead of only the changes, in these cases:
    ///
    /// - `saved` is the default save point, or comes from another handle.
    /// - `stored_len` is not the size that `saved` expects, because the store was cleared or an
    ///   append was torn.
    /// - The chunks that were appended since the last whole chunk take at least 16 KiB, and at
    ///   least as much as the rest of the store.
    /// - More than 1,024 changes or 1 MiB are unsaved.
    ///
    /// ```
    /// use crdt::document::SavePoint;
    /// use crdt::{Document, Text};
    ///
    /// let mut note = Document::<Text>::new()?;
    /// let mut file = Vec::new();
    /// let mut saved = SavePoint::default();
    /// for word in ["buy", " tea"] {
    ///     note.change(|text| text.push_str(word));
    ///     if let Some(chunk) = note.changes_since(saved, file.len() as u64)? {
    ///         if chunk.is_whole {
    ///             file = chunk.bytes; // write a temporary file, fsync it and rename it
    ///         } else {
    ///             file.extend(chunk.bytes); // append and fsync
    ///         }
    ///         saved = chunk.saved;
    ///     }
    /// }
    ///
    /// let mut reopened = Document::<Text>::open(&file)?;
    /// let saved = reopened.resume_saving(&file)?;
    /// assert_eq!(reopened.to_string(), "buy tea");
    /// assert_eq!(reopened.changes_since(saved, file.len() as u64)?, None);
    /// # Ok::<(), crdt::document::DocumentError>(())
    /// ```
    ///
    /// A crash during an append loses only that chunk.
    ///
    /// **Several handles, one store.** If several `Document` handles save to one store, keep each
    /// chunk under its own database key. With a single file, a handle that replaced the file would
    /// erase the chunks that other handles had appended. For `stored_len`, add up the sizes of the
    /// chunks that this handle has read or written and that are still stored. If some are gone,
    /// another handle has replaced them with a whole chunk. Call
    /// [`resume_saving`](Self::resume_saving) then, so that this handle does not write the whole
    /// document again.
    ///
    /// # Errors
    /// The errors of [`save`](Self::save).
    #[doc(alias("autosave", "save_incremental", "append"))]
    pub fn changes_since(
        &self,
        saved: SavePoint,
        stored_len: u64,
    ) -> Result<Option<Chunk>, DocumentError> {
        self.log.follow();
        let handle = self.replica.id();
        let since = saved.version.unwrap_or(0);
        let is_whole = self.needs_whole_chunk(saved, stored_len);
        if !is_whole && since == self.log.version() {
            return Ok(None);
        }
        let delta = (!is_whole).then(|| self.log.since(since, handle)).flatten();
        let header = Header {
            id: (handle, self.log.version()),
            document: delta.is_none().then(|| self.id()),
            others: match (&delta, saved.version) {
                (None, _) => self.ancestry.included(),
                (Some(_), Some(version)) => vec![(handle, version)],
                (Some(_), None) => self.ancestry.opened_from.clone(),
            },
        };
        let state = delta.as_deref().unwrap_or(self.replica.state());
        let bytes = encode::<Contents<Causal<T>>>(&Contents { header, state })?;
        let len = bytes.len() as u64;
        let saved = SavePoint {
            handle: Some(handle),
            version: Some(self.log.version()),
            bytes: if is_whole { len } else { saved.bytes + len },
            whole_bytes: if is_whole { len } else { saved.whole_bytes },
        };
        Ok(Some(Chunk {
            bytes,
            is_whole,
            saved,
        }))
    }

    /// Returns the [`SavePoint`] for `stored`, the bytes that your file or database holds for this
    /// document. With it, [`changes_since`](Self::changes_since) can return only the unsaved
    /// changes instead of the whole document.
    ///
    /// Call this after `open`, with the same bytes. If `stored` has data that this handle lacks, the
    /// call first [merges](Self::merge) it.
    ///
    /// # Errors
    /// The errors of `merge`. An empty `stored` is not an error: it means that nothing is saved
    /// yet.
    pub fn resume_saving(&mut self, stored: &[u8]) -> Result<SavePoint, DocumentError> {
        self.log.follow();
        let handle = self.replica.id();
        let chunks = Stored::read(stored, &mut self.budget())?;
        let known = self.known_chunks();
        let is_known = chunks.as_ref().is_some_and(|it| it.is_within(&known));
        if !is_known && !stored.is_empty() {
            self.merge(stored)?;
        }
        // A store that does not open by itself needs a whole chunk.
        let complete = chunks.and_then(|it| Some((it.extend(Ancestry::default()).ok()?, it)));
        let Some((held, chunks)) = complete else {
            return Ok(SavePoint::default());
        };
        let version = held.version_of(handle);
        let base = &self.ancestry.opened_from;
        let has_base = !base.is_empty() && base.iter().all(|id| held.includes(*id));
        Ok(SavePoint {
            handle: (version.is_some() || has_base).then_some(handle),
            version,
            bytes: chunks.bytes() as u64,
            whole_bytes: chunks.whole_bytes() as u64,
        })
    }

    /// Returns whether [`changes_since`](Self::changes_since) would return the whole document.
    pub(crate) fn needs_whole_chunk(&self, saved: SavePoint, stored_len: u64) -> bool {
        if saved.handle != Some(self.replica.id()) || saved.bytes != stored_len {
            return true;
        }
        let since = saved.version.unwrap_or(0);
        let is_light = saved.bytes - saved.whole_bytes < saved.whole_bytes.max(MIN_DELTA_BYTES);
        since != self.log.version() && !(is_light && self.log.reaches(since))
    }

    pub(super) fn known_chunks(&self) -> Ancestry {
        let mut known = self.ancestry.clone();
        known.include((self.replica.id(), self.log.version()));
        known
    }
}
