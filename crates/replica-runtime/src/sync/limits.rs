//! The limits on untrusted devices.

use crdt::document::cluster::internal::MISSED_HEARTBEATS;
use std::time::Duration;
use tokio::time::{self, Instant};

/// A connection can use this much of its rate at once.
const BURST: Duration = Duration::from_secs(1);

/// The limits of a [`Server`](super::Server). All but `connections` apply to each connection.
///
/// The size limit of a document is the node's
/// [`max_value_bytes`](replica::Config::max_value_bytes).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The maximum number of connections to this server. The default is 16,384.
    ///
    /// The server refuses a further connection with HTTP status 503, and the device tries another
    /// node.
    pub connections: usize,
    /// The maximum number of documents that one connection has open. The default is 256.
    pub open_documents: usize,
    /// The messages per second that a device may send before the server delays them. Opening a
    /// document counts as five messages. The default is 500.
    pub messages_per_second: u32,
    /// The bytes per second that a device may send before the server delays them. The default is 2
    /// MiB.
    pub bytes_per_second: u32,
    /// The maximum bytes that wait to be sent to a slow device. Beyond this, the device is
    /// disconnected, and catches up when it reconnects. The default is 8 MiB; keep it above four
    /// times the size limit of a document.
    pub queued_bytes: usize,
    /// The time between two heartbeats. Both ends drop a connection that has been silent for three
    /// heartbeat intervals. The authorisation hook also times out after three intervals. The
    /// default is 10 seconds.
    pub heartbeat: Duration,
    /// The time between two calls of the authorisation hook for an open document. The default is
    /// 60 seconds.
    pub reauthorise: Duration,
}

/// Delays work that exceeds a rate.
pub(super) struct Rate {
    per_second: u32,
    /// The time at which the work so far is paid for.
    paid: Instant,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 1 << 14,
            open_documents: 256,
            messages_per_second: 500,
            bytes_per_second: 2 << 20,
            queued_bytes: 8 << 20,
            heartbeat: Duration::from_secs(10),
            reauthorise: Duration::from_secs(60),
        }
    }
}

impl Limits {
    /// Returns the longest silence of a device or of the authorisation hook.
    pub(super) fn timeout(&self) -> Duration {
        self.heartbeat * MISSED_HEARTBEATS
    }

    /// Raises zero rates, and keeps the intervals within what a timer takes.
    pub(super) fn clamp(&mut self) {
        for rate in [&mut self.messages_per_second, &mut self.bytes_per_second] {
            *rate = 1.max(*rate);
        }
        for interval in [&mut self.heartbeat, &mut self.reauthorise] {
            *interval = (*interval).clamp(Duration::from_millis(1), Duration::from_secs(1 << 24));
        }
    }
}

impl Rate {
    pub(super) fn new(per_second: u32) -> Self {
        let paid = Instant::now();
        Self { per_second, paid }
    }

    pub(super) async fn take(&mut self, amount: usize) {
        let now = Instant::now();
        self.paid = self.paid.max(now) + Duration::from_secs(amount as u64) / self.per_second;
        if self.paid > now + BURST {
            time::sleep_until(self.paid - BURST).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn rate_passes_a_burst_and_delays_all_work_after_an_excess() {
        let mut rate = Rate::new(10);
        let passes = [10, 1_000_000, 1].map(|amount| rate.take(amount).now_or_never().is_some());
        assert_eq!(passes, [true, false, false]);
    }
}
