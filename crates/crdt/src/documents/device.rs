//! The protocol between a device and a node of a cluster, as state machines without I/O.
//!
//! [`machine`] is the device's end, [`cache`] is the node's end, and [`wire`] has their messages.
//! `document::cluster` exports them from `device/exports.rs`.

pub(crate) mod cache;
mod company;
mod connection;
pub(crate) mod contents;
#[cfg(feature = "json")]
pub(crate) mod copy;
pub(crate) mod error;
mod estimate;
pub(crate) mod limits;
mod link;
pub(crate) mod machine;
mod outbox;
pub(crate) mod presence;
mod saving;
pub(crate) mod shelf;
pub(crate) mod status;
pub(crate) mod storage;
pub(crate) mod store;
pub(crate) mod syncable;
pub(crate) mod synced;
pub(crate) mod wire;

use error::SyncError;
use status::Status;
use syncable::DocumentType;
