//! The messages that wait to be written to one device.

use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{CONNECTION, MAX_FRAME_BYTES, ToDevice, encode};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{self, Instant};
use tokio_util::sync::CancellationToken;

use super::Server;
use crate::node::documents::{Resources, Share};
use crate::system::{lock, milliseconds};

/// The output that a connection may have even if the node's buffers are full.
const OWN_BYTES: usize = MAX_FRAME_BYTES;

/// A device that takes longer than this to read a batch is slow.
const SLOW_WRITE: Duration = Duration::from_secs(1);

/// The longest silence towards a device that waits for a reply. Devices leave after 2.5 seconds.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);

/// A bounded queue. Its writers never wait, so a slow device delays no other.
pub(super) struct Output {
    pub(super) heartbeat: ToDevice,
    pub(super) closed: CancellationToken,
    limit: usize,
    total_limit: usize,
    resources: Arc<Resources>,
    queue: Mutex<Queue>,
    is_filled: Notify,
    /// Has one more reference for each [`Busy`].
    requests: Arc<()>,
    is_busy: Notify,
}

/// Marks a request without a reply, for as long as it exists.
pub(super) type Busy = Arc<()>;

#[derive(Default)]
pub(super) struct Batch {
    pub(super) stream: Vec<u8>,
    pub(super) has_opened: bool,
    pub(super) has_heartbeat: bool,
    pub(super) is_last: bool,
}

struct Queue {
    batch: Batch,
    /// The latest presence message of each channel and handle.
    presence: BTreeMap<(u64, u64), Vec<u8>>,
    queued: Share,
    /// The size of the batch that is being written.
    taken: Share,
    taken_at: Instant,
    /// The time of the last message, or of the first request after it.
    silent_since: Instant,
}

impl Output {
    pub(super) fn new(server: &Server) -> Self {
        let max_document_bytes = server.node.engine.config.max_value_bytes;
        Self {
            heartbeat: ToDevice::Ping {
                interval_ms: milliseconds(server.limits.heartbeat),
                max_document_bytes: max_document_bytes.try_into().unwrap_or(u32::MAX),
            },
            closed: CancellationToken::new(),
            limit: server.limits.queued_bytes,
            total_limit: server.limits.total_buffer_bytes,
            resources: Arc::clone(server.resources()),
            queue: Mutex::new(Queue {
                batch: Batch::default(),
                presence: BTreeMap::new(),
                queued: Share::new(&server.output_bytes, 0),
                taken: Share::new(&server.output_bytes, 0),
                taken_at: Instant::now(),
                silent_since: Instant::now(),
            }),
            is_filled: Notify::new(),
            requests: Arc::default(),
            is_busy: Notify::new(),
        }
    }

    /// Queues a message. The connection's `Closed` is the last one, and replaces a full queue.
    pub(super) fn push(&self, channel: u64, message: &ToDevice) {
        let queue = &mut *lock(&self.queue);
        self.enforce_limits(queue, message);
        if !queue.batch.is_last {
            self.add(queue, channel, message);
        }
    }

    pub(super) fn close(&self, error: SyncError) {
        self.push(CONNECTION, &ToDevice::Closed(error));
    }

    /// Waits for messages, and takes all. The previous batch must have been written.
    pub(super) async fn take(&self) -> Batch {
        lock(&self.queue).taken.set(0);
        self.is_filled.notified().await;
        let queue = &mut *lock(&self.queue);
        let batch = queue.take();
        queue.taken.set(batch.stream.len());
        queue.taken_at = Instant::now();
        queue.batch.is_last = batch.is_last;
        batch
    }

    /// Notes that the node is working on a request, or delays one.
    pub(super) fn busy(&self) -> Busy {
        if !self.has_requests() {
            lock(&self.queue).silent_since = Instant::now();
        }
        let busy = Arc::clone(&self.requests);
        self.is_busy.notify_one();
        busy
    }

    /// Sends extra heartbeats while a request has no reply, so that the device does not leave.
    pub(super) async fn reassure(&self) -> Infallible {
        loop {
            let due = lock(&self.queue).silent_since + BUSY_INTERVAL;
            if !self.has_requests() || self.closed.is_cancelled() {
                self.is_busy.notified().await;
            } else if Instant::now() < due {
                time::sleep_until(due).await;
            } else {
                self.push(CONNECTION, &self.heartbeat);
            }
        }
    }

    /// Completes once the device is too slow to keep the batch that it is being sent.
    pub(super) async fn overstay(&self) {
        let is_full = || lock(&self.queue).taken.total() > self.total_limit;
        loop {
            time::sleep(SLOW_WRITE).await;
            if is_full() {
                // Dropping the queue may free enough.
                self.enforce_limits(&mut lock(&self.queue), &self.heartbeat);
            }
            if is_full() && self.closed.is_cancelled() {
                lock(&self.queue).taken.set(0);
                return;
            }
        }
    }

    fn has_requests(&self) -> bool {
        Arc::strong_count(&self.requests) > 1
    }

    /// Closes the connection if it has no room for `message`.
    fn enforce_limits(&self, queue: &mut Queue, message: &ToDevice) {
        if !queue.batch.is_last
            && let Err(error) = self.check(queue, message)
        {
            queue.take();
            self.add(queue, CONNECTION, &ToDevice::Closed(error));
        }
    }

    /// Checks the limits without the size of `message`, so that one long message always fits.
    fn check(&self, queue: &Queue, message: &ToDevice) -> Result<(), SyncError> {
        let mut own = queue.queued.own() + queue.taken.own();
        if let ToDevice::Opened { delta, .. } | ToDevice::Change(delta) = message {
            own += delta.len();
        }
        // Slow devices go first. They could otherwise fill the buffers just enough to harm others.
        let is_slow = queue.taken.own() > 0 && queue.taken_at.elapsed() >= SLOW_WRITE;
        let shares = if is_slow { 1 } else { 2 };
        if own > OWN_BYTES && queue.queued.total() > self.total_limit.saturating_mul(shares) {
            return Err(self
                .resources
                .exhausted("total_buffer_bytes", self.total_limit));
        }
        SyncError::check_limit("queued output", queue.queued.own(), self.limit)
    }

    fn add(&self, queue: &mut Queue, channel: u64, message: &ToDevice) {
        let mut bytes = queue.queued.own();
        if let ToDevice::Presence(entry) = message {
            let mut latest = Vec::new();
            encode(channel, message, &mut latest);
            bytes += latest.len();
            let older = queue.presence.insert((channel, entry.handle), latest);
            bytes -= older.map_or(0, |it| it.len());
        } else {
            bytes += encode(channel, message, &mut queue.batch.stream);
        }
        queue.queued.set(bytes);
        queue.silent_since = Instant::now();
        match message {
            ToDevice::Opened { .. } => queue.batch.has_opened = true,
            ToDevice::Ping { .. } => queue.batch.has_heartbeat = true,
            ToDevice::Refused(_, error) | ToDevice::Closed(error) => self.count(error),
            _ => {}
        }
        if let (CONNECTION, ToDevice::Closed(error)) = (channel, message) {
            tracing::debug!(%error, "closing the connection of a device");
            queue.presence.clear();
            queue.batch.is_last = true;
            self.closed.cancel();
        }
        self.is_filled.notify_one();
    }

    fn count(&self, error: &SyncError) {
        self.resources.count_refusal(match error {
            SyncError::Denied => "denied",
            SyncError::ReadOnly => "read_only",
            SyncError::Deleted => "deleted",
            SyncError::WrongType => "wrong_type",
            SyncError::TooLarge { .. } => "too_large",
            SyncError::TooManyDocuments { .. } => "open_documents",
            SyncError::Incompatible { .. } => "incompatible",
            SyncError::OverLimit { what, .. } => {
                return self.resources.count_refusal(&what.replace(' ', "_"));
            }
            // Only the source of `Unavailable` knows the cause, and whether it is a refusal.
            _ => return,
        });
    }
}

impl Queue {
    fn take(&mut self) -> Batch {
        let mut batch = mem::take(&mut self.batch);
        for message in mem::take(&mut self.presence).into_values() {
            batch.stream.extend_from_slice(&message);
        }
        self.queued.set(0);
        batch
    }
}
