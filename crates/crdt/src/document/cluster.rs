//! The states and errors of a document that syncs with a cluster.
//!
//! The crate `crdt-client` connects a device, and `replica-runtime` serves it. Both drive state
//! machines of this module, which do no I/O, so the simulator runs the same code. Those state
//! machines are not public API. `docs/internals/design/documents.md` describes the protocol.

mod cache;
mod contents;
mod device;
mod error;
mod link;
mod outbox;
mod presence;
mod status;
mod store;
mod syncable;
mod wire;

pub use error::SyncError;
pub use status::Status;
pub use syncable::DocumentType;

/// Only for the other crates of this project. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use super::cache::{Cache, Member, Output};
    pub use super::contents::is_same_type;
    pub use super::device::{Action, Device, Handle};
    pub use super::link::Synced;
    pub use super::presence::{Announcement, Entry};
    pub use super::store::{Operation, Reply, Request};
    pub use super::syncable::{SavedCopy, Syncable};
    pub use super::wire::{
        CONNECTION, Decoder, MAX_FRAME_BYTES, MISSED_HEARTBEATS, Open, PROTOCOL, ToDevice, ToNode,
        check_name, encode, max_message_bytes, object_id,
    };
    pub use bytes::Bytes;
}
