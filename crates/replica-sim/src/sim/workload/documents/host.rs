//! The cache and the connections of one process, driven as `replica-runtime` drives them.

use bytes::Bytes;
use crdt::causal::{Dot, DotStore as _};
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{
    Announcement, CONNECTION, Cache, Decoder, MISSED_HEARTBEATS, Member, Operation, Output, Reply,
    Request, ToDevice, ToNode, max_message_bytes,
};
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;
use std::rc::Rc;

use super::ledger::{Edits, Ledger};
use super::socket::Socket;
use super::{Application, Cluster, DEVICE_SPEED, NAME, TICK_MS};
use crate::sim::Ticket;
use replica_proto::api::NodeId;
use replica_proto::policies::chunks::Chunks;

const MAX_BYTES: usize = 1 << 20;

/// The interval of heartbeats while a request is in flight.
const BUSY_MS: u64 = 1_000 / DEVICE_SPEED;

/// The last part of each period, in which a cache starts no request.
const PAUSE_MS: Range<u64> = 150..200;

const PING: ToDevice = ToDevice::Ping {
    interval_ms: TICK_MS * DEVICE_SPEED,
    max_document_bytes: MAX_BYTES as u32,
};

/// The best-effort messages to each host, with their times. `None` says that the key has changed.
pub(super) type Mail = BTreeMap<NodeId, Vec<(u64, Option<Announcement>)>>;

pub(super) struct Host {
    node: NodeId,
    pub(super) process: u64,
    cache: Cache,
    request: Option<Flight>,
    connections: Vec<Connection>,
    /// The calls of server code: whether each one edits, and the edits that it waits for.
    visits: BTreeMap<Member, (bool, Edits)>,
    last_member: Member,
    writer: Option<Dot>,
    /// The dots of the key on this node in the previous turn.
    held: Vec<Dot>,
    tick_ms: u64,
    /// The time until which the process handles nothing, although its sockets stay open.
    pub(super) stalled_until_ms: u64,
}

/// The request in flight.
struct Flight {
    ticket: Ticket,
    kind: Request,
    /// The chunks that it compacts.
    replaced: Vec<Dot>,
    /// Whether the cache knew no chunk.
    is_first: bool,
    /// The time of the next sign of life for the waiting devices.
    ping_ms: u64,
}

#[derive(Default)]
struct Connection {
    socket: Rc<Socket>,
    is_greeted: bool,
    decoder: Decoder,
    heard_ms: u64,
    /// The latest channel, and its member.
    channel: u64,
    member: Member,
}

impl Host {
    pub(super) fn new<A: Application>(node: NodeId, process: u64) -> Self {
        Self {
            node,
            process,
            cache: Cache::new::<A::Document>(NAME, MAX_BYTES),
            request: None,
            connections: Vec::new(),
            visits: BTreeMap::new(),
            last_member: 0,
            writer: None,
            held: Vec::new(),
            tick_ms: 0,
            stalled_until_ms: 0,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.cache.is_idle()
    }

    pub(super) fn accept(&mut self, socket: Rc<Socket>, now_ms: u64) {
        self.connections.push(Connection {
            socket,
            heard_ms: now_ms,
            ..Connection::default()
        });
    }

    /// Starts a call of server code, which reads the document and may then edit it.
    pub(super) fn visit(&mut self, edits: bool, ledger: &Ledger<impl Application>) {
        self.last_member += 1;
        self.cache.open(self.last_member, None, true);
        let visit = (edits, ledger.stored.clone());
        self.visits.insert(self.last_member, visit);
    }

    pub(super) fn take_turn<A: Application>(
        &mut self,
        cluster: &mut Cluster,
        mail: &mut Mail,
        ledger: &mut Ledger<A>,
    ) {
        let now_ms = cluster.now_ms();
        let was_idle = self.is_idle();
        let inbox = mail.entry(self.node).or_default();
        for (_, message) in inbox.extract_if(.., |(at_ms, _)| *at_ms <= now_ms) {
            match message {
                _ if was_idle => {}
                Some(announcement) => self.cache.handle_announcement(&announcement),
                None => self.cache.handle_key_changed(),
            }
        }
        if !was_idle
            && self.has_key_changed(cluster, &ledger.key())
            && cluster.rng().random_bool(0.9)
        {
            self.cache.handle_key_changed();
        }
        if now_ms >= self.tick_ms {
            self.tick_ms = now_ms + TICK_MS;
            self.cache.tick();
            self.ping();
        }
        if let Some(flight) = self.request.as_mut().filter(|it| now_ms >= it.ping_ms) {
            flight.ping_ms = now_ms + BUSY_MS;
            self.ping();
        }
        for connection in self.connections.iter_mut().filter(|it| !it.is_greeted) {
            connection.is_greeted = true;
            let replicas = ToDevice::Replicas(vec![(0, ledger.is_restored.into())]);
            connection
                .socket
                .send_to_device(CONNECTION, &ToDevice::Protocol2);
            connection.socket.send_to_device(CONNECTION, &PING);
            connection.socket.send_to_device(CONNECTION, &replicas);
        }
        for mut connection in mem::take(&mut self.connections) {
            if self.read(&mut connection, cluster) {
                self.connections.push(connection);
            } else {
                self.cache.leave(connection.member);
            }
        }
        self.take_reply(cluster, mail, ledger);
        let is_paused = now_ms % PAUSE_MS.end >= PAUSE_MS.start;
        self.cache.set_paused(is_paused);
        while let Some(output) = self.cache.poll().expect("the chunks are sound") {
            match output {
                Output::Send(member, message) => self.send(member, message, cluster, ledger),
                Output::Request(kind, operation) => {
                    if kind == Request::Fetch
                        && let Some(reply) = self.fetch_locally(cluster, &ledger.key(), &operation)
                    {
                        assert_eq!(self.cache.handle_reply(reply), Ok(()));
                        continue;
                    }
                    let replaced = operation.compaction.clone().unwrap_or_default().0;
                    let is_first = operation.known.is_empty();
                    let request = Chunks::request(ledger.key(), kind, operation);
                    self.request = Some(Flight {
                        ticket: cluster.ask(self.node, request),
                        kind,
                        replaced,
                        is_first,
                        ping_ms: now_ms + BUSY_MS,
                    });
                }
                Output::Announce(announcement) => self.post(Some(&announcement), cluster, mail),
                Output::Conflict(dot) => ledger.violations.push(format!("{dot} has two values")),
            }
        }
        if !was_idle && self.is_idle() {
            self.cache = Cache::new::<A::Document>(NAME, MAX_BYTES);
        }
    }

    /// Executes a fetch on this node's replica. An empty cache is left to `take_reply`, which adds
    /// the backup after a simulated restore.
    fn fetch_locally(
        &self,
        cluster: &Cluster,
        key: &Bytes,
        operation: &Operation,
    ) -> Option<Reply> {
        let node = cluster
            .node(self.node)
            .filter(|_| !operation.known.is_empty())?;
        Chunks::fetch(operation, |floor| {
            node.partition_for(key)?.read_one(key, floor).ok()?
        })
    }

    fn ping(&self) {
        for connection in &self.connections {
            connection.socket.send_to_device(CONNECTION, &PING);
        }
    }

    fn name(&self) -> String {
        format!("server code on node {}", self.node.0)
    }

    fn has_key_changed(&mut self, cluster: &Cluster, key: &Bytes) -> bool {
        let mut partitions = cluster.partitions_of(self.node);
        let cell = partitions.find_map(|(_, it)| it.replica().map().get(key));
        let dots = cell.into_iter().flat_map(|cell| cell.dots()).collect();
        mem::replace(&mut self.held, dots) != self.held
    }

    /// Handles the messages that have arrived. Returns whether the connection stays open.
    fn read(&mut self, connection: &mut Connection, cluster: &mut Cluster) -> bool {
        let Connection {
            socket,
            decoder,
            heard_ms,
            channel,
            member,
            ..
        } = connection;
        let Some(frame) = socket.receive(&socket.to_node, cluster.rng()) else {
            return false;
        };
        if !frame.is_empty() {
            *heard_ms = cluster.now_ms();
            decoder.push(&frame);
        }
        let limit = max_message_bytes(MAX_BYTES);
        while let Some((id, message)) = decoder.take(limit).expect("the stream is sound") {
            match message {
                ToNode::Open(open) => {
                    self.cache.leave(*member);
                    self.last_member += 1;
                    *channel = id;
                    *member = self.last_member;
                    self.cache.open(*member, open.digest, open.token == "true");
                }
                ToNode::Pong => {}
                _ if id != *channel => panic!("a device uses channel {id} after {channel}"),
                ToNode::Change(number, bytes) => self.cache.change(*member, number, &bytes),
                ToNode::Presence(it) => assert_eq!(self.cache.set_presence(*member, it), Ok(())),
                ToNode::Close => self.cache.leave(*member),
            }
        }
        cluster.now_ms() < *heard_ms + TICK_MS * u64::from(MISSED_HEARTBEATS)
    }

    fn take_reply<A: Application>(
        &mut self,
        cluster: &mut Cluster,
        mail: &mut Mail,
        ledger: &mut Ledger<A>,
    ) {
        let Some(answer) = self
            .request
            .as_ref()
            .and_then(|it| cluster.take_reply(it.ticket))
        else {
            return;
        };
        let flight = self.request.take().expect("the request was found above");
        let kind = flight.kind;
        let mut reply = match answer {
            Ok(outcome) => Chunks::reply(&outcome).expect("the outcome has a reply"),
            Err(error) => {
                ledger.count("failed caches");
                ledger
                    .failures
                    .push(format!("{kind:?} through {}: {error}", self.node));
                return self.cache.fail(&SyncError::unavailable(error));
            }
        };
        ledger.succeeded += 1;
        ledger.note_compacted(flight.replaced);
        if flight.is_first && ledger.is_restored {
            reply.chunks.extend_from_slice(&ledger.backup);
        } else if flight.is_first && kind == Request::Read && cluster.rng().random_bool(0.3) {
            ledger.backup.clone_from(&reply.chunks);
        }
        if kind == Request::Write {
            self.post(None, cluster, mail);
        }
        if let Err(error) = self.cache.handle_reply(reply) {
            assert_eq!(error, SyncError::Deleted);
            ledger.note_deleted();
            self.cache.fail(&error);
        }
    }

    fn post(&self, message: Option<&Announcement>, cluster: &mut Cluster, mail: &mut Mail) {
        let network = cluster.network.clone();
        for other in cluster.node_ids().filter(|other| *other != self.node) {
            for delay_ms in network.arrivals(self.node, other, cluster.rng()) {
                let inbox = mail.entry(other).or_default();
                inbox.push((cluster.now_ms() + delay_ms, message.cloned()));
            }
        }
    }

    fn send<A: Application>(
        &mut self,
        member: Member,
        mut message: ToDevice,
        cluster: &mut Cluster,
        ledger: &mut Ledger<A>,
    ) {
        // Some read-only devices send their edits anyway, so the cache has to refuse them.
        if let ToDevice::Opened { can_write, .. } = &mut message {
            *can_write |= member.is_multiple_of(2);
        }
        match &message {
            ToDevice::Difference(Some(_)) => ledger.count("sketches read"),
            ToDevice::Difference(None) => ledger.count("sketches that were too small"),
            ToDevice::Refused(_, SyncError::ReadOnly) => ledger.count("read-only edits refused"),
            ToDevice::Refused(_, error) => {
                let found = format!("a node refuses an edit: {error}");
                ledger.violations.push(found);
            }
            _ => {}
        }
        if let Some(connection) = self.connections.iter().find(|it| it.member == member) {
            connection
                .socket
                .send_to_device(connection.channel, &message);
        }
        let Some((edits, awaited)) = self.visits.remove(&member) else {
            return;
        };
        let name = self.name();
        match (message, self.cache.read::<A::Document>(member)) {
            (ToDevice::Opened { .. }, Some(document)) => {
                ledger.check(&name, document, &awaited);
                if edits {
                    return self.edit(member, cluster, ledger);
                }
            }
            (ToDevice::Stored(_), _) => ledger.note_stored("stored edits of servers", awaited),
            _ => {}
        }
        self.cache.leave(member);
    }

    fn edit<A: Application>(
        &mut self,
        member: Member,
        cluster: &mut Cluster,
        ledger: &mut Ledger<A>,
    ) {
        let name = self.name();
        let writer = (&mut self.writer, cluster.rng().random());
        let edited = self.cache.edit(member, writer, |document| {
            let mark = ledger.change(&name, document, cluster.rng());
            Ok::<_, ()>(ledger.note_edit(&name, document, mark, true))
        });
        let Some(Ok(Ok(edits))) = edited else {
            panic!("the cache refuses an edit of server code: {edited:?}");
        };
        self.visits.insert(member, (true, edits));
    }
}
