//! A WebSocket that sends the messages of a device as the test chooses.

use crdt::Causal;
use crdt::causal::Digest;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{
    CONNECTION, Decoder, MAX_FRAME_BYTES, Open, PROTOCOL, ToDevice, ToNode, encode,
};
use crdt::encoding::Shape as _;
use futures_util::{SinkExt as _, StreamExt as _};
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::TestResult;

pub(crate) struct Socket<S = TcpStream> {
    pub(crate) frames: WebSocketStream<S>,
    decoder: Decoder,
}

impl Socket {
    /// Connects, or returns the HTTP status of the refusal.
    pub(crate) async fn try_connect(address: SocketAddr) -> TestResult<Result<Self, u16>> {
        let request = ClientRequestBuilder::new(format!("ws://{address}").parse()?);
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Self::upgrade(request, stream).await
    }

    pub(crate) async fn connect(address: SocketAddr) -> TestResult<Self> {
        let socket = Self::try_connect(address).await?;
        Ok(socket.map_err(|status| format!("the HTTP status is {status}"))?)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Socket<S> {
    /// Sends the HTTP request. Returns the socket, or the HTTP status of the refusal.
    pub(crate) async fn upgrade(
        request: ClientRequestBuilder,
        stream: S,
    ) -> TestResult<Result<Self, u16>> {
        let decoder = Decoder::default();
        match client_async(request.with_sub_protocol(PROTOCOL), stream).await {
            Ok((frames, _)) => Ok(Ok(Self { frames, decoder })),
            Err(tungstenite::Error::Http(response)) => Ok(Err(response.status().as_u16())),
            Err(error) => Err(error.into()),
        }
    }

    /// Opens a document on channel 1.
    pub(crate) async fn open<T: DocumentType>(&mut self, name: &str, token: &str) -> TestResult {
        let request = open::<T>(name, token, Digest::default());
        match self.ask(&request).await? {
            ToDevice::Opened { .. } => Ok(()),
            other => Err(format!("{name} does not open: {other:?}").into()),
        }
    }

    /// Sends encoded messages, and returns the next message other than a heartbeat.
    pub(crate) async fn ask(&mut self, stream: &[u8]) -> TestResult<ToDevice> {
        self.send(stream).await?;
        loop {
            match self.decoder.take(usize::MAX)? {
                Some((CONNECTION, ToDevice::Closed(error))) => return Err(error.into()),
                Some((CONNECTION, _)) => self.send(&encoded(&ToNode::Pong)).await?,
                Some((_, message)) => return Ok(message),
                None => {
                    let frame = self.frames.next().await.ok_or("the socket has ended")?;
                    self.decoder.push(&frame?.into_data());
                }
            }
        }
    }

    pub(crate) async fn send(&mut self, stream: &[u8]) -> TestResult {
        for part in stream.chunks(MAX_FRAME_BYTES) {
            self.frames.send(Message::binary(part.to_vec())).await?;
        }
        Ok(())
    }
}

/// Encodes a message for channel 1.
pub(crate) fn encoded(message: &ToNode) -> Vec<u8> {
    let mut stream = Vec::new();
    encode(1, message, &mut stream);
    stream
}

pub(crate) fn open<T: DocumentType>(name: &str, token: &str, digest: Digest) -> Vec<u8> {
    encoded(&ToNode::Open(Box::new(Open {
        token: token.into(),
        name: name.into(),
        shape: Causal::<T>::SHAPE,
        digest: Some(digest).into(),
    })))
}
