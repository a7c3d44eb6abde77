//! The sans-IO replication protocol.

pub(crate) mod checksum;
pub(crate) mod clock;
pub(crate) mod message;
pub(crate) mod node;
pub(crate) mod partition;
pub(crate) mod placement;
pub(crate) mod stand_in;
