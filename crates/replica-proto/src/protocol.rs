//! The sans-IO replication protocol, for running a node over your own network and storage.
//!
//! The protocol is a pure state machine: it performs no I/O, starts no threads, reads no clock and
//! draws no entropy. The code that runs the protocol is called the *driver*.
//! `replica::Cluster` and the crate `replica-runtime` are ready-made drivers. A driver:
//!
//! - passes in the current time with the inputs;
//! - knows the peers' addresses and delivers messages, which may be lost;
//! - persists the changes that the protocol returns;
//! - reports which peers appear to be down. These hints affect how requests are routed, but safety
//!   never depends on them.
//!
//! The protocol decides how many replicas must acknowledge a request, which replies count, when a
//! node that lost its data may serve again, and when a tombstone may be removed.
//!
//! A [`Partition`] is the state machine for one partition of the key space on one node. A [`Node`]
//! groups all partitions of one node and forwards requests for keys that the node does not store.
//! The driver passes inputs to the `handle_*` methods, then calls [`Partition::take_ready`] to
//! collect the changes to persist and the messages and replies to send. This minimal driver has no
//! storage and loses no messages:
//!
//! ```
//! use bytes::Bytes;
//! use replica::protocol::{Now, Output, Partition};
//! use replica::api::RequestId;
//! use replica::{Command, Config, Level, NodeId, Request};
//!
//! let now = Now::default();
//! let start = |i| Partition::bootstrap(Config::new(NodeId(i), 3), u64::from(i), now);
//! let mut nodes: [Partition; 3] = [start(1)?, start(2)?, start(3)?];
//! let put = Command::put(Bytes::from("sky"), Bytes::from("blue"));
//! nodes[0].handle_request(RequestId(1), Request::new(put, Level::Quorum), now);
//! let mut reply = None;
//! for sender in [1, 2, 3, 1] {
//!     for output in nodes[sender - 1].take_ready().outputs {
//!         match output {
//!             Output::Send { to, envelope } => {
//!                 nodes[to.0 as usize - 1].handle_message(NodeId(sender as u32), envelope, now);
//!             }
//!             Output::Reply { result, .. } => reply = Some(result),
//!             _ => {}
//!         }
//!     }
//! }
//! assert!(matches!(reply, Some(Ok(_))), "a majority holds the write");
//! assert_eq!(nodes[2].read_local(b"sky")?.as_deref(), Some(&b"blue"[..]));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Finding the right API
//!
//! | Task | API |
//! |---|---|
//! | Drive a node with your own network and clock | [`Node`], [`Partition`], [`Output`], [`Ready`], [`Now`] |
//! | Serialise messages | [`Envelope`] and [`Message`] support serde; `replica::driver::codec` selects a format |
//! | Send large values without copying them | [`visit_values`] |
//! | Keep state across restarts | [`storage`](crate::storage), [`Partition::restore`] |
//! | Recover a node that lost its data | [`Partition::recover`] |
//! | Add or remove nodes while the cluster serves | [`Node::open`], [`layout`](crate::layout) |
//! | Watch keys for changes | [`Partition::watch_changes`] |
//! | Inspect a node, or compare two nodes | [`Status`], [`Counters`], [`checksum()`] |
//! | Detect failed peers | `replica::driver::liveness` |

mod checksum;
pub(crate) mod clock;
pub(crate) mod layout_agent;
pub(crate) mod message;
pub(crate) mod node;
pub(crate) mod partition;
mod resending;
pub(crate) mod stand_in;

pub use crate::api::{PartitionId, Placement, StoredCell};
pub use checksum::{checksum, checksum_of};
pub use clock::Now;
pub use layout_agent::LayoutMessage;
pub use message::{
    Envelope, Extent, FenceReport, HintMessage, Message, StoreListing, SyncAnswer, map_values,
    visit_values,
};
pub use node::{
    Departure, Header, HistoryMessage, MessageOf, Node, NodeMessage, NodeOutput, NodeReady,
    Requester, Start,
};
#[doc(hidden)]
pub use node::{Parting, Patience, Pressure, Signal, Size};
pub use partition::{
    Counters, Explanation, Output, Partition, Ready, State, Status, TombstoneReport,
};
pub use stand_in::StandIn;
