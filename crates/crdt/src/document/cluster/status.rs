//! The state of a document's sync, for a user interface.

use super::SyncError;

/// The state of the sync between a device's copy of a document and the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Whether this device has ever had the cluster's contents. Until then, the document is
    /// "loading", which differs from empty. It can be edited all the same.
    pub is_loaded: bool,
    /// Whether a node has the document open for this device.
    pub is_online: bool,
    /// Whether a write quorum holds all changes of this device, and all that they build on.
    pub is_stored: bool,
    /// Whether the token allowed only reading when the document was last opened.
    pub is_read_only: bool,
    /// The reason why the document does not sync in one direction or in both.
    pub error: Option<SyncError>,
}
