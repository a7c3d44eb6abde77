//! Tools for testing a [`Storage`](replica_proto::storage::Storage) backend.

pub mod conformance;
mod faulty;

pub use faulty::{CommitFault, CrashFault, FaultRates, FaultyStorage};
