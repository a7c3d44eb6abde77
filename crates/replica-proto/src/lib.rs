//! The replication protocol of the crate `replica`, as a state machine without I/O, threads, locks
//! or clocks.
//!
//! Depend on `replica`, which re-exports these modules under the same names.

pub mod api;
#[doc(hidden)]
pub mod internal;
pub mod layout;
#[cfg(test)]
mod layout_tests;
#[doc(hidden)]
pub mod members;
pub mod policies;
pub mod protocol;
pub mod storage;
