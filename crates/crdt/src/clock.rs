//! Logical clocks, whose timestamps respect causality.
//!
//! A [`LamportClock`] only counts. A [`HybridClock`] also follows the physical time that you pass
//! in. Both produce the [`Timestamp`]s that last-writer-wins types compare.

pub(crate) mod horizon;
mod hybrid;
mod lamport;
#[cfg(target_has_atomic = "64")]
mod shared_hybrid;
mod timestamp;

pub use hybrid::{HYBRID_EPOCH_UNIX_MS, HybridClock, SlotTooLarge};
pub use lamport::LamportClock;
#[cfg(target_has_atomic = "64")]
pub use shared_hybrid::SharedHybridClock;
pub use timestamp::{ClockError, Timestamp};
