//! Application state that is saved to files and synchronised between devices.
//!
//! Describe the state as a struct with `#[derive(Crdt)]` (feature `derive`), and keep it in a
//! `Document` (feature `getrandom`, or `postcard` without an operating system).

#[cfg(feature = "postcard")]
mod error;
#[cfg(feature = "postcard")]
mod format;
#[cfg(feature = "postcard")]
mod handle;
#[cfg(feature = "postcard")]
mod log;
mod nesting;
mod path;
#[cfg(feature = "postcard")]
mod sync;

#[cfg(feature = "postcard")]
pub use self::{error::DocumentError, format::MAX_DOCUMENT_BYTES, handle::Document};
pub use nesting::Crdt;
pub use path::{Path, Paths, Segment};
