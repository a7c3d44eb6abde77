//! A client of each system. Both keep a copy of the text and apply every edit to it.

use crdt::document::cluster::internal::Syncable as _;
use crdt::{Dot, DotStore as _, ReplicaId, Text};
use crdt_client::{Client, SharedDocument};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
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

pub struct Ours(SharedDocument<Text>);

pub struct Hocuspocus {
    socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    name: String,
    document: Doc,
    text: TextRef,
    /// `None` until the server's copy has arrived.
    state: Option<StateVector>,
    unconfirmed: usize,
}

impl Editor for Ours {
    const SYSTEM: System = System::Ours;

    async fn open(url: String, name: &str) -> Fallible<Self> {
        let document = Client::in_memory([url], "").await?.document(name).await?;
        document.synced().await?;
        Ok(Self(document))
    }

    fn id(&self) -> u64 {
        self.0.read(|document| document.version().0.0)
    }

    fn has(&self, writer: u64, n: usize) -> bool {
        self.0
            .read(|text| text.is_live(Dot::new(ReplicaId(writer), n as u64)))
    }

    fn is_confirmed(&self) -> bool {
        self.0.status().is_stored
    }

    async fn append(&mut self, text: &str) -> Fallible<()> {
        self.0.change(|all| all.push_str(text));
        Ok(())
    }

    async fn receive(&mut self) -> Fallible<()> {
        self.0.changed().await?;
        self.0
            .status()
            .error
            .map_or(Ok(()), |error| Err(error.into()))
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
        let (config, document) = (
            WebSocketConfig::default().read_buffer_size(4 << 10),
            Doc::new(),
        );
        let mut editor = Self {
            socket: connect_async_with_config(url, Some(config), true).await?.0,
            name: name.into(),
            text: document.get_or_insert_text("text"),
            document,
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
        self.document.client_id().get()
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
            let mut transaction = self.document.transact_mut();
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
                let mut transaction = self.document.transact_mut();
                transaction.apply_update(Update::decode_v1(message.read_buf()?)?)?;
                self.state = Some(transaction.state_vector());
            }
            [SYNC_STATUS, 1] => self.unconfirmed -= 1,
            _ => {}
        }
        Ok(())
    }
}
