//! Timestamps and logical clocks.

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
