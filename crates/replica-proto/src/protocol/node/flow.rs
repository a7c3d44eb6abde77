//! Flow control: a node keeps no more in flight than was acknowledged recently.
//!
//! A [`Room`] is such a limit on the bytes in flight, and its *span* is the period whose
//! acknowledgements count. A request that meets a full link takes this path:
//!
//! 1. It states its [`Needs`] once, and [`Flow`] looks for room: on the [link] to each peer, which
//!    the peer's acknowledgements free, and in a [window](windows), which the request's end frees.
//! 2. Without room, it waits in the [`Queue`], where it has no effect. It starts when room is freed,
//!    or is refused when too little of its time is left.
//! 3. Its messages pass the [outbox](super::outbox), ahead of those that nobody awaits. A message to
//!    a much slower peer waits there for a span, and is then dropped.
//!
//! No code here depends on the policy, so a program does not compile it again.
//! `docs/internals/design/flow-control.md` gives the reasons.

mod choice;
mod demand;
mod lane;
mod link;
mod links;
mod parked;
mod queue;
mod room;
mod signal;
mod windows;

use crate::api::{Config, Level, NodeId};
pub(super) use demand::{Demand, Needs, Peers};
pub(super) use lane::Traffic;
pub(super) use link::Link;
pub(super) use links::Links;
pub(super) use parked::Parked;
pub use queue::{Patience, Pressure};
pub(super) use queue::{Queue, Ticket};
pub use room::Size;
pub(super) use room::{LARGE_BYTES, LEAST_BYTES, Room, Rule};
pub use signal::Signal;
pub(super) use windows::Charge;
use windows::Windows;

/// The approximate size of a request or a write without its key and value.
pub(super) const HEADER_BYTES: usize = 128;

/// The limits on a node's requests in flight: one for each link, and the windows.
pub(super) struct Flow {
    pub(super) links: Links,
    pub(super) windows: Windows,
    /// The links whose next free room is reserved for a waiting request of this level and size.
    turns: Vec<(NodeId, Level, Size)>,
    own: NodeId,
}

impl Flow {
    pub(super) fn new(config: &Config, random: u64) -> Self {
        Self {
            links: Links::new(config, random),
            windows: Windows::new(config),
            turns: Vec::new(),
            own: config.node,
        }
    }
}
