//! Turns panics in the application's code into errors.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::api::{NodeId, Policy, RequestError};

/// The number of characters of a panic's message that an error keeps.
const MESSAGE_CHARS: usize = 1_000;

/// The start of the cause of a [`RequestError::StorageFailed`] that stands for a panic.
const WIRE_PREFIX: &str = "the application's code panicked: ";

/// Runs code of the policy `P`. A panic in `work` must leave the caller's state unchanged.
pub(crate) fn caught<P: Policy, T>(work: impl FnOnce() -> T) -> Result<T, RequestError> {
    if P::IS_TRUSTED {
        return Ok(work());
    }
    catch_unwind(AssertUnwindSafe(work)).map_err(|payload| {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        let message = text
            .unwrap_or("no message")
            .chars()
            .take(MESSAGE_CHARS)
            .collect();
        RequestError::Panicked { message }
    })
}

impl RequestError {
    /// Returns the form in which `node` sends this error. Version 0.1.1 cannot decode `Panicked`.
    pub(crate) fn into_sent(self, node: NodeId) -> Self {
        let Self::Panicked { message } = self else {
            return self;
        };
        let cause = format!("{WIRE_PREFIX}{message}");
        Self::StorageFailed { node, cause }
    }

    /// Reverses [`into_sent`](Self::into_sent).
    pub(crate) fn into_received(self) -> Self {
        if let Self::StorageFailed { cause, .. } = &self
            && let Some(message) = cause.strip_prefix(WIRE_PREFIX)
        {
            return Self::Panicked {
                message: message.to_owned(),
            };
        }
        self
    }
}
