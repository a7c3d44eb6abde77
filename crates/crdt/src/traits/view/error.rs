//! The error of a conversion between a CRDT and plain data.

use alloc::format;
use alloc::string::{String, ToString as _};
use core::fmt::Display;

use crate::causal::path::escape;

/// The error returned when a conversion between a CRDT and plain data, such as JSON or an ordinary
/// struct, fails because the data does not match the target type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the value at {pointer:?} does not fit: {reason}")]
#[non_exhaustive]
pub struct ViewError {
    /// A JSON Pointer to the value that caused the error, or to a value that contains that value.
    pub pointer: String,
    /// What was found, and what was expected.
    pub reason: String,
}

impl ViewError {
    /// Creates an error with an empty `pointer`. During `View::fill`, each enclosing container
    /// prepends its key or index as the error propagates.
    pub fn new(reason: impl Display) -> Self {
        Self {
            pointer: String::new(),
            reason: reason.to_string(),
        }
    }

    pub(crate) fn inside(self, key: impl Display) -> Self {
        let pointer = format!("/{}{}", escape(&key.to_string()), self.pointer);
        Self { pointer, ..self }
    }
}
