//! Clocks, random numbers, locks and blocking work, for all other modules.

use replica::protocol::Now;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::runtime::{Handle, RuntimeFlavor};

/// A node's clocks: those of the system, unless a test shifts them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Clock(Option<Shift>);

/// How far a test has moved a node's clocks, in milliseconds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shift {
    /// The time that a test has added to both the wall clock and the monotonic clock.
    pub(crate) advance_ms: Arc<AtomicU64>,
    /// The error of the wall clock.
    pub(crate) skew_ms: Arc<AtomicI64>,
}

impl Clock {
    pub(crate) const fn shifted(shift: Shift) -> Self {
        Self(Some(shift))
    }

    /// Reads both clocks. `Now::elapsed_ms` counts from `started`.
    pub(crate) fn now(&self, started: Instant) -> Now {
        self.shift(now(started))
    }

    pub(crate) fn unix_ms(&self) -> u64 {
        self.shift(Now {
            elapsed_ms: 0,
            unix_ms: unix_ms(),
        })
        .unix_ms
    }

    fn shift(&self, now: Now) -> Now {
        let Some(shift) = &self.0 else { return now };
        let advance_ms = shift.advance_ms.load(Relaxed);
        Now {
            elapsed_ms: now.elapsed_ms + advance_ms,
            unix_ms: (now.unix_ms + advance_ms).saturating_add_signed(shift.skew_ms.load(Relaxed)),
        }
    }
}

/// Reads both clocks of the system. `Now::elapsed_ms` counts from `started`.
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
