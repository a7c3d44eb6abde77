//! The signs that other nodes have another version of the value type.

use replica::{Config, NodeId, RequestError};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

use super::Error;
use crate::system::lock;

/// The number of sync intervals for which a sign outlasts the request that it may have stalled.
const SYNC_INTERVALS: u64 = 4;

type Latest<T> = Mutex<Option<(Instant, T)>>;

/// The latest message and the latest value that this node could not decode. Both lapse.
pub(super) struct Outdated {
    lifetime: Duration,
    sender: Latest<NodeId>,
    value: Latest<Error>,
}

impl Outdated {
    pub(super) fn new(config: &Config) -> Self {
        let lifetime_ms = config.request_timeout_ms + SYNC_INTERVALS * config.sync_interval_ms;
        Self {
            lifetime: Duration::from_millis(lifetime_ms),
            sender: Mutex::default(),
            value: Mutex::default(),
        }
    }

    pub(super) fn note_message(&self, from: NodeId) {
        if self.recent(&self.sender).is_none() {
            tracing::error!(
                peer = from.0,
                "cannot decode a message; upgrade this node or the peer, whichever is older"
            );
        }
        *lock(&self.sender) = Some((Instant::now(), from));
    }

    /// Records the error of a call, and returns the error for the caller. A reply that this node
    /// cannot decode looks like no reply to the protocol.
    pub(super) fn explain(&self, error: Error) -> Error {
        use RequestError::{Deadline, Recovering, SessionUnmet, Unreachable};
        match &error {
            Error::Decode(_) => {
                *lock(&self.value) = Some((Instant::now(), error.clone()));
                error
            }
            Error::Request(
                Deadline { .. } | Recovering { .. } | SessionUnmet { .. } | Unreachable { .. },
            ) => self.message_error(error.may_take_effect()).unwrap_or(error),
            _ => error,
        }
    }

    pub(super) fn message_error(&self, may_take_effect: bool) -> Option<Error> {
        let peer = self.recent(&self.sender)?;
        Some(Error::Outdated {
            peer,
            may_take_effect,
        })
    }

    pub(super) fn reason(&self) -> Option<String> {
        let message = self.message_error(false);
        Some(message.or_else(|| self.recent(&self.value))?.to_string())
    }

    fn recent<T: Clone>(&self, latest: &Latest<T>) -> Option<T> {
        let (at, sign) = lock(latest).clone()?;
        (at.elapsed() < self.lifetime).then_some(sign)
    }
}
