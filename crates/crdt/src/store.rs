//! The map of a replicated key-value store, and the types that its replication protocol uses.
//!
//! You need this module only to build such a store, as the `replica` crate does. For a map inside
//! one replicated object, see [`map`](crate::map). Start with [`MapReplica`].
//!
//! | Purpose | Types |
//! |---|---|
//! | the state, and the handle that changes it | [`CausalMap`], [`MapReplica`] |
//! | the value of one key (a *cell*) | [`Cell`], [`LwwCell`], [`MvCell`] |
//! | the map's causal context (its *knowledge*) | [`Knowledge`], [`Known`] |
//! | a delta for one key or key range (a *listing*) | [`Listing`], [`KeyListing`], [`IntervalListing`], [`Claim`] |
//! | key ranges and their bounds | [`Interval`], [`Cut`] |
//! | the results of a write and of a join | [`Written`], [`Joined`], [`Change`] |
//! | anti-entropy and full state transfer | [`EventLog`], [`Budget`], [`Delta`], [`TransferChunk`] |
//! | the membership view, and sealed incarnations | [`OwnerView`], [`Closed`] |
//! | the watermarks for garbage-collecting tombstones | [`Promise`], [`Promises`], [`Horizon`] |

pub(crate) mod causal_map;
mod change;
mod closed;
mod cut;
mod display;
mod entries;
mod event_log;
mod exceptions;
mod extend;
mod key_index;
mod knowledge;
mod listing;
mod lww_cell;
mod map_replica;
mod memory_use;

pub use crate::causal::{Cell, merge_report::Change};
pub use crate::causal::{HeldBack, Horizon, OwnerView, Promise, Promises};
pub use crate::register::MvCell;
pub use causal_map::CausalMap;
pub use change::Joined;
pub use closed::Closed;
pub use cut::{Cut, Interval};
pub use event_log::EventLog;
#[doc(hidden)]
pub use key_index::KeyIndex;
pub use knowledge::{Knowledge, Known};
pub use listing::{Claim, IntervalListing, KeyListing, Listing};
pub use lww_cell::{LwwCell, LwwEntry};
pub use map_replica::{Budget, Delta, MapReplica, TransferChunk, Truncated, Written};
