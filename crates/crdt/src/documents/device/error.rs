//! The reasons why a document does not sync. They travel in messages, so their order is frozen,
//! and a node may send a new one only under a new version of the protocol.

use alloc::string::{String, ToString as _};
use core::fmt::Display;
use serde::{Deserialize, Serialize};

use crate::codec::compact::printable;
use crate::document::DocumentError;

/// The reason why a cluster does not serve a document or does not accept a device's changes to it.
///
/// A device keeps its copy and its changes in every case.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SyncError {
    /// No node could be reached, or the node cannot reach its cluster. The device tries another
    /// node after a pause.
    #[error("the cluster is unavailable: {reason}")]
    #[non_exhaustive]
    Unavailable {
        /// The cause of the latest failure.
        reason: String,
    },
    /// The device's access token does not permit opening the document. The device asks again with a
    /// fresh token, after pauses that grow to four minutes, and on its next connection.
    #[error("the token gives no access to the document; reconnect with another token")]
    Denied,
    /// The device has local changes, but its access token permits only reading. The device keeps
    /// receiving the changes of others. With write access, the error becomes `Withheld`.
    #[error("the token allows only reading the document, so the changes stay on this device")]
    ReadOnly,
    /// Server code has deleted the document. Its name cannot be used again. Copy the local content
    /// to another name.
    #[error("the document was deleted; its name cannot be used again")]
    Deleted,
    /// The document's name does not go with the requested type. Either the cluster stores a
    /// document of another type under this name, or the server is not configured to serve the
    /// requested type for names with this prefix. The device asks again on its next connection.
    #[error(
        "this name holds another type, or the server does not serve this type under its prefix"
    )]
    WrongType,
    /// A change would take the document's content past its size limit. The device keeps receiving
    /// the changes of others, and sends its own again once its content has shrunk.
    #[error("the document would take {size} bytes, but the limit is {limit}; remove some content")]
    #[non_exhaustive]
    TooLarge {
        /// The encoded size of the content with the change, in bytes.
        size: u64,
        /// The limit in bytes.
        limit: u64,
    },
    /// The connection has too many open documents. The document opens when another one closes. An
    /// edit or a `refresh` opens it in place of the document that has been idle longest.
    #[error("a connection can have at most {limit} open documents; close one")]
    #[non_exhaustive]
    TooManyDocuments {
        /// The number of documents that one connection can have open.
        limit: u64,
    },
    /// A size limit was exceeded by a document name, an access token, a presence value (transient
    /// data such as a cursor), a message, the output that a node has queued for the device, the
    /// document's [history](crate::document::Sizes), or the memory of the decoded document. After a
    /// refusal for history or memory, the device keeps receiving, and tries again after its next
    /// edit.
    #[error("the {what} takes {size} bytes, but the limit is {limit}{}", remedy(.what))]
    #[non_exhaustive]
    OverLimit {
        /// The kind of data that is too large, such as `token`.
        what: String,
        /// The size of that data in bytes.
        size: u64,
        /// The limit in bytes.
        limit: u64,
    },
    /// The device cannot decode the node's data, or the node cannot decode the device's. The usual
    /// cause is that the receiver's version of the document's struct lacks a new field. The device
    /// keeps receiving unless it has the older version, and tries again after its next edit or on
    /// its next connection.
    #[error("the data of the document cannot be read: {reason}")]
    #[non_exhaustive]
    Incompatible {
        /// The error of decoding the data.
        reason: String,
    },
    /// The device has write access now, but has changes that were made or refused while it could
    /// only read. They and all later changes stay on the device until the application calls
    /// `upload_withheld`. The device keeps receiving the changes of others.
    #[error(
        "changes from a time without write access stay on this device; upload the withheld \
         changes, or forget the local copy"
    )]
    Withheld,
}

/// The subjects of the refusals for memory and for history.
pub(super) const DECODED: &str = "decoded document";
pub(super) const HISTORY: &str = "document history";

fn remedy(what: &str) -> &'static str {
    match what {
        DECODED => {
            "; decoding stopped there, so remove content, raise the server's \
             `document_memory_bytes`, or leave the history behind with the server's `copy_to`"
        }
        HISTORY => "; copy the content to a new name with the server's `copy_to`",
        _ => "",
    }
}

// The other crates of this project cannot construct the variants.
#[doc(hidden)]
impl SyncError {
    pub fn unavailable(reason: impl Display) -> Self {
        Self::Unavailable {
            reason: printable(&reason.to_string()),
        }
    }

    pub fn incompatible(reason: impl Display) -> Self {
        Self::Incompatible {
            reason: printable(&reason.to_string()),
        }
    }

    pub const fn too_many_documents(limit: usize) -> Self {
        Self::TooManyDocuments {
            limit: limit as u64,
        }
    }

    pub fn check_limit(what: &str, size: usize, limit: usize) -> Result<(), Self> {
        if size <= limit {
            return Ok(());
        }
        Err(Self::OverLimit {
            what: what.into(),
            size: size as u64,
            limit: limit as u64,
        })
    }
}

impl SyncError {
    pub(super) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unavailable { .. } | Self::TooManyDocuments { .. }
        )
    }

    pub(super) const fn too_large(size: usize, limit: usize) -> Self {
        Self::TooLarge {
            size: size as u64,
            limit: limit as u64,
        }
    }
}

impl From<DocumentError> for SyncError {
    fn from(error: DocumentError) -> Self {
        Self::incompatible(error)
    }
}
