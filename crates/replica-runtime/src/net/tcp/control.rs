//! Control frames, which travel backwards on the small lane that the peer has dialled.
//!
//! That direction carries no data, so control frames never wait behind data, not even in the
//! kernel.

use bytes::BytesMut;
use replica::NodeId;
use std::io;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;

use super::batch::Batch;
use super::counters::PeerCounters;
use super::error::LinkError;
use super::protocol::Lane;
use super::receiving::Receiving;
use super::stream::Stream;
use crate::net::{Frame, Handler};
use crate::system::lock;

/// The maximum size of a control frame, and the maximum number that can be queued. A frame beyond
/// either limit is sent with the data.
const MOST_BYTES: usize = 4 << 10;
const MOST_FRAMES: usize = 4 << 10;

/// The queue of control frames for a peer. It exists while the peer has a small lane to this node.
#[derive(Debug, Default)]
pub(super) struct WayBack(Mutex<Option<mpsc::Sender<Frame>>>);

/// The control frames that one accepted connection has yet to write.
pub(super) struct Outgoing {
    queue: Option<mpsc::Receiver<Frame>>,
    frames: Vec<Frame>,
    /// The rest of a cancelled write, which must precede any other bytes.
    batch: Batch,
}

/// The frames that arrive on a dialled connection: control frames and replies to heartbeats.
pub(super) struct Replies(Receiving);

impl WayBack {
    /// Directs further control frames to a new connection of `lane`, unless that is the large lane.
    pub(super) fn open(&self, lane: Lane) -> Outgoing {
        let (sender, queue) = mpsc::channel(MOST_FRAMES);
        let queue = (lane == Lane::Small).then(|| {
            *lock(&self.0) = Some(sender);
            queue
        });
        Outgoing {
            queue,
            frames: Vec::new(),
            batch: Batch::default(),
        }
    }

    /// Drops the queue, which closes the small lane that the peer has dialled.
    pub(super) fn close(&self) {
        *lock(&self.0) = None;
    }

    /// Queues a control frame, or returns it if it must go with the data.
    pub(super) fn offer(&self, frame: Frame) -> Option<Frame> {
        if !frame.is_control() || frame.len() > MOST_BYTES {
            return Some(frame);
        }
        match &*lock(&self.0) {
            Some(sender) => sender.try_send(frame).err().map(|it| it.into_inner()),
            None => Some(frame),
        }
    }
}

impl Outgoing {
    /// Waits for frames, and returns `false` if the connection must end. Cancelling it loses
    /// nothing.
    pub(super) async fn filled(&mut self) -> bool {
        match &mut self.queue {
            Some(queue) => queue.recv_many(&mut self.frames, MOST_FRAMES).await > 0,
            None => std::future::pending().await,
        }
    }

    /// Writes the remaining frames, and waits for the peer to close the connection. Closing it with
    /// unread bytes would reset it, and lose those frames.
    pub(super) async fn finish(
        &mut self,
        stream: &mut Stream,
        counters: &PeerCounters,
    ) -> io::Result<()> {
        let Some(queue) = &mut self.queue else {
            return Ok(());
        };
        queue.close();
        self.write(stream, counters).await?;
        while self.filled().await {
            self.write(stream, counters).await?;
        }
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink())
            .await
            .map(drop)
    }

    /// Writes the frames that have been [taken](Self::filled). Cancelling it loses nothing.
    pub(super) async fn write(
        &mut self,
        stream: &mut Stream,
        counters: &PeerCounters,
    ) -> io::Result<()> {
        let counters = &counters.small;
        for frame in self.frames.drain(..) {
            counters.frames_sent.fetch_add(1, Relaxed);
            (counters.bytes_sent).fetch_add(4 + frame.len() as u64, Relaxed);
            self.batch.push(frame);
        }
        self.flush(stream).await
    }

    /// Writes an empty frame. Cancelling it loses nothing.
    pub(super) async fn write_heartbeat(&mut self, stream: &mut Stream) -> io::Result<()> {
        self.batch.push(Frame::default());
        self.flush(stream).await
    }

    async fn flush(&mut self, stream: &mut Stream) -> io::Result<()> {
        self.batch.seal();
        stream.write_all_buf(&mut self.batch).await?;
        stream.flush().await
    }
}

impl Replies {
    /// Creates a reader whose buffer holds the bytes that followed the handshake.
    pub(super) fn new(buffer: BytesMut) -> Self {
        Self(Receiving::new(buffer, Lane::Small, MOST_BYTES))
    }

    /// Reads once. Cancelling it loses nothing.
    pub(super) async fn read(&mut self, stream: &mut Stream) -> Result<(), LinkError> {
        match stream.read_buf(self.0.room()).await? {
            0 => Err(LinkError::Closed),
            _ => Ok(()),
        }
    }

    /// Passes the complete control frames on. Returns whether any frame was complete.
    pub(super) fn deliver(
        &mut self,
        from: NodeId,
        handler: &dyn Handler,
        counters: &PeerCounters,
    ) -> Result<bool, LinkError> {
        let malformed = |_| {
            LinkError::Malformed("it sent data other than heartbeat replies and control frames")
        };
        let mut has_reply = false;
        while let Some(frame) = self.0.next().map_err(malformed)? {
            has_reply = true;
            if !frame.is_empty() {
                counters.frames_received.fetch_add(1, Relaxed);
                counters
                    .bytes_received
                    .fetch_add(4 + frame.len() as u64, Relaxed);
                handler.message(from, frame);
            }
        }
        Ok(has_reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stop_completes_the_frame_whose_write_it_has_cancelled() {
        for socket_bytes in [1, 3, 7] {
            let (near, mut far) = tokio::io::duplex(socket_bytes);
            let mut stream: Stream = Box::new(near);
            let counters = PeerCounters::default();
            let mut outgoing = WayBack::default().open(Lane::Small);
            let mut frame = Frame::default();
            frame.push("whole".into());
            outgoing.frames.push(frame);
            tokio::select! {
                biased;
                _ = outgoing.write(&mut stream, &counters) => panic!("the socket is too small"),
                () = std::future::ready(()) => {}
            }

            let read = async move {
                let mut bytes = Vec::new();
                far.read_to_end(&mut bytes).await.map(|_| bytes)
            };
            let (finished, bytes) = tokio::join!(outgoing.finish(&mut stream, &counters), read);
            finished.expect("the peer reads");
            assert_eq!(bytes.expect("the stream ends"), b"\0\0\0\x05whole");
        }
    }
}
