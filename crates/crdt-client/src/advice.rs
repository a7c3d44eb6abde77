//! What to do about a local copy that does not open.

use crdt::document::DocumentError;
use crdt::encoding::EnvelopeError;

pub(crate) const fn advice(cause: &DocumentError) -> &'static str {
    match cause {
        DocumentError::UnknownField { .. }
        | DocumentError::Incompatible { .. }
        | DocumentError::Envelope(
            EnvelopeError::UnknownVersion { .. } | EnvelopeError::InvalidValue { .. },
        ) => "a newer version of the program wrote this copy, so keep it until the upgrade",
        _ => "the client's `forget` discards the copy, with any unconfirmed edits",
    }
}
