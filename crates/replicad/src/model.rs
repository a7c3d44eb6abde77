//! The data that a node stores: its two keyspaces, their requests and their conflict resolution.

pub(crate) mod levels;
pub mod password;
pub mod policies;
pub mod store;

use std::pin::Pin;

/// A boxed future that may move between threads.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;
