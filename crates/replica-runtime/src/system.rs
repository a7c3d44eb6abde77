//! Clocks, random numbers, locks and blocking work, for all other modules.

use replica::protocol::Now;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Reads both clocks. `Now::elapsed_ms` counts from `started`.
pub(crate) fn now(started: Instant) -> Now {
    Now {
        elapsed_ms: milliseconds(started.elapsed()),
        unix_ms: unix_ms(),
    }
}

pub(crate) fn unix_ms() -> u64 {
    milliseconds(UNIX_EPOCH.elapsed().unwrap_or_default())
}

pub(crate) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns random bits. The standard library seeds its hash keys from the operating system.
pub(crate) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// Locks a mutex whose data stays valid if a holder panics.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs blocking work. On a multi-threaded runtime, the thread's other tasks move elsewhere first.
pub(crate) fn blocking<T>(work: impl FnOnce() -> T) -> T {
    if may_block() {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Returns whether the current runtime can move its other tasks away from a thread that blocks.
pub(crate) fn may_block() -> bool {
    Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
}
