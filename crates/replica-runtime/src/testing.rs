//! Clusters for tests, and a conformance suite for [transports](transport).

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
/// directories with [`start_with`](Self::start_with), which can also turn on [`Builder::gossip`].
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
    configure: Box<dyn Fn(u32, Builder) -> Builder + Send + Sync>,
}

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
        let mut cluster = Self {
            listeners: (0..nodes).map(|_| bind()).collect(),
            founders: nodes,
            is_gossip: false,
            nodes: (0..nodes).map(|_| None).collect(),
            configure: Box::new(configure),
        };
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

    /// Starts a node with the next ID, waits until it is ready, and returns the ID. The node
    /// forwards all requests to the members until a [layout change](Self::change) makes it a
    /// member. Under gossip, it becomes a member by itself.
    pub async fn join(&mut self) -> u32 {
        self.listeners.push(bind());
        self.nodes.push(None);
        let id = self.nodes.len() as u32;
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
    /// writes. Gossip nodes must also list the same members, and no stopped node.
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
        let mut builder = Node::builder(id).in_memory().listener(listener);
        if id <= self.founders || self.is_gossip {
            builder = builder.peers((1..=self.founders).map(|id| (id, self.address(id))));
        }
        let has_grown = self.nodes.len() as u32 > self.founders;
        if let Some(seed) = self.seed_for(id).filter(|_| has_grown) {
            builder = builder.join(self.address(seed));
        }
        (self.configure)(id, builder)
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
    }

    /// Shuts all nodes down.
    pub async fn shutdown(self) {
        for node in self.nodes() {
            let _may_be_the_last = node.shutdown().await;
        }
    }

    /// Describes one thing on which the running nodes do not agree yet.
    async fn difference(&self) -> Option<String> {
        let first = self.nodes().next()?;
        let is_stopped = |id: &NodeId| matches!(self.nodes.get(id.0 as usize - 1), Some(None));
        let mut members = first.members().into_iter().map(|member| member.id);
        if let Some(id) = members.find(is_stopped).filter(|_| self.is_gossip) {
            return Some(format!("{id} is stopped, but still listed"));
        }
        let mut seen = BTreeMap::new();
        for node in self.nodes() {
            let id = node.id();
            let contexts = node.inspect(|node| {
                let partitions = node.partitions();
                let contexts = partitions.map(|(id, it)| (id, it.replica().knowledge().clone()));
                contexts.collect::<Vec<_>>()
            });
            let is_up = node.engine.state() == NodeState::Up;
            let Some(contexts) = contexts.await.filter(|_| is_up) else {
                return Some(format!("{id} does not serve"));
            };
            if self.is_gossip && node.members() != first.members() {
                return Some(format!("{id} and {} list different members", first.id()));
            }
            for (partition, context) in contexts {
                let (other, theirs) = seen.entry(partition).or_insert((id, context.clone()));
                if *theirs != context {
                    return Some(format!("{id} and {other} have seen different writes"));
                }
            }
        }
        None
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
