//! Policies for applications: registers with expiry and compare-and-set, causal values with expiry,
//! and tables with two-part keys.

#[cfg(feature = "documents")]
#[doc(hidden)]
pub mod chunks;
pub mod expiring;
mod integer;
pub mod register;
mod replies;
pub mod table;
