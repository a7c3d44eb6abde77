//! The simulation itself: nodes, a queue of events in virtual time, and the checks after every step.

mod batching;
mod checks;
mod lags;
mod layouts;
mod machine;
mod stalls;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use twox_hash::XxHash3_128;

use lags::{Asked, Lags};
use layouts::Layouts;
use machine::SimNode;

pub use lags::Lag;
pub(super) use layouts::open;

use super::history::{Action, History, Operation};
use super::mints::Mints;
use super::network::Network;
use super::oracle::Simulated;
use crate::{
    Command, Config, Counters, Level, Lww, MemoryStorage, Message, MessageOf, Node, NodeId,
    NodeOutput, Now, Outcome, Partition, PartitionId, Request, RequestError, RequestId, Start,
};

/// Where virtual time starts, as nodes see it: some moment in 2024.
const START_UNIX_MS: u64 = 1_720_000_000_000;

/// The configuration of a [`Simulation`].
#[derive(Debug, Clone)]
pub struct SimConfig {
    /// The configuration that all nodes share. The simulator sets its `node` field for each node.
    pub node: Config,
    /// The initial peer lists of individual nodes in the gossip store. An entry overrides the peer
    /// list in `node`.
    pub peers: BTreeMap<NodeId, Vec<NodeId>>,
    /// The seed for all random choices in the simulation.
    pub seed: u64,
    /// Whether to check the invariants after every step, or only when the caller requests a check.
    ///
    /// Turn this off for partitions with hundreds of replicas, where the checks would take longer
    /// than the run itself.
    pub checks_every_step: bool,
}

impl SimConfig {
    /// Creates a configuration that checks the invariants after every step.
    pub const fn new(node: Config, seed: u64) -> Self {
        Self {
            node,
            peers: BTreeMap::new(),
            seed,
            checks_every_step: true,
        }
    }
}

/// The simulated disk of a node, with one storage for each of the node's partitions.
pub type Disk = BTreeMap<PartitionId, MemoryStorage>;

/// Convergence and traffic statistics for one sync interval of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Round {
    /// Number of replicas that still lacked some write at the end of the interval.
    pub behind: usize,
    /// Total size of the messages sent during the interval, in bytes.
    pub bytes: u64,
    /// Number of messages sent during the interval.
    pub messages: u64,
}

/// A handle to a submitted client request. Pass it to [`Simulation::wait`] or
/// [`Simulation::take_reply`] to get the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(RequestId);

/// A simulated cluster, with its nodes, network, virtual clock and invariant checks.
///
/// All times are in virtual milliseconds. When a check fails, the simulation records the failure in
/// [`violations`](Self::violations) and continues, because the later events help with diagnosis.
#[doc(alias = "deterministic simulation")]
#[derive(Debug)]
pub struct Simulation<P: Simulated = Lww> {
    config: SimConfig,
    /// The simulated network. You may change its settings at any time.
    pub network: Network,
    nodes: BTreeMap<NodeId, SimNode<P>>,
    /// The replicas of each partition, in the latest layout.
    owners: BTreeMap<PartitionId, Vec<NodeId>>,
    /// `None` if the layout is fixed.
    layouts: Option<Layouts>,
    queue: BinaryHeap<Reverse<(u64, QueuedId)>>,
    queued: BTreeMap<u64, Queued<P>>,
    next_event: u64,
    now_ms: u64,
    rng: ChaCha8Rng,
    oracles: BTreeMap<PartitionId, P::Oracle>,
    history: History,
    /// The events of named writes.
    pub(super) mints: Mints,
    /// Requests that have not been answered.
    asked: BTreeMap<RequestId, Asked>,
    /// Operations of the history among them.
    pending: BTreeMap<RequestId, Operation>,
    replies: BTreeMap<RequestId, Result<Outcome<P::Cell>, RequestError>>,
    next_request: u64,
    lags: Lags,
    /// What was answered since somebody began to look.
    watched: Option<Vec<Watched>>,
    violations: Vec<String>,
    trace: u128,
    messages: u64,
    bytes: u64,
    /// Counters of partitions that have been dropped.
    past: Vec<Counters>,
    /// Virtual milliseconds of the pauses that have ended.
    paused_ms: u64,
    /// What has waited for nodes that were paused.
    held: u64,
    batched: u64,
    /// Whether any node has been upgraded, and whether every node is upgraded when it starts.
    is_ever_upgraded: bool,
    starts_upgraded: bool,
    is_shipped: bool,
}

/// The node that was asked, and what it has answered.
pub(super) type Watched = (NodeId, Result<(), RequestError>);

type QueuedId = u64;

#[derive(Debug)]
enum Queued<P: Simulated> {
    Deliver {
        from: NodeId,
        to: NodeId,
        message: Box<MessageOf<P>>,
    },
    Wake(NodeId),
}

impl<P: Simulated> Simulation<P> {
    /// Creates a new cluster in which every node is up and empty.
    ///
    /// The nodes have a fixed layout and are not [upgraded](Self::upgrade_all). To test what a
    /// deployed cluster runs, use [`shipped`](Self::shipped).
    ///
    /// # Panics
    /// Panics if the configuration is invalid.
    pub fn new(config: SimConfig) -> Self {
        Self::create(config, false)
    }

    /// Creates a new cluster whose nodes run as those of `replica-runtime` and `replicad` do.
    ///
    /// The nodes are [upgraded](Node::handle_upgraded), batch their writes and hedge their reads.
    /// Unless they gossip, they also manage a [layout](crate::layout). They keep their data over a
    /// restart only if [`Config::durable`] is set.
    ///
    /// # Panics
    /// Panics if the configuration is invalid.
    pub fn shipped(config: SimConfig) -> Self {
        let has_layouts = config.node.gossip.is_none();
        let mut simulation = Self::create(config, has_layouts);
        simulation.is_shipped = true;
        simulation.upgrade_all();
        simulation
    }

    /// Creates a cluster whose nodes have a fixed layout, or manage one.
    pub(super) fn create(config: SimConfig, has_layouts: bool) -> Self {
        let (nodes, placement) = (config.node.nodes, config.node.placement());
        let owners = placement.partitions().map(|p| (p, placement.owners(p)));
        let mut simulation = Self {
            owners: owners.collect(),
            layouts: has_layouts.then(|| Layouts::new(&config.node)),
            network: Network::default(),
            nodes: BTreeMap::new(),
            queue: BinaryHeap::new(),
            queued: BTreeMap::new(),
            next_event: 0,
            now_ms: 0,
            rng: ChaCha8Rng::seed_from_u64(config.seed),
            oracles: placement
                .partitions()
                .map(|p| (p, P::Oracle::default()))
                .collect(),
            history: History::default(),
            mints: Mints::default(),
            asked: BTreeMap::new(),
            pending: BTreeMap::new(),
            replies: BTreeMap::new(),
            next_request: 0,
            lags: Lags::default(),
            watched: None,
            violations: Vec::new(),
            trace: 0,
            messages: 0,
            bytes: 0,
            past: Vec::new(),
            paused_ms: 0,
            held: 0,
            batched: 0,
            is_ever_upgraded: false,
            starts_upgraded: false,
            is_shipped: false,
            config,
        };
        for node in (1..=nodes).map(NodeId) {
            let (config, random) = (simulation.node_config(node), simulation.rng.random());
            let now = simulation.now_at(0);
            let started = match has_layouts {
                true => open((config, Start::Bootstrap), &Disk::new(), random, now),
                false => Node::bootstrap(config, random, now).map_err(Into::into),
            };
            let mut machine = SimNode::new();
            machine.node = Some(started.expect("a valid configuration"));
            simulation.nodes.insert(node, machine);
            simulation.after_input(node);
        }
        for node in simulation.node_ids() {
            simulation.connect(node);
        }
        simulation
    }

    /// Iterates over the IDs of all nodes, including nodes that are down.
    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<P> {
        let existing = self.nodes.iter().filter(|(_, n)| !n.is_destroyed);
        existing.map(|(id, _)| *id).collect::<Vec<_>>().into_iter()
    }

    /// Returns the state machine of `node`, or `None` while the node is down.
    pub fn node(&self, node: NodeId) -> Option<&Node<P>> {
        self.nodes.get(&node)?.node.as_ref()
    }

    /// Returns the state machine of partition 0 on `node`, or `None` if the node is down or is not
    /// a replica of that partition.
    pub fn partition(&self, node: NodeId) -> Option<&Partition<P>> {
        self.node(node)?.partition(PartitionId(0))
    }

    /// Iterates over the partitions of all running nodes.
    pub(super) fn running_partitions(&self) -> impl Iterator<Item = &Partition<P>> {
        let nodes = self.node_ids().filter_map(|node| self.node(node));
        nodes.flat_map(Node::partitions).map(|(_, held)| held)
    }

    /// Returns whether any replica still coordinates a request, even one that has had its reply.
    pub(super) fn has_pending(&self) -> bool {
        self.running_partitions().any(|p| p.status().pending > 0)
    }

    /// The owners of a partition that are up, with what they hold of it.
    fn up_owners(&self, partition: PartitionId) -> impl Iterator<Item = &Partition<P>> + '_ {
        let owners = self.owners.get(&partition).into_iter().flatten();
        owners.filter_map(move |owner| self.node(*owner)?.partition(partition))
    }

    /// Returns the configuration that all nodes share.
    pub const fn config(&self) -> &Config {
        &self.config.node
    }

    /// Returns the virtual time, in milliseconds since the start of the simulation.
    pub const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns the number of messages that nodes have sent so far, including lost messages.
    pub const fn messages(&self) -> u64 {
        self.messages
    }

    /// Returns the total size in bytes of all messages sent so far, in the binary format that nodes
    /// use.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the simulation's seeded random number generator.
    pub const fn rng(&mut self) -> &mut ChaCha8Rng {
        &mut self.rng
    }

    /// Returns a description of each check that has failed so far.
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Returns the client operations recorded so far.
    pub const fn history(&self) -> &History {
        &self.history
    }

    pub(super) const fn history_mut(&mut self) -> &mut History {
        &mut self.history
    }

    /// Returns a hash of all messages and replies so far. Runs with the same seed and the same
    /// inputs have the same hash.
    pub const fn trace_hash(&self) -> u128 {
        self.trace
    }

    /// Returns the sum of the protocol counters of all nodes, including the counts from before each
    /// restart.
    ///
    /// The `incarnations` count excludes the replica IDs that the nodes took when the cluster was
    /// created. It therefore counts only the IDs taken after a loss of data.
    pub fn counters(&self) -> Counters {
        let nodes = self.nodes.values().filter_map(|n| n.node.as_ref());
        let all = self.past.iter().copied().chain(nodes.flat_map(counters_of));
        let mut all = all.fold(Counters::default(), Counters::plus);
        let first = self.config.node.partitions * self.config.node.replication_factor;
        all.incarnations = all.incarnations.saturating_sub(first.into());
        all
    }

    /// Submits a client request to `node` without recording it in the history.
    pub fn ask(&mut self, node: NodeId, request: Request<P::Write>) -> Ticket {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.asked
            .insert(id, self.lags.ask(node, &request, self.now_ms));
        self.start(node, id, request);
        Ticket(id)
    }

    /// Returns the staleness of each completed read at level `One`.
    pub fn lags(&self) -> &[Lag] {
        self.lags.measured()
    }

    /// From now on takes note of what is answered.
    pub(super) fn watch_answers(&mut self) {
        self.watched = Some(Vec::new());
    }

    /// What was answered since, and no further.
    pub(super) fn take_watched(&mut self) -> Vec<Watched> {
        self.watched.take().unwrap_or_default()
    }

    fn start(&mut self, node: NodeId, id: RequestId, request: Request<P::Write>) {
        let Some(request) = self.hold_request(node, id, request) else {
            return;
        };
        let now = self.now_of(node);
        match self.nodes.get_mut(&node).and_then(|n| n.node.as_mut()) {
            Some(started) => {
                started.handle_request(id, request, now);
                self.after_input(node);
            }
            None => self.note_reply(id, Err(RequestError::NodeFailed(node))),
        }
    }

    /// Takes the result of a request, or returns `None` if the request is still pending. Each
    /// result can be taken only once.
    pub fn take_reply(&mut self, ticket: Ticket) -> Option<Result<Outcome<P::Cell>, RequestError>> {
        self.replies.remove(&ticket.0)
    }

    /// Runs the simulation until the request completes, and returns its result.
    ///
    /// # Panics
    /// Panics if the request does not complete within twice the request timeout. The protocol must
    /// reply to every request.
    pub fn wait(&mut self, ticket: Ticket) -> Result<Outcome<P::Cell>, RequestError> {
        let end_ms = self.now_ms + 2 * self.config.node.request_timeout_ms;
        loop {
            if let Some(result) = self.replies.remove(&ticket.0) {
                return result;
            }
            assert!(
                self.now_ms <= end_ms && self.step(end_ms + 1),
                "{} is never answered",
                ticket.0
            );
        }
    }

    /// Runs the simulation for `ms` virtual milliseconds.
    pub fn run_for(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while self.step(end_ms) {}
        self.now_ms = end_ms;
    }

    /// Handles the next event that is due before `end_ms`; false if there is none.
    fn step(&mut self, end_ms: u64) -> bool {
        let (at_ms, id) = match self.queue.peek() {
            Some(&Reverse((at_ms, id))) if at_ms < end_ms => (at_ms, id),
            _ => return false,
        };
        self.queue.pop();
        self.now_ms = at_ms;
        match self.queued.remove(&id) {
            Some(Queued::Deliver { from, to, message }) => {
                if let Some(message) = self.hold_message(from, to, message) {
                    self.deliver(from, to, *message);
                }
            }
            // It is asked what is due when it goes on.
            Some(Queued::Wake(node)) if self.is_paused(node) => {}
            Some(Queued::Wake(node)) => {
                let due = self.nodes.get_mut(&node).and_then(|n| {
                    let is_current = n.wakes_at == Some(at_ms);
                    n.wakes_at = n.wakes_at.filter(|_| !is_current);
                    n.node.as_ref().and_then(Node::deadline)
                });
                match due {
                    Some(due) if due <= self.now_ms => {
                        self.input(node, |node, now| node.handle_timeout(now));
                    }
                    _ => self.schedule_wake(node),
                }
            }
            None => {}
        }
        true
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, message: MessageOf<P>) {
        let replicated = message.envelope().map(|(_, envelope)| &envelope.message);
        self.mints.is_applying_hint = matches!(replicated, Some(Message::Hint(_)));
        self.input(to, |node, now| node.handle_message(from, message, now));
        self.mints.is_applying_hint = false;
    }

    fn input(&mut self, node: NodeId, feed: impl FnOnce(&mut Node<P>, Now)) {
        let (now, hedges) = (self.now_of(node), self.batches_and_hedges());
        if let Some(up) = self.nodes.get_mut(&node).and_then(|n| n.node.as_mut()) {
            up.hedge_reads(hedges);
            feed(up, now);
            self.after_input(node);
        }
    }

    /// Releases what an input has brought about, and checks the node.
    fn after_input(&mut self, id: NodeId) {
        let Some(sim_node) = self.nodes.get_mut(&id) else {
            return;
        };
        let Some(node) = sim_node.node.as_mut() else {
            return;
        };
        if sim_node.is_damaged {
            sim_node.is_damaged = counters_of(node).all(|of| of.damages_given_up == 0);
        }
        let mut ready = node.take_ready();
        // A failed commit discards the messages, although its writes may have reached the disk.
        if self.is_ever_upgraded {
            self.note_sent(&ready.outputs);
        }
        let sim_node = self.nodes.get_mut(&id).expect("the node was found above");
        let is_durable = sim_node.commit_all(&mut ready);
        sim_node.note_dropped(&mut self.past);
        if let Some(node) = &sim_node.node {
            self.mints.note(node, &ready.outputs, self.now_ms);
        }
        self.note_layout(id, is_durable);
        match self.config.checks_every_step {
            true => self.check_step(id),
            false => self.note_minted(id),
        }
        for output in ready.outputs {
            match output {
                NodeOutput::Send { to, message } => self.post(id, to, message),
                NodeOutput::Reply { request, result } => self.note_reply(request, result),
            }
        }
        self.schedule_wake(id);
    }

    fn post(&mut self, from: NodeId, to: NodeId, message: MessageOf<P>) {
        self.messages += 1;
        self.bytes += self.note_trace(&(self.now_ms, from, to, &message));
        let arrivals = self.network.arrivals(from, to, &mut self.rng);
        if arrivals.len() == 1 && self.join_batch((from, to), &message) {
            return;
        }
        let copies = std::iter::repeat_n(Box::new(message), arrivals.len());
        for (message, after_ms) in copies.zip(arrivals) {
            let delivery = Queued::Deliver { from, to, message };
            self.queue_at(self.now_ms + after_ms, delivery);
        }
    }

    fn queue_at(&mut self, at_ms: u64, queued: Queued<P>) {
        self.next_event += 1;
        self.queue.push(Reverse((at_ms, self.next_event)));
        self.queued.insert(self.next_event, queued);
    }

    fn schedule_wake(&mut self, node: NodeId) {
        let Some(sim_node) = self.nodes.get_mut(&node) else {
            return;
        };
        let Some(due) = sim_node.node.as_ref().and_then(Node::deadline) else {
            return;
        };
        if sim_node.wakes_at.is_none_or(|at| at > due) {
            let at_ms = due.max(self.now_ms);
            sim_node.wakes_at = Some(at_ms);
            self.queue_at(at_ms, Queued::Wake(node));
        }
    }

    fn note_reply(&mut self, request: RequestId, result: Result<Outcome<P::Cell>, RequestError>) {
        let moment = self.history.tick();
        self.note_trace(&(request.0, format!("{result:?}")));
        let Some(asked) = self.asked.remove(&request) else {
            return;
        };
        if let Some(watched) = &mut self.watched {
            let result = result.as_ref().map(drop).map_err(Clone::clone);
            watched.push((asked.node, result));
        }
        if let (Some(layouts), Err(error)) = (&mut self.layouts, &result) {
            layouts.errors.push((asked.node, error.clone()));
        }
        if let Ok(outcome) = &result {
            self.lags.note::<P>(asked, outcome, self.now_ms);
        }
        let Some(mut operation) = self.pending.remove(&request) else {
            self.replies.insert(request, result);
            return;
        };
        match (&result, &mut operation.action) {
            (Ok(Outcome::Read { cell, .. }), Action::Read(read)) => {
                *read = P::shown(cell);
                operation.completed = Some(moment);
                self.history.push(operation);
            }
            (Ok(_), _) => {
                operation.completed = Some(moment);
                self.history.push(operation);
            }
            (Err(error), Action::Write(_)) if error.may_take_effect() => {
                self.history.push(operation);
            }
            (Err(_), _) => {}
        }
        self.replies.insert(request, result);
    }

    /// Adds what happened to the trace; returns how many bytes it takes.
    fn note_trace(&mut self, happened: &impl serde::Serialize) -> u64 {
        let bytes = postcard::to_stdvec(happened).expect("messages serialise into memory");
        let chained = (self.trace >> 64) as u64 ^ self.trace as u64;
        self.trace = XxHash3_128::oneshot_with_seed(chained, &bytes);
        bytes.len() as u64
    }

    fn node_config(&self, node: NodeId) -> Config {
        self.config.node.of_node(node, &self.config.peers)
    }

    pub(super) fn now_of(&self, node: NodeId) -> Now {
        let sim_node = self.nodes.get(&node);
        let mut now = self.now_at(sim_node.map_or(0, |n| n.skew_ms));
        now.unix_ms = sim_node
            .and_then(|n| n.frozen_unix_ms)
            .unwrap_or(now.unix_ms);
        now
    }

    const fn now_at(&self, skew_ms: i64) -> Now {
        Now {
            elapsed_ms: self.now_ms,
            unix_ms: (START_UNIX_MS + self.now_ms).saturating_add_signed(skew_ms),
        }
    }
}

impl Simulation {
    /// Submits a client request to `node` at level `Quorum`, and records it in the history.
    pub fn request(&mut self, node: NodeId, command: Command) -> Ticket {
        self.request_at(node, command, Level::Quorum)
    }

    /// Submits and records a request at `level`, which must be `Quorum` or stronger.
    pub(super) fn request_at(&mut self, node: NodeId, command: Command, level: Level) -> Ticket {
        let operation = self.invoke(node, &command);
        // The node may reply before `ask` returns.
        let id = RequestId(self.next_request + 1);
        self.pending.insert(id, operation);
        self.ask(node, Request::new(command, level))
    }

    /// Returns the record of a command that a client invokes now.
    pub(super) fn invoke(&mut self, node: NodeId, command: &Command) -> Operation {
        let written = command.written().map(|write| write.value.clone());
        Operation {
            node,
            key: command.key().clone(),
            action: written.map_or(Action::Read(None), Action::Write),
            invoked: self.history.tick(),
            completed: None,
        }
    }

    /// Submits a write to `node` at level `One`, and records it in the history with an unknown
    /// outcome.
    ///
    /// Level `One` does not guarantee that later reads see the write, so the history check allows
    /// the write to take effect at any time.
    pub fn write_one(&mut self, node: NodeId, command: Command) {
        let operation = self.invoke(node, &command);
        self.history.push(operation);
        let ticket = self.ask(node, Request::new(command, Level::One));
        let _answered = self.take_reply(ticket);
    }
}

/// Returns a partition of `node`, even if the node only copies it or is leaving it.
fn held_by<P: Simulated>(node: &Node<P>, partition: PartitionId) -> Option<&Partition<P>> {
    let mut all = node.all_partitions();
    all.find_map(|(id, held)| (id == partition).then_some(held))
}

fn counters_of<P: Simulated>(node: &Node<P>) -> impl Iterator<Item = Counters> + '_ {
    let forwards = Counters {
        messages_sent_again: node.forwards_sent_again(),
        ..Counters::default()
    };
    let partitions = node.all_partitions();
    let partitions = partitions.map(|(_, partition)| partition.counters());
    partitions.chain([forwards])
}
