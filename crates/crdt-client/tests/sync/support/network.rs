//! Servers, proxies and raw sockets on loopback. They run until the test's runtime ends.

use crdt::Causal;
use crdt::causal::Digest;
use crdt::document::cluster::internal::{
    Bytes, CONNECTION, Decoder, MAX_FRAME_BYTES, Open, PROTOCOL, ToDevice, ToNode,
};
use crdt::encoding::Shape as _;
use crdt_client::SyncError;
use futures_util::future::try_join;
use futures_util::{SinkExt as _, StreamExt as _};
use replica_runtime::sync::{Server, axum};
use std::mem;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

use super::{Bounded as _, NAME, Note, assert_matches, frame};

/// The payload of a TCP segment on Ethernet.
const SEGMENT_BYTES: usize = 1_448;

pub(crate) struct Endpoint {
    pub(crate) url: String,
    pub(crate) address: SocketAddr,
}

/// The network of a device. A test can cut it, or lead it to another server.
pub(crate) struct Proxy {
    pub(crate) url: String,
    target: watch::Sender<Option<SocketAddr>>,
    traffic: Arc<Mutex<Traffic>>,
}

/// The connection attempts of devices, and the bytes in both directions.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) attempts: usize,
    pub(crate) bytes: usize,
}

/// Sends messages that the client would never send.
#[derive(Debug)]
pub(crate) struct RawSocket {
    socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    decoder: Decoder,
}

impl Endpoint {
    pub(crate) fn start(server: Server) -> Self {
        let (listener, endpoint) = Self::bind();
        tokio::spawn(server.serve(listener));
        endpoint
    }

    pub(crate) fn start_router(router: axum::Router) -> Self {
        let (listener, endpoint) = Self::bind();
        tokio::spawn(axum::serve(listener, router).into_future());
        endpoint
    }

    /// Returns a request for a WebSocket that names no subprotocol.
    pub(crate) fn request(&self) -> ClientRequestBuilder {
        ClientRequestBuilder::new(self.url.parse().unwrap())
    }

    pub(crate) fn bind() -> (TcpListener, Self) {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let url = format!("ws://{address}");
        (listener.try_into().unwrap(), Self { url, address })
    }
}

impl Proxy {
    pub(crate) fn offline() -> Self {
        Self::offline_with(Duration::ZERO)
    }

    /// Returns a cut network that takes `byte_time` for each byte of a connection, each way.
    pub(crate) fn offline_with(byte_time: Duration) -> Self {
        let (listener, Endpoint { url, .. }) = Endpoint::bind();
        let (target, targets) = watch::channel(None);
        let traffic = Arc::<Mutex<Traffic>>::default();
        let counted = Arc::clone(&traffic);
        tokio::spawn(async move {
            while let Ok((device, _)) = listener.accept().await {
                counted.lock().unwrap().attempts += 1;
                tokio::spawn(forward(
                    device,
                    targets.clone(),
                    byte_time,
                    Arc::clone(&counted),
                ));
            }
        });
        Self {
            url,
            target,
            traffic,
        }
    }

    pub(crate) fn to(endpoint: &Endpoint) -> Self {
        let proxy = Self::offline();
        proxy.lead_to(endpoint);
        proxy
    }

    /// Ends all connections, and forwards new ones to `endpoint`.
    pub(crate) fn lead_to(&self, endpoint: &Endpoint) {
        self.target.send_replace(Some(endpoint.address));
    }

    /// Ends all connections, including new ones. No further byte passes.
    pub(crate) fn cut(&self) {
        self.target.send_replace(None);
    }

    /// Returns the traffic since the previous call.
    pub(crate) fn take_traffic(&self) -> Traffic {
        mem::take(&mut self.traffic.lock().unwrap())
    }
}

async fn forward(
    mut device: TcpStream,
    mut targets: watch::Receiver<Option<SocketAddr>>,
    byte_time: Duration,
    traffic: Arc<Mutex<Traffic>>,
) -> io::Result<()> {
    let Some(target) = *targets.borrow_and_update() else {
        return Ok(());
    };
    let mut node = TcpStream::connect(target).await?;
    device.set_nodelay(true)?;
    node.set_nodelay(true)?;

    let (from_device, to_device) = device.split();
    let (from_node, to_node) = node.split();
    let up = copy(from_device, to_node, byte_time, &traffic);
    let down = copy(from_node, to_device, byte_time, &traffic);
    tokio::select! {
        biased;
        _ = targets.changed() => Ok(()),
        copied = try_join(up, down) => copied.map(drop),
    }
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    byte_time: Duration,
    traffic: &Mutex<Traffic>,
) -> io::Result<()> {
    let mut segment = [0; SEGMENT_BYTES];
    loop {
        let bytes = from.read(&mut segment).await?;
        if bytes == 0 {
            return to.shutdown().await;
        }
        if !byte_time.is_zero() {
            time::sleep(byte_time * bytes as u32).await;
        }
        traffic.lock().unwrap().bytes += bytes;
        to.write_all(&segment[..bytes]).await?;
    }
}

impl RawSocket {
    /// Connects, or returns the HTTP status of the refusal.
    pub(crate) async fn handshake(request: ClientRequestBuilder) -> Result<Self, u16> {
        let decoder = Decoder::default();
        match connect_async(request).bounded().await {
            Ok((socket, _)) => Ok(Self { socket, decoder }),
            Err(tungstenite::Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("cannot connect: {error}"),
        }
    }

    pub(crate) async fn connect(endpoint: &Endpoint) -> Self {
        let request = endpoint.request().with_sub_protocol(PROTOCOL);
        Self::handshake(request).await.unwrap()
    }

    /// Connects, and opens the note [`NAME`] for writing on channel 1.
    pub(crate) async fn open(endpoint: &Endpoint) -> Self {
        Self::open_with(endpoint, &open_request(NAME, "write")).await
    }

    /// Connects, and opens a document on channel 1.
    pub(crate) async fn open_with(endpoint: &Endpoint, request: &ToNode) -> Self {
        let mut raw = Self::connect(endpoint).await;
        raw.send(1, request).await;
        assert_matches!(raw.receive().await, (1, ToDevice::Opened { .. }));
        raw
    }

    /// Sends a change, and returns the next message other than a heartbeat.
    pub(crate) async fn change(&mut self, channel: u64, number: u64, delta: Bytes) -> ToDevice {
        self.send(channel, &ToNode::Change(number, delta)).await;
        self.receive().await.1
    }

    pub(crate) async fn send(&mut self, channel: u64, message: &ToNode) {
        self.send_bytes(&frame(channel, message)).await;
    }

    pub(crate) async fn send_bytes(&mut self, stream: &[u8]) {
        for part in stream.chunks(MAX_FRAME_BYTES) {
            self.send_frame(part.to_vec().into()).await;
        }
    }

    pub(crate) async fn send_frame(&mut self, frame: Message) {
        self.socket.send(frame).bounded().await.unwrap();
    }

    /// Sends the frames in one write.
    pub(crate) async fn send_frames(&mut self, frames: Vec<Message>) {
        for frame in frames {
            self.socket.feed(frame).bounded().await.unwrap();
        }
        self.socket.flush().bounded().await.unwrap();
    }

    /// Returns the next frame, unless the socket has ended.
    pub(crate) async fn receive_frame(&mut self) -> Option<Message> {
        self.socket.next().bounded().await?.ok()
    }

    /// Returns the next message other than the greeting and the list of replicas.
    pub(crate) async fn receive_any(&mut self) -> (u64, ToDevice) {
        loop {
            match self.receive_unfiltered().await {
                (_, ToDevice::Protocol2 | ToDevice::Replicas(_)) => {}
                message => return message,
            }
        }
    }

    /// Returns the next message.
    pub(crate) async fn receive_unfiltered(&mut self) -> (u64, ToDevice) {
        loop {
            if let Some(message) = self.decoder.take(usize::MAX).unwrap() {
                return message;
            }
            let frame = self.socket.next().await.expect("the socket is open");
            self.decoder.push(&frame.unwrap().into_data());
        }
    }

    /// Returns the next message of [`receive_any`](Self::receive_any) that is no heartbeat.
    pub(crate) async fn receive(&mut self) -> (u64, ToDevice) {
        let skipping = async {
            loop {
                match self.receive_any().await {
                    (_, ToDevice::Ping { .. }) => {}
                    message => return message,
                }
            }
        };
        skipping.bounded().await
    }

    /// Reads until the node closes the connection, and returns the reason.
    pub(crate) async fn closed(mut self) -> SyncError {
        loop {
            if let (CONNECTION, ToDevice::Closed(error)) = self.receive().await {
                let end = self.socket.next().bounded().await;
                assert_matches!(end, None | Some(Ok(Message::Close(_)) | Err(_)));
                return error;
            }
        }
    }
}

pub(crate) fn open_request(name: &str, token: &str) -> ToNode {
    ToNode::Open(Box::new(Open {
        token: token.into(),
        name: name.into(),
        shape: Causal::<Note>::SHAPE,
        digest: Some(Digest::default()).into(),
    }))
}
