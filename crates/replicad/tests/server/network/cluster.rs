//! A cluster whose nodes run inside the test process, so that a test can call their backends.

use bytes::Bytes;
use replica::{ClockKind, Config, Level, NodeId, RequestError};
use replica_runtime::cluster::JoinError;
use replica_runtime::disk::{NodeDir, Standing, SyncPolicy};
use replica_runtime::net::Handler;
use replica_runtime::net::certificates::{Authority, make_authority};
use replica_runtime::net::tcp;
use replica_runtime::net::tcp::{TcpTransport, TransportOptions, TransportTimeouts};
use replica_runtime::net::tls::{PeerTls, Trust};
use replicad::backend::NodeState;
use replicad::limits::Limits;
use replicad::node::{InboxLimits, NetworkOptions, ProcessNode, SpaceConfigs, StoreSettings};
use replicad::store::{ConflictPolicy, Operation, StoreAnswer, StoreRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::common::free_ports;

/// How long anything may take; far more than it needs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Ignores the events of a transport.
struct Deaf;

impl Handler for Deaf {
    fn message(&self, _: NodeId, _: Bytes) {}
    fn reachable(&self, _: NodeId, _: bool) {}
}

type Configure = Box<dyn Fn(&mut NetworkOptions) + Send + Sync>;

pub(crate) struct InProcessCluster {
    directory: tempfile::TempDir,
    /// The number of nodes in layout 0.
    pub(crate) founders: u32,
    /// The addresses with which the cluster was created.
    peers: BTreeMap<NodeId, String>,
    /// The addresses of the nodes that have joined or moved. No other node is told them.
    later: BTreeMap<u32, String>,
    tls: BTreeMap<u32, PeerTls>,
    configure: Configure,
    nodes: BTreeMap<u32, ProcessNode>,
    /// Where a node finds another, if not at its own address.
    routes: BTreeMap<(u32, u32), String>,
    /// How long connections are kept of which nothing is heard.
    pub(crate) dead: Duration,
}

/// Waits for something that another task brings about.
pub(crate) async fn until(deadline: Instant, mut holds: impl FnMut() -> bool) {
    while !holds() {
        assert!(
            Instant::now() < deadline,
            "it has not become true within {PATIENCE:?}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

impl InProcessCluster {
    /// A cluster none of whose nodes runs.
    pub(crate) fn new(configure: impl Fn(&mut NetworkOptions) + Send + Sync + 'static) -> Self {
        Self::of(3, configure)
    }

    /// Creates a cluster of up to three nodes, none of which runs.
    pub(crate) fn of(
        founders: u32,
        configure: impl Fn(&mut NetworkOptions) + Send + Sync + 'static,
    ) -> Self {
        let addresses = (free_ports()..).map(|port| format!("127.0.0.1:{port}"));
        Self {
            directory: tempfile::tempdir().expect("a temporary directory"),
            founders,
            peers: (1..=founders).map(NodeId).zip(addresses).collect(),
            later: BTreeMap::new(),
            tls: BTreeMap::new(),
            configure: Box::new(configure),
            nodes: BTreeMap::new(),
            routes: BTreeMap::new(),
            dead: TransportTimeouts::default().dead,
        }
    }

    /// Where a node listens for others.
    pub(crate) fn address(&self, node: u32) -> SocketAddr {
        let address = &self.peers[&NodeId(node)];
        address.parse().expect("an address")
    }

    /// Gives a node a new address from its next start on.
    pub(crate) fn renumber(&mut self, node: u32) {
        self.later
            .insert(node, format!("127.0.0.1:{}", free_ports()));
    }

    /// Gives `node` the certificate of `subject`, signed by the named authority. The node trusts
    /// the authority "cluster".
    pub(crate) fn certify(&mut self, node: u32, authority: &str, subject: u32) {
        let directory = self.directory.path().join(authority);
        if !directory.exists() {
            make_authority(&directory, "test", 1).expect("an authority");
        }
        let authority = Authority::load(&directory).expect("an authority");
        let files = authority.make_node(&directory, "test", NodeId(subject), &[], 1);
        let files = files.expect("a certificate");
        let trust = Trust {
            authority: &self.directory.path().join("cluster/ca.pem"),
            revoked: None,
        };
        let tls = PeerTls::load(trust, &files.certificate, &files.key);
        self.tls.insert(node, tls.expect("readable files"));
    }

    /// Starts a node with an empty directory, which learns the cluster from `seed`.
    pub(crate) async fn join(&mut self, node: u32, seed: u32) -> Result<(), JoinError> {
        self.renumber(node);
        let seed = self.transport(seed).listen;
        let options = self.transport(node);
        // A seed refuses an ID until it has noticed that the node's previous process has ended.
        let deadline = Instant::now() + PATIENCE;
        let invitation = loop {
            match tcp::join(&seed, &options, None, Duration::ZERO).await {
                Err(JoinError::InUse(_)) if Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                result => break result?,
            }
        };
        let mut dir = NodeDir::open(&self.data_dir(node), NodeId(node)).expect("a directory");
        dir.accept(&invitation).expect("it is stored");
        drop(dir);
        self.start(node).await;
        Ok(())
    }

    /// Has a node find another at this address.
    pub(crate) fn route(&mut self, from: u32, to: u32, address: &str) {
        self.routes.insert((from, to), address.to_owned());
    }

    /// A new cluster that serves.
    pub(crate) async fn bootstrapped(
        configure: impl Fn(&mut NetworkOptions) + Send + Sync + 'static,
    ) -> Self {
        let mut cluster = Self::new(configure);
        // The word at two of them at once is as good as at one.
        for node in 1..=3 {
            cluster.start_with(node, node > 1).await;
        }
        cluster.until_up().await;
        cluster
    }

    pub(crate) async fn start(&mut self, node: u32) {
        self.start_with(node, false).await;
    }

    pub(crate) async fn start_with(&mut self, node: u32, bootstrap: bool) {
        let options = self.options(node);
        let dir = NodeDir::open(&options.data_dir, NodeId(node)).expect("its own directory");
        let mut transport = self.transport(node);
        transport.cluster = dir.cluster();
        let started = ProcessNode::start(options, transport, dir, bootstrap).await;
        let (running, begins) = started.expect("it starts");
        tokio::spawn(async move { begins.await.expect("it begins") });
        self.nodes.insert(node, running);
    }

    /// Starts a node that belongs to a cluster and stops it a moment later, whether it has begun by then or not. What
    /// its store is good for then.
    pub(crate) async fn start_and_stop(&self, node: u32, after: Duration) -> Standing {
        let options = self.options(node);
        let open = || NodeDir::open(&options.data_dir, NodeId(node)).expect("nobody else has it");
        let dir = open();
        let mut transport = self.transport(node);
        transport.cluster = dir.cluster();
        let started = ProcessNode::start(options.clone(), transport, dir, false).await;
        let (running, begins) = started.expect("it starts");
        let stopped = async {
            tokio::time::sleep(after).await;
            running.stop().await;
        };
        let _begun = tokio::join!(begins, stopped);
        let opened = open().open_store(|options| options).expect("it opens");
        opened.store.standing()
    }

    pub(crate) fn options(&self, node: u32) -> NetworkOptions {
        let strings = Config {
            clock: ClockKind::Hybrid {
                drift_bound_ms: 60_000,
            },
            durable: true,
            sync_interval_ms: 100,
            ..Config::new(NodeId(node), self.founders)
        };
        let types = Config {
            clock: ClockKind::Lamport,
            ..strings.clone()
        };
        let mut options = NetworkOptions {
            expiries: Vec::new(),
            conflict: ConflictPolicy::Hybrid,
            configs: SpaceConfigs {
                strings,
                types,
                inbox: InboxLimits::default(),
            },
            clients: BTreeMap::new(),
            limits: Limits::default(),
            port: 0,
            data_dir: self.data_dir(node),
            snapshot_dir: Some(std::env::temp_dir()),
            liveness: None,
            store: StoreSettings {
                policy: SyncPolicy::Always,
                cache_bytes: 4 << 20,
                waiting_bytes: 4 << 20,
                reserve_bytes: 0,
            },
        };
        (self.configure)(&mut options);
        options
    }

    fn transport(&self, node: u32) -> TransportOptions {
        let others = self.peers.iter().filter(|(id, _)| id.0 != node);
        let route = |id: &NodeId| self.routes.get(&(node, id.0));
        let others = others.map(|(id, address)| (*id, route(id).unwrap_or(address).clone()));
        let listen = self.later.get(&node).or(self.peers.get(&NodeId(node)));
        let listen = listen.expect("an address").clone();
        let mut options = TransportOptions::new(NodeId(node), "test", listen, others.collect());
        options.timeouts.dead = self.dead;
        options.tls = self.tls.get(&node).cloned();
        options
    }

    pub(crate) fn data_dir(&self, node: u32) -> PathBuf {
        self.directory.path().join(format!("node-{node}"))
    }

    pub(crate) fn node(&self, node: u32) -> &ProcessNode {
        &self.nodes[&node]
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &ProcessNode> {
        self.nodes.values()
    }

    pub(crate) async fn stop(&mut self, node: u32) {
        let running = self.nodes.remove(&node).expect("it runs");
        running.stop().await;
    }

    pub(crate) async fn stop_all(self) {
        for running in self.nodes.values() {
            running.stop().await;
        }
    }

    pub(crate) fn remove_store(&self, node: u32) {
        std::fs::remove_file(self.data_dir(node).join("store")).expect("it had a store");
    }

    pub(crate) fn remove_everything(&self, node: u32) {
        std::fs::remove_dir_all(self.data_dir(node)).expect("it had a directory");
    }

    /// Waits until every node that runs serves, and reaches the others.
    pub(crate) async fn until_up(&self) {
        let deadline = Instant::now() + PATIENCE;
        until(deadline, || {
            self.nodes
                .values()
                .all(|node| node.state() == NodeState::Up)
        })
        .await;
        for node in self.nodes.keys() {
            // Hints of who can be reached may lag behind.
            loop {
                let all =
                    StoreRequest::new(Bytes::from_static(b"?"), Operation::Get).at(Level::All);
                if self.submit(*node, all).await.is_ok() {
                    break;
                }
                assert!(Instant::now() < deadline, "node {node} does not reach all");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }

    /// Waits until all nodes show the same.
    pub(crate) async fn until_equal(&self) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let status = self.node(1).backend().status().await.expect("a status");
            let sums: BTreeSet<_> = status.nodes.iter().map(|node| &node.checksum).collect();
            if sums.len() == 1 && status.nodes.iter().all(|node| node.lacks.is_empty()) {
                return;
            }
            assert!(Instant::now() < deadline, "they differ: {status:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    pub(crate) async fn submit(
        &self,
        node: u32,
        request: StoreRequest,
    ) -> Result<StoreAnswer, RequestError> {
        let answer = self.node(node).backend().submit(request, None);
        answer.await.expect("the node runs")
    }

    pub(crate) async fn ask(
        &self,
        node: u32,
        key: &str,
        operation: Operation,
    ) -> Result<StoreAnswer, RequestError> {
        self.ask_at(node, key, operation, Level::Quorum).await
    }

    pub(crate) async fn ask_at(
        &self,
        node: u32,
        key: &str,
        operation: Operation,
        level: Level,
    ) -> Result<StoreAnswer, RequestError> {
        let key = Bytes::copy_from_slice(key.as_bytes());
        self.submit(node, StoreRequest::new(key, operation).at(level))
            .await
    }

    /// Sends what is no message to a node, over a connection of another one's name.
    pub(crate) async fn send_garbage_as(&self, from: u32, to: u32) {
        let to = NodeId(to);
        let peers = vec![(to, self.peers[&to].clone())];
        let options = TransportOptions::new(NodeId(from), "test", "127.0.0.1:0", peers);
        let transport = TcpTransport::start(options, Arc::new(Deaf))
            .await
            .expect("it starts");
        let deadline = Instant::now() + PATIENCE;
        let (_, sent) = transport.peers().next().expect("the only one");
        until(deadline, || sent.small.connects.load(Ordering::Relaxed) > 0).await;
        for length in 1..200_usize {
            transport.send(to, Bytes::from(vec![0xfe; length]));
        }
        transport.stop().await;
    }
}
