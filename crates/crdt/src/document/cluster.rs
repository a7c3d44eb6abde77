//! The states and errors of a document that syncs with a cluster.
//!
//! A *device* is a client, such as a browser or an app, that keeps its own copy of a document. The
//! crate `crdt-client` connects a device to a node of the cluster, and the crate `replica-runtime`
//! runs that node. Both crates drive state machines of this module. The state machines do no I/O,
//! so the simulator runs the same code. Those state machines are not public API.
//! `docs/internals/design/documents.md` describes the protocol.

mod cache;
mod company;
mod connection;
mod contents;
#[cfg(feature = "json")]
mod copy;
mod device;
mod error;
mod estimate;
mod limits;
mod link;
mod outbox;
mod presence;
mod saving;
mod shelf;
mod status;
mod storage;
mod store;
pub(crate) mod syncable;
mod synced;
mod wire;

pub use error::SyncError;
pub use status::Status;
pub use syncable::DocumentType;

/// Only for the other crates of this project. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use super::cache::{Cache, Member, Output};
    pub use super::contents::is_same_type;
    #[cfg(feature = "json")]
    pub use super::copy::{copy_file, open_state};
    pub use super::device::{Action, Device};
    pub use super::limits::default_memory_limit;
    pub use super::presence::{Announcement, Entry};
    pub use super::shelf::{Handle, Name};
    pub use super::storage::{Job, Outcome};
    pub use super::store::{Operation, Reply, Request};
    pub use super::syncable::{SavedCopy, Syncable};
    pub use super::synced::{Marks, Synced};
    pub use super::wire::{
        CONNECTION, Decoder, Incoming, MAX_FRAME_BYTES, MISSED_HEARTBEATS, Open, OpenRequest,
        PROTOCOL, PROTOCOL_2, Summary, ToDevice, ToNode, check_name, encode, max_message_bytes,
        max_message_bytes_2, object_id,
    };
    pub use crate::causal::inspect::find_violation;
    pub use crate::document::sketch::{Difference, Sketch};
    pub use bytes::Bytes;
}
