//! A durable, networked replica of your own CRDT.
//!
//! This crate runs the sans-IO protocol of the [`replica`] crate on tokio. It adds a TCP transport
//! with optional mutual TLS, a checksummed disk store, cluster bootstrap, and an async handle:
//! [`Node`].
//!
//! ```no_run
//! use replica_runtime::Node;
//! use replica_runtime::crdt::lattice::SetUnion;
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let peers = [(1, "127.0.0.1:7101"), (2, "127.0.0.1:7102"), (3, "127.0.0.1:7103")];
//! let builder = Node::builder(1).peers(peers).data_dir("./data");
//! let node = builder.start::<SetUnion<String>>().await?;
//! node.update("ada", |cart| cart.insert("milk".into())).await?; // on a majority's disks
//! let cart = node.get("ada").await?;
//! node.shutdown().await?;
//! # Ok(()) }
//! ```
//!
//! # Value types
//!
//! All keys of a cluster or a collection hold one type, and that type decides what concurrent
//! writes do.
//!
//! | Type | Concurrent writes | Write with |
//! |---|---|---|
//! | `Documents`, for structs with `#[derive(Crdt)]` (feature `documents`) | are joined | `document` |
//! | any [`Lattice`](crdt::Lattice), such as your own | are joined | [`update`](Node::update), [`update_as`](Node::update_as) |
//! | [`Causal<S>`](crdt::Causal), for any causal type `S` | are joined | [`edit`](Node::edit) |
//! | [`Edits<W>`], for your operations on a causal type | are joined | [`apply`](Node::apply) |
//! | [`LastWriterWins<T>`], for any serde type | the highest timestamp wins | `put`, [`compare_and_set`](Node::compare_and_set) |
//! | [`Table<K, T>`], for any serde type under two-part keys | the later put of an entry wins | `put`, [`write`](Node::write) |
//! | [`Siblings<T>`], for any serde type | are all kept | `put`, `replace` |
//! | [`Raw<P>`], for any [`Policy`](replica::Policy) | as the policy says | [`execute`](Node::execute) |
//!
//! Values of `Edits`, `LastWriterWins` and `Table` can expire. The others cannot.
//!
//! Size limits apply to encoded values. Concurrent writes can merge into a value above its limit.
//! That value still accepts writes that do not enlarge it, and operations whose `is_removal`
//! returns `true`. An `edit` that only removes may enlarge it with tombstones, up to
//! `max_cell_bytes`.
//!
//! # Finding the right API
//!
//! | Task | API |
//! |---|---|
//! | Start a ready-made store of strings or bytes | [`stores`] |
//! | Choose peers, storage, TLS, sharding or gossip | [`Builder`] |
//! | Set a request's level, timeout, session or idempotency key | [`Call`] |
//! | Run identical copies that find each other, and list them | [`Node::gossip`], [`Node::members`] |
//! | Keep several value types, or a value for each member | [`Node::collection`], [`Node::member_state`] |
//! | Add, remove or replace nodes | [`Builder::join`], [`Node::plan`] |
//! | Let browsers and other devices edit documents | `sync` (feature `websocket`) |
//! | Watch keys for changes | [`Node::watch`], [`Node::subscribe`] |
//! | Back up and restore | [`Node::snapshot`] |
//! | Monitor a node | [`Node::status`], and [`tracing`] events |
//! | Start a cluster in a test | [`testing::Cluster`] |
//! | Use another network or storage | [`net::Transport`], [`replica::storage::Storage`] |
//!
//! # Panics in your code
//!
//! | A panic in | Result |
//! |---|---|
//! | A closure, a lattice's `join`, `CausalWrite::size`, or serde code outside `Edits` and `Raw` | The calling task panics. Nothing changes. |
//! | `CausalWrite::apply`, the encoding of its change, or a write or query of a `Policy` | The request fails with `RequestError::Panicked`, as do atomic operations batched with it. Nothing changes. |
//! | `weight`, `is_deleted` or `is_removal` of a `CausalWrite` | The node uses the method's default. |
//! | `Transport::send`, or the encoding or decoding of a message | The message is lost. |
//! | `Storage::commit` | The node enters the state `Failed`. |
//! | The stored type's join under `Edits` or `Raw`, or a `Policy` method that describes a stored value | The node stops, so test your type with `crdt::laws`. |
//!
//! With `panic = "abort"`, every panic ends the process.

#[doc(hidden)]
pub mod cluster;
pub mod disk;
#[cfg(feature = "documents")]
mod documents;
#[doc(hidden)]
pub mod host;
#[cfg(test)]
mod layout_tests;
pub mod net;
mod node;
pub mod stores;
#[cfg(feature = "websocket")]
pub mod sync;
mod system;
pub mod testing;
mod value;

#[doc(no_inline)]
pub use replica::driver::SubscriptionError;
#[doc(no_inline)]
pub use replica::layout::{Change, Layout, LayoutStatus, Plan};
pub use replica::policies::expiring::Ttl;
pub use replica::{Bytes, Level, NodeId, RequestError, Session};
pub use {crdt, replica};

#[doc(inline)]
pub use self::{
    cluster::{
        ClusterId, ConflictPolicy, Invitation, JoinError, StoreTerms, TermsDifference, WireMismatch,
    },
    host::{BeginError, LayoutError, NodeState},
    net::tcp::TransportError,
};
pub use node::{
    Builder, Call, CollectionError, CollectionStatus, Entries, Error, IdempotencyKey, Member,
    MemberEvent, MemberEvents, MemberState, Mismatch, Node, PeerStatus, Raw, Readable,
    ShutdownError, SnapshotError, StartError, Status, Subscription, SyncStatus, Value, Watch,
};
pub use value::{
    Batch, Edits, LastWriterWins, Page, Pages, Scan, Siblings, SortKey, Table, Versions,
};
#[cfg(feature = "documents")]
pub use {
    crdt::document::cluster::SyncError,
    documents::{DocumentHandle, Documents},
};

/// Compiles the example in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
