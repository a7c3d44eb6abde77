//! The half of a connection that awaits replies in turn and writes them, for as long as the client takes them.

use bytes::BytesMut;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{self, Instant};

use super::{LONG_BYTES, Pending, Replying};
use crate::backpressure::share::Counted;
use crate::backpressure::throttle::Throttle;
use crate::commands::Shared;
use crate::resp::reply::{Protocol, Reply};
use crate::telemetry::metrics::{RequestMetrics, Watch};

/// How long a client may read nothing of more than that, while the replies of all take too much room.
const CROWDED_PATIENCE: Duration = Duration::from_secs(2);

/// Awaits the replies in order and writes them, as many at a time as are ready.
pub(super) async fn send_replies<W: AsyncWrite + Unpin>(
    mut output: Output<W>,
    mut queue: mpsc::Receiver<Pending>,
    unanswered: &AtomicUsize,
    throttle: &Throttle,
) -> io::Result<()> {
    while let Some(pending) = output.meanwhile(queue.recv()).await? {
        let protocol = pending.protocol;
        let watch = pending.watch;
        let mut is_short = pending.is_short;
        match pending.reply {
            Replying::Ready(reply) | Replying::Long { reply, .. } => {
                is_short &= output.encode(reply, protocol, watch, throttle).await?;
            }
            Replying::Waiting(reply) => {
                let reply = output.meanwhile(reply).await?;
                unanswered.fetch_sub(1, Ordering::Relaxed);
                is_short &= output.encode(reply, protocol, watch, throttle).await?;
            }
            // Counted when they were encoded.
            Replying::Encoded(encoded) => output.append(encoded),
        }
        if is_short {
            throttle.note_short();
        }
        output.count();
        if output.is_full() {
            output.drain().await?;
            output.buffer = BytesMut::new();
        }
    }
    output.drain().await?;
    let closed = time::timeout(output.stall_timeout, output.writer.shutdown());
    closed.await.map_err(|_| not_read())?
}

/// Replies on their way to the client.
pub(super) struct Output<W> {
    writer: W,
    buffer: BytesMut,
    /// Whether all that was written has left this process. TLS keeps some back until it is told.
    is_flushed: bool,
    /// Bytes in the buffer at which nothing more is encoded.
    limit_bytes: usize,
    /// Its part of what no client has read.
    unread: Counted,
    /// Since when the client has taken nothing of what is there for it.
    still_since: Option<Instant>,
    stall_timeout: Duration,
    metrics: Arc<RequestMetrics>,
}

impl<W: AsyncWrite + Unpin> Output<W> {
    pub(super) fn new(writer: W, shared: &Shared, unread: Counted) -> Self {
        let limits = shared.backend.limits();
        Self {
            writer,
            buffer: BytesMut::new(),
            is_flushed: true,
            limit_bytes: limits.output_buffer_bytes,
            unread,
            still_since: None,
            stall_timeout: limits.stall_timeout,
            metrics: Arc::clone(&shared.metrics),
        }
    }

    /// Takes note of how much is in the buffer.
    fn count(&mut self) {
        let bytes = self.buffer.len();
        self.unread.set(if bytes < LONG_BYTES { 0 } else { bytes });
    }

    /// Whether the client has to read before more is encoded.
    fn is_full(&self) -> bool {
        let bytes = self.buffer.len();
        bytes >= self.limit_bytes || bytes >= LONG_BYTES && self.unread.is_in_the_way()
    }

    /// Puts a reply into the buffer; a long one when it is its turn. Tells whether it was short.
    async fn encode(
        &mut self,
        reply: Reply,
        protocol: Protocol,
        watch: Watch,
        throttle: &Throttle,
    ) -> io::Result<bool> {
        let bytes = reply.bytes();
        if bytes >= LONG_BYTES {
            self.meanwhile(throttle.pass(bytes)).await?;
        }
        self.metrics.answered(watch, &reply);
        let encoded = reply.encode(protocol, &mut self.buffer);
        encoded.map_err(io::Error::other)?;
        Ok(bytes < LONG_BYTES)
    }

    fn append(&mut self, encoded: BytesMut) {
        if self.buffer.is_empty() {
            self.buffer = encoded;
        } else {
            self.buffer.extend_from_slice(&encoded);
        }
    }

    fn is_done(&self) -> bool {
        self.buffer.is_empty() && self.is_flushed
    }

    /// Awaits the future and writes until it is complete.
    async fn meanwhile<T>(&mut self, future: impl Future<Output = T>) -> io::Result<T> {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                biased;
                value = &mut future => return Ok(value),
                advanced = self.advance(), if !self.is_done() => advanced?,
            }
        }
    }

    /// Writes everything.
    async fn drain(&mut self) -> io::Result<()> {
        while !self.is_done() {
            self.advance().await?;
        }
        Ok(())
    }

    /// Writes what the client takes now. Nothing is lost if the returned future is dropped.
    async fn advance(&mut self) -> io::Result<()> {
        let since = *self.still_since.get_or_insert_with(Instant::now);
        let patience = (since, self.stall_timeout);
        if self.buffer.is_empty() {
            in_time(self.writer.flush(), patience, &self.unread).await?;
            self.is_flushed = true;
        } else {
            // Set before the bytes go: whoever awaits this may not come back.
            self.is_flushed = false;
            match in_time(
                self.writer.write_buf(&mut self.buffer),
                patience,
                &self.unread,
            )
            .await?
            {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                bytes => self.metrics.bytes_sent.inc_by(bytes as u64),
            };
            self.count();
        }
        self.still_since = None;
        Ok(())
    }
}

/// Awaits a client that has taken nothing since a moment, for as long as it may.
async fn in_time<T>(
    taken: impl Future<Output = io::Result<T>>,
    (since, stall_timeout): (Instant, Duration),
    unread: &Counted,
) -> io::Result<T> {
    let mut taken = pin!(taken);
    loop {
        let left = stall_timeout.saturating_sub(since.elapsed());
        if let Ok(taken) = time::timeout(left.min(CROWDED_PATIENCE), &mut taken).await {
            return taken;
        }
        let patience = if unread.is_in_the_way() {
            CROWDED_PATIENCE.min(stall_timeout)
        } else {
            stall_timeout
        };
        if since.elapsed() >= patience {
            return Err(not_read());
        }
    }
}

fn not_read() -> io::Error {
    let reason = "the client is not reading its replies";
    io::Error::new(io::ErrorKind::TimedOut, reason)
}
