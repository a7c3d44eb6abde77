//! Network and disk for the `replica` crate.

pub mod cluster;
pub mod disk;
pub mod net;
