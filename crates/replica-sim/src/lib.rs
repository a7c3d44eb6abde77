//! The test tools of the crate `replica`: a deterministic simulator, consistency checkers, and
//! tests for storage backends.
//!
//! Depend on `replica`, which re-exports them as `replica::sim`, `replica::check` and in
//! `replica::storage`. Each has a Cargo feature.

#[cfg(feature = "check")]
pub mod check;
#[cfg(test)]
mod layout_tests;
#[cfg(feature = "sim")]
pub mod sim;
#[cfg(feature = "conformance")]
pub mod storage;
