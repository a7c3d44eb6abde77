//! The version of the messages between nodes, which all nodes of a cluster must share.

/// The version of the handshake, the framing and the messages between nodes.
pub const WIRE_VERSION: u16 = 8;

/// The error returned when a peer speaks another wire version than this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the peer speaks {} wire version ({theirs}) than this node ({ours}); stop all nodes, and start \
     them all with the newer program, which keeps their data",
    if theirs < ours { "an older" } else { "a newer" }
)]
#[non_exhaustive]
pub struct WireMismatch {
    /// This node's version.
    pub ours: u16,
    /// The newest version that the peer speaks.
    pub theirs: u16,
}

impl WireMismatch {
    pub(crate) const fn new(theirs: u16) -> Self {
        Self {
            ours: WIRE_VERSION,
            theirs,
        }
    }

    /// Returns the mismatch as the peer sees it.
    pub(crate) const fn reversed(self) -> Self {
        Self {
            ours: self.theirs,
            theirs: self.ours,
        }
    }
}
