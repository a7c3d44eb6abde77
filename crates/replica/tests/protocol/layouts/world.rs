//! Nodes A to F, their storage, and a network that delivers only what a schedule allows.

use replica::layout::{ApplyError, Change, Layout, Stage};
use replica::policies::register::{Register, RegisterCell, RegisterWrite};
use replica::{
    Bytes, Command, Config, Level, Message, MessageOf, Node, NodeId, NodeMessage, Now, Outcome,
    PartitionId, Request, RequestError, RequestId, Start, State, Storage, Table,
};

use crate::support::nodes::{Nodes, Sent};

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

/// Which messages a network delivers: those whose sender, receiver and kind match any rule.
pub(crate) type Rules<'r> = [(&'r str, &'r str, Kinds)];

pub(crate) struct World {
    pub(crate) nodes: Nodes<Register>,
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
            | Message::ExtendedSyncAnswer { .. }
            | Message::Handover { .. }
            | Message::TransferRequest { .. }
            | Message::TransferAnswer { .. },
        ) => SYNC,
        _ => REQUESTS,
    }
}

fn allows(rules: &Rules<'_>, (from, to, message): &Sent<Register>) -> bool {
    let kind = kind_of(message);
    rules.iter().any(|(senders, receivers, kinds)| {
        senders.contains(name(*from)) && receivers.contains(name(*to)) && kinds & kind != 0
    })
}

impl World {
    /// Starts a cluster with one partition on `members` nodes. The other nodes have no seat.
    pub(crate) fn new(members: u32) -> Self {
        let mut world = Self::before_upgrade(Config::new(NodeId(1), members));
        world.upgrade();
        world
    }

    /// Starts the members of layout 0. Requests stay open for a minute.
    pub(crate) fn before_upgrade(config: Config) -> Self {
        let nodes = Nodes::new(Config {
            durable: true,
            request_timeout_ms: 60_000,
            sync_interval_ms: 100,
            resend_ms: 100,
            ..config
        });
        let mut world = Self { nodes };
        for name in EVERYONE.chars().take(config.nodes as usize) {
            world.start(name, Start::Bootstrap);
        }
        world
    }

    /// Upgrades the members, and starts the other nodes.
    pub(crate) fn upgrade(&mut self) {
        self.nodes
            .running
            .values_mut()
            .for_each(Node::handle_upgraded);
        for name in EVERYONE.chars().skip(self.nodes.config.nodes as usize) {
            self.start(name, Start::Restore);
        }
        self.pass(300, EVERYONE, ALL);
    }

    pub(crate) fn node(&self, name: char) -> &Node<Register> {
        &self.nodes.running[&id(name)]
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
            .nodes
            .disks
            .get(&(id(name), partition))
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
        self.nodes.answers.get(&request)
    }

    pub(crate) fn applied(&self, plan: RequestId) -> Option<&Result<u32, ApplyError>> {
        self.nodes.applied.get(&plan)
    }

    pub(crate) fn start(&mut self, name: char, start: Start) {
        self.nodes.start(id(name), start, |node| {
            node.batch_writes(true);
            node.hedge_reads(true);
        });
    }

    pub(crate) fn kill(&mut self, name: char) {
        self.nodes.running.remove(&id(name));
    }

    /// Restarts a node with an empty disk.
    pub(crate) fn wipe(&mut self, name: char) {
        self.nodes.disks.retain(|(node, _), _| *node != id(name));
        self.start(name, Start::Restore);
    }

    pub(crate) fn input(&mut self, name: char, input: impl FnOnce(&mut Node<Register>, Now)) {
        self.nodes.input(id(name), input);
    }

    pub(crate) fn submit(&mut self, name: char, request: Request<RegisterWrite>) -> RequestId {
        self.nodes.submit(id(name), request)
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
        self.nodes.wire.clear();
    }

    /// Starts to apply `change` through one node.
    pub(crate) fn propose(&mut self, name: char, change: &Change) -> RequestId {
        self.nodes.propose(id(name), change)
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
        let running = self.nodes.ids().into_iter().map(name);
        for name in running.filter(|name| !informed.contains(*name)) {
            assert!(!has_switched(self, name), "{name} has learnt of the switch");
        }
    }

    /// Delivers one round trip of these kinds within `group`, and drops all other messages.
    pub(crate) fn hop(&mut self, group: &str, kinds: Kinds) {
        for _ in 0..2 {
            self.deliver(&[(group, group, kinds)]);
        }
        self.nodes.wire.clear();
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
            self.nodes.flow(|sent| allows(rules, sent));
            self.advance();
        }
        self.nodes.flow(|sent| allows(rules, sent));
    }

    pub(crate) fn run_until(&mut self, rules: &Rules<'_>, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..4_000 {
            if is_done(self) {
                return;
            }
            self.run(STEP_MS, rules);
        }
        let status = |node: &Node<Register>| node.layout_status(self.nodes.now);
        panic!(
            "no progress: {:#?}",
            self.nodes.running.values().map(status).collect::<Vec<_>>()
        );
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
        let partitions = self
            .nodes
            .running
            .values()
            .filter_map(|node| node.partition(DATA));
        let held = |p: &replica::Partition<Register>| {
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
        let last = self.nodes.layouts.values().next_back().expect("layout 0");
        let nodes = self.nodes.running.iter();
        let mut nodes = nodes.filter(|(node, _)| group.contains(name(**node)));
        !last.is_changing()
            && nodes.all(|(_, node)| {
                node.layout() == Some(last)
                    && node.partitions().all(|(_, p)| p.state() == State::Up)
            })
    }

    /// Delivers each message in flight that `rules` allow, and drops the others. The replies stay in
    /// flight.
    pub(crate) fn deliver(&mut self, rules: &Rules<'_>) {
        self.nodes.deliver(|sent| allows(rules, sent));
    }

    /// Advances the time by one step, and runs the timers.
    pub(crate) fn advance(&mut self) {
        self.nodes.advance(STEP_MS);
    }

    pub(crate) fn in_flight(&self) -> impl Iterator<Item = &MessageOf<Register>> {
        self.nodes.wire.iter().map(|(_, _, message)| message)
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
