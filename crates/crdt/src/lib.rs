//! Delta-state CRDTs (conflict-free replicated data types): structs, lists, text, JSON, registers,
//! counters, flags, sets and maps, with the clocks and causal contexts that they need.
//!
//! Describe your state as a struct, and keep it in a `Doc`, which edits, saves and syncs it. This
//! example needs the features `derive`, `getrandom` and `json`:
//!
//! ```
//! use crdt::{Counter, Crdt, Doc, Text};
//!
//! #[derive(Crdt)]
//! struct Trip {
//!     notes: Text,
//!     votes: Counter,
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
//! # Which type
//!
//! Each of these types can be a whole document, a field, a list item or a map value.
//!
//! | You need | Use | Concurrent edits | Alternatives |
//! |---|---|---|---|
//! | a record | a struct with `#[derive(Crdt)]` | each field merges separately | [`document`] |
//! | a plain value | [`Register`] | one write wins | [`register`] |
//! | a value whose conflicts the user resolves | [`MvCell`] | all writes are kept | [`register`] |
//! | a count | [`Counter`] | all add up | [`counter`] |
//! | a boolean | [`EnableWinsFlag`] | an enable wins over a disable | [`flag`] |
//! | editable text | [`Text`] | all apply, and do not interleave | [`sequence`] |
//! | ordered items | [`RecordList`] | a remove wins; moves never duplicate an item | [`sequence`] |
//! | a set | [`AddWinsSet`] | an add wins over a remove | [`set`] |
//! | items by key | [`RecordMap`] | a remove wins | [`map`] |
//! | data without a schema | `RecordJson` | a remove wins | `Json` |
//! | your own merge function, or any [`Lattice`] | `Merged` | your function combines them | |
//!
//! Values, keys and elements must implement `Ord`, and in causal types also `Hash` ([`AddWinsSet`]
//! needs only `Eq` and `Hash`). The order gives equal states the same encoding and breaks every
//! tie. `f64` and `serde_json::Value` do not implement `Ord`; use [`Float`] and `Json` instead.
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
//! No feature is enabled by default.
//!
//! | Feature | Provides |
//! |---|---|
//! | `derive` | `#[derive(Crdt)]`, `#[derive(Value)]`, `#[derive(Lattice)]`, `#[derive(laws::Sample)]` and `OneOf` |
//! | `serde` | serialisation of all data types, with validation on decoding |
//! | `postcard` | `serde`, a versioned binary envelope format, `Document` and `Merged` |
//! | `getrandom` | `postcard`, and constructors of `Document` that choose their own random IDs |
//! | `json` | `postcard`, the handle `Doc`, the types `RecordJson`, `Json` and `RichText`, plain views and patches in `view`, undo and redo in `undo`, and `laws::check_document` |
//! | `cluster` | `postcard`, and the sync protocol that `crdt-client` and `replica-runtime` drive |
//! | `std` | `SystemTime` as a value; serde refuses times before 1970 |
//! | `uuid` | `serde`, and `Uuid` as a value, key or element |
//! | `im` | persistent sets and maps as lattices, in `lattice::persistent` |
//! | `proptest`, `quickcheck`, `arbitrary` | generators of operation scripts for the checks in [`laws`] |
//!
//! The crate is `no_std`. It needs `alloc` and atomic compare-and-swap on pointers. It builds for
//! targets without `std` with the features `derive`, `serde`, `postcard`, `json` and `uuid`;
//! `.ci/full` checks this. The other features need `std` or an operating system.
//! [`clock::SharedHybridClock`] is available only on targets with 64-bit atomics.
//!
//! The [`encoding`] module lists the supported serde formats and the types that cannot be
//! serialised.

#![cfg_attr(not(test), no_std)]
// On docs.rs items say which feature they need.
#![cfg_attr(docsrs, feature(doc_cfg))]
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
mod compat;
pub mod counter;
pub mod delta;
#[cfg(feature = "derive")]
#[doc(hidden)]
pub mod derived;
#[cfg(feature = "cluster")]
mod device;
#[cfg(feature = "json")]
mod doc;
pub mod document;
pub mod encoding;
pub mod flag;
mod float;
pub mod iter;
#[cfg(feature = "json")]
pub mod json;
pub mod lattice;
pub mod laws;
#[cfg(test)]
mod layout_tests;
pub mod map;
mod memory_use;
#[cfg(feature = "postcard")]
pub mod merged;
pub mod register;
pub mod sequence;
pub mod set;
pub mod store;
mod traits;
#[cfg(feature = "json")]
pub mod undo;
#[cfg(feature = "json")]
pub mod view;

/// The example of the README, compiled with the other examples.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

// The names that most users need. They are documented at the root as well as in their modules.
#[doc(inline)]
pub use self::{
    causal::{Causal, CausalReplica, Crdt, Edit, ObjectId, ReplicaId},
    clock::Timestamp,
    counter::{Counter, PnCounter},
    document::Optional,
    flag::{DisableWinsFlag, EnableWinsFlag},
    float::Float,
    lattice::Lattice,
    map::{OrMap, RecordMap},
    memory_use::MemoryUse,
    register::{MvCell, Register},
    sequence::{List, RecordList, Text, Tree},
    set::{AddWinsSet, GSet, RemoveWinsSet},
};

#[cfg(feature = "derive")]
#[doc(inline)]
pub use self::{causal::Unknown, document::OneOf};
#[cfg(feature = "json")]
#[doc(inline)]
pub use self::{
    doc::Doc,
    json::{Json, RecordJson},
    sequence::RichText,
};
#[cfg(feature = "postcard")]
#[doc(inline)]
pub use self::{
    document::Document,
    merged::{Merge, Merged},
};
#[cfg(feature = "derive")]
pub use crdt_derive::{Crdt, Lattice, Value};

#[doc(hidden)]
pub use self::compat::*;
