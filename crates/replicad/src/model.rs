//! The data that a node stores: its two keyspaces, their requests and their conflict resolution.

pub(crate) mod levels;
pub mod password;
pub mod policies;
pub mod store;

use std::pin::Pin;

/// A boxed future that may move between threads.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send + 'static>>;

/// Parses an integer as Redis does: without a plus sign, leading zeros or spaces.
pub(crate) fn parse_integer(text: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text).then_some(number)
}
