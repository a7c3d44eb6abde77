//! Writes the frames and heartbeats of one dialled connection, and reads what comes back.

use bytes::Buf as _;
use replica::NodeId;
use std::future::poll_fn;
use std::io::IoSlice;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncWrite as _, AsyncWriteExt as _};
use tokio::time::{self, Instant};

use super::batch::Batch;
use super::control::Replies;
use super::error::LinkError;
use super::heartbeats::Heartbeats;
use super::peer::Peer;
use super::protocol::Lane;
use super::shared::Shared;
use super::stream::Stream;
use crate::net::frame::Frame;

/// The maximum number of frames and bytes offered to one system call.
const BATCH_FRAMES: usize = 1024;
const BATCH_BYTES: usize = 256 * 1024;
/// The maximum number of slices in one vectored write.
const SLICES: usize = 64;

/// Writes batches.
pub(super) struct Writer<'a> {
    pub(super) shared: &'a Shared,
    pub(super) to: NodeId,
    pub(super) peer: &'a Peer,
    pub(super) lane: Lane,
    pub(super) heartbeats: Heartbeats,
    /// Whether the lane was last reported as idle on this connection.
    pub(super) reported_idle: Option<bool>,
    pub(super) batch: Batch,
    pub(super) frames: Vec<Frame>,
    pub(super) replies: Replies,
}

impl Writer<'_> {
    /// Reports that the lane has started or stopped postponing its heartbeats, if it has.
    pub(super) fn report_idle(&mut self) {
        let is_idle = self.heartbeats.is_postponing();
        if self.reported_idle.replace(is_idle) != Some(is_idle) {
            let changed = |is_idle| self.shared.handler.idle(self.to, is_idle);
            self.peer.set_idle(self.lane, is_idle, changed);
        }
    }

    /// Writes the oldest queued frames. Returns false if there were none.
    pub(super) async fn write_some(&mut self, stream: &mut Stream) -> Result<bool, LinkError> {
        let queue = self.peer.queue(self.lane);
        let counters = self.peer.counters.lane(self.lane);
        if !queue.take(&mut self.frames, BATCH_FRAMES, BATCH_BYTES, counters) {
            return Ok(false);
        }
        let count = self.frames.len();
        let bytes = self.frames.iter().map(Frame::len).sum();
        for frame in self.frames.drain(..) {
            self.batch.push(frame);
        }
        self.heartbeats.note_data();
        self.write_batch(stream).await?;
        queue.written(count, bytes, counters);
        counters.frames_sent.fetch_add(count as u64, Relaxed);
        let with_lengths = (bytes + 4 * count) as u64;
        counters.bytes_sent.fetch_add(with_lengths, Relaxed);
        self.lane.give_way().await;
        Ok(true)
    }

    /// Writes and flushes the batch, and a heartbeat if one is due. Fails if the peer neither
    /// replies nor accepts bytes for too long.
    pub(super) async fn write_batch(&mut self, stream: &mut Stream) -> Result<(), LinkError> {
        if self.heartbeats.take_due(Instant::now()) {
            self.batch.push(Frame::default());
        }
        self.report_idle();
        let mut is_blocked = false;
        self.batch.seal();
        loop {
            let left = self.heartbeats.time_left(Instant::now());
            let write = poll_fn(|context| {
                let polled = self.poll_write(stream, context, is_blocked);
                is_blocked = polled.is_pending();
                if !is_blocked {
                    return polled;
                }

                // A large socket buffer on a slow link can block a write for much longer than
                // `dead`. Only the peer's replies show that the data moves.
                loop {
                    ready!(pin!(self.replies.read(stream)).poll(context))?;
                    self.handle_replies()?;
                }
            });
            match time::timeout(left, write).await {
                Ok(result) => return result,
                Err(_) if self.heartbeats.time_left(Instant::now()).is_zero() => {
                    return Err(LinkError::Dead(self.heartbeats.dead));
                }
                Err(_) => {}
            }
        }
    }

    /// Writes as much of the batch as the socket accepts, and then flushes it.
    fn poll_write(
        &mut self,
        stream: &mut Stream,
        context: &mut Context<'_>,
        was_blocked: bool,
    ) -> Poll<Result<(), LinkError>> {
        let mut stream = Pin::new(stream);
        while self.batch.has_remaining() {
            let mut slices = [IoSlice::new(&[]); SLICES];
            let count = self.batch.chunks_vectored(&mut slices);
            let written = ready!(
                stream
                    .as_mut()
                    .poll_write_vectored(context, &slices[..count])
            )?;
            if written == 0 {
                return Poll::Ready(Err(LinkError::Closed));
            }
            // A full socket buffer drains only if the peer acknowledges bytes, so the link is
            // alive.
            if was_blocked {
                self.heartbeats.note_progress(Instant::now());
            }
            self.batch.advance(written);
        }
        stream.poll_flush(context).map_err(LinkError::from)
    }

    /// Closes the connection, and waits for the peer to close it after reading everything. A
    /// heartbeat reply to a closed socket would reset the connection and lose the data in flight.
    pub(super) async fn close(&mut self, stream: &mut Stream) -> Result<(), LinkError> {
        stream.shutdown().await?;
        while self.replies.read(stream).await.is_ok() {
            self.handle_replies()?;
        }
        Ok(())
    }

    /// Processes the frames that have been read.
    pub(super) fn handle_replies(&mut self) -> Result<(), LinkError> {
        let handler = &*self.shared.handler;
        if self
            .replies
            .deliver(self.to, handler, &self.peer.counters)?
        {
            self.heartbeats.note_reply(Instant::now());
            handler.heard(self.to);
        }
        Ok(())
    }
}
