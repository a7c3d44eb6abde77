//! Partitions driven message by message: a bag of messages in flight, nothing random, and the checks
//! of I1, I3 and I4 after every step.

#[path = "../common/bench.rs"]
mod bench;
pub(crate) mod in_process;
mod registers;

pub(crate) use bench::{Bench, Flight, Mode};

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::Dot;
use replica::api::Floor;
use replica::protocol::{Envelope, Message, Partition, State};
use replica::storage::MemoryStorage;
use replica::{Command, Config, Level, Lww, NodeId, Outcome, Policy, Request, RequestError};

impl<C> Flight<C> {
    /// The kind of message, as a word.
    pub(crate) fn kind(&self) -> &'static str {
        match &self.envelope.message {
            Message::Write { .. } => "write",
            Message::Repair { .. } => "repair",
            Message::Acknowledged { .. } => "acknowledged",
            Message::Superseded { .. } => "superseded",
            Message::Read { .. } => "read",
            Message::ReadAnswer { .. } => "read answer",
            Message::WriteBack { .. } => "write back",
            Message::WrittenBack { .. } => "written back",
            Message::Audit { .. } => "audit",
            Message::Hello { .. } => "hello",
            Message::HelloAnswer { .. } => "hello answer",
            Message::SyncRequest { .. } => "sync request",
            Message::SyncAnswer(_) => "sync answer",
            Message::Delta { .. } => "delta",
            Message::DeltaRefused { .. } => "delta refused",
            Message::Prepare { .. } => "prepare",
            Message::Refused { .. } => "refused",
            Message::Fenced { .. } => "fenced",
            Message::TransferRequest { .. } => "transfer request",
            Message::TransferAnswer { .. } => "transfer answer",
            _ => "other",
        }
    }

    /// Whether it goes from one node to another.
    pub(crate) fn goes(&self, from: u32, to: u32) -> bool {
        (self.from, self.to) == (from, to)
    }
}

/// A node that the network does not reach, with its disk.
pub(crate) type Twin<P = Lww> = (Partition<P>, MemoryStorage);

impl Bench {
    /// A new cluster of a store by time.
    pub(crate) fn new(nodes: u32, change: impl FnOnce(&mut Config)) -> Self {
        Self::with_policy(nodes, change)
    }
}

impl<P: Policy> Bench<P> {
    /// Creates a cluster in the shipped mode.
    pub(crate) fn with_policy(nodes: u32, change: impl FnOnce(&mut Config)) -> Self {
        Self::in_mode(Mode::Shipped, nodes, change)
    }

    /// A new cluster. Nothing is sent again by itself: only what a schedule delivers happens.
    pub(crate) fn in_mode(mode: Mode, nodes: u32, change: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::new(NodeId(1), nodes);
        config.resend_ms = 1 << 40;
        config.request_timeout_ms = 1 << 40;
        config.restart_patience_ms = 0;
        change(&mut config);
        Self::bootstrap(config, mode, MemoryStorage::default)
    }

    /// Creates a cluster of durable nodes in the shipped mode.
    pub(crate) fn durable(nodes: u32, change: impl FnOnce(&mut Config)) -> Self {
        Self::with_policy(nodes, |config| {
            config.durable = true;
            change(config);
        })
    }

    /// The number by which a node tells answers to its questions from those to its earlier ones.
    pub(crate) fn life(&self, node: u32) -> u64 {
        self.lives[&node]
    }

    /// Sets the clock of a node this many milliseconds before or behind the right time.
    pub(crate) fn set_clock(&mut self, node: u32, skew_ms: i64) {
        self.skews.insert(node, skew_ms);
    }

    /// The nodes that own the partition, ascending.
    pub(crate) fn owners(&self) -> Vec<u32> {
        self.nodes.keys().copied().collect()
    }

    /// A read at this level.
    pub(crate) fn get_at(&mut self, node: u32, key: &'static str, level: Level) -> u64 {
        let key = Bytes::from_static(key.as_bytes());
        self.ask(node, Request::new(Command::get(key), level))
    }

    /// Carries a node's clock up to `time` by a message that does nothing else.
    pub(crate) fn nudge(&mut self, node: u32, time: u64) {
        let peer = if node == 1 { 2 } else { 1 };
        let sender = self.node(peer);
        let envelope = Envelope {
            from: sender.incarnation(),
            view: sender.view().clone().into(),
            clock: Timestamp(time),
            message: Message::WrittenBack { read: 0 },
        };
        self.feed(node, |p, now| p.handle_message(NodeId(peer), envelope, now));
    }

    pub(crate) fn reply(&self, request: u64) -> Option<&Result<Outcome<P::Cell>, RequestError>> {
        self.replies.get(&request)
    }

    /// What an operation has seen; panics if it has not succeeded.
    pub(crate) fn seen(&self, request: u64) -> Floor {
        match self.reply(request) {
            Some(Ok(outcome)) => outcome.seen().clone(),
            other => panic!("the reply is {other:?}"),
        }
    }

    /// Why a request failed; panics if it has not.
    pub(crate) fn failure(&self, request: u64) -> &RequestError {
        match self.reply(request) {
            Some(Err(error)) => error,
            other => panic!("the reply is {other:?}"),
        }
    }

    pub(crate) fn is_written(&self, request: u64) -> bool {
        matches!(self.reply(request), Some(Ok(Outcome::Written { .. })))
    }

    /// Delivers what is in flight now and matches, in order; says how many messages that were.
    pub(crate) fn deliver(&mut self, matches: impl Fn(&Flight<P::Cell>) -> bool) -> usize {
        let now = self.take(matches);
        let count = now.len();
        for flight in now {
            self.arrive(flight);
        }
        count
    }

    /// Takes messages out of the bag: lost, or to arrive later.
    pub(crate) fn take(
        &mut self,
        matches: impl Fn(&Flight<P::Cell>) -> bool,
    ) -> Vec<Flight<P::Cell>> {
        self.take_erased(&matches)
    }

    /// Is compiled once per policy, and not once per closure.
    fn take_erased(&mut self, matches: &dyn Fn(&Flight<P::Cell>) -> bool) -> Vec<Flight<P::Cell>> {
        let (taken, rest) = std::mem::take(&mut self.bag).into_iter().partition(matches);
        self.bag = rest;
        taken
    }

    /// Loses everything in flight.
    pub(crate) fn lose_all(&mut self) {
        self.bag.clear();
    }

    /// A sync interval passes at a node.
    pub(crate) fn tick(&mut self, node: u32) {
        self.pass(node, self.config.sync_interval_ms);
    }

    /// Time passes at a node.
    pub(crate) fn pass(&mut self, node: u32, ms: u64) {
        self.now_ms += ms;
        self.feed(node, |p, now| p.handle_timeout(now));
    }

    /// A node is told whether another can be reached.
    pub(crate) fn hint(&mut self, node: u32, other: u32, reachable: bool) {
        self.feed(node, |p, now| {
            p.handle_reachable(NodeId(other), reachable, now);
        });
    }

    /// Lets these nodes talk to each other for some intervals; other messages are lost.
    pub(crate) fn talk(&mut self, nodes: &[u32]) {
        for _ in 0..12 {
            for node in nodes {
                self.tick(*node);
            }
            self.run(|f| f.among(nodes));
        }
        self.lose_all();
    }

    /// Everybody talks; then all must know and show the same.
    pub(crate) fn settle(&mut self) {
        let nodes: Vec<u32> = self.nodes.keys().copied().collect();
        self.talk(&nodes);
        self.talk(&nodes);
        let first = self.node(nodes[0]);
        for other in self.nodes.values() {
            assert_eq!(other.state(), State::Up);
            assert_eq!(other.replica().knowledge(), first.replica().knowledge());
            assert!(
                other
                    .replica()
                    .map()
                    .visible()
                    .eq(first.replica().map().visible())
            );
        }
    }

    /// A node starts again without its data. What it had sent stays in flight.
    pub(crate) fn lose_data(&mut self, node: u32) {
        let (config, random, now) = self.start(node);
        let recovered = Partition::recover(config, random, now).expect("a valid configuration");
        self.disks.remove(&node);
        self.install(node, recovered);
    }

    pub(crate) fn is_up(&self, node: u32) -> bool {
        self.node(node).state() == State::Up
    }

    /// Whether a node has anything on its disk.
    pub(crate) fn has_disk(&self, node: u32) -> bool {
        self.disks.contains_key(&node)
    }

    /// A copy of a node's disk.
    pub(crate) fn disk(&self, node: u32) -> MemoryStorage {
        self.disks[&node].clone()
    }

    /// A node starts again with this disk.
    pub(crate) fn restart_with(&mut self, node: u32, disk: MemoryStorage) {
        let (config, random, now) = self.start(node);
        let restored = Partition::restore(config, &disk, random, now).expect("a valid disk");
        self.disks.insert(node, disk);
        self.install(node, restored.expect("a disk that is not empty"));
    }

    /// Starts a second node at a place whose first one lives on, with this disk. The network now reaches the
    /// second one; returns the first.
    pub(crate) fn start_twin(&mut self, node: u32, disk: MemoryStorage) -> Twin<P> {
        let first = (self.nodes.remove(&node).expect("a node"), self.disk(node));
        self.restart_with(node, disk);
        first
    }

    /// Of two nodes at one place the network now reaches this one; returns the other.
    pub(crate) fn swap(&mut self, node: u32, (twin, disk): Twin<P>) -> Twin<P> {
        let disk = self.disks.insert(node, disk).expect("it has one");
        (self.nodes.insert(node, twin).expect("a node"), disk)
    }

    /// A node starts under a new identity, with this disk as a head start.
    pub(crate) fn come_back_with(&mut self, node: u32, disk: MemoryStorage) {
        let (config, random, now) = self.start(node);
        let recovered = Partition::recover_with(config, &disk, random, now).expect("a valid disk");
        self.disks.insert(node, disk);
        self.install(node, recovered.expect("a disk that is not empty"));
    }

    /// The node learns the promises of all others by complete answers, and nothing else happens; then
    /// it forgets what it may.
    pub(crate) fn collect_promises(&mut self, node: u32) {
        let others: Vec<u32> = self.nodes.keys().copied().filter(|n| *n != node).collect();
        self.collect_promises_of(node, &others);
    }

    /// The same, from some of the others.
    pub(crate) fn collect_promises_of(&mut self, node: u32, others: &[u32]) {
        for _ in 0..2 * self.nodes.len() {
            self.tick(node);
            // A reply releases the request that has waited for it.
            self.run(|f| match f.kind() {
                "sync request" => f.from == node && others.contains(&f.to),
                kind => f.to == node && kind == "sync answer",
            });
            self.take(|f| f.kind() == "sync request");
        }
        self.tick(node);
        self.take(|f| f.from == node && f.kind() == "sync request");
    }
}

impl Bench {
    /// A write at level `Quorum`.
    pub(crate) fn put(&mut self, node: u32, key: &'static str, value: &'static str) -> u64 {
        self.put_at(node, key, value, Level::Quorum)
    }

    /// A write at this level.
    pub(crate) fn put_at(
        &mut self,
        node: u32,
        key: &'static str,
        value: &'static str,
        level: Level,
    ) -> u64 {
        self.ask(node, Request::new(put(key, value), level))
    }

    /// A delete at level `Quorum`.
    pub(crate) fn delete(&mut self, node: u32, key: &'static str) -> u64 {
        let key = Bytes::from_static(key.as_bytes());
        self.ask(node, Request::new(Command::delete(key), Level::Quorum))
    }

    /// A read at level `Quorum`.
    pub(crate) fn get(&mut self, node: u32, key: &'static str) -> u64 {
        self.get_at(node, key, Level::Quorum)
    }

    /// A write, or with `None` a delete, at level `One`; its messages stay in flight.
    pub(crate) fn write_one(&mut self, node: u32, key: &'static str, value: Option<&'static str>) {
        let command = match value {
            Some(value) => put(key, value),
            None => Command::delete(Bytes::from_static(key.as_bytes())),
        };
        let id = self.ask(node, Request::new(command, Level::One));
        assert!(self.is_written(id), "level One answers at once");
    }

    /// What a read returned; panics if it has not.
    pub(crate) fn read(&self, request: u64) -> Option<&str> {
        match self.reply(request) {
            Some(Ok(outcome @ Outcome::Read { .. })) => outcome
                .value()
                .map(|v| std::str::from_utf8(v).expect("text")),
            other => panic!("the read returned {other:?}"),
        }
    }

    /// What a node shows for a key, whether it serves or not.
    pub(crate) fn shows(&self, node: u32, key: &str) -> Option<&str> {
        let cell = self.node(node).replica().map().get(key.as_bytes())?;
        cell.value().map(|v| std::str::from_utf8(v).expect("text"))
    }

    /// The event that is live for a key, tombstones included.
    pub(crate) fn live(&self, node: u32, key: &str) -> Option<Dot> {
        let cell = self.node(node).replica().map().get(key.as_bytes())?;
        cell.live().map(|entry| entry.dot)
    }

    /// What everybody shows for a key after all have talked.
    pub(crate) fn settled(&mut self, key: &str) -> Option<&str> {
        self.settle();
        self.shows(1, key)
    }
}

/// A write of a store by time.
pub(crate) fn put(key: &'static str, value: &'static str) -> Command {
    Command::put(
        Bytes::from_static(key.as_bytes()),
        Bytes::from_static(value.as_bytes()),
    )
}
