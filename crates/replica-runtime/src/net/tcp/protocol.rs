//! The lanes and fixed limits of the peer protocol.

use serde::{Deserialize, Serialize};

/// The maximum number of *guests*: connected nodes that are not members, because they have yet to
/// be added or were removed.
pub const MAX_GUESTS: usize = 64;

/// One of the two connections to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// The connection for small frames.
    Small,
    /// The connection for large frames.
    Large,
}

impl Lane {
    /// Yields to other tasks after a read or write on the large lane. The runtime would allow about
    /// a hundred such operations in a row, which would delay small frames despite their separate
    /// connection.
    pub(super) async fn give_way(self) {
        if self == Self::Large {
            tokio::task::yield_now().await;
        }
    }

    /// Both lanes.
    pub const ALL: [Self; 2] = [Self::Small, Self::Large];
}
