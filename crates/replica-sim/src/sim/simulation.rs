//! The state of a simulated cluster, its construction and its accessors.

mod batching;
mod checks;
mod events;
mod lags;
mod layouts;
mod limits;
mod machine;
mod requests;
mod stalls;

use rand::SeedableRng as _;
use rand::rngs::ChaCha8Rng;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use lags::{Asked, Lags};
use layouts::Layouts;
use machine::SimNode;

pub use lags::Lag;

use super::capacity::{Capacity, Queues};
use super::history::{History, Operation};
use super::mints::Mints;
use super::network::Network;
use super::oracle::Simulated;
use replica_proto::api::{Config, Lww, NodeId, Outcome, PartitionId, RequestError, RequestId};
use replica_proto::protocol::{Counters, MessageOf, Node, Now, Partition, Start};
use replica_proto::storage::MemoryStorage;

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
    pub(super) capacity: Option<Capacity>,
    pub(super) queues: Queues,
    /// Overrides the bytes that each node may always have in flight.
    least_room_bytes: Option<usize>,
    nodes: BTreeMap<NodeId, SimNode<P>>,
    /// The replicas of each partition, in the latest layout.
    pub(super) owners: BTreeMap<PartitionId, Vec<NodeId>>,
    /// `None` if the layout is fixed.
    layouts: Option<Layouts>,
    /// The time of each event, and its key in `queued`.
    queue: BinaryHeap<Reverse<(u64, u64)>>,
    queued: BTreeMap<u64, Queued<P>>,
    next_event: u64,
    now_ms: u64,
    rng: ChaCha8Rng,
    oracles: BTreeMap<PartitionId, P::Oracle>,
    pub(super) history: History,
    /// The events of named writes.
    pub(super) mints: Mints,
    /// Requests that have not been answered.
    asked: BTreeMap<RequestId, Asked>,
    /// The requests in flight that the history records.
    pending: BTreeMap<RequestId, Operation>,
    replies: BTreeMap<RequestId, Result<Outcome<P::Cell>, RequestError>>,
    next_request: u64,
    lags: Lags,
    /// The replies since `watch_answers`.
    watched: Option<Vec<Watched>>,
    violations: Vec<String>,
    trace: u128,
    messages: u64,
    bytes: u64,
    /// The size of the messages with entries that limited links have accepted, by receiver.
    entry_bytes: BTreeMap<NodeId, u64>,
    /// Counters of partitions that have been dropped.
    past: Vec<Counters>,
    /// Virtual milliseconds of the pauses that have ended.
    paused_ms: u64,
    /// The number of inputs that were queued for paused nodes.
    pub(super) held: u64,
    /// The number of messages that became part of an earlier message.
    pub(super) batched: u64,
    is_shipped: bool,
}

/// The node that received a request, and its result.
pub(super) type Watched = (NodeId, Result<(), RequestError>);

#[derive(Debug)]
enum Queued<P: Simulated> {
    /// A message has crossed a limited link, and joins the queue of its receiver.
    Arrive {
        from: NodeId,
        to: NodeId,
        message: Box<MessageOf<P>>,
        bytes: u64,
    },
    Deliver {
        from: NodeId,
        to: NodeId,
        message: Box<MessageOf<P>>,
    },
    /// Bytes of a message arrive, and more will until `until_ms`.
    Receive {
        from: NodeId,
        to: NodeId,
        until_ms: u64,
    },
    Wake(NodeId),
}

impl<P: Simulated> Simulation<P> {
    /// Creates a new cluster in which every node is up and empty.
    ///
    /// The nodes have a fixed layout and the protocol's default options. To test what a deployed
    /// cluster runs, use [`shipped`](Self::shipped).
    ///
    /// # Panics
    /// Panics if the configuration is invalid.
    pub fn new(config: SimConfig) -> Self {
        Self::create(config, false)
    }

    /// Creates a new cluster whose nodes run as those of `replica-runtime` and `replicad` do.
    ///
    /// The nodes [batch their writes](Node::batch_writes) and pushes, and
    /// [hedge their reads](Node::hedge_reads). Except in the gossip store, they
    /// also support changes of the [layout](replica_proto::layout). They keep their data over a
    /// restart only if [`Config::durable`] is set.
    ///
    /// # Panics
    /// Panics if the configuration is invalid.
    pub fn shipped(config: SimConfig) -> Self {
        let has_layouts = config.node.gossip.is_none();
        let mut simulation = Self::create(config, has_layouts);
        simulation.is_shipped = true;
        simulation
    }

    /// Creates a cluster whose nodes have a fixed layout, or manage one.
    pub(super) fn create(config: SimConfig, has_layouts: bool) -> Self {
        let nodes = config.node.nodes;
        let placement = config.node.placement();
        let owners = placement.partitions().map(|p| (p, placement.owners(p)));
        let mut simulation = Self {
            owners: owners.collect(),
            layouts: has_layouts.then(|| Layouts::new(&config.node)),
            network: Network::default(),
            capacity: None,
            queues: Queues::default(),
            least_room_bytes: None,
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
            entry_bytes: BTreeMap::new(),
            past: Vec::new(),
            paused_ms: 0,
            held: 0,
            batched: 0,
            is_shipped: false,
            config,
        };
        for node in (1..=nodes).map(NodeId) {
            let mut machine = SimNode::new();
            machine.node = Some(simulation.open_empty(node, Start::Bootstrap));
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

    /// Iterates over the partitions of `node`. A node that is down has none.
    pub(super) fn partitions_of(
        &self,
        node: NodeId,
    ) -> impl Iterator<Item = (PartitionId, &Partition<P>)> {
        self.node(node).into_iter().flat_map(Node::partitions)
    }

    /// Iterates over the partitions of all running nodes.
    pub(super) fn running_partitions(&self) -> impl Iterator<Item = &Partition<P>> {
        self.node_ids()
            .flat_map(|node| self.partitions_of(node))
            .map(|(_, held)| held)
    }

    /// Returns whether any replica still coordinates a request, even one that has had its reply.
    pub(super) fn has_pending(&self) -> bool {
        self.running_partitions().any(|p| p.status().pending > 0)
    }

    /// Iterates over the running replicas of a partition.
    fn up_owners(&self, partition: PartitionId) -> impl Iterator<Item = &Partition<P>> + '_ {
        let owners = self.owners.get(&partition).into_iter().flatten();
        owners.filter_map(move |owner| self.node(*owner)?.partition(partition))
    }

    /// Returns the configuration that all nodes share.
    pub const fn config(&self) -> &Config {
        &self.config.node
    }

    /// Limits the links and nodes for the messages sent from now on. `None` lifts the limits, and
    /// is the default.
    pub const fn set_capacity(&mut self, capacity: Option<Capacity>) {
        self.capacity = capacity;
    }

    /// Lets each node have only `bytes` in flight until it gets acknowledgements, so that the few
    /// requests of a run have to wait for room. `None` is the usual limit. Returns the old one.
    pub(super) fn replace_least_room(&mut self, bytes: Option<usize>) -> Option<usize> {
        for node in self
            .nodes
            .values_mut()
            .filter_map(|machine| machine.node.as_mut())
        {
            node.set_least_room(bytes);
        }
        std::mem::replace(&mut self.least_room_bytes, bytes)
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

    /// Returns the size of the messages with entries that limited links have accepted for `node`.
    pub(super) fn entry_bytes_to(&self, node: NodeId) -> u64 {
        self.entry_bytes.get(&node).copied().unwrap_or(0)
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

    pub(super) fn now_of(&self, node: NodeId) -> Now {
        let sim_node = self.nodes.get(&node);
        let skew_ms = sim_node.map_or(0, |n| n.skew_ms);
        let frozen = sim_node.and_then(|n| n.frozen_unix_ms);
        Now {
            elapsed_ms: self.now_ms,
            unix_ms: frozen.unwrap_or(self.unix_ms().saturating_add_signed(skew_ms)),
        }
    }
}

/// Returns a partition of `node`, even if the node only copies it or is leaving it.
fn held_by<P: Simulated>(node: &Node<P>, partition: PartitionId) -> Option<&Partition<P>> {
    let mut all = node.all_partitions();
    all.find_map(|(id, held)| (id == partition).then_some(held))
}

fn counters_of<P: Simulated>(node: &Node<P>) -> impl Iterator<Item = Counters> + '_ {
    let mut forwards = Counters::default();
    forwards.messages_sent_again = node.forwards_sent_again();
    let partitions = node.all_partitions();
    let partitions = partitions.map(|(_, partition)| partition.counters());
    partitions.chain([forwards])
}
