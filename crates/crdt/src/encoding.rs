//! Versioned binary envelopes and the errors of decoding.
//!
//! The envelope functions `encode` and `decode` need the `postcard` feature.
//!
//! # Serde formats
//!
//! The data types round-trip in JSON, CBOR (`ciborium`), MessagePack (`rmp-serde`), bincode and
//! postcard. In the first three, this includes use under `#[serde(tag)]`, `#[serde(untagged)]` and
//! `#[serde(flatten)]`.
//!
//! Two kinds of state fail to serialise in all five formats, and in `encode`. Only a `Doc` or a
//! `Document` creates them, so store them with its `save`:
//!
//! - text, lists and trees in which an undo or `restore_version` has restored deleted characters
//!   or earlier positions;
//! - an `OrJson` value that is nested more than `MAX_JSON_DEPTH` (20) levels deep.
//!
//! The formats also have these limits:
//!
//! - Readable formats get a string for each ID, counter or timestamp above 2^53, because JavaScript
//!   rounds such numbers. Both forms are read. Your own keys and values are written unchanged.
//! - CBOR or MessagePack that version 0.1.0 wrote *under one of those three attributes* looks like
//!   the readable form, and can decode with wrong replica IDs and counters. To recover it, decode
//!   it into a plain struct without the attribute and encode it again.
//! - Binary formats with a single `null` decode `Some` of an empty [`LwwRegister`] as `None`.
//! - [`RunningTotalCounter`](crate::counter::RunningTotalCounter) writes its totals as plain `i128`
//!   numbers in every format, and cannot be decoded under those three attributes.
//! - `Cbor` and the types that derive `Value` can use those attributes inside, in every format.
//!   Under such an attribute of a plain serde type, CBOR and MessagePack cannot decode them.
//! - Only `decode` limits how deeply recursive types may nest. With another decoder, use that
//!   decoder's limit for untrusted input; plain postcard and bincode have none. Such a limit can
//!   also refuse a valid state, because one level of a CRDT takes several levels of the format.
//!
//! # Types that cannot be serialised
//!
//! - [`CausalReplica`], [`MapReplica`] and [`DeltaBuffer`] are handles. A copy would write under
//!   the same replica ID or reuse the same sequence numbers. Persist their states instead.
//! - [`Stable`] and [`Horizon`] prove that a purge is safe. A value decoded from bytes would prove
//!   nothing.
//! - For an [`EventLog`], persist the entries that [`iter`](crate::store::EventLog::iter) returns.
//!   [`MapReplica::restore`] validates them.
//! - For a [`SharedHybridClock`], persist its
//!   [`snapshot`](crate::clock::SharedHybridClock::snapshot).
//! - [`Edit`], [`Events`], [`Known`], [`Received`] and [`Accepted`] are temporary views of other
//!   data.
//! - Most errors concern only the local caller. Errors that are sent to a peer or a client can be
//!   serialised.
//!
//! [`Accepted`]: crate::delta::Accepted
//! [`CausalReplica`]: crate::CausalReplica
//! [`DeltaBuffer`]: crate::delta::DeltaBuffer
//! [`Edit`]: crate::Edit
//! [`EventLog`]: crate::store::EventLog
//! [`Events`]: crate::causal::Events
//! [`Horizon`]: crate::causal::Horizon
//! [`Known`]: crate::store::Known
//! [`LwwRegister`]: crate::LwwRegister
//! [`MapReplica`]: crate::store::MapReplica
//! [`MapReplica::restore`]: crate::store::MapReplica::restore
//! [`Received`]: crate::delta::Received
//! [`SharedHybridClock`]: crate::clock::SharedHybridClock
//! [`Stable`]: crate::causal::Stable

#[cfg(feature = "postcard")]
mod kinds;

pub use crate::codec::InvalidBytes;
#[cfg(feature = "postcard")]
pub use crate::codec::{
    Cbor, EnvelopeError, Enveloped, MAX_ENVELOPE_DEPTH, Shape, decode, encode, shape_of,
};
