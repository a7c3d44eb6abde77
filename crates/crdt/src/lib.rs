//! Conflict-free replicated data types (CRDTs): last-writer-wins maps, multi-value registers,
//! vector clocks and tombstones, with a kit that tests merge laws. Documents of structs, lists,
//! text and JSON build on them. The crate does no I/O, and supports `no_std`.
//!
//! # Core types
//!
//! Each replica changes its own copy, and merges the others' with [`Lattice::join`]. Replicas that
//! have joined the same changes are equal, whatever the order and however many duplicates.
//!
//! ```
//! use crdt::{Lattice, LwwMap, MvRegister, ReplicaId, Timestamp};
//!
//! // In a last-writer-wins map, the higher timestamp wins.
//! let mut ada = LwwMap::from_iter([("sky", "blue", Timestamp(1))]);
//! let ben = LwwMap::from_iter([("sky", "grey", Timestamp(2))]);
//! ada.join(&ben);
//! assert_eq!(ada.get("sky"), Some(&"grey"));
//!
//! // A multi-value register detects concurrent writes with vector clocks, and keeps both.
//! let mut ada = MvRegister::default();
//! let mut ben = MvRegister::default();
//! let tea = ada.write(ReplicaId(1), "tea")?;
//! let coffee = ben.write(ReplicaId(2), "coffee")?;
//! ada.join(&coffee);
//! ben.join(&tea);
//! assert_eq!(ada, ben);
//! assert_eq!(ada.values().len(), 2);
//! # Ok::<(), crdt::counter::CounterOverflow>(())
//! ```
//!
//! | You need | Use |
//! |---|---|
//! | a value or a map in which the last write wins | [`LwwRegister`], [`LwwMap`] |
//! | such a map whose tombstones are purged safely | [`LwwReplica`] |
//! | a value that keeps all concurrent writes | [`MvRegister`] |
//! | a vector clock | [`VersionVector`] |
//! | timestamps that respect causality | [`LamportClock`], [`HybridClock`] |
//! | removal without a tombstone for each element | a [`CausalContext`] of [`Dot`]s, which a [`CausalReplica`] keeps |
//! | tests of your own merge, with proptest, quickcheck or a fuzzer | [`laws`] |
//!
//! The crate `replica` adds quorums, sessions and failure handling.
//!
//! # Documents
//!
//! Describe your state as a struct, and keep it in a `Doc`, which edits, saves and syncs it. This
//! example needs the features `derive`, `getrandom` and `json`:
//!
//! ```
//! use crdt::{Crdt, Doc, ResettableCounter, Text, Unknown};
//!
//! #[derive(Crdt)]
//! struct Trip {
//!     notes: Text,
//!     votes: ResettableCounter,
//!     rest: Unknown, // keeps the fields that later versions add
//! }
//!
//! let mut laptop = Doc::<Trip>::new()?;
//! let mut phone = Doc::<Trip>::open(&laptop.save()?)?;
//!
//! // Both devices edit while they are offline.
//! laptop.change(|trip| trip.votes().add(1));
//! phone.change(|trip| {
//!     trip.votes().add(1);
//!     trip.notes().push_str("Bring a hat");
//! });
//!
//! laptop.merge(&phone.save()?)?;
//! assert_eq!(laptop.votes.value(), 2);
//! assert_eq!(laptop.notes.to_string(), "Bring a hat");
//! # Ok::<(), crdt::document::DocumentError>(())
//! ```
//!
//! The [`document`] module shows how to sync with small messages instead of whole files.
//!
//! Each of these types can be a whole document, a field, a list item or a map value.
//!
//! | You need | Use | Concurrent edits | Alternatives |
//! |---|---|---|---|
//! | a record | a struct with `#[derive(Crdt)]` | each field merges separately | [`document`] |
//! | a plain value | [`Register`] | one write wins | [`register`] |
//! | a value whose conflicts the user resolves | [`MvCell`] | all writes are kept | [`register`] |
//! | a count | [`ResettableCounter`] | all add up | [`counter`] |
//! | a boolean | [`EnableWinsFlag`] | an enable wins over a disable | [`flag`] |
//! | editable text | [`Text`] | all apply, and do not interleave | [`sequence`] |
//! | ordered items | [`RecordList`] | a remove wins; moves never duplicate an item | [`sequence`] |
//! | a set | [`AddWinsSet`] | an add wins over a remove | [`set`] |
//! | items by key | [`RecordMap`] | a remove wins | [`map`] |
//! | data without a schema | `RecordJson` | a remove wins | `OrJson` |
//! | your own merge function, or any [`Lattice`] | `Merged` | your function combines them | |
//!
//! Values, keys and elements must implement `Ord`, and in causal types also `Hash` ([`AddWinsSet`]
//! needs only `Eq` and `Hash`). The order gives equal states the same encoding and breaks every
//! tie. `f64` and `serde_json::Value` do not implement `Ord`; use [`Float`] and `OrJson` instead.
//! Your own enum or struct needs `#[derive(Value)]`, and `encoding::Cbor` wraps any serde type.
//!
//! # How it works
//!
//! Each replica changes its own copy of a value and sends the other replicas a *delta*, a small
//! state that describes the change. The receiver merges the delta with a *join*. Every type is a
//! join-semilattice, so replicas that have joined the same deltas have the same state, regardless
//! of order and duplicates. A lost delta can be made up for later.
//!
//! The crate does no I/O and has no built-in time source, storage, networking or membership. You
//! pass in physical time and replica IDs as arguments, and you deliver the messages. Only the
//! optional `getrandom` feature asks the operating system for random IDs.
//!
//! To move deltas yourself, read [`causal`], which also defines the terms and invariants, and then
//! [`delta`]. To write your own CRDT, see `merged` and [`lattice`], and test it with [`laws`].
//! [`clock`] has logical clocks, and [`store`] has the types that only a replicated key-value store
//! needs.
//!
//! # Features
//!
//! Only `laws` is enabled by default. The core types need no feature.
//!
//! | Feature | Provides |
//! |---|---|
//! | `laws` | the module `laws`, which tests merge laws |
//! | `derive` | `#[derive(Lattice)]` and `#[derive(Value)]`; with `laws` also `#[derive(laws::Sample)]`; with `documents` also `#[derive(Crdt)]` and `OneOf` |
//! | `serde` | serialisation of all data types, with validation on decoding |
//! | `postcard` | `serde`, and a versioned binary envelope format |
//! | `store` | the module `store`, with the map of a replicated key-value store |
//! | `documents` | `laws`, `postcard`, `Document`, `Merged`, and text, lists and trees in `sequence` |
//! | `getrandom` | `documents`, and constructors of `Document` that choose their own random IDs |
//! | `json` | `documents`, the handle `Doc`, the types `RecordJson`, `OrJson` and `RichText`, plain views and patches in `view`, undo and redo in `undo`, and `laws::check_document` |
//! | `cluster` | `documents`, and the sync protocol that `crdt-client` and `replica-runtime` drive |
//! | `std` | `SystemTime` as a value; serde refuses times before 1970 |
//! | `uuid` | `serde`, and `Uuid` as a value, key or element |
//! | `im` | persistent sets and maps as lattices, in `lattice::persistent` |
//! | `proptest`, `quickcheck`, `arbitrary` | `laws`, and generators of operation scripts for its checks |
//!
//! The crate is `no_std`. It needs `alloc` and atomic compare-and-swap on pointers. It builds for
//! targets without `std` with the features `laws`, `derive`, `serde`, `postcard`, `store`,
//! `documents`, `json` and `uuid`. The other features need `std` or an operating system.
//! [`clock::SharedHybridClock`] is available only on targets with 64-bit atomics.
//!
//! The [`encoding`] module lists the supported serde formats and the types that cannot be
//! serialised.

#![cfg_attr(not(test), no_std)]
// On docs.rs items say which feature they need.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(all(feature = "documents", feature = "store")),
    allow(
        dead_code,
        unreachable_pub,
        unused_imports,
        rustdoc::broken_intra_doc_links,
        rustdoc::private_intra_doc_links,
        reason = "some internals and links of the core types serve only documents or the store"
    )
)]
#![warn(
    clippy::alloc_instead_of_core,
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core
)]

extern crate alloc;
#[cfg(any(
    feature = "std",
    feature = "arbitrary",
    feature = "proptest",
    feature = "quickcheck"
))]
extern crate std;

pub mod causal;
pub mod clock;
mod codec;
mod collections;
pub mod counter;
pub mod delta;
#[cfg(feature = "derive")]
#[doc(hidden)]
#[macro_use]
pub mod derived;
#[cfg(feature = "documents")]
mod documents;
pub mod encoding;
pub mod flag;
mod float;
pub mod iter;
pub mod lattice;
#[cfg(feature = "laws")]
pub mod laws;
#[cfg(test)]
mod layout_tests;
pub mod map;
mod memory_use;
pub mod register;
pub mod set;
#[cfg(feature = "store")]
pub mod store;
#[cfg(feature = "laws")]
mod traits;

#[cfg(feature = "cluster")]
use documents::device;
#[cfg(feature = "json")]
use documents::doc;
#[cfg(feature = "documents")]
#[doc(inline)]
pub use documents::{document, merged, sequence};
#[cfg(feature = "json")]
#[doc(inline)]
pub use documents::{json, undo, view};

/// The example of the README, compiled with the other examples.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

// The names that most users need. They are documented at the root as well as in their modules.
#[doc(inline)]
pub use self::{
    causal::{
        Causal, CausalContext, CausalReplica, Crdt, Dot, Edit, ObjectId, ReplicaId, VersionVector,
    },
    clock::{HybridClock, LamportClock, Timestamp},
    counter::{PnCounter, ResettableCounter, TotalWinsCounter},
    flag::{DisableWinsFlag, EnableWinsFlag},
    float::Float,
    lattice::{Difference, Lattice, Max, Min},
    map::{LwwMap, LwwReplica, Optional, OrMap, RecordMap},
    memory_use::MemoryUse,
    register::{LwwRegister, MvCell, MvRegister, Register},
    set::{AddWinsSet, GSet, RemoveWinsSet},
};

#[cfg(feature = "postcard")]
#[doc(inline)]
pub use self::encoding::{EnvelopeError, decode, encode};
#[cfg(feature = "json")]
#[doc(inline)]
pub use self::{
    doc::Doc,
    json::{OrJson, RecordJson},
    sequence::RichText,
};
#[cfg(feature = "documents")]
#[doc(inline)]
pub use self::{
    document::Document,
    merged::{Merge, Merged},
    sequence::{OrList, RecordList, Text, Tree},
};
#[cfg(all(feature = "derive", not(feature = "documents")))]
#[doc(hidden)]
pub use crdt_derive::CrdtWithoutDocuments as Crdt;
#[cfg(feature = "derive")]
pub use crdt_derive::{Lattice, Value};
#[cfg(all(feature = "derive", feature = "documents"))]
#[doc(inline)]
pub use {self::causal::Unknown, self::document::OneOf, crdt_derive::Crdt};
