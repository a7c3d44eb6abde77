//! Durable storage for the state of a node.
//!
//! - [`Storage`] is the trait that a storage backend implements.
//! - [`MemoryStorage`] is an in-memory implementation.
//! - [`FaultyStorage`] wraps another backend and injects disk faults.
//! - [`conformance`] is the test suite that every implementation must pass.
//!
//! The last two need the Cargo feature `conformance`, which is on by default.

#![doc(alias = "persistence")]

#[doc(inline)]
pub use replica_proto::storage::{
    MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch,
};
#[cfg(feature = "conformance")]
#[doc(inline)]
pub use replica_sim::storage::{CommitFault, CrashFault, FaultRates, FaultyStorage, conformance};
