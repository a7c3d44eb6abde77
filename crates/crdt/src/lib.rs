//! Delta-state CRDTs (conflict-free replicated data types): structs, lists, text, JSON, registers,
//! counters, flags, sets and maps, with the clocks and causal contexts that they need.
//!
//! **To keep application state on several devices, start with the [`document`] module.** You
//! describe the state as a struct, and one handle edits, saves and syncs it. The rest of this page
//! covers the types, and the lower-level API for programs that move deltas themselves.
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
//! The [modules](#modules) group all names by subject; [`store`] holds the types that only a
//! replicated key-value store needs.
//!
//! # Which type
//!
//! Every type that is listed as "[`Causal`] of" nests in structs, lists and maps, unless its row
//! says otherwise. The other types stand alone, or compose as plain lattices.
//!
//! | You need | Use | Notes |
//! |---|---|---|
//! | a record with named fields | [`Causal`] of a struct with `#[derive(Crdt)]` | each field merges separately; fields can be added and renamed |
//! | editable text | [`Causal`] of [`Text`] | concurrent runs do not interleave; has stable cursors |
//! | ordered items | [`Causal`] of [`List`] | insert, update, remove and move |
//! | records that stay removed | [`Causal`] of [`RecordList`], [`RecordMap`] or [`Optional`] | a removal wins over a concurrent update |
//! | an enum whose fields merge | [`Causal`] of `OneOf` | one of the concurrently chosen variants wins |
//! | a document without a schema | [`Causal`] of `Json` | converts from and to `serde_json::Value` |
//! | a field where the last write wins | [`Causal`] of [`Register`] | needs no clock; can be removed with its record |
//! | a counter in a record | [`Causal`] of [`Counter`] | one total per writer; can be removed with its record |
//! | a value of its own where the last write wins | [`LwwRegister`] | fixed tie-breaking order; keeps no history |
//! | a value that loses no concurrent write | [`Causal`] of [`MvCell`] | keeps concurrent values until a write that has observed them replaces them |
//! | a multi-value register without a shared causal context | [`MvRegister`] | each version has its own vector clock |
//! | the versions of one key in a Dynamo-style store | [`Causal`] of [`Siblings`] | a client writes with the context of its read; blind writes become siblings |
//! | a counter that only increases | [`GCounter`] | one number per replica |
//! | a counter that increases and decreases | [`PnCounter`] | two numbers per replica |
//! | a counter with exact resets | [`Causal`] of [`ResettableCounter`] | a reset cancels exactly the increments that it observed; can grow with each increment |
//! | a resettable counter that stays small in a busy store | [`Causal`] of [`RunningTotalCounter`] | one total per writer; a reset frees no memory; cannot be removed, so it does not nest |
//! | a boolean flag | [`Causal`] of [`EnableWinsFlag`] or [`DisableWinsFlag`] | they differ in whether a concurrent enable or disable wins |
//! | a set that only grows | [`GSet`] | no metadata |
//! | a set where an add wins over a concurrent remove | [`Causal`] of [`AddWinsSet`] | OR-Set; no tombstones; constant-time lookups |
//! | a set where a remove wins over a concurrent add | [`Causal`] of [`RemoveWinsSet`] | suits permissions: a concurrent grant cannot undo a revocation |
//! | a set where removal is permanent | [`TwoPhaseSet`] | simple, but a removed element cannot be added again |
//! | a set where the latest add or remove wins | [`LwwSet`] | compares timestamps |
//! | a map where the last write to each key wins | [`LwwMap`] | joins two maps in one ordered pass |
//! | a map of CRDTs, nested to any depth | [`Causal`] of [`OrMap`] | removing a key removes exactly the updates that the remover observed |
//! | a large map for a replicated key-value store | [`MapReplica`] | computes the writes that a peer lacks; garbage-collects tombstones safely |
//! | to compose your own lattice | `#[derive(Lattice)]`, [`Pair`], [`LexicographicPair`], [`MapOf`], [`Max`], [`Min`], [`SetUnion`] | each composition is again a lattice |
//! | to track the events that a peer has seen | [`CausalContext`] | compact; allows gaps; returns differences as ranges |
//! | to compare histories that have no gaps | [`VersionVector`] | one pass; no allocation for a few replicas |
//! | timestamps that respect causality | [`LamportClock`], [`HybridClock`], [`SharedHybridClock`] | system clocks alone do not respect causality |
//! | to send deltas over an unreliable network | [`DeltaBuffer`] | uses sequence numbers and acknowledgements; never joins past a gap |
//! | to garbage-collect tombstones | [`Stability`], [`Promises`] | a purge requires proof that it is safe |
//! | to test your own CRDT | [`laws`] | checks the lattice laws on states that operations can reach |
//!
//! Values, keys and elements must implement `Ord`, and in causal types also `Hash` ([`AddWinsSet`]
//! needs only `Eq` and `Hash`). The order gives equal states the same encoding and breaks every
//! tie. `f64` and `serde_json::Value` do not implement `Ord`; use [`Float`] and `Json` instead.
//! Your own enum or struct needs `#[derive(Value)]`, and `encoding::Cbor` wraps any serde type.
//!
//! # The lower-level API
//!
//! ## Changing a value
//!
//! Types without a causal context, such as [`GCounter`] and [`LwwRegister`], are changed directly.
//! Each mutating method updates the value in place and returns the delta.
//!
//! *Causal types* track which writes each replica has seen. They appear in the table above as
//! "[`Causal`] of" a type. You change them through a [`CausalReplica`], which gives each write a
//! unique ID and returns the delta:
//!
//! ```
//! use crdt::{AddWinsSet, CausalReplica, ObjectId, OrMap, ReplicaId};
//!
//! type Tags = OrMap<String, AddWinsSet<String>>;
//! let mut here = CausalReplica::<Tags>::new(ObjectId(1), ReplicaId(1));
//! let mut there = CausalReplica::<Tags>::new(ObjectId(1), ReplicaId(2));
//! let delta = here.change(|photos| photos.update("beach".into(), |tags| tags.add("sun".into())));
//! there.join(&delta)?;
//! assert_eq!(here.state(), there.state());
//! # Ok::<(), crdt::IdentityReused>(())
//! ```
//!
//! Three kinds of mutating methods return no delta:
//!
//! - Updates of clocks, causal contexts, membership views and stability reports return a dot, or
//!   whether the state changed. Their argument already serves as the delta.
//! - Purges of timestamped tombstones have no small delta. They return the number of tombstones
//!   removed.
//! - `extend` returns nothing. To get a delta, collect the items into a new value and join that
//!   value.
//!
//! ## Delivering deltas
//!
//! Deltas may be reordered or duplicated, but none may be lost. A delta contains only its own
//! change, so a replica that skips one delta and joins later ones can expose a state that no
//! replica ever had. A [`DeltaBuffer`] prevents this: it numbers the deltas and rejects those that
//! follow a gap. A full state, or a [difference](Difference) between two states, is always safe to
//! join.
//!
//! ## Terms
//!
//! - An *event* is a single update, such as adding one element to a set.
//! - A *dot* ([`Dot`]) is the unique ID of an event: a replica ID and a counter.
//! - A *causal context* ([`CausalContext`]) is the set of dots that a replica has seen.
//! - A *dot store* ([`DotStore`]) holds the data of a causal type, tagged with dots.
//! - An event is *live* while it is in the dot store. It is *obsolete* once it has been overwritten
//!   or removed: its dot is then in the causal context but not in the store.
//! - A change *observes* the events that its writer had seen when it made the change.
//! - *Bottom* is the empty state, the least element of a lattice. Joining it changes nothing.
//!
//! # Invariants
//!
//! - Dots are unique. A [`ReplicaId`] belongs to one incarnation of one replica. A replica that
//!   loses any of its state must continue under a new ID.
//! - Every join is total, commutative, associative and idempotent. The partial order of states
//!   agrees with the join.
//! - Every live dot is in the causal context (invariant I1).
//! - A dot that is in the causal context but not live stays obsolete forever (invariant I2).
//! - Equal states encode to equal bytes. Decoding rejects states that no replica can have produced.
//!
//! # Features
//!
//! No feature is enabled by default.
//!
//! | Feature | Provides |
//! |---|---|
//! | `derive` | `#[derive(Crdt)]`, `#[derive(Value)]` and `#[derive(Lattice)]` |
//! | `serde` | serialisation of all data types, with validation on decoding |
//! | `postcard` | a versioned binary envelope format, and `Document` |
//! | `getrandom` | `postcard`, and constructors of `Document` that choose their own random IDs |
//! | `json` | `postcard`, the `Json` type, and plain views and patches in `view` |
//! | `cluster` | `postcard`, and the sync protocol that `crdt-client` and `replica-runtime` drive |
//! | `std` | `SystemTime` as a value; serde refuses times before 1970 |
//! | `uuid` | `serde`, and `Uuid` as a value, key or element |
//! | `im` | persistent sets and maps as lattices, in `lattice::persistent` |
//! | `proptest`, `quickcheck`, `arbitrary` | generators of operation scripts for the checks in [`laws`] |
//!
//! The crate is `no_std`. It needs `alloc` and atomic compare-and-swap on pointers. It builds for
//! targets without `std` with the features `derive`, `serde`, `postcard`, `json` and `uuid`;
//! `.ci/run` checks this. The other features need `std` or an operating system.
//! [`SharedHybridClock`] is available only on targets with 64-bit atomics.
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
#[cfg(feature = "std")]
extern crate std;

pub mod causal;
pub mod clock;
mod codec;
mod collections;
pub mod counter;
pub mod delta;
#[cfg(feature = "derive")]
#[doc(hidden)]
pub mod derived;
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
    counter::{Counter, GCounter, PnCounter, ResettableCounter, RunningTotalCounter},
    delta::DeltaBuffer,
    document::Optional,
    flag::{DisableWinsFlag, EnableWinsFlag},
    float::Float,
    lattice::Lattice,
    map::{LwwMap, OrMap, RecordMap},
    memory_use::MemoryUse,
    register::{LwwRegister, MvCell, MvRegister, Register},
    sequence::{List, RecordList, Text, Tree},
    set::{AddWinsSet, GSet, LwwSet, RemoveWinsSet, TwoPhaseSet},
};

#[cfg(feature = "postcard")]
#[doc(inline)]
pub use self::document::Document;
#[cfg(feature = "derive")]
#[doc(inline)]
pub use self::document::OneOf;
#[cfg(feature = "json")]
#[doc(inline)]
pub use self::{json::Json, sequence::RichText};
#[cfg(feature = "derive")]
pub use crdt_derive::{Crdt, Lattice, Value};

// The other names are documented only in their modules.
#[cfg(target_has_atomic = "64")]
#[doc(no_inline)]
pub use self::clock::SharedHybridClock;
#[cfg(feature = "serde")]
#[doc(no_inline)]
pub use self::encoding::legacy;
#[cfg(feature = "postcard")]
#[doc(no_inline)]
pub use self::encoding::{
    EnvelopeError, Enveloped, MAX_ENVELOPE_DEPTH, Shape, decode, encode, shape_of,
};
#[doc(no_inline)]
pub use self::{
    causal::{
        BehindFrontier, CausalContext, Cell, Digest, Dot, DotConflict, DotFun, DotRange, DotSet,
        DotStore, Events, Frontier, IdentityReused, JoinError, Knows, MergeReport, NotStable,
        ReadContext, ReadContextError, Report, Stability, Stable, VersionVector, live_digest,
    },
    clock::{ClockError, HYBRID_EPOCH_UNIX_MS, HybridClock, LamportClock, SlotTooLarge},
    counter::CounterOverflow,
    delta::{Accepted, AcknowledgeError, Gap, Packet, ReceiveError, Received},
    encoding::InvalidBytes,
    lattice::{Difference, LexicographicPair, MapOf, Max, Min, Pair, SetUnion},
    map::{Behind, DotMap},
    register::{PutError, Siblings, TooManySiblings, Version},
    store::{
        Budget, CausalMap, Change, Claim, Closed, Cut, Delta, EventLog, HeldBack, Horizon,
        Interval, IntervalListing, Joined, KeyListing, Knowledge, Known, Listing, LwwCell,
        LwwEntry, MapReplica, OwnerView, Promise, Promises, TransferChunk, Truncated, Written,
    },
};
