//! The errors of the client.

use crdt::document::DocumentError;
use crdt::document::cluster::SyncError;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::advice::advice;

/// The reason why a call of a [`Client`](super::Client) or of one of its documents failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The cluster does not serve the document, or rejects its changes.
    #[error(transparent)]
    Sync(#[from] SyncError),
    /// The document cannot be created or encoded.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The list of URLs is empty.
    #[error("the client needs the URL of at least one node")]
    NoUrl,
    /// A URL is not that of a WebSocket server.
    #[error("{0:?} is not a ws:// URL, or a wss:// URL with the feature `tls`")]
    Url(String),
    /// Another client has the directory open.
    #[error("another client is using the directory {0:?}; close it, or choose another directory")]
    Locked(PathBuf),
    /// A local file cannot be read or written. Editing and sync continue.
    #[error("cannot use {path:?}: {cause}")]
    #[non_exhaustive]
    Storage {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        cause: Arc<io::Error>,
    },
    /// The local copy of a document is corrupt, has another type, or comes from a newer program.
    /// The file is unchanged.
    #[error("cannot open {path:?}: {cause}; {}", advice(.cause))]
    #[non_exhaustive]
    LocalCopy {
        /// The file.
        path: PathBuf,
        /// The reason why the file's contents could not be opened as this document.
        cause: DocumentError,
    },
    /// The client has the document with this name open as another type.
    #[error("the document {0:?} is open as another type")]
    OpenAsOtherType(String),
    /// `Client::forget` was called while a `SharedDocument` for the named document still exists.
    #[error("the document {0:?} is open; drop its handles first")]
    InUse(String),
    /// Edits cannot be saved locally, because the client was created with `Client::in_memory`.
    #[error("this client keeps its documents only in memory")]
    InMemory,
    /// The client was closed.
    #[error("the client was closed")]
    Closed,
    /// A client without a directory was closed before the cluster had confirmed the edits of these
    /// documents. The edits may be lost.
    #[error(
        "the client has no directory, and was closed with unconfirmed edits in {0:?}; await \
         `stored` before closing, or give the client a directory"
    )]
    Dropped(BTreeSet<String>),
    /// `erase` would lose the unconfirmed edits of these documents.
    #[error(
        "the cluster has not confirmed the edits in {0:?}; await `stored` first, or call \
         `erase_with_edits` to discard them"
    )]
    Unconfirmed(BTreeSet<String>),
}
