//! Delivery of deltas over a network that loses, duplicates and reorders messages.
//!
//! Each replica keeps a [`DeltaBuffer`], and the buffers exchange [`Packet`]s.
//!
//! Deltas may be reordered or duplicated, but none may be lost. A delta contains only its own
//! change, so a replica that skips one delta and joins later ones can expose a state that no
//! replica ever had. A [`DeltaBuffer`] prevents this: it numbers the deltas and rejects those that
//! follow a gap. A full state, or a [difference](crate::Difference) between two states, is always
//! safe to join.

mod buffer;
mod inbox;
mod packet;

pub use buffer::{AcknowledgeError, DeltaBuffer};
pub use inbox::{Accepted, Gap, ReceiveError, Received};
pub use packet::Packet;
