//! The WebSocket of a device, whose fragments count against its rate of messages.
//!
//! The WebSocket library joins fragments without reporting them, so they are counted below it.

use crdt::document::cluster::internal::MAX_FRAME_BYTES;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use std::io::{self, Cursor};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::limits::Rate;
use crate::net::BoxFuture;

/// The size of a connection's read buffer. The library's default would dominate its memory.
const READ_BUFFER_BYTES: usize = 2 << 10;

/// The space in a connection's write buffer beside one frame.
const PONG_BYTES: usize = 4 << 10;

/// The longest header of a frame (RFC 6455, section 5.2).
const MAX_HEADER_BYTES: usize = 14;

pub(super) type Socket = WebSocketStream<Metered>;

pub(super) struct Metered {
    stream: TokioIo<Upgraded>,
    fragments: Fragments,
    messages: Arc<Rate>,
    /// Ends when the fragments so far are within the rate.
    delay: Option<BoxFuture<'static, ()>>,
}

/// The position in a stream of frames.
#[derive(Default)]
struct Fragments {
    /// The start of a header.
    header: Vec<u8>,
    /// The bytes that are still to come of a payload.
    payload_bytes: u64,
}

pub(super) async fn open(stream: Upgraded, messages: Arc<Rate>) -> Socket {
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        // Each frame is flushed, so only the automatic replies to pings can pile up.
        .write_buffer_size(0)
        .max_write_buffer_size(MAX_FRAME_BYTES + PONG_BYTES)
        .max_frame_size(Some(MAX_FRAME_BYTES))
        .max_message_size(Some(MAX_FRAME_BYTES));
    let metered = Metered {
        stream: TokioIo::new(stream),
        fragments: Fragments::default(),
        messages,
        delay: None,
    };
    Socket::from_raw_socket(metered, Role::Server, Some(config)).await
}

impl Fragments {
    /// Passes the next bytes of the stream, and counts the frames that do not end their message.
    fn count(&mut self, mut bytes: &[u8]) -> io::Result<usize> {
        let mut count = 0;
        loop {
            let skipped = self.payload_bytes.min(bytes.len() as u64);
            self.payload_bytes -= skipped;
            bytes = &bytes[skipped as usize..];

            let known = self.header.len();
            self.header
                .extend(bytes.iter().take(MAX_HEADER_BYTES - known));
            let mut cursor = Cursor::new(&self.header);
            let Some((header, length)) =
                FrameHeader::parse(&mut cursor).map_err(io::Error::other)?
            else {
                return Ok(count);
            };

            bytes = &bytes[cursor.position() as usize - known..];
            self.header.clear();
            self.payload_bytes = length;
            count += usize::from(!header.is_final);
        }
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(delay) = &mut self.delay {
            ready!(delay.as_mut().poll(context));
            self.delay = None;
        }

        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let count = self.fragments.count(&buffer.filled()[start..])?;
        if count > 0 {
            let messages = Arc::clone(&self.messages);
            self.delay = Some(Box::pin(async move { messages.take(count).await }));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fragments_are_counted_wherever_the_reads_end() {
        let mut stream = Vec::new();
        for (length, is_final) in [
            (0, false),
            (300, false),
            (5, true),
            (70_000, false),
            (0, true),
        ] {
            let header = FrameHeader {
                is_final,
                mask: Some([0; 4]),
                ..FrameHeader::default()
            };
            header.format(length as u64, &mut stream).unwrap();
            stream.resize(stream.len() + length, 0);
        }

        for read_bytes in (1..20).chain([stream.len()]) {
            let mut fragments = Fragments::default();
            let counts = stream
                .chunks(read_bytes)
                .map(|read| fragments.count(read).unwrap());
            assert_eq!(counts.sum::<usize>(), 3, "with reads of {read_bytes} bytes");
        }
    }
}
