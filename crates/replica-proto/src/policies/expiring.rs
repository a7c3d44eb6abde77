//! Expiry for causal values such as sets, counters and maps.
//!
//! | Purpose | Types |
//! |---|---|
//! | store your own [`CausalWrite`](crate::api::CausalWrite) with a deadline | [`ExpiringValue`], [`Operation`], [`Step`], [`Reply`] |
//! | write your own [`Policy`](crate::api::Policy) | [`Expiring`], [`Lifetime`], [`Clear`] |
//!
//! [`Expiring`] states the rules for concurrent operations and for clock skew.

mod cell;
mod lifetime;
mod policy;
mod step;

pub use super::replies::InvalidReply;
pub use cell::Expiring;
pub use crdt::causal::Clear;
pub use lifetime::Lifetime;
pub use policy::{ExpiringValue, Operation, Reply, Step};
pub use step::{Condition, Expiry, KeyStep, Ttl};
