//! Ready-made in-process stores.

pub(crate) mod causal;
pub(crate) mod gossip;
pub(crate) mod majority;
pub mod siblings;
pub(crate) mod timestamped;
