//! Delivery of deltas over a network that loses, duplicates and reorders messages.
//!
//! Each replica keeps a [`DeltaBuffer`], and the buffers exchange [`Packet`]s.

mod buffer;
mod inbox;
mod packet;

pub use buffer::{AcknowledgeError, DeltaBuffer};
pub use inbox::{Accepted, Gap, ReceiveError, Received};
pub use packet::Packet;
