//! The data that a node stores: its two keyspaces, their requests and their conflict resolution.

pub mod policies;
pub mod store;
