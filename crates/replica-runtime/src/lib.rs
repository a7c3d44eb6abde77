//! Network and disk for the `replica` crate.

pub mod cluster;
pub mod disk;
pub mod host;
pub mod net;

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Returns random bits. The standard library seeds its hash keys from the operating system.
fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// Locks a mutex whose data stays valid if a holder panics.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
