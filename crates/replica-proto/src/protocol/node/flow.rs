//! Flow control: a node keeps no more in flight than was acknowledged recently.
//!
//! That one rule is the [`Room`](room::Room). It applies in two places:
//!
//! - [`Links`] has a room for the bytes to each peer. The peer frees them by acknowledging a
//!   [mark](signal) that follows them. A message without room is held for a while, and then dropped.
//! - [`Windows`] has a room for the requests that wait for other nodes. Their replies free it. It
//!   bounds what the links cannot see: later phases, large replies, and peers that acknowledge
//!   nothing.
//!
//! Pushes that follow each other closely are [collected] before they take room.
//!
//! A request starts only when both have room for it ([`admission`](super::admission)). Until then it
//! waits, unexecuted, in the [`Queue`]. `docs/internals/design/requests.md` gives the reasons.

mod collected;
mod complaints;
mod lane;
mod link;
mod links;
mod queue;
mod room;
mod signal;
mod traffic;
mod windows;

pub(super) use links::{Links, SLOWER};
pub(super) use queue::{LineId, Queue, Queued};
pub use queue::{Patience, Pressure};
pub(super) use room::Rule;
pub use room::Size;
pub use signal::Signal;
pub(super) use traffic::HEADER_BYTES;
pub(super) use windows::{Charge, WindowId, Windows};
