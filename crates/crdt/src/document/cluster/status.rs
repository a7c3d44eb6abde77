//! The state of a document's sync, for a user interface.

use super::SyncError;

/// The state of the sync between a device's copy of a document and the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Whether this device has ever received the document from the cluster. Until then, the local
    /// copy is editable, but may be empty even if the cluster's copy is not.
    pub is_loaded: bool,
    /// Whether a node has the document open for this device.
    pub is_online: bool,
    /// Whether a write quorum holds all changes of this device and their causal dependencies.
    pub is_stored: bool,
    /// Whether the token allowed only reading when the document was last opened.
    pub is_read_only: bool,
    /// The reason why the document does not sync in one direction or in both.
    pub error: Option<SyncError>,
}
