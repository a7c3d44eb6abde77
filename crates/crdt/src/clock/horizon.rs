//! The time up to which tombstones may be purged. The module `causal` computes and exports it.

use crate::clock::Timestamp;

/// A garbage-collection watermark: proof that the replica has seen every write with a timestamp up
/// to this time.
///
/// Purging tombstones requires a horizon, and only [`Promises::horizon`] can create one. A
/// tombstone is never purged just because it is old; in stores that rely on a grace period, deleted
/// data can reappear. A horizon is not serialisable, because decoded bytes would not be proof.
///
/// A horizon applies to the replica and the replica set for which it was computed. It stays valid
/// for them because promises only increase. You may therefore keep it, copy it, and use it for
/// every map that this replica set holds under the same promises. This differs from
/// [`Stable`](crate::causal::Stable), which is valid for one state only. Do not use a horizon for
/// maps of another replica set; the type cannot detect that mistake.
///
/// [`Promises::horizon`]: crate::causal::Promises::horizon
#[doc(alias("watermark", "GC watermark"))]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[must_use = "tombstones stay until they are purged with the horizon"]
pub struct Horizon {
    pub(crate) time: Timestamp,
}

impl Horizon {
    /// Returns the timestamp up to which tombstones may be purged, inclusive.
    pub const fn time(&self) -> Timestamp {
        self.time
    }
}
