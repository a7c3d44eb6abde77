//! Clusters for tests, and a conformance suite for [transports](transport).

mod faults;
pub mod transport;

use replica::NodeId;
use replica::layout::Change;
use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::Duration;
use tokio::time::{self, Instant};

use crate::host::{LayoutError, NodeState};
use crate::node::{Builder, Node, Value};
use crate::system::{Clock, Shift};

/// A cluster in this process whose nodes talk over TCP on loopback ports.
///
/// ```
/// use replica_runtime::{LastWriterWins, testing::Cluster};
///
/// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
/// let mut cluster = Cluster::<LastWriterWins<u32>>::start(3).await;
/// cluster.node(1).put("answer", &42).await?;
/// cluster.stop(1).await;
/// assert_eq!(cluster.node(2).get("answer").await?, Some(42));
/// # Ok(()) }
/// ```
///
/// The nodes keep their data in memory, so a restarted node recovers from the others. Give them
/// directories with [`start_with`](Self::start_with). [`gossip`](Self::gossip) starts gossip nodes.
///
/// A test can [partition](Self::partition) the nodes, [crash](Self::crash) one, and
/// [advance](Self::advance_clocks) or [skew](Self::skew_clock) their clocks.
///
/// # Panics
/// The methods panic if a node cannot start, and if an ID is not in the cluster.
pub struct Cluster<V: Value> {
    /// The sockets stay open while a node is stopped, so that no other program takes its port.
    listeners: Vec<TcpListener>,
    nodes: Vec<Option<Node<V>>>,
    /// The number of nodes that the cluster was started with.
    founders: u32,
    is_gossip: bool,
    /// Whether the nodes come from [`Node::gossip`], and so have random IDs.
    has_seeds: bool,
    /// The nodes on one side of the partition, if there is one.
    isolated: Vec<u32>,
    /// The shift of each node's clocks. All nodes share one `advance_ms`.
    shifts: Vec<Shift>,
    configure: Configure,
}

type Configure = Box<dyn Fn(u32, Builder) -> Builder + Send + Sync>;

/// How long to wait for new gossip nodes to list each other. Only a fault takes this long.
const FORMING_LIMIT: Duration = Duration::from_secs(120);

impl<V: Value> Cluster<V> {
    /// Starts nodes with the IDs 1 to `nodes`, and waits until they are ready.
    pub async fn start(nodes: u32) -> Self {
        Self::start_with(nodes, |_, builder| builder).await
    }

    /// Starts a cluster like [`start`](Self::start). `configure` gets each node's ID and builder,
    /// every time that the node starts.
    pub async fn start_with(
        nodes: u32,
        configure: impl Fn(u32, Builder) -> Builder + Send + Sync + 'static,
    ) -> Self {
        let mut cluster = Self::without_nodes(nodes, Box::new(configure));
        (0..nodes).for_each(|_| _ = cluster.add_place());
        for id in 1..=nodes {
            cluster.restart(id).await;
        }
        let is_gossip = cluster.nodes().any(|it| it.engine.config.gossip.is_some());
        cluster.is_gossip = is_gossip;
        for node in cluster.nodes() {
            node.ready()
                .await
                .unwrap_or_else(|error| panic!("{} is not ready: {error}", node.id()));
        }
        cluster
    }

    /// Starts nodes with [`Node::gossip`], and waits until they have synced and list each other.
    ///
    /// The methods of the cluster number them from 1, although their own [IDs](Node::id) are
    /// random.
    pub async fn gossip(nodes: u32) -> Self {
        Self::gossip_with(nodes, |_, builder| builder).await
    }

    /// Starts a cluster like [`gossip`](Self::gossip). `configure` gets each node's number and
    /// builder, every time that the node starts.
    pub async fn gossip_with(
        nodes: u32,
        configure: impl Fn(u32, Builder) -> Builder + Send + Sync + 'static,
    ) -> Self {
        let mut cluster = Self::without_nodes(nodes, Box::new(configure));
        cluster.is_gossip = true;
        cluster.has_seeds = true;
        for _ in 0..nodes {
            let id = cluster.add_place();
            cluster.restart(id).await;
        }
        for node in cluster.nodes() {
            let synced = node.synced().await;
            synced.unwrap_or_else(|error| panic!("{} has not synced: {error}", node.id()));
        }
        cluster.wait_until_settled(FORMING_LIMIT).await;
        cluster
    }

    fn without_nodes(founders: u32, configure: Configure) -> Self {
        Self {
            listeners: Vec::new(),
            nodes: Vec::new(),
            founders,
            is_gossip: false,
            has_seeds: false,
            isolated: Vec::new(),
            shifts: Vec::new(),
            configure,
        }
    }

    /// Reserves a port for a further node, and returns the node's number.
    fn add_place(&mut self) -> u32 {
        self.listeners.push(bind());
        self.nodes.push(None);
        let advance_ms = self.shifts.first().map(|it| it.advance_ms.clone());
        self.shifts.push(Shift {
            advance_ms: advance_ms.unwrap_or_default(),
            ..Shift::default()
        });
        self.nodes.len() as u32
    }

    /// Starts a node with the next ID, waits until it is ready, and returns the ID. The node
    /// forwards all requests to the members until a [layout change](Self::change) makes it a
    /// member. Under gossip, it becomes a member by itself.
    pub async fn join(&mut self) -> u32 {
        let id = self.add_place();
        self.restart(id).await;
        let ready = self.node(id).ready().await;
        ready.unwrap_or_else(|error| panic!("node {id} is not ready: {error}"));
        id
    }

    /// Plans and applies `change` through the first running node, and waits until every running node
    /// knows that it is complete.
    ///
    /// # Errors
    /// Fails if the change is refused, or no node runs.
    pub async fn change(&self, change: Change) -> Result<(), LayoutError> {
        let first = self.nodes().next().ok_or(LayoutError::NotRunning)?;
        first.apply_plan(first.plan(change).await?).await?;
        let version = first.settled().await?.version();
        for node in self.nodes() {
            let control = node.layout_control().await?;
            control.layout_when(|it| it.version() >= version).await?;
        }
        Ok(())
    }

    /// Waits until all running nodes serve, and the replicas of each key on them have seen the same
    /// writes. Gossip nodes must also agree on their collections and member states, and list the
    /// same members and no stopped node. A crashed node is listed for about ten seconds.
    ///
    /// During a [partition](Self::partition), only the data of the nodes on the same side is
    /// compared.
    ///
    /// # Panics
    /// Panics if they still differ after `timeout`, for example because writes continue.
    #[doc(alias = "converge")]
    pub async fn wait_until_settled(&self, timeout: Duration) {
        let started = Instant::now();
        while let Some(difference) = self.difference().await {
            assert!(
                started.elapsed() < timeout,
                "the cluster has not settled after {timeout:?}: {difference}"
            );
            time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Returns a running node. Panics if it is stopped.
    pub fn node(&self, id: u32) -> &Node<V> {
        self.nodes[self.index(id)]
            .as_ref()
            .unwrap_or_else(|| panic!("node {id} is stopped"))
    }

    /// Iterates over the running nodes.
    pub fn nodes(&self) -> impl Iterator<Item = &Node<V>> {
        self.nodes.iter().flatten()
    }

    /// Returns the address of a node.
    pub fn address(&self, id: u32) -> SocketAddr {
        self.listeners[self.index(id)]
            .local_addr()
            .expect("a bound socket has an address")
    }

    /// Returns the builder of a node, for example to start a stopped node with another value type.
    ///
    /// Once [`join`](Self::join) has started a further node, the returned builder
    /// [joins](Builder::join) the cluster through a running member.
    pub fn builder(&self, id: u32) -> Builder {
        let listener = self.listeners[self.index(id)]
            .try_clone()
            .expect("a socket can be shared");
        let mut builder = if self.has_seeds {
            self.gossip_builder(id)
        } else {
            self.numbered_builder(id)
        };
        builder.clock = Clock::shifted(self.shifts[self.index(id)].clone());
        (self.configure)(id, builder.listener(listener))
    }

    fn gossip_builder(&self, id: u32) -> Builder {
        let others = self.numbered().filter(|(other, _)| *other != id);
        let seeds: Vec<_> = others.map(|(other, _)| self.address(other)).collect();
        let mut builder = Node::gossip(&seeds);
        builder.is_founder = seeds.is_empty();
        builder
    }

    fn numbered_builder(&self, id: u32) -> Builder {
        let mut builder = Node::builder(id).in_memory();
        if id <= self.founders || self.is_gossip {
            builder = builder.peers((1..=self.founders).map(|id| (id, self.address(id))));
        }
        let has_grown = self.nodes.len() as u32 > self.founders;
        if let Some(seed) = self.seed_for(id).filter(|_| has_grown) {
            builder = builder.join(self.address(seed));
        }
        builder
    }

    /// Iterates over the running nodes with their numbers.
    fn numbered(&self) -> impl Iterator<Item = (u32, &Node<V>)> {
        (1..)
            .zip(&self.nodes)
            .filter_map(|(id, node)| Some((id, node.as_ref()?)))
    }

    /// Shuts a node down, if it runs.
    pub async fn stop(&mut self, id: u32) {
        let index = self.index(id);
        if let Some(node) = self.nodes[index].take() {
            let _may_be_the_last = node.shutdown().await;
        }
    }

    /// Starts a node again, after stopping it if it runs. Does not wait until it is ready.
    pub async fn restart(&mut self, id: u32) {
        self.stop(id).await;
        let index = self.index(id);
        let node = self.builder(id).start().await;
        self.nodes[index] =
            Some(node.unwrap_or_else(|error| panic!("node {id} cannot start: {error}")));
        self.apply_partition();
    }

    /// Shuts all nodes down.
    pub async fn shutdown(self) {
        for node in self.nodes() {
            let _may_be_the_last = node.shutdown().await;
        }
    }

    /// Describes one thing on which the running nodes do not agree yet.
    async fn difference(&self) -> Option<String> {
        if self.is_gossip
            && self.isolated.is_empty()
            && let Some(difference) = self.member_difference()
        {
            return Some(difference);
        }
        let mut seen = BTreeMap::new();
        for (number, node) in self.numbered() {
            let id = node.id();
            let contexts = node.inspect(|node| {
                let partitions = node.partitions();
                let contexts =
                    partitions.map(|(id, it)| (id.to_string(), it.replica().knowledge().clone()));
                contexts.collect::<Vec<_>>()
            });
            let is_up = node.engine.state() == NodeState::Up;
            let Some(contexts) = contexts.await.filter(|_| is_up) else {
                return Some(format!("{id} does not serve"));
            };
            let collections = node.shared_state().0.into_iter();
            let collections = collections.map(|(name, context)| (format!("{name:?}"), context));
            for (keys, context) in contexts.into_iter().chain(collections) {
                let side = self.isolated.contains(&number);
                let (other, theirs) = seen
                    .entry((side, keys.clone()))
                    .or_insert((id, context.clone()));
                if *theirs != context {
                    return Some(format!(
                        "{id} and {other} have seen different writes of {keys}"
                    ));
                }
            }
        }
        None
    }

    /// Describes one thing about the members on which the gossip nodes do not agree yet.
    fn member_difference(&self) -> Option<String> {
        let first = self.nodes().next()?;
        let is_stopped = |id: &NodeId| match self.nodes.get(id.0 as usize - 1) {
            _ if self.has_seeds => self.nodes().all(|it| it.id() != *id),
            place => matches!(place, Some(None)),
        };
        if let Some(id) = first.members().into_iter().map(|it| it.id).find(is_stopped) {
            return Some(format!("{id} is stopped, but still listed"));
        }
        let state = |node: &Node<V>| (node.members(), node.shared_state().1);
        let other = self.nodes().find(|it| state(it) != state(first))?;
        Some(format!(
            "{} and {} list different members or states",
            other.id(),
            first.id()
        ))
    }

    /// Returns a running member other than the node `id`.
    fn seed_for(&self, id: u32) -> Option<u32> {
        let is_member = |node: &&Node<V>| {
            let layout = node.layout();
            layout.is_some_and(|layout| layout.member(node.id()).is_some())
        };
        let mut members = self.nodes().filter(is_member).map(|node| node.id().0);
        members.find(|member| *member != id)
    }

    fn index(&self, id: u32) -> usize {
        let nodes = self.nodes.len();
        assert!(
            (1..=nodes).contains(&(id as usize)),
            "there is no node {id}; the nodes are 1 to {nodes}"
        );
        id as usize - 1
    }
}

fn bind() -> TcpListener {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a loopback port is free")
}

impl<V: Value> fmt::Debug for Cluster<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("nodes", &self.nodes)
            .finish_non_exhaustive()
    }
}
