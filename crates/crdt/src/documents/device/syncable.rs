//! The copies that a device can sync: an open document, and the saved bytes of a closed one.

use alloc::vec::Vec;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use twox_hash::XxHash3_64;

use super::wire::encode_checked;
use crate::causal::inspect::find_unknown;
use crate::causal::{Causal, CausalContext, Crdt, Digest, ReplicaId};
use crate::codec::budget::Budget;
use crate::codec::{EnvelopeError, Shape};
use crate::document::format::decode_within;
use crate::document::fragments::fragmented;
use crate::document::handle::Renamed;
use crate::document::{Chunk, Document, DocumentError, SavePoint, Sizes, frame};
use crate::lattice::{Difference as _, Lattice as _};

/// The origin of the deltas from a node in a document's log.
const NODE: ReplicaId = ReplicaId(0);

/// A type that can be a document in a cluster, such as a struct with `#[derive(Crdt)]`.
pub trait DocumentType: Crdt + Shape + Serialize + DeserializeOwned + 'static {}

impl<T: Crdt + Shape + Serialize + DeserializeOwned + 'static> DocumentType for T {}

/// A handle, and the number of its changes.
pub(crate) type Version = (ReplicaId, u64);

/// An encoded delta or a saved file, and whether it is known to be empty.
pub(crate) type Delta = (Bytes, bool);

/// A device's copy of a document, behind an interface that hides the document's Rust type.
pub trait Syncable {
    /// Returns the schema fingerprint ([`Shape`]) of the document's state, with which a node checks
    /// that the device uses the expected type.
    fn shape(&self) -> u32;

    /// Returns a value that changes whenever the state does.
    fn version(&self) -> Version;

    /// Returns the encoded sizes of the state.
    fn sizes(&self) -> Sizes;

    /// Returns the digest of the state, or `None` if this copy only uploads and cannot join
    /// changes.
    fn summary(&self) -> Option<Digest>;

    /// Returns the changes that a node with `digest` lacks.
    fn missing_from(&self, digest: &Digest) -> Result<Delta, DocumentError>;

    /// Returns the digest of the templates that the application has filled in through this handle.
    fn templates(&self) -> &Digest;

    /// Returns whether the copy has changes that are neither in `digest` nor in a template.
    fn has_edits_beyond(&self, digest: &Digest) -> bool;

    /// Empties a copy that has nothing but a template, if a node that has seen `known` has that template
    /// under the ID of an earlier release. Returns whether it did.
    fn drop_repeated_template(&mut self, known: &CausalContext) -> bool;

    /// Returns the chunk that a storage lacks, like [`Document::changes_since`].
    fn unsaved(&self, saved: SavePoint, stored_len: u64) -> Result<Option<Chunk>, DocumentError>;

    /// Returns the changes after `version`, except those that were received from a node. Returns
    /// `None` if the copy no longer keeps them.
    fn edits_since(&self, version: Version) -> Option<Result<Bytes, DocumentError>>;

    /// Joins an encoded delta that a node has sent.
    /// If the delta edits unknown fields, returns the number of their events that
    /// [`summary`](Self::summary) would ask for again.
    fn join_delta(&mut self, delta: &[u8]) -> Result<u64, DocumentError>;
}

impl<T: DocumentType> Syncable for Document<T> {
    fn shape(&self) -> u32 {
        Causal::<T>::SHAPE
    }

    fn version(&self) -> Version {
        (self.replica.id(), self.log.version())
    }

    fn sizes(&self) -> Sizes {
        // Syncing must go on if the application's merge panics. The node measures exactly.
        let state = self.replica.state();
        let encoded = Sizes::encode(state);
        encoded.map_or(content(usize::MAX), |(_, sizes)| {
            sizes.with_largest_values(state)
        })
    }

    fn summary(&self) -> Option<Digest> {
        self.log.follow();
        let digest = self.replica.state().digest();
        if T::IS_PLAIN_DATA {
            return Some(digest);
        }
        let omitted = fragmented(&**self, digest.context());
        let live = digest.live().difference(&omitted);
        Some(Digest::new(live, digest.context().difference(&omitted)))
    }

    fn missing_from(&self, digest: &Digest) -> Result<Delta, DocumentError> {
        let delta = self.replica.state().delta_since(digest);
        Ok((encode_checked(&delta)?, delta.context().is_empty()))
    }

    fn templates(&self) -> &Digest {
        &self.templates.digest
    }

    fn has_edits_beyond(&self, digest: &Digest) -> bool {
        let known = digest.clone().joined(&self.templates.digest);
        let beyond = self.replica.state().digest().difference(&known);
        !beyond.context().is_empty()
    }

    fn drop_repeated_template(&mut self, known: &CausalContext) -> bool {
        let knows = |id| known.last_counter(id) > 0;
        let is_repeated = |it: &Renamed| knows(it.earlier) && !knows(it.current);
        let Some(renamed) = self.templates.renamed.iter().find(|it| is_repeated(it)) else {
            return false;
        };
        let ours = self.replica.state().digest();
        let mut writers = ours.context().ranges().map(|range| range.replica);
        if ours != self.templates.digest || writers.any(|it| it != renamed.current) {
            return false;
        }
        let random = XxHash3_64::oneshot(&self.replica.id().0.to_le_bytes());
        *self = Self::new_with_random(self.id(), random);
        true
    }

    fn unsaved(&self, saved: SavePoint, stored_len: u64) -> Result<Option<Chunk>, DocumentError> {
        self.changes_since(saved, stored_len)
    }

    fn edits_since(&self, (_, version): Version) -> Option<Result<Bytes, DocumentError>> {
        Some(encode_checked(&*self.log.since(version, NODE)?))
    }

    fn join_delta(&mut self, delta: &[u8]) -> Result<u64, DocumentError> {
        let mut budget = Budget::unlimited();
        let decoded: Causal<T> = decode_within(delta, &mut budget)?;
        let estimate = budget.spent.saturating_add(delta.len());
        let dots = decoded.context();
        let has_unknown = !T::IS_PLAIN_DATA && find_unknown(decoded.store(), dots).is_some();
        let dots = has_unknown.then(|| dots.clone());
        self.join_message(NODE, decoded, Some(estimate), None)?;
        Ok(dots.map_or(0, |dots| fragmented(&**self, &dots).event_count()))
    }
}

/// The saved bytes of a document that the application does not have open. With them, a device can
/// upload the document's edits without knowing its Rust type.
#[derive(Debug)]
pub struct SavedCopy {
    shape: u32,
    bytes: Bytes,
    no_templates: Digest,
}

impl SavedCopy {
    /// Creates a copy from the concatenated chunks of a saved document. Fails if the first chunk is
    /// corrupt.
    pub fn new(bytes: Vec<u8>) -> Result<Self, DocumentError> {
        let first = frame::read(&bytes).map_err(|_| EnvelopeError::Corrupt)?;
        Ok(Self {
            shape: first.shape,
            bytes: bytes.into(),
            no_templates: Digest::default(),
        })
    }
}

impl Syncable for SavedCopy {
    fn shape(&self) -> u32 {
        self.shape
    }

    fn version(&self) -> Version {
        (NODE, 0)
    }

    fn sizes(&self) -> Sizes {
        content(self.bytes.len())
    }

    fn summary(&self) -> Option<Digest> {
        None
    }

    fn missing_from(&self, _: &Digest) -> Result<Delta, DocumentError> {
        Ok((self.bytes.clone(), false))
    }

    fn templates(&self) -> &Digest {
        &self.no_templates
    }

    fn has_edits_beyond(&self, _: &Digest) -> bool {
        true
    }

    fn drop_repeated_template(&mut self, _: &CausalContext) -> bool {
        false
    }

    fn unsaved(&self, _: SavePoint, _: u64) -> Result<Option<Chunk>, DocumentError> {
        Ok(None)
    }

    fn edits_since(&self, _: Version) -> Option<Result<Bytes, DocumentError>> {
        None
    }

    fn join_delta(&mut self, _: &[u8]) -> Result<u64, DocumentError> {
        Ok(0)
    }
}

const fn content(content_bytes: usize) -> Sizes {
    Sizes {
        content_bytes,
        history_bytes: 0,
    }
}
