//! The error of the operations on a document.

use alloc::string::{String, ToString as _};

use crate::causal::{ObjectId, ReplicaId};
use crate::codec::compact::{Fault, printable};
use crate::codec::{EnvelopeError, InvalidBytes};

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
    /// Two `Document` values have used the same replica ID. Either a caller passed the same random
    /// number when it created or opened both, or the data is forged.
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
    /// The file or message is intact, but has data in a field that this program's struct lacks.
    #[error(
        "`{name}` has no field \"{field}\"; upgrade to a version that has the field, or keep the \
         stored name of a renamed field with `#[crdt(rename = \"{field}\")]`"
    )]
    #[non_exhaustive]
    UnknownField {
        /// The stored name of the struct.
        name: String,
        /// The first 100 bytes of the field's stored name, escaped as in a string literal.
        field: String,
    },
    /// The file or message is intact, but one of this program's types refuses its contents. For
    /// example, a field has another type, or an enum lacks a variant.
    ///
    /// A file in the [compatible format](super::Format) gives [`EnvelopeError::Invalid`] instead.
    /// A derived `Value` or a `Cbor` gives [`EnvelopeError::InvalidValue`] in both formats.
    #[error("the data does not fit the types of this program: {reason}")]
    #[non_exhaustive]
    Incompatible {
        /// The message of the type's `Deserialize` implementation, without control characters.
        reason: String,
    },
    /// The document has a key or value that could not be decoded after being encoded, so the call
    /// returned no bytes.
    ///
    /// The usual causes are serde's `tag`, `untagged`, `flatten` and `skip_serializing_if`. The
    /// document can be saved again once the value is replaced or removed.
    #[error(
        "a value in the document cannot be stored and read back: {reason}; use `#[derive(Value)]` \
         for its type, or wrap it in `Cbor<T>`"
    )]
    #[non_exhaustive]
    UnsupportedValue {
        /// The failure of encoding or decoding the value.
        reason: String,
    },
    /// A peer has sent a sync message in the compatible format of version 0.1, which this version
    /// reads only in files.
    #[error(
        "the peer sent a sync message in the compatible format of crdt 0.1; upgrade the peer to \
         crdt 0.2 or later"
    )]
    NeedsCompactFormat,
    /// The peer does not accept this device's changes. The peer's own changes still arrive.
    /// [`sync_message`](super::Document::sync_message) explains when sending resumes.
    #[error("the peer refuses the changes of this device, and reports: {reason}")]
    #[non_exhaustive]
    RefusedByPeer {
        /// The first 500 characters of the peer's explanation, without control characters.
        reason: String,
    },
    /// A chunk from an incremental save depends on an earlier chunk that is missing.
    #[error(
        "a chunk of the document is missing; pass all of its stored chunks together, or use \
         another copy of the document"
    )]
    MissingChunk,
    /// Plain data does not fit the type of the document.
    #[cfg(feature = "json")]
    #[error(transparent)]
    View(#[from] crate::traits::view::ViewError),
    /// Decoding the file or message would exceed the handle's
    /// [memory limit](super::Document::with_memory_limit).
    #[error("the data takes at least {size} bytes of memory, but the limit is {limit}")]
    #[non_exhaustive]
    OverMemoryLimit {
        /// The estimate at which decoding stopped, in bytes. The whole data can take more.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// A chunk from an incremental save is damaged, and the chunks before it are intact. In a file
    /// that was written by appending, those open as an earlier state of the document.
    #[error(
        "a chunk of the document is damaged, but the first {intact_len} bytes are intact; use \
         another copy of the document, or open those bytes to get an earlier state"
    )]
    #[non_exhaustive]
    DamagedChunk {
        /// The length of the intact start, in bytes.
        intact_len: usize,
    },
}

/// Explains why the payload of an intact file or message does not decode.
pub(crate) fn refused(fault: Fault) -> DocumentError {
    match (fault.to_envelope_error(), fault) {
        (EnvelopeError::Invalid { .. }, Fault::Custom(message)) => {
            let reason = printable(&message);
            unknown_field(&message).unwrap_or(DocumentError::Incompatible { reason })
        }
        (_, Fault::OverBudget { size, limit }) => DocumentError::OverMemoryLimit { size, limit },
        (error, _) => error.into(),
    }
}

/// Explains why a payload in the compatible format does not decode.
pub(super) fn refused_compatible(fault: Fault) -> DocumentError {
    match (fault.to_envelope_error(), refused(fault)) {
        (error, DocumentError::Incompatible { .. }) => error.into(),
        (_, error) => error,
    }
}

/// Explains why a value does not encode.
pub(crate) fn unwritable(fault: Fault) -> DocumentError {
    match fault {
        Fault::TooDeep { .. } => refused(fault),
        _ => unreadable(refused(fault)),
    }
}

/// Explains the `error` of decoding bytes that this program has just encoded.
pub(crate) fn unreadable(error: DocumentError) -> DocumentError {
    let reason = match error {
        DocumentError::Incompatible { reason } => reason,
        DocumentError::Envelope(EnvelopeError::InvalidValue { .. }) => return error,
        DocumentError::Envelope(_) => "its serde form needs a self-describing format".into(),
        other => other.to_string(),
    };
    DocumentError::UnsupportedValue { reason }
}

/// Recognises the message of a derived struct, because serde passes only text to a format's error.
fn unknown_field(message: &str) -> Option<DocumentError> {
    let (name, rest) = message.strip_prefix('`')?.split_once("` has no field \"")?;
    let (field, _) = rest.split_once("\"; upgrade to a version")?;
    Some(DocumentError::UnknownField {
        name: name.into(),
        field: field.into(),
    })
}
