//! The costliest input that devices can send.

use crdt::causal::Digest;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{Entry, Syncable as _, ToDevice, ToNode, object_id};
use crdt::{Document, Edit, OrJson, RichText, Text};
use futures_util::SinkExt as _;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time;
use tokio_tungstenite::tungstenite::Message;

use crate::TestResult;
use crate::socket::{Socket, encoded, open};

/// An unoptimised build takes minutes to create the full inputs.
const DIVISOR: usize = if cfg!(debug_assertions) { 20 } else { 1 };

const LARGE_DOCUMENT: &str = "json/large";
const LARGE_DOCUMENT_BYTES: usize = 950_000;

pub(crate) const IDLE_SOCKETS: usize = 1_100;

/// The time for which idle sockets stay, and then stay away so that the other input gets through.
const WAVE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    /// One embed of 1,040,000 objects, and one of a quarter of that, in turn.
    Embed,
    /// One change with 85,000 JSON records.
    Records,
    /// A reader opens an `OrJson` of 1 MB again and again.
    Reopening,
    /// A socket without a token sends pings, and reads nothing.
    Pings,
    /// An open of 4 MB without a valid token.
    Digest,
    /// More idle sockets than the node has descriptors, with and without an HTTP request.
    IdleSockets,
    /// A reader sends presence at the full rate, to a member that reads nothing.
    Presence,
}

pub(crate) const KINDS: [Kind; 7] = [
    Kind::Embed,
    Kind::Records,
    Kind::Reopening,
    Kind::Pings,
    Kind::Digest,
    Kind::IdleSockets,
    Kind::Presence,
];

/// The encoded messages.
pub(crate) struct Inputs {
    embeds: [Vec<u8>; 2],
    records: Vec<u8>,
    digest: Vec<u8>,
    /// The number of inputs of each kind that were sent.
    sent: [AtomicU64; KINDS.len()],
}

impl Inputs {
    /// Creates the inputs, and stores the large document through the node at `address`.
    pub(crate) async fn prepare(address: SocketAddr) -> TestResult<Self> {
        let embed = |count: usize| {
            let objects = vec![json!({"y": 1}); count / DIVISOR];
            change::<RichText>(|it| it.insert_embed(0, "chart", objects).unwrap())
        };
        let records = |count: usize| {
            let record = |id| json!({"id": id, "done": false, "title": "tea"});
            let records = Value::from_iter((0..count / DIVISOR).map(record));
            change::<OrJson>(|it| it.set("", &records).unwrap())
        };
        let replicas = (1..=1_000_000 / DIVISOR).map(|replica| json!([replica, [1]]));
        let digest = json!({"live": [], "context": Value::from_iter(replicas)});
        let inputs = Self {
            embeds: [embed(1_040_000), embed(260_000)],
            records: records(85_000),
            digest: open::<Text>("text/private", "invalid", serde_json::from_value(digest)?),
            sent: Default::default(),
        };
        let large = records(85_000 * LARGE_DOCUMENT_BYTES / DIVISOR / inputs.records.len());
        println!(
            "bytes: embeds {:?}, records {}, digest {}, large document {}",
            inputs.embeds.each_ref().map(Vec::len),
            inputs.records.len(),
            inputs.digest.len(),
            large.len()
        );
        let mut socket = Socket::connect(address).await?;
        socket.open::<OrJson>(LARGE_DOCUMENT, "write").await?;
        assert_eq!(socket.ask(&large).await?, ToDevice::Stored(1));
        Ok(inputs)
    }

    pub(crate) fn count_sent(&self, kind: Kind) -> u64 {
        self.sent[kind as usize].load(Relaxed)
    }

    /// Sends one kind of input for ever, and connects again whenever the node disconnects it.
    pub(crate) async fn send(&self, kind: Kind, address: SocketAddr, client: usize) {
        loop {
            let _disconnected = self.send_on_one_connection(kind, address, client).await;
            time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn send_on_one_connection(
        &self,
        kind: Kind,
        address: SocketAddr,
        client: usize,
    ) -> TestResult {
        let mut socket = Socket::connect(address).await?;
        let mut member = None;
        if let Kind::Presence = kind {
            socket.open::<Text>("text/crowded", "read").await?;
            let member = member.insert(Socket::connect(address).await?);
            member.open::<Text>("text/crowded", "read").await?;
        }
        loop {
            let round = self.count_sent(kind);
            match kind {
                Kind::Embed => {
                    let name = format!("rich/{client}");
                    socket.open::<RichText>(&name, "write").await?;
                    socket.ask(&self.embeds[round as usize % 2]).await?;
                }
                Kind::Records => {
                    let name = format!("json/{client}");
                    socket.open::<OrJson>(&name, "write").await?;
                    socket.ask(&self.records).await?;
                }
                Kind::Reopening => socket.open::<OrJson>(LARGE_DOCUMENT, "read").await?,
                Kind::Pings => {
                    let ping = Message::Ping(vec![0; 125].into());
                    socket.frames.send(ping).await?;
                }
                Kind::Digest => drop(socket.ask(&self.digest).await?),
                Kind::IdleSockets => {
                    self.occupy_descriptors(address).await;
                    return Ok(());
                }
                Kind::Presence => {
                    let entry = Entry {
                        handle: client as u64,
                        version: round,
                        value: Some(format!("{round:4096}").into()),
                    };
                    socket.send(&encoded(&ToNode::Presence(entry))).await?;
                    if let Some(member) = member.as_mut().filter(|_| round.is_multiple_of(100)) {
                        member.send(&encoded(&ToNode::Pong)).await?;
                    }
                }
            }
            self.sent[kind as usize].fetch_add(1, Relaxed);
        }
    }

    async fn occupy_descriptors(&self, address: SocketAddr) {
        for upgrades in [true, false] {
            time::sleep(WAVE).await;
            let mut upgraded = Vec::new();
            let mut silent = Vec::new();
            for _ in 0..IDLE_SOCKETS {
                if upgrades {
                    upgraded.push(Socket::connect(address).await);
                } else {
                    silent.push(TcpStream::connect(address).await);
                }
                self.sent[Kind::IdleSockets as usize].fetch_add(1, Relaxed);
            }
            time::sleep(WAVE).await;
        }
    }
}

/// Returns the encoded message with which a new handle makes an edit.
fn change<T: DocumentType>(edit: impl FnOnce(&mut Edit<'_, T>)) -> Vec<u8> {
    let mut document = Document::<T>::new_with_random(object_id(""), 1);
    document.change(edit);
    let (delta, _) = document.missing_from(&Digest::default()).unwrap();
    encoded(&ToNode::Change(1, delta))
}
