//! Replicated key-value stores built on the `crdt` crate.
//!
//! You can run a whole cluster inside your process, or drive the sans-IO replication protocol over
//! your own network and storage. The protocol provides quorum reads and writes, session guarantees,
//! anti-entropy, recovery after data loss and tombstone garbage collection.
//!
//! # In-process stores
//!
//! An in-process store runs all of its nodes in memory in your process. You can send requests to
//! any node from any thread, fail and recover nodes, and partition the network.
//!
//! ```
//! use replica::MajorityStore;
//!
//! let store = MajorityStore::new(3)?;
//! store.node(1).insert("sky", "blue")?;
//! // The two remaining nodes are still a majority.
//! store.fail(1);
//! assert_eq!(store.node(2).get("sky")?.as_deref(), Some("blue"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | Store | Replication | Conflict resolution |
//! |---|---|---|
//! | [`MajorityStore`] | every key on every node; majority reads and writes | last writer wins, by Lamport timestamp |
//! | [`TimestampedStore`] | each key on `K` nodes; quorum reads and writes | the highest caller-supplied timestamp wins |
//! | [`CausalStore`] | each key on `K` nodes; one replica replies, with session guarantees | last writer wins, by hybrid logical clock |
//! | [`GossipStore`] | every key on every node; local reads and writes, spread by gossip | last writer wins, or keep siblings |
//! | [`siblings`] | every key on every node; the nodes are connected in process, or your code delivers the messages | keep all concurrent versions, with vector clocks |
//!
//! The first four stores wrap a [`Cluster`]. Use `Cluster` directly to choose the [`Config`], a
//! consistency [`Level`] per request, or the conflict [`Policy`]. [`CausalValue`] is the policy for
//! storing CRDT counters, sets and maps.
//!
//! # The sans-IO protocol
//!
//! A `Cluster` has a background thread and reads the clock. The protocol underneath it is a pure
//! state machine: it performs no I/O, starts no threads, reads no clock and generates no random
//! numbers. The code that runs the protocol is called the *driver*. The driver:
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
//! use replica::{Command, Config, Level, NodeId, Now, Output, Partition, Request, RequestId};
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
//! # Terms
//!
//! - An *owner* of a key is a replica of that key: a node that stores it.
//! - The *coordinator* of a request is the replica that executes it and collects the replies of the
//!   other replicas.
//! - An *event* is one write, identified by a dot (a replica ID and a counter).
//! - A *cell* is the CRDT state stored under one key.
//! - `N` is the number of nodes, `K` the replication factor, `W` the write quorum and `R` the read
//!   quorum.
//!
//! By default every node stores every key, and a read or write at [`Level::Quorum`] needs a
//! majority of the nodes. To shard the data, set [`Config::partitions`] and call
//! [`Config::with_owners`]. Each key is then stored on `K` nodes. A quorum write waits for `W` of
//! them, and a quorum read merges the replies of `R`.
//!
//! # Finding the right API
//!
//! | Task | API |
//! |---|---|
//! | Run a cluster in your process | [`Cluster`], or one of the stores above |
//! | Set the cluster size, quorums, clock and limits | [`Config`], [`ClockKind`] |
//! | Build a request and read its result | [`Command`], [`Level`], [`Outcome`], [`RequestError`] |
//! | Get session guarantees such as read-your-writes | [`Session`], [`Token`] |
//! | Retry a write without executing it twice | [`Request::named`], [`Request::retry_of`] |
//! | Watch keys for changes | [`NodeHandle::subscribe`], [`Partition::watch_changes`] |
//! | Drive a node with your own network and clock | [`Node`], [`Partition`], [`Output`], [`Ready`], [`Now`] |
//! | Serialise messages | [`Envelope`] and [`Message`] support serde; [`codec`] selects a format |
//! | Send large values without copying them | [`visit_values`] |
//! | Keep state across restarts | [`Storage`], [`WriteBatch`], [`MemoryStorage`], [`Partition::restore`] |
//! | Implement and test a storage backend | [`storage`] |
//! | Recover a node that lost its data | [`Partition::recover`] |
//! | Inspect a node, or compare two nodes | [`Status`], [`Counters`], [`checksum()`] |
//! | Test under faults that are reproducible from a seed | [`sim`] |
//! | Check the client history of any store for consistency | [`check`] |
//! | Detect failed peers | [`liveness`] |
//!
//! # Cargo features
//!
//! All features are on by default. They are tools for testing, so a server can turn them off.
//!
//! | Feature | Provides |
//! |---|---|
//! | `check` | [`check`] |
//! | `conformance` | [`storage::conformance`] and [`storage::FaultyStorage`] |
//! | `sim` | [`sim`]; turns on the other two features |

#![cfg_attr(
    not(feature = "sim"),
    allow(
        rustdoc::broken_intra_doc_links,
        reason = "the documentation links to the optional modules"
    )
)]

mod api;
#[cfg(feature = "check")]
pub mod check;
mod driver;
mod protocol;
#[cfg(feature = "sim")]
pub mod sim;
pub mod storage;
mod stores;

pub use bytes::Bytes;
pub use crdt;

pub use api::config::{
    ClockKind, Config, ConfigError, GivenUp, Gossip, MAX_NODES, MAX_OPERATION_MEMORY,
    MAX_PARTITIONS,
};
pub use api::identity::{NodeId, incarnation, incarnation_number, node_of};
pub use api::operation::{Operation, OperationAnswer, OperationId};
pub use api::policy::{
    CausalValue, CausalWrite, Lww, LwwWrite, MultiValue, Policy, SiblingWrite, Verdict,
};
pub use api::request::{Command, Floor, Level, Met, Outcome, Request, RequestError, RequestId};
pub use api::session::{Guarantees, InvalidToken, Session, Token, TokenTooLarge};
pub use driver::cluster::{
    Cluster, ClusterBuilder, ClusterError, NodeHandle, RecoverError, Subscription,
    SubscriptionError, WaitTimeout,
};
pub use driver::{codec, liveness};
pub use protocol::checksum::checksum;
pub use protocol::clock::Now;
pub use protocol::message::{
    Envelope, Extent, HintMessage, Message, StoreListing, StoredCell, SyncAnswer, map_values,
    visit_values,
};
pub use protocol::node::{MessageOf, Node, NodeMessage, NodeOutput, NodeReady, Requester};
pub use protocol::partition::{
    Counters, Explanation, Output, Partition, Ready, State, Status, TombstoneReport,
};
pub use protocol::placement::{PartitionId, Placement};
pub use protocol::stand_in::StandIn;
pub use storage::{MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch};
pub use stores::causal::{CausalSession, CausalStore, SessionError};
pub use stores::gossip::{GossipError, GossipNode, GossipStore};
pub use stores::majority::{MajorityError, MajorityNode, MajorityStore};
pub use stores::siblings;
pub use stores::timestamped::{ReadMode, TimestampedNode, TimestampedStore};
