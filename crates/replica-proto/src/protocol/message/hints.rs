//! The messages of sloppy quorums.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{Cell, Dot};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::{StoreListing, StoredCell};

/// A message between a replica of a key and a [`StandIn`](crate::protocol::StandIn), which is a
/// node that is not one of the key's replicas. See [`Level::Sloppy`](crate::api::Level::Sloppy).
#[doc(alias = "hinted handoff")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(
    serialize = "C: Cell + Serialize",
    deserialize = "C: Cell + serde::de::DeserializeOwned"
))]
#[non_exhaustive]
pub enum HintMessage<C = StoredCell> {
    /// A coordinator asks a stand-in to keep a write for the replicas that missed it.
    Keep {
        /// The write that the coordinator is waiting for.
        dot: Dot,
        /// The delta of the key.
        listing: Arc<StoreListing<C>>,
    },
    /// The reply to [`Keep`](Self::Keep): the stand-in holds the write or a newer one.
    Kept {
        /// The dot from [`Keep`](Self::Keep).
        dot: Dot,
    },
    /// A stand-in hands a write to a replica.
    HandOff {
        /// Identifies this version of the *hint*, the write that the stand-in keeps for the key.
        number: u64,
        /// The delta of the key.
        listing: Arc<StoreListing<C>>,
    },
    /// The reply to [`HandOff`](Self::HandOff) or [`Offer`](Self::Offer): the replica no longer
    /// needs the write that the stand-in has kept for it (the *hint*).
    HandedOff {
        /// The key of the hint.
        key: Bytes,
        /// The number from [`HandOff`](Self::HandOff).
        number: u64,
    },
    /// A coordinator asks a stand-in for the write that it keeps for a key (its *hint*).
    Read {
        /// The coordinator's number for the read.
        read: u64,
        /// The key to read.
        key: Bytes,
    },
    /// The reply to [`Read`](Self::Read).
    ReadAnswer {
        /// The number from the request.
        read: u64,
        /// The write that the stand-in keeps for the key. `None` means only that the stand-in has
        /// nothing to add, not that the key is absent.
        listing: Option<Arc<StoreListing<C>>>,
    },
    /// A replica's reply to a [query](super::Message::Read) while it recovers or rejoins, or after
    /// its storage has failed. A sloppy read does without that replica, as if it were unreachable.
    NotServing {
        /// The number from the query.
        read: u64,
    },
    /// A replica's reply to a write while it counts in no quorum. A sloppy write that needs
    /// that replica then asks a stand-in at once.
    NotCounted {
        /// The dot of the write.
        dot: Dot,
    },
    /// A stand-in names a write that it keeps. A replica that has it, or a later one, replies
    /// [`HandedOff`](Self::HandedOff) without receiving the value.
    Offer {
        /// The key of the write.
        key: Bytes,
        /// The number of the hint, as in [`HandOff`](Self::HandOff).
        number: u64,
        /// The timestamp of the write.
        time: Timestamp,
        /// The digest of the write's event.
        digest: u128,
    },
    /// The reply to [`Offer`](Self::Offer) of a replica that needs a [`HandOff`](Self::HandOff).
    Wanted {
        /// The key from [`Offer`](Self::Offer).
        key: Bytes,
    },
}

impl<C> HintMessage<C> {
    pub(super) fn listing(&self) -> Option<&StoreListing<C>> {
        match self {
            Self::Keep { listing, .. } | Self::HandOff { listing, .. } => Some(listing),
            Self::ReadAnswer { listing, .. } => listing.as_deref(),
            _ => None,
        }
    }

    pub(super) const fn listing_mut(&mut self) -> Option<&mut Arc<StoreListing<C>>> {
        match self {
            Self::Keep { listing, .. } | Self::HandOff { listing, .. } => Some(listing),
            Self::ReadAnswer { listing, .. } => listing.as_mut(),
            _ => None,
        }
    }
}
