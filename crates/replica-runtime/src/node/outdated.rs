//! The signs that other nodes have a newer version of the value type.

use replica::{NodeId, RequestError};
use std::sync::OnceLock;

use super::Error;

/// The first message and the first value that this node could not decode since it started.
#[derive(Default)]
pub(super) struct Outdated {
    sender: OnceLock<NodeId>,
    value: OnceLock<Error>,
}

impl Outdated {
    pub(super) fn note_message(&self, from: NodeId) {
        if self.sender.set(from).is_ok() {
            tracing::error!(peer = from.0, "cannot decode a message; upgrade this node");
        }
    }

    /// Records the error of a call, and returns the error for the caller. A reply that this node
    /// cannot decode looks like no reply to the protocol.
    pub(super) fn explain(&self, error: Error) -> Error {
        use RequestError::{Deadline, Recovering, SessionUnmet, Unreachable};
        match &error {
            Error::Decode(_) => {
                self.value.get_or_init(|| error.clone());
                error
            }
            Error::Request(
                Deadline { .. } | Recovering { .. } | SessionUnmet { .. } | Unreachable { .. },
            ) => self.message_error(error.may_take_effect()).unwrap_or(error),
            _ => error,
        }
    }

    pub(super) fn message_error(&self, may_take_effect: bool) -> Option<Error> {
        let peer = *self.sender.get()?;
        Some(Error::Outdated {
            peer,
            may_take_effect,
        })
    }

    pub(super) fn reason(&self) -> Option<String> {
        let message = self.message_error(false);
        message.as_ref().or(self.value.get()).map(Error::to_string)
    }
}
