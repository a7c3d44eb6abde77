//! Reads the frames of one device, within its rates and the node's buffers.

use bytes::Bytes;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{Decoder, Incoming, MAX_FRAME_BYTES, max_message_bytes};
use futures_util::StreamExt as _;
use futures_util::stream::SplitStream;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{self, Instant};
use tokio_tungstenite::tungstenite::Message;

use super::limits::Rate;
use super::session::{Advance, Session};
use super::socket::Socket;

/// The least that a frame counts for the rate of bytes, so that empty frames are not free.
const MIN_FRAME_BYTES: usize = 64;

/// The messages that opening a document counts for, because it reads and sends the document.
const OPEN_MESSAGES: usize = 5;

/// The longest time for each frame of a long message, while others wait for its buffer.
const FRAME_TIME: Duration = Duration::from_secs(1);

struct Reader<'a> {
    session: &'a Session<'a>,
    decoder: Decoder,
    messages: &'a Rate,
    /// The long message that is arriving, and the time at which it got its buffer.
    long: Option<(Advance, Instant)>,
    /// The bytes that are still to come of a refused long message.
    refused_bytes: usize,
}

pub(super) async fn read(
    mut frames: SplitStream<Socket>,
    messages: &Rate,
    session: &Session<'_>,
) -> Result<Infallible, SyncError> {
    let limits = &session.server.limits;
    let bytes = Rate::new(limits.bytes_per_second, 1);
    let mut reader = Reader {
        session,
        decoder: Decoder::default(),
        messages,
        long: None,
        refused_bytes: 0,
    };
    let mut silence = pin!(time::sleep(limits.timeout()));
    let mut busy = None;
    loop {
        // This runs only if no frame is ready. Until then, a request may be waiting in the socket.
        let waiting = async {
            if reader.decoder.buffered_bytes() == 0 {
                busy = None;
            }
            silence.as_mut().await;
        };
        // The box keeps the future of an idle connection small.
        let pause = async { Box::pin(time::sleep(FRAME_TIME)).await };
        let frame = tokio::select! {
            biased;
            frame = frames.next() => frame,
            () = pause, if reader.long.is_some() => {
                reader.check_pace()?;
                continue;
            }
            () = waiting => return Err(SyncError::unavailable("the device was silent")),
        };
        let frame = match frame.transpose().map_err(SyncError::unavailable)? {
            Some(Message::Binary(frame)) => frame,
            Some(Message::Ping(_) | Message::Pong(_)) => Bytes::new(),
            Some(Message::Text(_) | Message::Frame(_)) => {
                return Err(SyncError::incompatible("a frame is not binary"));
            }
            Some(Message::Close(_)) | None => {
                return Err(SyncError::unavailable("the device left"));
            }
        };
        busy.get_or_insert_with(|| session.output.busy());
        bytes.take(frame.len().max(MIN_FRAME_BYTES)).await;
        reader.handle(&frame).await?;
        silence.as_mut().reset(Instant::now() + limits.timeout());
    }
}

impl Reader<'_> {
    async fn handle(&mut self, frame: &[u8]) -> Result<(), SyncError> {
        let server = self.session.server;
        let skipped = self.refused_bytes.min(frame.len());
        self.refused_bytes -= skipped;
        self.decoder.push(&frame[skipped..]);
        let max_bytes = max_message_bytes(server.node.engine.config.max_value_bytes);
        let mut is_counted = frame.len() == MAX_FRAME_BYTES;
        while let Some((channel, message)) = self.decoder.take_request(max_bytes)? {
            let is_open = matches!(message, Incoming::Open(_));
            let count = if is_open { OPEN_MESSAGES } else { 1 };
            self.messages.take(count).await;
            let advance = self.long.take().map(|(advance, _)| advance);
            let advance = advance.unwrap_or_default();
            self.session.handle(channel, message, advance).await?;
            is_counted = true;
        }
        // A ping or a fragment costs as much as a message does.
        if !is_counted {
            self.messages.take(1).await;
        }
        if self.long.is_some() {
            self.check_pace()?;
        } else if self.decoder.buffered_bytes() >= MAX_FRAME_BYTES {
            // The box keeps the future of an idle connection small.
            Box::pin(self.start_long_message()).await?;
        }
        Ok(())
    }

    /// Ends a slow long message if others wait for its buffer.
    fn check_pace(&self) -> Result<(), SyncError> {
        let server = self.session.server;
        let frames = self.decoder.buffered_bytes() / MAX_FRAME_BYTES;
        let allowed = (FRAME_TIME * (2 + frames as u32)).min(server.limits.timeout());
        // A semaphore has no permits while anything waits for it.
        if let Some((advance, started)) = &self.long
            && started.elapsed() > allowed
            && let Some(buffer) = &advance.buffer
            && buffer.semaphore().available_permits() == 0
        {
            let limit = server.limits.total_buffer_bytes;
            return Err(server.resources().exhausted("total_buffer_bytes", limit));
        }
        Ok(())
    }

    /// Decides on a long message by its start. Only an authorised device gets a buffer for it.
    async fn start_long_message(&mut self) -> Result<(), SyncError> {
        let server = self.session.server;
        let (missing_bytes, open) = self.decoder.peek_request();
        let size = self.decoder.buffered_bytes() + missing_bytes;
        let mut advance = Advance::default();
        let is_accepted = if let Some((channel, open)) = open {
            self.messages.take(OPEN_MESSAGES).await;
            advance.grant = self.session.grant(channel, &open).await;
            advance.grant.is_some()
        } else {
            if !self.session.was_authorised() {
                SyncError::check_limit("unauthorised message", size, MAX_FRAME_BYTES)?;
            }
            // A device sends a long change only on a channel with write access.
            self.session.can_write()
        };
        if !is_accepted {
            self.decoder = Decoder::default();
            self.refused_bytes = missing_bytes;
            return Ok(());
        }
        let size = size.min(server.input_limit());
        let pool = match advance.grant {
            Some(_) => &server.open_bytes,
            None => &server.change_bytes,
        };
        let buffer = Arc::clone(pool).acquire_many_owned(size as u32);
        advance.buffer = buffer.await.ok();
        self.long = Some((advance, Instant::now()));
        Ok(())
    }
}
