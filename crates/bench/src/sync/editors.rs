//! A client of each system, with as little work as its protocol allows.
//!
//! Each types at the end of a passage of its own. It applies all other edits to a second copy of
//! the text, which it never reads.

use crdt::causal::{Dot, DotStore as _};
use crdt::document::cluster::internal::{
    CONNECTION, Decoder, MAX_FRAME_BYTES, Open, PROTOCOL, Summary, Syncable as _, ToDevice, ToNode,
    encode, object_id,
};
use crdt::{Document, ReplicaId, Text};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Message};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async_with_config};
use yrs::encoding::read::{Cursor, Read as _};
use yrs::encoding::write::Write as _;
use yrs::updates::decoder::Decode as _;
use yrs::{ClientID, Doc, ReadTxn as _, StateVector, Text as _, TextRef, Transact as _, Update};

use super::servers::System;
use crate::Fallible;

/// The kinds of message in `MessageType` of hocuspocus, and those of y-protocols' sync.
const SYNC: u8 = 0;
const AUTH: u8 = 2;
const SYNC_STATUS: u8 = 8;
const STEP_1: u8 = 0;
const STEP_2: u8 = 1;
const UPDATE: u8 = 2;

/// The channel of the only document on a connection to our nodes.
const CHANNEL: u64 = 1;

/// One connection with one document.
pub trait Editor: Sized + 'static {
    const SYSTEM: System;

    /// Connects, and waits for the server's copy.
    async fn open(url: String, name: &str) -> Fallible<Self>;

    /// Returns the ID under which this client writes.
    fn id(&self) -> u64;

    /// Returns whether the copy has the `n`th character of a writer.
    fn has(&self, writer: u64, n: usize) -> bool;

    /// Returns whether the server has acknowledged all edits.
    fn is_confirmed(&self) -> bool;

    async fn append(&mut self, text: &str) -> Fallible<()>;

    /// Waits for the next event. Cancel-safe.
    async fn receive(&mut self) -> Fallible<()>;
}

type Socket = WebSocketStream<MaybeTlsStream<TcpStream>>;

pub struct Ours {
    socket: Socket,
    decoder: Decoder,
    typed: Document<Text>,
    received: Document<Text>,
    is_open: bool,
    sent: u64,
    stored: u64,
}

pub struct Hocuspocus {
    socket: Socket,
    name: String,
    typed: Doc,
    text: TextRef,
    received: Doc,
    /// `None` until the server's copy has arrived.
    state: Option<StateVector>,
    unconfirmed: usize,
}

async fn connect(request: ClientRequestBuilder) -> Fallible<Socket> {
    let config = WebSocketConfig::default().read_buffer_size(4 << 10);
    let (socket, _) = connect_async_with_config(request, Some(config), true).await?;
    Ok(socket)
}

impl Ours {
    async fn send(&mut self, channel: u64, message: &ToNode) -> Fallible<()> {
        let mut stream = Vec::new();
        encode(channel, message, &mut stream);
        for frame in stream.chunks(MAX_FRAME_BYTES) {
            self.socket.send(Message::binary(frame.to_vec())).await?;
        }
        Ok(())
    }
}

impl Editor for Ours {
    const SYSTEM: System = System::Ours;

    async fn open(url: String, name: &str) -> Fallible<Self> {
        let request = ClientRequestBuilder::new(url.parse()?).with_sub_protocol(PROTOCOL);
        let empty = || Document::<Text>::with_id(object_id(name));
        let mut editor = Self {
            socket: connect(request).await?,
            decoder: Decoder::default(),
            typed: empty()?,
            received: empty()?,
            is_open: false,
            sent: 0,
            stored: 0,
        };
        let open = Open {
            token: String::new(),
            name: name.into(),
            shape: editor.typed.shape(),
            digest: Summary::from(editor.typed.summary()),
        };
        editor.send(CHANNEL, &ToNode::Open(open.into())).await?;
        while !editor.is_open {
            editor.receive().await?;
        }
        Ok(editor)
    }

    fn id(&self) -> u64 {
        self.typed.version().0.0
    }

    fn has(&self, writer: u64, n: usize) -> bool {
        self.received.is_live(Dot::new(ReplicaId(writer), n as u64))
    }

    fn is_confirmed(&self) -> bool {
        self.stored == self.sent
    }

    async fn append(&mut self, text: &str) -> Fallible<()> {
        let before = self.typed.version();
        self.typed.change(|all| all.push_str(text));
        let delta = self
            .typed
            .edits_since(before)
            .ok_or("the edit is not kept")?;
        self.sent += 1;
        self.send(CHANNEL, &ToNode::Change(self.sent, delta?)).await
    }

    async fn receive(&mut self) -> Fallible<()> {
        let Message::Binary(frame) = self.socket.next().await.ok_or("the connection ended")??
        else {
            return Ok(());
        };
        self.decoder.push(&frame);
        let mut is_pinged = false;
        while let Some((_, message)) = self.decoder.take(usize::MAX)? {
            match message {
                ToDevice::Opened { delta, .. } => {
                    self.received.join_delta(&delta)?;
                    self.is_open = true;
                }
                ToDevice::Change(delta) => {
                    self.received.join_delta(&delta)?;
                }
                ToDevice::Stored(number) => self.stored = number,
                ToDevice::Ping { .. } => is_pinged = true,
                ToDevice::Refused(_, error) | ToDevice::Closed(error) => return Err(error.into()),
                _ => {}
            }
        }
        if is_pinged {
            self.send(CONNECTION, &ToNode::Pong).await?;
        }
        Ok(())
    }
}

impl Hocuspocus {
    async fn send(&mut self, kind: [u8; 2], payload: &[u8]) -> Fallible<()> {
        let mut message = Vec::new();
        message.write_string(&self.name);
        message.extend(kind);
        message.write_buf(payload);
        Ok(self.socket.send(Message::binary(message)).await?)
    }
}

impl Editor for Hocuspocus {
    const SYSTEM: System = System::Hocuspocus;

    async fn open(url: String, name: &str) -> Fallible<Self> {
        let typed = Doc::new();
        let mut editor = Self {
            socket: connect(ClientRequestBuilder::new(url.parse()?)).await?,
            name: name.into(),
            text: typed.get_or_insert_text("text"),
            typed,
            received: Doc::new(),
            state: None,
            unconfirmed: 0,
        };
        editor.send([AUTH, 0], b"").await?;
        editor.send([SYNC, STEP_1], &[0]).await?;
        while editor.state.is_none() {
            editor.receive().await?;
        }
        Ok(editor)
    }

    fn id(&self) -> u64 {
        self.typed.client_id().get()
    }

    fn has(&self, writer: u64, n: usize) -> bool {
        let count = self.state.as_ref().map(|it| it.get(&ClientID::new(writer)));
        count >= Some(n as u32)
    }

    fn is_confirmed(&self) -> bool {
        self.unconfirmed == 0
    }

    async fn append(&mut self, text: &str) -> Fallible<()> {
        let update = {
            let mut transaction = self.typed.transact_mut();
            self.text.push(&mut transaction, text);
            transaction.encode_update_v1()
        };
        self.unconfirmed += 1;
        self.send([SYNC, UPDATE], &update).await
    }

    async fn receive(&mut self) -> Fallible<()> {
        let Message::Binary(bytes) = self.socket.next().await.ok_or("the connection ended")??
        else {
            return Ok(());
        };
        let mut message = Cursor::new(&bytes);
        message.read_string()?;
        match [message.read_u8()?, message.read_u8()?] {
            [SYNC, STEP_2 | UPDATE] => {
                let mut transaction = self.received.transact_mut();
                transaction.apply_update(Update::decode_v1(message.read_buf()?)?)?;
                self.state = Some(transaction.state_vector());
            }
            [SYNC_STATUS, 1] => self.unconfirmed -= 1,
            _ => {}
        }
        Ok(())
    }
}
