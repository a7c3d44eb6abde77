//! Documents that work offline, and sync with any node of a `replica-runtime` cluster.
//!
//! | Feature | Provides |
//! |---|---|
//! | `native` (default) | `Client`, which runs on tokio and saves to a directory |
//! | `tls` (default) | `wss://` URLs for `Client` |
//! | `web` | `export_document!`, which gives your type to the npm package |
//!
//! `docs/library/sync.md` in the repository is the guide.

#[cfg(feature = "native")]
mod native;
#[cfg(feature = "web")]
#[doc(hidden)]
pub mod web;

pub use crdt;
pub use crdt::document::cluster::{DocumentType, Status, SyncError};
#[cfg(feature = "native")]
pub use native::{Client, Error, SharedDocument, Token};
