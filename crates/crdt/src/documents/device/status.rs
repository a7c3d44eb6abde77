//! The state of a document's sync, for a user interface.

use super::SyncError;

/// The state of the sync between a device's copy of a document and the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Whether this device has ever received the document from the cluster. Until then, the local
    /// copy is editable, but may be empty even if the cluster's copy is not.
    pub is_loaded: bool,
    /// Whether this device is connected to a node that has opened the document for it.
    pub is_online: bool,
    /// Whether a write quorum holds all changes of this device and their causal dependencies. A
    /// forbidden or deleted document that has only templates counts as unchanged.
    pub is_stored: bool,
    /// Whether the device's access token allowed only reading when the document was last opened.
    pub is_read_only: bool,
    /// The reason why the device cannot send changes, cannot receive them, or can do neither.
    pub error: Option<SyncError>,
}
