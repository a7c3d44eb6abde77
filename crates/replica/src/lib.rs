//! Quorums, sessions and failure handling for the types of the `crdt` crate, with five ready-made
//! key-value stores.
//!
//! You can run a whole cluster inside your process, run one node per process with the crate
//! `replica-runtime`, or drive the sans-IO replication [`protocol`] over your own network and
//! storage. The protocol provides quorum reads and writes, session guarantees, anti-entropy,
//! recovery after data loss and tombstone garbage collection.
//!
//! # In-process stores
//!
//! An in-process store runs all of its nodes in memory in your process. You can send requests to
//! any node from any thread, fail and recover nodes, and partition the network.
//!
//! ```
//! use replica::{CausalStore, Level, NodeId};
//!
//! let store = CausalStore::new(3, 3)?;
//! let mut session = store.session().at(Level::Quorum);
//! session.put(&store.node(1), "sky", "blue")?; // two of the three nodes have it
//!
//! store.cluster().fail(NodeId(1));
//! // One node is enough for a read: the session makes it catch up first.
//! let mut session = session.at(Level::One);
//! assert_eq!(session.get(&store.node(3), "sky")?, Some("blue".into()));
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
//! # Across processes
//!
//! The crate `replica-runtime` runs the same protocol across processes. Its `replica_runtime::Node`
//! provides the network, the disk and an async handle.
//!
//! To use your own network or storage, drive the state machine in [`protocol`] yourself.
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
//! | Add or remove nodes, or change the quorums | [`layout`] |
//! | Watch keys for changes | [`NodeHandle::subscribe`] |
//! | Drive a node with your own network and clock | [`protocol`] |
//! | Implement and test a storage backend | [`storage`] |
//! | Test under faults that are reproducible from a seed | [`sim`] |
//! | Check the client history of any store for consistency | [`check`] |
//!
//! # Cargo features
//!
//! `check`, `conformance` and `sim` are on by default. These three are tools for testing, so a
//! server can turn them off. `documents` is off by default.
//!
//! | Feature | Provides |
//! |---|---|
//! | `check` | [`check`] |
//! | `conformance` | [`storage::conformance`] and [`storage::FaultyStorage`] |
//! | `sim` | [`sim`]; turns on `check` and `conformance` |
//! | `documents` | the storage of documents, and `sim::DocumentTest` for your own document type |

#![cfg_attr(
    not(feature = "sim"),
    allow(
        rustdoc::broken_intra_doc_links,
        reason = "the documentation links to the optional modules"
    )
)]

pub mod driver;
#[cfg(test)]
mod layout_tests;
pub mod storage;
pub mod stores;

#[doc(inline)]
pub use replica_proto::{api, layout, policies, protocol};
#[cfg(feature = "check")]
#[doc(inline)]
pub use replica_sim::check;
#[cfg(feature = "sim")]
#[doc(inline)]
pub use replica_sim::sim;

pub use bytes::Bytes;
pub use crdt;

#[doc(inline)]
pub use self::{
    api::{
        CausalValue, CausalWrite, ClockKind, Command, Config, ConfigError, Guarantees, Level, Lww,
        MultiValue, NodeId, Outcome, Policy, Request, RequestError, Session, Token,
    },
    driver::{Cluster, ClusterBuilder, ClusterError, NodeHandle, Subscription},
    stores::{CausalStore, GossipStore, MajorityStore, ReadMode, TimestampedStore, siblings},
};
