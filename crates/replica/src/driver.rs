//! Drivers for the protocol, and parts for writing your own.

pub(crate) mod cluster;
pub mod codec;
pub mod liveness;
pub(crate) mod threading;
