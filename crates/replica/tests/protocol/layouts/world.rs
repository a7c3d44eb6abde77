//! Nodes A to F, their storage, and a network that delivers only what a schedule allows.

use replica::api::{PartitionId, RequestId};
use replica::layout::{ApplyError, Change, Layout, Stage};
use replica::policies::register::{Register, RegisterCell, RegisterWrite};
use replica::protocol::{Message, MessageOf, Node, NodeMessage, NodeOutput, Now, Start, State};
use replica::storage::{MemoryStorage, Storage, Table};
use replica::{Bytes, Command, Config, Level, NodeId, Outcome, Request, RequestError};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const EVERYONE: &str = "ABCDEF";
pub(crate) const KEY: &str = "data";
pub(crate) const DATA: PartitionId = PartitionId(0);

/// Client requests, and their replication.
pub(crate) const REQUESTS: Kinds = 1;
/// Anti-entropy and recovery in the partitions of keys.
pub(crate) const SYNC: Kinds = 2;
/// Messages between the replicas of the layout key.
pub(crate) const AGREEMENT: Kinds = 4;
/// Versions and layouts.
pub(crate) const NEWS: Kinds = 8;
pub(crate) const REPORTS: Kinds = 16;
pub(crate) const ALL: Kinds = 31;

const STEP_MS: u64 = 25;

/// A set of kinds of messages.
pub(crate) type Kinds = u8;
pub(crate) type Answer = Result<Outcome<RegisterCell>, RequestError>;
type Sent = (char, char, MessageOf<Register>);

/// Which messages a network delivers: those whose sender, receiver and kind match any rule.
pub(crate) type Rules<'r> = [(&'r str, &'r str, Kinds)];

pub(crate) struct World {
    pub(crate) config: Config,
    nodes: BTreeMap<char, Node<Register>>,
    pub(crate) disks: BTreeMap<(char, PartitionId), MemoryStorage>,
    wire: Vec<Sent>,
    answers: BTreeMap<RequestId, Answer>,
    applied: BTreeMap<RequestId, Result<u32, ApplyError>>,
    /// Every layout that any node has adopted.
    layouts: BTreeMap<u32, Arc<Layout>>,
    pub(crate) now: Now,
    last_id: u64,
}

pub(crate) fn id(name: char) -> NodeId {
    NodeId(name as u32 - 'A' as u32 + 1)
}

fn name(node: NodeId) -> char {
    char::from(b'A' + node.0 as u8 - 1)
}

pub(crate) fn put(value: &str) -> Command<RegisterWrite> {
    Command::write(KEY.into(), RegisterWrite::put(value.to_owned()))
}

pub(crate) fn value_of(answer: &Answer) -> Option<Bytes> {
    match answer {
        Ok(Outcome::Read { cell, .. }) => cell.value().cloned(),
        other => panic!("not the result of a read: {other:?}"),
    }
}

fn kind_of(message: &MessageOf<Register>) -> Kinds {
    if let NodeMessage::Layout(message) = message {
        // The content is private, but its debug output starts with the name of its kind.
        let text = format!("{message:?}");
        let kinds = [
            ("Replication", AGREEMENT),
            ("Proposed", AGREEMENT),
            ("Report", REPORTS),
        ];
        let is_kind = |(kind, _): &&(&str, Kinds)| text["LayoutMessage(".len()..].starts_with(kind);
        return kinds.iter().find(is_kind).map_or(NEWS, |(_, kind)| *kind);
    }
    match message.envelope().map(|(_, envelope)| &envelope.message) {
        Some(
            Message::Hello { .. }
            | Message::HelloAnswer { .. }
            | Message::SyncRequest { .. }
            | Message::SyncAnswer(_)
            | Message::Handover { .. }
            | Message::TransferRequest { .. }
            | Message::TransferAnswer { .. },
        ) => SYNC,
        _ => REQUESTS,
    }
}

impl World {
    /// Starts a cluster with one partition on `members` nodes. The other nodes have no seat.
    pub(crate) fn new(members: u32) -> Self {
        Self::with(Config::new(NodeId(1), members))
    }

    /// Starts the members of layout 0, and the other nodes. Requests stay open for a minute.
    pub(crate) fn with(config: Config) -> Self {
        let mut world = Self {
            config: Config {
                durable: true,
                request_timeout_ms: 60_000,
                sync_interval_ms: 100,
                resend_ms: 100,
                ..config
            },
            nodes: BTreeMap::new(),
            disks: BTreeMap::new(),
            wire: Vec::new(),
            answers: BTreeMap::new(),
            applied: BTreeMap::new(),
            layouts: BTreeMap::new(),
            now: Now::default(),
            last_id: 0,
        };
        for name in EVERYONE.chars().take(config.nodes as usize) {
            world.start(name, Start::Bootstrap);
        }
        for name in EVERYONE.chars().skip(config.nodes as usize) {
            world.start(name, Start::Restore);
        }
        world.pass(300, EVERYONE, ALL);
        world
    }

    pub(crate) fn node(&self, name: char) -> &Node<Register> {
        &self.nodes[&name]
    }

    pub(crate) fn layout(&self, name: char) -> &Layout {
        self.node(name).layout().expect("the node was opened")
    }

    pub(crate) fn serves(&self, name: char) -> bool {
        let partition = self.node(name).partition(DATA);
        partition.is_some_and(|partition| partition.state() == State::Up)
    }

    pub(crate) fn tombstones(&self, name: char) -> usize {
        let partitions = self.node(name).partitions();
        partitions.map(|(_, p)| p.status().tombstones).sum()
    }

    /// Returns the number of rows that a node stores for `partition`.
    pub(crate) fn rows(&self, name: char, partition: PartitionId) -> usize {
        let mut rows = 0;
        for (disk, table) in self
            .disks
            .get(&(name, partition))
            .into_iter()
            .flat_map(|d| Table::ALL.map(|t| (d, t)))
        {
            let mut count = |_: &[u8], _: &[u8]| {
                rows += 1;
                Ok(())
            };
            disk.scan(table, &mut count).expect("memory is readable");
        }
        rows
    }

    pub(crate) fn answer(&self, request: RequestId) -> Option<&Answer> {
        self.answers.get(&request)
    }

    pub(crate) fn applied(&self, plan: RequestId) -> Option<&Result<u32, ApplyError>> {
        self.applied.get(&plan)
    }

    pub(crate) fn start(&mut self, name: char, start: Start) {
        let config = Config {
            node: id(name),
            ..self.config.clone()
        };
        let random = self.next_id().0.wrapping_mul(0x2545_f491_4f6c_dd1d);
        let disk = |p| self.disks.get(&(name, p)).map(|d| d as &dyn Storage);
        let node = Node::open(config, start, disk, random, self.now);
        let mut node = node.expect("the node starts");
        node.batch_writes(true);
        node.collect_pushes(true);
        node.hedge_reads(true);
        self.nodes.insert(name, node);
        self.collect(name);
    }

    pub(crate) fn kill(&mut self, name: char) {
        self.nodes.remove(&name);
    }

    /// Restarts a node with an empty disk.
    pub(crate) fn wipe(&mut self, name: char) {
        self.disks.retain(|(node, _), _| *node != name);
        self.start(name, Start::Restore);
    }

    pub(crate) fn input(&mut self, name: char, input: impl FnOnce(&mut Node<Register>, Now)) {
        input(self.nodes.get_mut(&name).expect("the node runs"), self.now);
        self.collect(name);
    }

    pub(crate) fn submit(&mut self, name: char, request: Request<RegisterWrite>) -> RequestId {
        let id = self.next_id();
        self.input(name, |node, now| node.handle_request(id, request, now));
        id
    }

    pub(crate) fn put(&mut self, name: char, value: &str, level: Level) -> RequestId {
        self.submit(name, Request::new(put(value), level))
    }

    pub(crate) fn get(&mut self, name: char) -> RequestId {
        self.submit(name, Request::new(Command::get(KEY.into()), Level::Quorum))
    }

    /// Runs a request that must succeed with the help of `group` alone.
    pub(crate) fn complete(&mut self, group: &str, request: Request<RegisterWrite>) -> Answer {
        let id = self.submit(group.chars().next().expect("a coordinator"), request);
        self.talk(group);
        let answer = self.answer(id).expect("the group is a quorum");
        assert!(answer.is_ok(), "{answer:?}");
        answer.clone()
    }

    /// Raises the clock of a node above all others, with writes to another key that it keeps.
    pub(crate) fn run_ahead(&mut self, name: char) {
        for _ in 0..10 {
            let write = Command::write("other".into(), RegisterWrite::put("x"));
            self.submit(name, Request::new(write, Level::One));
        }
        self.wire.clear();
    }

    /// Starts to apply `change` through one node.
    pub(crate) fn propose(&mut self, name: char, change: &Change) -> RequestId {
        let id = self.next_id();
        let plan = self.layout(name).plan(change);
        let plan = plan.expect("the change is possible");
        self.input(name, |node, now| node.handle_plan(id, plan, now));
        id
    }

    /// Applies `change` through the first node of `group`, and lets the group's newcomers copy the
    /// data. No report is delivered, so nothing switches.
    pub(crate) fn prepare(&mut self, group: &str, change: &Change) {
        let id = self.propose(group.chars().next().expect("an operator"), change);
        self.pass(1_000, group, ALL & !REPORTS);
        assert!(
            matches!(self.applied(id), Some(Ok(_))),
            "{:?}",
            self.applied(id)
        );
    }

    /// Lets the first node of `informed` switch the partition. Only `informed` learn of that.
    pub(crate) fn switch(&mut self, informed: &str) {
        let proposer = &informed[..1];
        let rules = [
            (EVERYONE, proposer, REPORTS | AGREEMENT),
            (proposer, EVERYONE, AGREEMENT),
            (informed, informed, NEWS),
        ];
        let has_switched = |w: &Self, name| w.layout(name).stage(DATA) == Some(Stage::Switched);
        self.run_until(&rules, |w| {
            informed.chars().all(|name| has_switched(w, name))
        });
        for name in self.nodes.keys().filter(|name| !informed.contains(**name)) {
            assert!(
                !has_switched(self, *name),
                "{name} has learnt of the switch"
            );
        }
    }

    /// Delivers one round trip of these kinds within `group`, and drops all other messages.
    pub(crate) fn hop(&mut self, group: &str, kinds: Kinds) {
        for _ in 0..2 {
            self.deliver(&[(group, group, kinds)]);
        }
        self.wire.clear();
    }

    /// Lets the requests within `group` run, with enough time for retransmissions.
    pub(crate) fn talk(&mut self, group: &str) {
        self.pass(4_000, group, REQUESTS);
    }

    /// Lets the nodes of `group` exchange their layouts and their data.
    pub(crate) fn sync(&mut self, group: &str) {
        self.pass(2_000, group, SYNC | NEWS);
    }

    pub(crate) fn pass(&mut self, ms: u64, group: &str, kinds: Kinds) {
        self.run(ms, &[(group, group, kinds)]);
    }

    pub(crate) fn run(&mut self, ms: u64, rules: &Rules<'_>) {
        for _ in 0..ms.div_ceil(STEP_MS) {
            self.flow(rules);
            self.advance();
        }
        self.flow(rules);
    }

    pub(crate) fn run_until(&mut self, rules: &Rules<'_>, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..4_000 {
            if is_done(self) {
                return;
            }
            self.run(STEP_MS, rules);
        }
        let status = |node: &Node<Register>| node.layout_status(self.now);
        panic!(
            "no progress: {:#?}",
            self.nodes.values().map(status).collect::<Vec<_>>()
        );
    }

    /// Runs until `is_done`, which is asked after each hop, while the replies are still in flight.
    pub(crate) fn step_until(&mut self, rules: &Rules<'_>, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..4_000 {
            self.deliver(rules);
            if is_done(self) {
                return;
            }
            self.advance();
        }
        panic!("no progress under {rules:?}");
    }

    /// Lets the change end among `group`, and waits until all its owners serve.
    pub(crate) fn finish(&mut self, group: &str) {
        self.run_until(&[(group, group, ALL)], |w| w.is_at_rest(group));
    }

    /// Heals the network. The change must end, and every request must get a reply.
    pub(crate) fn heal(&mut self, open: &[RequestId]) {
        self.finish(EVERYONE);
        let rules = [(EVERYONE, EVERYONE, ALL)];
        self.run_until(&rules, |w| open.iter().all(|id| w.answer(*id).is_some()));
        self.run(1_000, &rules);
    }

    /// Asserts that every running owner holds `expected`.
    pub(crate) fn assert_holds(&self, expected: Option<&str>) {
        let partitions = self.nodes.values().filter_map(|node| node.partition(DATA));
        let held = |p: &replica::protocol::Partition<Register>| {
            let cell = p.cell_local(KEY.as_bytes()).expect("the owner serves");
            cell.and_then(|cell| cell.value().cloned())
        };
        let values: Vec<Option<Bytes>> = partitions.map(held).collect();
        assert!(!values.is_empty());
        for value in values {
            assert_eq!(value.as_deref(), expected.map(str::as_bytes));
        }
    }

    pub(crate) fn is_at_rest(&self, group: &str) -> bool {
        let last = self.layouts.values().next_back().expect("layout 0");
        let mut nodes = self.nodes.iter().filter(|(name, _)| group.contains(**name));
        !last.is_changing()
            && nodes.all(|(_, node)| {
                node.layout() == Some(last)
                    && node.partitions().all(|(_, p)| p.state() == State::Up)
            })
    }

    /// Delivers each message in flight that `rules` allow, and drops the others. The replies stay in
    /// flight.
    pub(crate) fn deliver(&mut self, rules: &Rules<'_>) {
        for (from, to, message) in std::mem::take(&mut self.wire) {
            let kind = kind_of(&message);
            let allows = |(senders, receivers, kinds): &(&str, &str, Kinds)| {
                senders.contains(from) && receivers.contains(to) && kinds & kind != 0
            };
            if rules.iter().any(allows) && self.nodes.contains_key(&to) {
                self.input(to, |node, now| node.handle_message(id(from), message, now));
            }
        }
    }

    /// Advances the time by one step, and runs the timers.
    pub(crate) fn advance(&mut self) {
        self.now.elapsed_ms += STEP_MS;
        self.now.unix_ms += STEP_MS;
        for name in self.nodes.keys().copied().collect::<Vec<_>>() {
            if self
                .node(name)
                .deadline()
                .is_some_and(|due| due <= self.now.elapsed_ms)
            {
                self.input(name, Node::handle_timeout);
            }
        }
    }

    pub(crate) fn in_flight(&self) -> impl Iterator<Item = &MessageOf<Register>> {
        self.wire.iter().map(|(_, _, message)| message)
    }

    /// Returns copies of the anti-entropy messages that are on their way to `name`.
    pub(crate) fn syncs_to(&self, name: char) -> Vec<Sent> {
        let is_wanted = |(_, to, message): &&Sent| *to == name && kind_of(message) == SYNC;
        self.wire.iter().filter(is_wanted).cloned().collect()
    }

    fn flow(&mut self, rules: &Rules<'_>) {
        for _ in 0..200 {
            if self.wire.is_empty() {
                return;
            }
            self.deliver(rules);
        }
        panic!("the messages never end: {:?}", self.wire.first());
    }

    fn collect(&mut self, from: char) {
        let node = self.nodes.get_mut(&from).expect("the node runs");
        let ready = node.take_ready();
        for (partition, batch) in ready.persist {
            let disk = self.disks.entry((from, partition)).or_default();
            disk.commit(&batch).expect("memory is writable");
        }
        self.applied.extend(node.take_applied());
        for output in ready.outputs {
            match output {
                NodeOutput::Send { to, message } => self.wire.push((from, name(to), message)),
                NodeOutput::Reply { request, result } => {
                    assert!(
                        self.answers.insert(request, result).is_none(),
                        "two replies"
                    );
                }
            }
        }
        let layout = node.layout().expect("the node was opened");
        let first = self
            .layouts
            .entry(layout.version())
            .or_insert_with(|| Arc::clone(layout));
        assert_eq!(first, layout, "two layouts have one version");
    }

    const fn next_id(&mut self) -> RequestId {
        self.last_id += 1;
        RequestId(self.last_id)
    }
}

/// Returns the change from the owners ABC to ABD.
pub(crate) fn to_abd() -> Change {
    Change::new().replace(3, 4)
}

/// Returns the change from the owners ABC to ADE.
pub(crate) fn to_ade() -> Change {
    Change::new().replace(2, 4).replace(3, 5)
}
