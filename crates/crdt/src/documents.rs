//! Documents, and the sequences, views, undo and sync that they need.
//!
//! The crate root re-exports each module, and all code names them from there.

#[cfg(feature = "derive")]
pub(crate) mod derived;
#[cfg(feature = "cluster")]
pub(crate) mod device;
#[cfg(feature = "json")]
pub(crate) mod doc;
pub mod document;
#[cfg(feature = "json")]
pub mod json;
pub mod merged;
pub mod sequence;
#[cfg(feature = "json")]
pub mod undo;
#[cfg(feature = "json")]
pub mod view;
