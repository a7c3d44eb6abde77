//! Nodes on a reliable network in virtual time. One node is slow, and an operator changes the layout.

use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use replica::api::RequestId;
use replica::layout::{Change, Layout};
use replica::policies::register::Register;
use replica::protocol::{Node, Now, Start};
use replica::{ClockKind, Config, Level, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::history::Response;
use super::model::Command;

const FOUNDERS: u32 = 3;

/// The most nodes that ever run.
const MAX_NODES: usize = 5;

/// How often the operator considers a change.
const CHANGE_INTERVAL_MS: u64 = 1_500;

/// The longest time for a change once the clients have stopped.
const CHANGE_LIMIT_MS: u64 = 30_000;

/// A node under test, which does no I/O.
pub trait Subject {
    /// Whether a key can hold counters, sets and hashes as well as strings.
    const HAS_TYPES: bool;

    /// A message between nodes.
    type Message;

    /// Starts a node without data.
    fn start(config: Config, start: Start, random: u64, now: Now) -> Self;

    /// Tells the node that it is connected to `peer`.
    fn connect(&mut self, peer: NodeId, now: Now);

    /// Starts a command, or a transaction if there are several.
    fn handle_request(&mut self, id: RequestId, request: Request<'_>, now: Now);

    /// Handles a message from a peer.
    fn handle_message(&mut self, from: NodeId, message: Self::Message, now: Now);

    /// Runs the timers that are due, and takes the outputs.
    fn poll(&mut self, now: Now) -> Outputs<Self::Message>;

    /// Calls `access` with the keyspace that manages the layout.
    fn with_leader<T>(&mut self, access: impl FnOnce(&mut Node<Register>) -> T) -> T;

    /// Panics if a replica breaks an invariant.
    fn check_invariants(&self);
}

/// The commands that a client sends together.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The key of all commands.
    pub key: &'a str,
    /// The level of all commands.
    pub level: Level,
    /// At least one command.
    pub commands: &'a [Command],
}

/// What a node has produced since it was last polled.
#[derive(Debug)]
pub struct Outputs<M> {
    /// The messages, each with its recipient.
    pub messages: Vec<(NodeId, M)>,
    /// The responses to clients.
    pub responses: Vec<(RequestId, Response)>,
    /// The time at which the node must be polled again.
    pub deadline_ms: Option<u64>,
}

pub(super) struct Cluster<S: Subject> {
    rng: ChaCha8Rng,
    config: Config,
    /// Each node, and the time at which to poll it.
    nodes: BTreeMap<NodeId, (S, u64)>,
    slow: NodeId,
    /// The additional delay of the messages from and to the slow node.
    pub(super) delay_ms: u64,
    changes_layout: bool,
    /// The messages by their time of arrival, each with its sender and recipient.
    in_flight: BTreeMap<u64, Vec<(NodeId, NodeId, S::Message)>>,
    /// The latest arrival on each link. A link keeps the order of its messages, as TCP does.
    arrivals: BTreeMap<(NodeId, NodeId), u64>,
    pub(super) responses: BTreeMap<RequestId, Response>,
    requests: u64,
    pub(super) now_ms: u64,
}

impl<S: Subject> Cluster<S> {
    pub(super) fn new(mut rng: ChaCha8Rng) -> Self {
        let mut config = Config::new(NodeId(1), FOUNDERS);
        config.partitions = rng.random_range(1..=3);
        if rng.random_bool(0.75) {
            config.clock = ClockKind::Hybrid {
                drift_bound_ms: 60_000,
            };
        }
        let mut cluster = Self {
            config,
            nodes: BTreeMap::new(),
            slow: NodeId(rng.random_range(1..=FOUNDERS)),
            delay_ms: [2, 10, 40, 100][rng.random_range(0..4)],
            changes_layout: rng.random_bool(0.5),
            rng,
            in_flight: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            responses: BTreeMap::new(),
            requests: 0,
            now_ms: 1_000,
        };
        for _ in 0..FOUNDERS {
            cluster.boot(Start::Bootstrap);
        }
        cluster
    }

    /// Sends a request to a random member.
    pub(super) fn submit(&mut self, request: Request<'_>) -> (RequestId, NodeId) {
        let id = self.next_id();
        let node = self.any_member();
        let now = self.now();
        self.wake(node).handle_request(id, request, now);
        (id, node)
    }

    /// Runs for one millisecond.
    pub(super) fn tick(&mut self) {
        self.now_ms += 1;
        let now = self.now();
        for (from, to, message) in self.in_flight.remove(&self.now_ms).unwrap_or_default() {
            self.wake(to).handle_message(from, message, now);
        }
        if self.changes_layout && self.now_ms.is_multiple_of(CHANGE_INTERVAL_MS) {
            self.change_layout();
        }
        let mut sent = Vec::new();
        for (id, (node, due_ms)) in &mut self.nodes {
            if *due_ms <= self.now_ms {
                let outputs = node.poll(now);
                *due_ms = outputs.deadline_ms.unwrap_or(u64::MAX);
                self.responses.extend(outputs.responses);
                sent.extend(outputs.messages.into_iter().map(|(to, it)| (*id, to, it)));
            }
        }
        for (from, to, message) in sent {
            self.post(from, to, message);
        }
    }

    /// Returns the latest layout that any node knows.
    pub(super) fn layout(&mut self) -> Arc<Layout> {
        let nodes = self.nodes.values_mut();
        let layouts = nodes.filter_map(|(node, _)| node.with_leader(|it| it.layout().cloned()));
        layouts
            .max_by_key(|it| it.version())
            .expect("nodes manage a layout")
    }

    /// Lets the running layout change end, and checks the replicas.
    pub(super) fn finish(&mut self) {
        self.changes_layout = false;
        let limit_ms = self.now_ms + CHANGE_LIMIT_MS;
        while self.layout().is_changing() {
            if self.now_ms >= limit_ms {
                let now = self.now();
                let nodes = self.nodes.values_mut();
                let all = nodes.map(|(node, _)| node.with_leader(|it| it.layout_status(now)));
                panic!("the change never ends: {:?}", all.collect::<Vec<_>>());
            }
            self.tick();
        }
        self.nodes
            .values()
            .for_each(|(node, _)| node.check_invariants());
    }

    fn post(&mut self, from: NodeId, to: NodeId, message: S::Message) {
        let mut at_ms = self.now_ms + self.rng.random_range(1..=3);
        if [from, to].contains(&self.slow) {
            at_ms += self.delay_ms;
        }
        let arrival_ms = self.arrivals.entry((from, to)).or_default();
        *arrival_ms = at_ms.max(*arrival_ms);
        self.in_flight
            .entry(*arrival_ms)
            .or_default()
            .push((from, to, message));
    }

    fn boot(&mut self, start: Start) -> NodeId {
        let id = NodeId(self.nodes.len() as u32 + 1);
        let now = self.now();
        let config = Config {
            node: id,
            ..self.config.clone()
        };
        let mut node = S::start(config, start, self.rng.random(), now);
        for peer in (1..id.0).map(NodeId) {
            node.connect(peer, now);
            self.wake(peer).connect(id, now);
        }
        self.nodes.insert(id, (node, 0));
        id
    }

    /// Adds, replaces or removes a node, or changes the number of replicas.
    fn change_layout(&mut self) {
        let layout = self.layout();
        if layout.is_changing() {
            return;
        }
        let members = layout.members().count() as u32;
        let leaver = self.any_member();
        let may_grow = self.nodes.len() < MAX_NODES;
        let change = match self.rng.random_range(0..4) {
            0 if may_grow => Change::new().replace(leaver, self.boot(Start::Recover)),
            1 if members > FOUNDERS => Change::new().remove(leaver).replication_factor(FOUNDERS),
            2 if members > FOUNDERS => Change::new().replication_factor(members),
            _ if may_grow => Change::new().add(self.boot(Start::Recover)),
            _ => return,
        };
        // The planner refuses a change that changes nothing.
        if let Ok(plan) = layout.plan(&change) {
            let id = self.next_id();
            let node = self.any_member();
            let now = self.now();
            self.wake(node)
                .with_leader(|it| it.handle_plan(id, plan, now));
        }
    }

    fn any_member(&mut self) -> NodeId {
        let members: Vec<_> = self.layout().members().map(|(node, _)| node).collect();
        members[self.rng.random_range(0..members.len())]
    }

    /// Returns a node that is about to get an input, and has it polled.
    fn wake(&mut self, node: NodeId) -> &mut S {
        let (node, due_ms) = self.nodes.get_mut(&node).expect("the node has started");
        *due_ms = 0;
        node
    }

    const fn next_id(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    const fn now(&self) -> Now {
        Now {
            elapsed_ms: self.now_ms,
            unix_ms: self.now_ms,
        }
    }
}
