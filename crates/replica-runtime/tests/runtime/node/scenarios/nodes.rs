//! Durable nodes whose TCP links a test can cut.

use replica::protocol::Partition;
use replica_runtime::net::tcp::{TcpTransport, TransportOptions};
use replica_runtime::net::{BoxFuture, Frame, Handler, Transport};
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Node, NodeId, NodeState, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::node::{LIMIT, on_disk, until_reaches};

#[derive(Default)]
pub(super) struct Network {
    /// The senders and receivers between which frames are lost.
    pub(super) cuts: BTreeSet<(NodeId, NodeId)>,
    handlers: BTreeMap<NodeId, Arc<dyn Handler>>,
}

struct Link {
    node: NodeId,
    tcp: TcpTransport,
    network: Arc<Mutex<Network>>,
}

impl Link {
    fn start(
        node: NodeId,
        sockets: &[TcpListener],
        network: Arc<Mutex<Network>>,
        handler: Arc<dyn Handler>,
    ) -> io::Result<Self> {
        let address = |socket: &TcpListener| socket.local_addr().expect("bound").to_string();
        let all = (1..).map(NodeId).zip(sockets.iter().map(address));
        let peers = all.filter(|(id, _)| *id != node).collect();
        let options = TransportOptions::new(node, "test", "", peers);
        let socket = sockets[node.0 as usize - 1].try_clone()?;
        socket.set_nonblocking(true)?;
        let socket = tokio::net::TcpListener::from_std(socket)?;
        lock(&network).handlers.insert(node, Arc::clone(&handler));
        let tcp = TcpTransport::start_on(socket, options, handler).map_err(io::Error::other)?;
        Ok(Self { node, tcp, network })
    }
}

impl Transport for Link {
    fn is_secure(&self) -> bool {
        true
    }

    fn send(&self, to: NodeId, frame: Frame) {
        if !lock(&self.network).cuts.contains(&(self.node, to)) {
            self.tcp.send(to, frame);
        }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tcp.stop())
    }
}

/// A cluster with one partition and blocking methods.
pub(super) struct Nodes<V: Value> {
    pub(super) count: u32,
    pub(super) cluster: Cluster<V>,
    pub(super) runtime: Runtime,
    network: Arc<Mutex<Network>>,
    directory: TempDir,
}

impl<V: Value> Nodes<V> {
    /// Starts `count` nodes. `configure` gets that number and each node's builder.
    pub(super) fn start(count: u32, configure: fn(u32, Builder) -> Builder) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let bind = |_| TcpListener::bind("127.0.0.1:0").expect("a free port");
        let sockets: Arc<[_]> = (0..count).map(bind).collect();
        let network = Arc::default();
        let shared = Arc::clone(&network);
        let on_disk = on_disk(directory.path());
        let configure = move |id, builder| {
            let sockets = Arc::clone(&sockets);
            let network = Arc::clone(&shared);
            let link = move |handler| Link::start(NodeId(id), &sockets, network, handler);
            let builder = on_disk(id, builder)
                .partitions(1)
                .transport(1..=count, link);
            configure(
                count,
                builder.configure(|config| config.sync_interval_ms = 100),
            )
        };
        let runtime = Runtime::new().expect("a runtime");
        let cluster = runtime.block_on(Cluster::start_with(count, configure));
        let nodes = Self {
            count,
            cluster,
            runtime,
            network,
            directory,
        };
        nodes.until_connected();
        nodes
    }

    pub(super) fn network(&self) -> MutexGuard<'_, Network> {
        // Frames that are already due still meet the current cuts.
        for node in self.running() {
            self.inspect(node, |_| ());
        }
        lock(&self.network)
    }

    pub(super) fn report(&self, node: NodeId, peer: NodeId, is_reachable: bool) {
        let handler = Arc::clone(&lock(&self.network).handlers[&node]);
        handler.reachable(peer, is_reachable);
    }

    pub(super) fn running(&self) -> impl Iterator<Item = NodeId> {
        self.cluster.nodes().map(Node::id)
    }

    pub(super) fn node(&self, id: NodeId) -> Option<&Node<V>> {
        self.cluster.nodes().find(|node| node.id() == id)
    }

    pub(super) fn inspect<T: Send + 'static>(
        &self,
        id: NodeId,
        read: impl FnOnce(&Partition<V::Policy>) -> T + Send + 'static,
    ) -> Option<T> {
        let read = self
            .node(id)?
            .inspect(|node| node.partition_for(b"").map(read));
        self.runtime.block_on(read)?
    }

    /// Waits until all running nodes serve, and have seen the same events.
    pub(super) fn settle(&self) -> bool {
        comes_true(|| {
            let known = |id| self.inspect(id, |it| it.replica().knowledge().clone());
            let known: Vec<_> = self.running().map(known).collect();
            let mut states = self.cluster.nodes().map(|node| node.status().state);
            states.all(|it| it == NodeState::Up) && known.iter().all(|it| *it == known[0])
        })
    }

    pub(super) fn wipe(&mut self, node: NodeId) {
        self.runtime.block_on(self.cluster.stop(node.0));
        let path = self.directory.path().join(node.0.to_string());
        std::fs::remove_dir_all(path).expect("the node has a directory");
        self.until_connected();
    }

    pub(super) fn restart(&mut self, node: NodeId) {
        self.runtime.block_on(self.cluster.restart(node.0));
        self.until_connected();
    }

    fn until_connected(&self) {
        let peers = self.running().count() - 1;
        for node in self.cluster.nodes() {
            self.runtime.block_on(until_reaches(node, peers));
        }
    }
}

impl<V: Value> Drop for Nodes<V> {
    fn drop(&mut self) {
        lock(&self.network).cuts.clear();
        for node in self.cluster.nodes() {
            self.runtime.block_on(node.shutdown()).ok();
        }
    }
}

pub(super) fn comes_true(mut is_true: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !is_true() {
        if start.elapsed() > LIMIT {
            return false;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    true
}

fn lock(network: &Mutex<Network>) -> MutexGuard<'_, Network> {
    network.lock().expect("not poisoned")
}
