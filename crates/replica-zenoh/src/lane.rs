//! A bounded queue of frames, and the thread that publishes them.
//!
//! A publication blocks its thread while a link is congested, and a node must never block.

use replica_runtime::net::Frame;
use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use tokio::sync::oneshot;
use zenoh::bytes::ZBytes;
use zenoh::qos::{CongestionControl, Priority};
use zenoh::{Session, Wait as _};

use crate::parts;

const QUEUE_FRAMES: usize = 16_384;

/// A queue that holds less than this accepts one more frame of any size.
const QUEUE_BYTES: usize = 64 << 20;

/// A frame to publish.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) key: String,
    pub(crate) frame: Frame,
    pub(crate) is_split: bool,
}

/// Publishes frames in order, with one quality of service.
#[derive(Debug)]
pub(crate) struct Lane {
    queue: mpsc::SyncSender<Outgoing>,
    bytes: Arc<AtomicUsize>,
    ended: oneshot::Receiver<()>,
}

impl Lane {
    pub(crate) fn start(
        session: Session,
        priority: Priority,
        congestion: CongestionControl,
    ) -> io::Result<Self> {
        let (queue, frames) = mpsc::sync_channel::<Outgoing>(QUEUE_FRAMES);
        let bytes = Arc::<AtomicUsize>::default();
        let (end, ended) = oneshot::channel();
        let queued = Arc::clone(&bytes);
        let thread = std::thread::Builder::new().name("replica-zenoh".into());
        thread.spawn(move || {
            for Outgoing {
                key,
                frame,
                is_split,
            } in frames
            {
                let put = |payload: ZBytes| {
                    let put = session.put(&key, payload).priority(priority);
                    put.congestion_control(congestion)
                };
                let published = if is_split {
                    parts::split(&frame)
                        .into_iter()
                        .try_for_each(|(header, part)| {
                            put(part.into()).attachment(header.to_vec()).wait()
                        })
                } else {
                    put(payload(&frame)).wait()
                };
                if let Err(error) = published {
                    tracing::debug!(%error, "zenoh has refused a frame");
                }
                queued.fetch_sub(frame.len(), Relaxed);
            }
            drop(end);
        })?;
        Ok(Self {
            queue,
            bytes,
            ended,
        })
    }

    /// Queues a frame, or drops it if the queue is full.
    pub(crate) fn send(&self, outgoing: Outgoing) {
        let size = outgoing.frame.len();
        let has_space = self.bytes.fetch_add(size, Relaxed) < QUEUE_BYTES;
        if !has_space || self.queue.try_send(outgoing).is_err() {
            self.bytes.fetch_sub(size, Relaxed);
        }
    }

    /// Completes when all queued frames are published.
    pub(crate) async fn flush(self) {
        drop(self.queue);
        let _closed = self.ended.await;
    }
}

/// Converts a frame without copying its pieces.
fn payload(frame: &Frame) -> ZBytes {
    let mut writer = ZBytes::writer();
    for piece in frame.pieces() {
        writer.append(piece.clone().into());
    }
    writer.finish()
}
