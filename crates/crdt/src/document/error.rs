//! The error of the operations on a document.

use alloc::string::String;

use crate::{EnvelopeError, InvalidBytes, ObjectId, ReplicaId};

/// The reason why an operation on a [`Document`](super::Document) failed. The document is
/// unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DocumentError {
    /// The bytes are corrupt, truncated, too large or of another type, or the document cannot be
    /// encoded.
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    /// The bytes contain a value that no replica can have produced.
    #[error(transparent)]
    Invalid(#[from] InvalidBytes),
    /// The file or message belongs to another document.
    #[error(
        "the data belongs to document {found}, not to document {expected}; create the second copy \
         of a document from its saved file or from its ID"
    )]
    WrongDocument {
        /// The ID of this document.
        expected: ObjectId,
        /// The ID in the file or message.
        found: ObjectId,
    },
    /// Two handles have used one replica ID. A caller passed the same random number twice, or the
    /// data is forged.
    #[error(
        "two handles of the document have used the replica ID {replica}; pass a new random number \
         each time a document is created or opened"
    )]
    ReplicaIdReused {
        /// The replica ID that was used twice.
        replica: ReplicaId,
    },
    /// The operating system did not provide a random number.
    #[error("the operating system did not provide a random number: {reason}")]
    NoRandomness {
        /// The error of the operating system.
        reason: String,
    },
}
