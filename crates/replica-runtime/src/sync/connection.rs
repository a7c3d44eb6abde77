//! The socket of one device: its frames and their rates.

use axum::extract::ws::{Message, WebSocket};
use bytes::Bytes;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{
    CONNECTION, Decoder, MAX_FRAME_BYTES, ToDevice, ToNode, max_message_bytes,
};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use tokio::time::{self, Instant};
use tokio_util::task::AbortOnDropHandle;

use super::Server;
use super::limits::Rate;
use super::output::Output;
use super::session::Session;

/// The least that a frame counts for the rate of bytes, so that empty frames are not free.
const MIN_FRAME_BYTES: usize = 64;

/// The messages that opening a document counts for, because it reads and sends the document.
const OPEN_MESSAGES: usize = 5;

/// The time that the messages of one connection may take. A small one can cost a whole pass.
const WORK_MICROS_PER_SECOND: u32 = 250_000;

pub(super) async fn run(server: &Server, socket: WebSocket) {
    let (sink, frames) = socket.split();
    let output = Arc::new(Output::new(server.limits.queued_bytes));
    // In a task of its own, a write does not poll the reading half.
    let writer = AbortOnDropHandle::new(tokio::spawn(write(sink, Arc::clone(&output))));
    let session = Session::new(server, Arc::clone(&output));
    let close = |error| output.push(CONNECTION, &ToDevice::Closed(error));
    tokio::select! {
        Err(error) = read(server, frames, &session) => close(error),
        Err(error) = session.send_heartbeats() => close(error),
        never = session.reauthorise() => match never {},
        () = output.closed() => {}
    }
    drop(session);
    // A device that reads nothing does not learn the reason.
    let _ended = time::timeout(server.limits.heartbeat, writer).await;
}

async fn read(
    server: &Server,
    mut frames: SplitStream<WebSocket>,
    session: &Session<'_>,
) -> Result<Infallible, SyncError> {
    let (limits, mut decoder) = (&server.limits, Decoder::default());
    let max_bytes = max_message_bytes(server.node.engine.config.max_value_bytes);
    let mut bytes = Rate::new(limits.bytes_per_second);
    let mut messages = Rate::new(limits.messages_per_second);
    let (mut work, mut buffer) = (Rate::new(WORK_MICROS_PER_SECOND), None);
    let mut silence = pin!(time::sleep(limits.timeout()));
    loop {
        let frame = tokio::select! {
            biased;
            frame = frames.next() => frame,
            () = &mut silence => return Err(SyncError::unavailable("the device was silent")),
        };
        let frame = match frame.transpose().map_err(SyncError::incompatible)? {
            Some(Message::Binary(frame)) => frame,
            Some(Message::Ping(_) | Message::Pong(_)) => Bytes::new(),
            Some(Message::Text(_)) => return Err(SyncError::incompatible("a frame is not binary")),
            Some(Message::Close(_)) | None => {
                return Err(SyncError::unavailable("the device left"));
            }
        };
        bytes.take(frame.len().max(MIN_FRAME_BYTES)).await;
        decoder.push(&frame);
        while let Some((channel, message)) = decoder.take(max_bytes)? {
            let is_open = matches!(message, ToNode::Open(_));
            messages.take(if is_open { OPEN_MESSAGES } else { 1 }).await;
            let started = Instant::now();
            session.handle(channel, message).await?;
            if !is_open {
                work.take(started.elapsed().as_micros() as usize).await;
            }
        }
        if decoder.buffered_bytes() < MAX_FRAME_BYTES {
            buffer = None;
        } else if buffer.is_none() && session.count_open() == 0 {
            buffer = server.unauthorised_buffers.acquire().await.ok();
        }
        silence.as_mut().reset(Instant::now() + limits.timeout());
    }
}

async fn write(
    mut sink: SplitSink<WebSocket, Message>,
    output: Arc<Output>,
) -> Result<(), axum::Error> {
    loop {
        let (mut stream, is_last) = output.take().await;
        while !stream.is_empty() {
            let frame = stream.split_to(stream.len().min(MAX_FRAME_BYTES));
            sink.send(Message::Binary(frame)).await?;
        }
        if is_last {
            return sink.close().await;
        }
    }
}
