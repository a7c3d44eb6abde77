//! Maps.

mod dot_map;
mod key_index;
mod lww_map;

pub use dot_map::{DotMap, DotMapIter, OrMap};
pub use lww_map::{Behind, LwwMap, LwwMapIter};
