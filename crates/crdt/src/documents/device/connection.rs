//! A device's connection to one node, and the signs that the node is gone.

use alloc::string::String;

use super::SyncError;
use super::wire::Decoder;

/// The longest time limit for connecting, and the limit for fetching a token.
const TIMEOUT_MS: u64 = 10_000;

/// The time for which a node may be silent after a request. It doubles after each such silence, so
/// that a slow network or node still works.
pub(super) const FIRST_PATIENCE_MS: u64 = 2_500;

/// A device that was itself suspended gets this long to read the replies that wait for it.
const GRACE_MS: u64 = 250;

/// The bytes of an unfinished transfer that extend the allowed silence by a millisecond. Behind a
/// router's queue of 64 KB at 100 kbit/s, one lost segment stalls TCP for 5 to 10 seconds, and a
/// new connection would repeat the transfer.
const BYTES_PER_MS: usize = 32;

/// The least size of an upload.
const UPLOAD_BYTES: usize = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct Connection {
    pub(super) decoder: Decoder,
    pub(super) heard_ms: u64,
    pub(super) answered_ms: u64,
    /// The longest silence without a request. `None` until the node's first heartbeat.
    pub(super) timeout_ms: Option<u64>,
    /// The token for the queued documents, and the time at which a fresh one was requested.
    pub(super) token: String,
    pub(super) fetch_ms: Option<u64>,
    /// The node's limit on open documents, once it has refused one.
    pub(super) capacity: Option<usize>,
    /// The time since which some request has been without a reply.
    busy_ms: Option<u64>,
    /// The size of the largest upload since `busy_ms`.
    upload_bytes: usize,
    /// The time at which the device found that its patience had run out.
    suspected_ms: Option<u64>,
}

/// The reason why a device leaves its node.
pub(super) enum Timeout {
    /// The node has not replied. Another one may.
    Stalled(SyncError),
    Expired(SyncError),
}

impl Connection {
    pub(super) fn hear(&mut self, now_ms: u64) {
        self.heard_ms = now_ms;
        self.suspected_ms = None;
    }

    /// Notes the bytes that were just sent. Returns `true` if all requests have had quick replies.
    pub(super) fn note_requests(&mut self, is_awaited: bool, bytes: usize, now_ms: u64) -> bool {
        if is_awaited {
            self.busy_ms.get_or_insert(now_ms);
            if bytes >= UPLOAD_BYTES {
                self.upload_bytes = self.upload_bytes.max(bytes);
            }
            return false;
        }
        self.upload_bytes = 0;
        let busy_ms = self.busy_ms.take();
        busy_ms.is_some_and(|since_ms| now_ms < since_ms + FIRST_PATIENCE_MS / 2)
    }

    /// Returns the time of the next check, or the timeout that has passed.
    pub(super) fn check(&mut self, patience_ms: u64, now_ms: u64) -> Result<u64, Timeout> {
        let silence = |since_ms: u64| {
            let ms = now_ms - since_ms;
            SyncError::unavailable(format_args!("the node was silent for {ms} ms"))
        };
        let timeout_ms = self.timeout_ms.unwrap_or(TIMEOUT_MS);
        let silent_ms = self.heard_ms.saturating_add(timeout_ms);
        if now_ms >= silent_ms {
            return Err(Timeout::Expired(silence(self.heard_ms)));
        }
        let token_ms = self.fetch_ms.map_or(u64::MAX, |ms| ms + TIMEOUT_MS);
        if now_ms >= token_ms {
            let reason = format_args!("no token came within {TIMEOUT_MS} ms");
            return Err(Timeout::Expired(SyncError::unavailable(reason)));
        }
        let next_ms = silent_ms.min(token_ms);
        // Connecting is the first request.
        let asked_ms = self.timeout_ms.map_or(Some(0), |_| self.busy_ms);
        let Some(since_ms) = asked_ms.map(|ms| ms.max(self.heard_ms)) else {
            self.suspected_ms = None;
            return Ok(next_ms);
        };

        let transfer_bytes = self.upload_bytes.max(self.decoder.buffered_bytes());
        let extension_ms = (transfer_bytes / BYTES_PER_MS) as u64;
        let due_ms = (since_ms + extension_ms).saturating_add(patience_ms);
        if now_ms < due_ms {
            return Ok(next_ms.min(due_ms));
        }
        let last_ms = *self.suspected_ms.get_or_insert(now_ms) + GRACE_MS;
        if now_ms >= last_ms {
            return Err(Timeout::Stalled(silence(since_ms)));
        }
        Ok(next_ms.min(last_ms))
    }
}
