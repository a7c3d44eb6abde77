//! The versions, lanes and fixed limits of the peer protocol.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The wire protocol versions that this program supports.
///
/// One version number covers the format of the messages, the framing and the handshake. Versions
/// before 4 were never released. Release 0.1.0 supports versions 4 and 5, and release 0.1.1 adds
/// version 6.
pub const VERSIONS: Versions = Versions { min: 4, max: 7 };

/// The first version with layouts. Earlier versions get no address in a handshake, and cannot join.
pub(crate) const LAYOUT_VERSION: u16 = 6;

/// The maximum number of *guests*: connected nodes that are not members, because they have yet to
/// be added or were removed.
pub const MAX_GUESTS: usize = 64;

/// An inclusive range of wire protocol versions. Two nodes use the latest version that both
/// support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The oldest supported version.
    pub min: u16,
    /// The newest supported version.
    pub max: u16,
}

impl Versions {
    /// Returns the latest version that both ranges contain.
    pub fn common(self, other: Self) -> Option<u16> {
        let latest = self.max.min(other.max);
        (latest >= self.min.max(other.min)).then_some(latest)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.min, self.max)
    }
}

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
