//! Application state that is saved to files and synchronised between devices. Start here.
//!
//! Describe the state as a struct with `#[derive(Crdt)]`, and keep it in a `Doc`. Read it
//! through its fields, and edit it through the methods of the same names. This example needs the
//! features `derive`, `getrandom` and `json`:
//!
//! ```
//! use crdt::{AddWinsSet, Crdt, Doc, Register, ResettableCounter};
//!
//! #[derive(Crdt)]
//! struct Trip {
//!     title: Register<String>,
//!     packing: AddWinsSet<String>,
//!     votes: ResettableCounter,
//! }
//!
//! fn main() -> Result<(), crdt::document::DocumentError> {
//!     let mut laptop = Doc::<Trip>::new()?;
//!     laptop.change(|trip| trip.title().set("Lisbon"));
//!     let file: Vec<u8> = laptop.save()?;
//!     let mut phone = Doc::<Trip>::open(&file)?;
//!
//!     // Both devices edit while they are offline.
//!     laptop.change(|trip| trip.votes().add(1));
//!     phone.change(|trip| {
//!         trip.votes().add(1);
//!         trip.packing().add("hat".into());
//!     });
//!
//!     // Each device does this on a timer. Messages may be lost, duplicated or reordered.
//!     for _tick in 0..3 {
//!         if let Some(message) = laptop.sync_message("phone")? {
//!             phone.receive_all("laptop", [message])?;
//!         }
//!         if let Some(message) = phone.sync_message("laptop")? {
//!             for path in laptop.receive("phone", &message)? {
//!                 println!("{path} changed"); // "/packing", then "/votes"
//!             }
//!         }
//!     }
//!     assert_eq!(*laptop, *phone);
//!     assert_eq!(laptop.votes.value(), 2);
//!     assert!(laptop.packing.contains("hat"));
//!     Ok(())
//! }
//! ```
//!
//! The `kanban` example adds a reorderable list, text and a lossy channel. The `notebook` example
//! has folders, rich text, autosave and undo. A `Document` is the level below a `Doc`: it keeps no
//! undo history and no patches itself, and does not need the feature `json`.
//!
//! # Field types
//!
//! | For | Use | Concurrent edits |
//! |---|---|---|
//! | a plain value | [`Register`](crate::Register) | one write wins |
//! | a value whose conflicts the user resolves | [`MvCell`](crate::MvCell) | all writes are kept |
//! | a count | [`ResettableCounter`](crate::ResettableCounter) | all add up |
//! | editable text | [`Text`](crate::Text) | all apply |
//! | text with formats | `RichText` | all apply; of two values for one format, one wins |
//! | folders or an outline | [`Tree`](crate::Tree) | moves never duplicate a node or form a cycle |
//! | ordered items | [`RecordList`](crate::RecordList) | a remove wins; moves never duplicate an item |
//! | a set | [`AddWinsSet`](crate::AddWinsSet) | an add wins over a remove |
//! | items by key | [`OrMap`](crate::OrMap) | a remove keeps the edits that it did not observe |
//! | a record | another derived struct | each field merges separately |
//! | records in order or by key | [`RecordList`](crate::RecordList), [`RecordMap`](crate::RecordMap) | a remove wins |
//! | an optional record | [`Optional`] | a remove wins |
//! | an enum whose fields merge | `OneOf` | one variant wins |
//!
//! Every type that implements [`Crdt`](trait@Crdt) can be a field or a whole document. Your own
//! keys and plain values need `#[derive(Value)]`, or serde's traits and `Shape`.
//!
//! # Guarantees
//!
//! - Copies agree once no device has a message left to send. Devices relay each other's changes,
//!   so any connected topology works.
//! - A reader sees a change whole, and only together with all changes that its writer had seen.
//! - Opening any saved file is safe, including an old backup. Sync restores every later change
//!   that reached another device.
//! - Damaged bytes, and the files and messages of another document or type, are refused with an
//!   error that changes no data.
//!
//! A document does no I/O and has no timer. You store its bytes, carry its messages and
//! authenticate its peers.
//!
//! # Which protocol
//!
//! | To sync | Use | The channel |
//! |---|---|---|
//! | devices with a server | the crates `crdt-client` and `replica-runtime`, which speak the device protocol of `cluster` | is a WebSocket that they manage |
//! | peers with each other | `sync_message` and `receive`, which speak the peer protocol | is yours, and may lose and reorder messages |
//! | through files | `save` and `merge` | is any storage |
//! | a bare lattice, without a document | the buffers of [`delta`](crate::delta) | is yours, and may lose and reorder messages |
//!
//! # Changing the struct
//!
//! A program with a new field opens old files and accepts old messages. A program without that
//! field keeps it, if the field has `#[crdt(added)]` and the older struct has a field of the type
//! [`Unknown`](crate::causal::Unknown). Otherwise it refuses data in that field, because dropping
//! the data would remove it from every device. Its own edits still arrive, and it catches up after
//! an upgrade.

pub(crate) mod chunks;
#[cfg(feature = "cluster")]
#[path = "device/exports.rs"]
pub mod cluster;
pub(crate) mod error;
#[cfg(feature = "json")]
pub(crate) mod follower;
pub(crate) mod format;
pub(crate) mod fragments;
pub(crate) mod frame;
pub(crate) mod handle;
pub(crate) mod incoming;
mod log;
#[cfg(feature = "derive")]
pub(crate) mod one_of;
mod sizes;
pub(crate) mod sketch;
mod sync;
#[cfg(feature = "json")]
pub(crate) mod template;
#[cfg(feature = "json")]
pub(crate) mod versions;

pub use self::{
    chunks::{Chunk, SavePoint},
    error::DocumentError,
    format::MAX_DOCUMENT_BYTES,
    handle::Document,
    sizes::Sizes,
};
pub use crate::causal::Crdt;
pub use crate::causal::path::{Path, Paths, Segment};
pub use crate::codec::Format;
pub use crate::map::optional::Optional;
#[cfg(feature = "derive")]
pub use one_of::OneOf;
