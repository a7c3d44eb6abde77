//! The client for programs with tokio and a file system.
//!
//! One task drives the device, and runs its storage jobs on the blocking threads.

mod builder;
mod client;
mod dial;
mod directory;
mod document;
mod error;
mod lock;
mod shared;
mod slot;
mod socket;
mod storage;
mod task;
mod token;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use builder::ClientBuilder;
pub use client::Client;
pub use document::SharedDocument;
pub use error::Error;
pub use token::Token;

/// Locks a mutex. A document stays valid if the closure of an edit panics.
fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
