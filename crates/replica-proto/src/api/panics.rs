//! Turns panics in the application's code into errors.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::api::{Policy, RequestError};

/// The number of characters of a panic's message that an error keeps.
const MESSAGE_CHARS: usize = 1_000;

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
