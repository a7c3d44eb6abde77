//! Syncs a [`Doc`].

use bytes::Bytes;

use super::Doc;
use crate::causal::{CausalContext, Digest, ObjectId};
use crate::device::syncable::{Delta, DocumentType, Syncable, Version};
use crate::device::synced::Synced;
use crate::document::{Chunk, Document, DocumentError, SavePoint, Sizes};
use crate::undo::History;

impl<T: DocumentType> Synced<Doc<T>> {
    /// Calls `update`, which may edit the document or assign a different [`Document`] to it. An
    /// assigned document gets the synced document's ID and the earlier contents.
    pub fn update<R>(&mut self, update: impl FnOnce(&mut Document<T>) -> R) -> R {
        let Doc {
            document, history, ..
        } = &mut self.document;
        let history = history.get_or_insert_with(|| History::of(document));
        history.catch_up(document);
        let guard = Import {
            id: document.id(),
            edits: self.edit_count(),
            synced: self,
        };
        update(&mut guard.synced.document.document)
    }
}

/// Turns the assignment of another document into a merge, even after a panic. The history's copy of
/// the state has the earlier contents.
struct Import<'a, T: DocumentType> {
    id: ObjectId,
    edits: u64,
    synced: &'a mut Synced<Doc<T>>,
}

impl<T: DocumentType> Drop for Import<'_, T> {
    fn drop(&mut self) {
        let Doc {
            document, history, ..
        } = &mut self.synced.document;
        document.rebind(self.id);
        if let Some(history) = history.as_mut().filter(|it| !it.seen.follows(document)) {
            // This fails only for a reused replica ID, which the link reports when it meets it.
            let _reported_later = document.join(None, &history.seen.state, None);
            history.catch_up(document);
            self.synced.keep_edits(self.edits);
        }
    }
}

impl<T: DocumentType> Syncable for Doc<T> {
    fn shape(&self) -> u32 {
        self.document.shape()
    }

    fn version(&self) -> Version {
        Syncable::version(&self.document)
    }

    fn sizes(&self) -> Sizes {
        Syncable::sizes(&self.document)
    }

    fn summary(&self) -> Option<Digest> {
        self.document.summary()
    }

    fn missing_from(&self, digest: &Digest) -> Result<Delta, DocumentError> {
        self.document.missing_from(digest)
    }

    fn templates(&self) -> &Digest {
        self.document.templates()
    }

    fn has_edits_beyond(&self, digest: &Digest) -> bool {
        self.document.has_edits_beyond(digest)
    }

    fn drop_repeated_template(&mut self, known: &CausalContext) -> bool {
        self.document.drop_repeated_template(known)
    }

    fn unsaved(&self, saved: SavePoint, stored_len: u64) -> Result<Option<Chunk>, DocumentError> {
        self.document.unsaved(saved, stored_len)
    }

    fn edits_since(&self, version: Version) -> Option<Result<Bytes, DocumentError>> {
        self.document.edits_since(version)
    }

    fn join_delta(&mut self, delta: &[u8]) -> Result<u64, DocumentError> {
        self.document.join_delta(delta)
    }
}
