//! The states and errors of a document that syncs with a cluster.
//!
//! A *device* is a client, such as a browser or an app, that keeps its own copy of a document. The
//! crate `crdt-client` connects a device to a node of the cluster, and the crate `replica-runtime`
//! runs that node. Both crates drive state machines of this module. The state machines do no I/O,
//! so the simulator runs the same code. Those state machines are not public API.
//! `docs/internals/design/documents.md` describes the protocol.

pub use crate::device::error::SyncError;
pub use crate::device::status::Status;
pub use crate::device::syncable::DocumentType;

/// Only for the other crates of this project. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::causal::inspect::find_violation;
    pub use crate::device::cache::{Cache, Member, Output};
    pub use crate::device::contents::is_same_type;
    #[cfg(feature = "json")]
    pub use crate::device::copy::{copy_file, open_state, template_file};
    pub use crate::device::limits::default_memory_limit;
    pub use crate::device::machine::{Action, Device};
    pub use crate::device::presence::{Announcement, Entry};
    pub use crate::device::shelf::{Handle, Name};
    pub use crate::device::storage::{Job, Outcome};
    pub use crate::device::store::{Operation, Reply, Request};
    pub use crate::device::syncable::{SavedCopy, Syncable};
    pub use crate::device::synced::{Marks, Synced};
    pub use crate::device::wire::{
        CONNECTION, Decoder, Incoming, MAX_FRAME_BYTES, MISSED_HEARTBEATS, Open, OpenRequest,
        PROTOCOL, Summary, ToDevice, ToNode, check_name, encode, max_message_bytes, object_id,
    };
    pub use crate::document::sketch::{Difference, Sketch};
    pub use bytes::Bytes;
}
