//! The bytes that wait to be written to one device.

use bytes::Bytes;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{CONNECTION, ToDevice, encode};
use std::mem;
use std::sync::Mutex;
use tokio::sync::Notify;

use crate::system::lock;

/// A bounded queue. Its writers never wait, so a slow device delays no other.
pub(super) struct Output {
    limit: usize,
    queue: Mutex<Queue>,
    is_filled: Notify,
    is_closed: Notify,
}

#[derive(Default)]
struct Queue {
    stream: Vec<u8>,
    is_closed: bool,
}

impl Output {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            queue: Mutex::default(),
            is_filled: Notify::new(),
            is_closed: Notify::new(),
        }
    }

    /// Queues a message. The connection's `Closed` is the last one, and replaces a full queue.
    pub(super) fn push(&self, channel: u64, message: &ToDevice) {
        let queue = &mut *lock(&self.queue);
        if queue.is_closed {
            return;
        }
        let fits = SyncError::check_limit("queued output", queue.stream.len(), self.limit);
        let (channel, message) = match fits {
            Ok(()) => (channel, message),
            Err(error) => {
                queue.stream = Vec::new();
                (CONNECTION, &ToDevice::Closed(error))
            }
        };
        encode(channel, message, &mut queue.stream);
        self.is_filled.notify_one();
        if let (CONNECTION, ToDevice::Closed(error)) = (channel, message) {
            tracing::debug!(%error, "closing the connection of a device");
            queue.is_closed = true;
            self.is_closed.notify_one();
        }
    }

    /// Waits for messages, and takes all. Also returns whether they are the last. Cancel-safe.
    pub(super) async fn take(&self) -> (Bytes, bool) {
        self.is_filled.notified().await;
        let queue = &mut *lock(&self.queue);
        (mem::take(&mut queue.stream).into(), queue.is_closed)
    }

    pub(super) async fn closed(&self) {
        self.is_closed.notified().await;
    }
}
