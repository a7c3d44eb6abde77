//! Delivery of deltas over an unreliable network.

mod buffer;
mod inbox;
mod packet;

pub use buffer::{AcknowledgeError, DeltaBuffer};
pub use inbox::{Accepted, Gap, ReceiveError, Received};
pub use packet::Packet;
