//! Maps of nested CRDTs ([`OrMap`]) and of last-writer-wins values ([`LwwMap`]).
//!
//! For the large map of a replicated key-value store, see [`store`](crate::store).

pub(crate) mod dot_map;
mod key_index;
pub(crate) mod lww_map;
pub(crate) mod optional;
pub(crate) mod record_map;
#[cfg(feature = "json")]
pub(crate) mod undo;

pub use dot_map::{DotMap, OrMap};
pub use lww_map::{Behind, LwwMap};
pub(crate) use optional::Optional;
pub use record_map::RecordMap;
