//! The client for programs with tokio and a file system.
//!
//! One task drives the connection, and one task for each document saves it and closes it.

mod client;
mod connection;
mod directory;
mod document;
mod error;
mod keeper;
mod slot;
mod socket;
mod token;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use client::Client;
pub use document::SharedDocument;
pub use error::Error;
pub use token::Token;

/// Locks a mutex. A document stays valid if the closure of an edit panics.
fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
