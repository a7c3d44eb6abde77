//! The limits on untrusted devices.

use crdt::document::cluster::internal::{MISSED_HEARTBEATS, default_memory_limit};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{self, Instant};

use crate::system::lock;

/// The limits of a [`Server`](super::Server). All apply to each connection, except for those on
/// connections, memory and buffers. None applies to server code or to replication.
///
/// The size limit of a document's content is the node's
/// [`max_value_bytes`](replica::Config::max_value_bytes). These limits are fixed:
///
/// - A document's history may take 16 times the size limit. Removals may take the history and the
///   memory to twice their limits.
/// - A message may take 36 times the size limit, plus 32 KiB.
/// - A document's name may take 1 KiB, a token 16 KiB, and a device's presence 4 KiB.
/// - A document shows the presence of at most 1,000 devices.
/// - A connection gets 0.25 seconds of processor time per second. Beyond that, its input waits.
///
/// An open document takes twice its memory once server code has edited it, or a device has edited a
/// `Merged` field. Each processor core can also decode one large input, which briefly takes up to
/// four times `document_memory_bytes`.
///
/// With its history, a document can take 17 times the size limit on disk, or 33 times after
/// removals. Its stored changes can take three times as much until they are compacted.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The maximum number of connections to this server. The default is 16,384.
    ///
    /// The server refuses a further connection with HTTP status 503, and the device tries another
    /// node. The server then also disconnects the sockets that have had no authorisation for three
    /// seconds, as it does once there are more than 512 without one.
    ///
    /// The server raises the process's limit on open files to fit this number. If the hard limit
    /// is too low, the server accepts fewer connections, so that its peers and its store still get
    /// file descriptors.
    pub connections: usize,
    /// The maximum number of connections that one token has authorised. By default there is no
    /// limit, because all devices may share a token. Set one if each user has a token of their own.
    ///
    /// A connection counts for the first token that has given it access, and each browser tab has a
    /// connection. The server ends a further one with `SyncError::Unavailable`.
    pub connections_per_token: usize,
    /// The maximum number of documents that one connection has open. The default is 256.
    pub open_documents: usize,
    /// The messages per second that a device may send before the server delays them. Opening a
    /// document counts as five messages, and a ping or a WebSocket fragment as one. The default is
    /// 500.
    pub messages_per_second: u32,
    /// The bytes per second that a device may send before the server delays them. The default is 2
    /// MiB.
    pub bytes_per_second: u32,
    /// The maximum bytes that wait to be sent to a slow device. Beyond this, the device is
    /// disconnected, and catches up when it reconnects. The default of a server is 36 times the
    /// size limit of a document, which fits a document with a full history, and at least 8 MiB.
    pub queued_bytes: usize,
    /// The time between two heartbeats. Both ends drop a connection that has been silent for three
    /// heartbeat intervals. The authorisation hook also times out after three intervals. The
    /// default is 10 seconds.
    pub heartbeat: Duration,
    /// The time between two calls of the authorisation hook for an open document. The default is
    /// 60 seconds.
    pub reauthorise: Duration,
    /// The memory that a device's message may take once it is decoded, and to which devices may
    /// grow a document. Beyond it, the server refuses the change with `SyncError::OverLimit`. The
    /// default of a server is 64 times the size limit of a document, and at least 16 MiB.
    pub document_memory_bytes: usize,
    /// The memory of all open documents of the node. The default of a server is 512 MiB, and at
    /// least four times the default of `document_memory_bytes`.
    ///
    /// Beyond it, devices cannot open further documents, nor grow one with a change above 2 KiB.
    /// They get `SyncError::Unavailable`, and try another node. Smaller changes can use a reserve
    /// of a quarter of this limit, and at least twice `document_memory_bytes`.
    pub total_memory_bytes: usize,
    /// The size of each of three buffers that all devices share: for incoming changes above 32 KiB,
    /// for such opens, and for output. The default of a server is 64 MiB, and at least the default
    /// of `document_memory_bytes`.
    ///
    /// Beyond it, further long messages wait. The server disconnects the devices that send one at
    /// less than 32 KiB a second or for three heartbeat intervals, and slow devices with more than
    /// 32 KiB of output. Output beyond twice the limit disconnects any such device.
    pub total_buffer_bytes: usize,
}

/// Delays work that exceeds a rate.
pub(super) struct Rate {
    per_second: u32,
    /// This much of the rate can be used at once.
    burst: Duration,
    /// The time at which the work so far is paid for.
    paid: Mutex<Instant>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 1 << 14,
            connections_per_token: usize::MAX,
            open_documents: 256,
            messages_per_second: 500,
            bytes_per_second: 2 << 20,
            queued_bytes: 8 << 20,
            heartbeat: Duration::from_secs(10),
            reauthorise: Duration::from_secs(60),
            document_memory_bytes: default_memory_limit(1 << 20),
            total_memory_bytes: 512 << 20,
            total_buffer_bytes: 64 << 20,
        }
    }
}

impl Limits {
    /// Returns the defaults for a node with this size limit of a document.
    pub(super) fn for_documents_of(max_bytes: usize) -> Self {
        let defaults = Self::default();
        let document = default_memory_limit(max_bytes);
        Self {
            queued_bytes: defaults.queued_bytes.max(max_bytes.saturating_mul(36)),
            document_memory_bytes: document,
            total_memory_bytes: defaults.total_memory_bytes.max(document.saturating_mul(4)),
            total_buffer_bytes: defaults.total_buffer_bytes.max(document),
            ..defaults
        }
    }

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
    pub(super) fn new(per_second: u32, burst_seconds: u64) -> Self {
        Self {
            per_second,
            burst: Duration::from_secs(burst_seconds),
            paid: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn charge(&self, amount: usize) {
        let mut paid = lock(&self.paid);
        *paid = Instant::now().max(*paid) + Duration::from_secs(amount as u64) / self.per_second;
    }

    /// Waits until the work so far is within the rate.
    pub(super) async fn ready(&self) {
        let paid = *lock(&self.paid);
        if paid > Instant::now() + self.burst {
            time::sleep_until(paid - self.burst).await;
        }
    }

    pub(super) async fn take(&self, amount: usize) {
        self.charge(amount);
        self.ready().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn rate_passes_a_burst_and_delays_all_work_after_an_excess() {
        let rate = Rate::new(10, 1);
        let passes = [10, 1_000_000, 1].map(|amount| rate.take(amount).now_or_never().is_some());
        assert_eq!(passes, [true, false, false]);
    }
}
