//! The map of a replicated key-value store.
//!
//! You need this module only to build such a store, as the `replica` crate does. For a map inside
//! one replicated object, see [`map`](crate::map).
//!
//! A [`MapReplica`] changes a [`CausalMap`], which holds one [`Cell`] for each key, such as an
//! [`LwwCell`] or an [`MvCell`].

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

pub use crate::causal::Cell;
pub use causal_map::CausalMap;
pub use lww_cell::LwwCell;
pub use map_replica::MapReplica;

// The types of the replication protocol, which any release may change.
#[doc(hidden)]
pub use {
    crate::causal::{HeldBack, Horizon, OwnerView, Promise, Promises, merge_report::Change},
    crate::register::MvCell,
    change::Joined,
    closed::Closed,
    cut::{Cut, Interval},
    event_log::EventLog,
    key_index::KeyIndex,
    knowledge::{Knowledge, Known},
    listing::{Claim, IntervalListing, KeyListing, Listing},
    lww_cell::LwwEntry,
    map_replica::{Budget, Delta, TransferChunk, Truncated, Written},
};
