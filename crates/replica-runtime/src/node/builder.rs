//! Configures and starts a node.

use replica::liveness::{PhiAccrual, PhiConfig};
use replica::{ClockKind, Config, Gossip, MAX_NODES, NodeId, Policy, Storage};
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::{fmt, io};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use twox_hash::XxHash3_128;

use super::identity::{Identity, without_paths};
use super::machine::SPACE;
use super::service::NodeService;
use super::storage::StorageHome;
use super::{Engine, Node, StartError};
use crate::cluster::{ClusterId, ConflictPolicy, StoreTerms};
use crate::disk::{NodeDir, StoreSettings};
use crate::host::{BeginError, Directory, Home, Host, NodeState};
use crate::net::tcp::{TcpTransport, TransportError, TransportLimits, TransportOptions};
use crate::net::tls::PeerTls;
use crate::net::{Handler, Transport, listen};
use crate::value::{Value, Writers};

/// How far a hybrid timestamp may be ahead of a node's clock, in milliseconds.
const DRIFT_BOUND_MS: u64 = 60_000;

/// The time between checksum comparisons of the replicas, in milliseconds.
const AUDIT_INTERVAL_MS: u64 = 600_000;

/// The number of partitions per node in a sharded cluster.
const PARTITIONS_PER_NODE: u32 = 4;

type Configure = Box<dyn FnOnce(&mut Config) + Send>;
type StartTransport = Box<dyn FnOnce(Arc<dyn Handler>) -> io::Result<Arc<dyn Transport>> + Send>;

/// Configures and starts a [`Node`]. Created by [`Node::builder`].
///
/// By default every node stores every key, requests use majority quorums, the nodes talk over plain
/// TCP, and the data is kept in memory only. All nodes of a cluster need the same value type, cluster
/// name, node count, replication settings and clock.
///
/// A new cluster forms by itself once all of its nodes are connected. After that, a node that starts
/// without data recovers it from the others.
#[must_use = "a builder does nothing until `start` is called"]
pub struct Builder {
    node: NodeId,
    peers: Vec<(NodeId, String)>,
    listen: Option<String>,
    listener: Option<std::net::TcpListener>,
    cluster_name: String,
    tls: Option<PeerTls>,
    transport: Option<StartTransport>,
    place: Place,
    store: StoreSettings,
    replication_factor: Option<u32>,
    fanout: Option<u32>,
    configure: Vec<Configure>,
    value_name: Option<String>,
}

/// Where a node keeps its data.
enum Place {
    Memory,
    Directory(PathBuf),
    Storage(Box<dyn Storage>),
}

impl Builder {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            peers: Vec::new(),
            listen: None,
            listener: None,
            cluster_name: "replica".into(),
            tls: None,
            transport: None,
            place: Place::Memory,
            store: StoreSettings::DEFAULT,
            replication_factor: None,
            fanout: None,
            configure: Vec::new(),
            value_name: None,
        }
    }

    /// Sets the IDs and the `host:port` addresses of the other nodes. A cluster has at least 3 nodes.
    ///
    /// The list may include this node, so that all nodes can use the same list.
    pub fn peers(mut self, peers: impl IntoIterator<Item = (u32, impl ToString)>) -> Self {
        self.peers = peers
            .into_iter()
            .map(|(id, address)| (NodeId(id), address.to_string()))
            .collect();
        self
    }

    /// Sets the `host:port` address to listen on. The default is this node's address in
    /// [`peers`](Self::peers).
    pub fn listen(mut self, address: impl fmt::Display) -> Self {
        self.listen = Some(address.to_string());
        self
    }

    /// Accepts peers on a socket that is already bound.
    pub fn listener(mut self, listener: std::net::TcpListener) -> Self {
        self.listener = Some(listener);
        self
    }

    /// Keeps the node's data in a directory, which is created if needed. Every write is then synced to
    /// disk before it is acknowledged.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.place = Place::Directory(path.into());
        self
    }

    /// Sets the sync policy, the cache size and the disk reserve of the [data directory](Self::data_dir).
    pub const fn store_settings(mut self, settings: StoreSettings) -> Self {
        self.store = settings;
        self
    }

    /// Keeps the node's data in your own storage backend instead of a directory.
    ///
    /// The backend must be empty, or have been written by this node. Test it with
    /// `replica::storage::conformance`.
    pub fn storage(mut self, storage: impl Storage + 'static) -> Self {
        self.place = Place::Storage(Box::new(storage));
        self
    }

    /// Authenticates and encrypts the connections between nodes with mutual TLS.
    ///
    /// Without TLS, anyone who can reach the port can read and change the data.
    pub fn tls(mut self, tls: PeerTls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets the cluster's name. The default is `replica`. Over TCP, a node rejects peers with another
    /// name, and the name is part of each node's certificate.
    pub fn cluster_name(mut self, name: impl Into<String>) -> Self {
        self.cluster_name = name.into();
        self
    }

    /// Uses your own transport instead of TCP, to reach the nodes with the IDs in `peers`.
    ///
    /// `start` gets the handler to which the transport passes its events. The addresses and the TLS
    /// settings of this builder are not used.
    pub fn transport<T: Transport>(
        mut self,
        peers: impl IntoIterator<Item = u32>,
        start: impl FnOnce(Arc<dyn Handler>) -> io::Result<T> + Send + 'static,
    ) -> Self {
        self.transport = Some(Box::new(|handler| Ok(Arc::new(start(handler)?))));
        self.peers(peers.into_iter().map(|id| (id, "")))
    }

    /// Shards the data, and stores each key on this many nodes. Quorums are majorities of them.
    pub const fn replication_factor(mut self, replicas: u32) -> Self {
        self.replication_factor = Some(replicas);
        self
    }

    /// Replicates by gossip, with `fanout` random peers in each round. Requests then complete locally.
    ///
    /// A node serves as soon as it starts, and [`peers`](Self::peers) needs to list only some nodes. A
    /// node also accepts nodes that it does not list, and replies to the address that they give for
    /// themselves. The IDs can be any distinct numbers from 1 to [`MAX_NODES`].
    pub const fn gossip(mut self, fanout: u32) -> Self {
        self.fanout = Some(fanout);
        self
    }

    /// Changes protocol settings such as quorums, the clock, timeouts and size limits.
    ///
    /// `change` gets the configuration that the other methods have produced. The builder sets `node`,
    /// `nodes` and `durable` itself. Last-writer-wins values and values that can expire use a
    /// hybrid logical clock by default.
    pub fn configure(mut self, change: impl FnOnce(&mut Config) + Send + 'static) -> Self {
        self.configure.push(Box::new(change));
        self
    }

    /// Sets the name under which the value type is stored and compared with the peers.
    ///
    /// The default is the Rust name of the type without module paths, such as `Cart`. Set a name in
    /// production, because renaming the type or changing the compiler can change the default.
    pub fn value_name(mut self, name: impl Into<String>) -> Self {
        self.value_name = Some(name.into());
        self
    }

    /// Starts the node on the current tokio runtime, with values of type `V`.
    ///
    /// This loads the node's data, but does not wait for its peers. See [`Node::ready`].
    ///
    /// # Errors
    /// Fails if the settings are invalid, the address or the storage cannot be used, or the stored data
    /// has another value type or other settings.
    pub async fn start<V: Value>(mut self) -> Result<Node<V>, StartError> {
        let by_time = V::Policy::BY_TIME;
        let config = self.config(by_time, V::Policy::EXPIRES)?;
        let name = self
            .value_name
            .take()
            .unwrap_or_else(|| without_paths(V::name()));
        let terms = StoreTerms::new(conflict_policy(by_time, config.clock), &config);
        let identity = Identity {
            value_type: format!("{} {name}", V::KIND),
            terms,
        };
        let home = self.open_home(&config, &identity).await?;
        let is_member = home.cluster().is_some();
        let service = Arc::new(NodeService::new(config.clone(), identity));
        let peers = self.others().map(|(id, _)| id).collect();
        // The detector relies on the heartbeats of the TCP transport.
        let detector = PhiAccrual::new(PhiConfig::default())
            .ok()
            .filter(|_| self.transport.is_none());
        let engine = Engine {
            host: Host::new(self.node, peers, detector, home, service.clone()),
            writers: Writers::new(config.placement()),
            runtime: Handle::current(),
            transport: OnceLock::new(),
            start_error: Arc::default(),
            service,
            config,
        };
        let started = self
            .connect(&engine.host, &engine.config, &engine.transport)
            .await;
        let started = match started {
            Ok(()) => start_host(&engine.host, is_member, &engine.start_error).await,
            error => error,
        };
        let node = Node {
            engine: Arc::new(engine),
            value: PhantomData,
        };
        if let Err(error) = started {
            // Releases the directory and the port before the caller tries again.
            node.shutdown().await;
            return Err(error);
        }
        Ok(node)
    }

    fn others(&self) -> impl Iterator<Item = (NodeId, String)> {
        self.peers
            .iter()
            .filter(|(id, _)| *id != self.node)
            .cloned()
    }

    fn config(&mut self, by_time: bool, expires: bool) -> Result<Config, StartError> {
        let mut ids: Vec<NodeId> = self.others().map(|(id, _)| id).chain([self.node]).collect();
        ids.sort();
        let nodes = self.fanout.map_or(ids.len() as u32, |_| MAX_NODES);
        if self.fanout.is_none() && !ids.iter().copied().eq((1..=nodes).map(NodeId)) {
            return Err(StartError::NodeIds {
                ids: ids.iter().map(|id| id.0).collect(),
            });
        }
        let mut config = Config::new(self.node, nodes);
        // The list includes this node, because an empty list would mean all nodes.
        config.gossip = self.fanout.map(|fanout| Gossip { fanout, peers: ids });
        config.audit_interval_ms = AUDIT_INTERVAL_MS;
        // A hybrid clock also makes a node reject writes while its clock is far ahead.
        if by_time || expires {
            config.clock = ClockKind::Hybrid {
                drift_bound_ms: DRIFT_BOUND_MS,
            };
        }
        if let Some(replicas) = self
            .replication_factor
            .filter(|replicas| *replicas != nodes)
        {
            config = config.with_owners(replicas);
            config.partitions = nodes * PARTITIONS_PER_NODE;
        }
        self.configure
            .drain(..)
            .for_each(|change| change(&mut config));
        let durable = !matches!(self.place, Place::Memory);
        let config = Config {
            node: self.node,
            nodes,
            durable,
            ..config
        };
        config.validate()?;
        if config.clock == ClockKind::Caller && !by_time {
            return Err(replica::ConfigError::TimestampsDecideNothing.into());
        }
        Ok(config)
    }

    fn open_home(
        &mut self,
        config: &Config,
        identity: &Identity,
    ) -> impl Future<Output = Result<Box<dyn Home>, StartError>> + use<> {
        let place = std::mem::replace(&mut self.place, Place::Memory);
        let (config, identity, settings) = (config.clone(), identity.clone(), self.store);
        // Gossip promises nothing that depends on a node's earlier data, so it needs no bootstrap.
        let named = ClusterId(XxHash3_128::oneshot(self.cluster_name.as_bytes()));
        let cluster = config.gossip.as_ref().map(|_| named);
        let open = move || {
            let mut home: Box<dyn Home> = match place {
                Place::Memory => Box::new(StorageHome::open(None, config.node, identity)?),
                Place::Storage(storage) => {
                    Box::new(StorageHome::open(Some(storage), config.node, identity)?)
                }
                Place::Directory(path) => {
                    let mut dir =
                        NodeDir::open(&path, config.node)?.with_value_type(identity.value_type);
                    dir.keep_terms(identity.terms)?;
                    Box::new(Directory::new(dir, settings, vec![(SPACE, config)]))
                }
            };
            cluster.map_or(Ok(()), |cluster| home.join(cluster))?;
            Ok(home)
        };
        let opened = tokio::task::spawn_blocking(open);
        async {
            opened
                .await
                .map_err(|error| BeginError::Interrupted(error.to_string()))?
        }
    }

    async fn connect(
        mut self,
        host: &Arc<Host>,
        config: &Config,
        slot: &OnceLock<Arc<dyn Transport>>,
    ) -> Result<(), StartError> {
        let transport = match self.transport.take() {
            Some(start) => start(host.handler()).map_err(StartError::Transport)?,
            None => Arc::new(self.start_tcp(host.handler(), config).await?),
        };
        host.connect(Arc::clone(slot.get_or_init(|| transport)));
        Ok(())
    }

    async fn start_tcp(
        self,
        handler: Arc<dyn Handler>,
        config: &Config,
    ) -> Result<TcpTransport, StartError> {
        let listed = self
            .peers
            .iter()
            .find(|(id, _)| *id == self.node)
            .map(|(_, address)| address.clone());
        let address = self.listen.clone().or_else(|| listed.clone());
        let mut options = TransportOptions::new(
            self.node,
            &self.cluster_name,
            address.clone().unwrap_or_default(),
            self.others().collect(),
        );
        let cannot_bind = |cause| TransportError::Bind {
            address: options.listen.clone(),
            cause,
        };
        let listener = match self.listener {
            Some(bound) => bound
                .set_nonblocking(true)
                .and_then(|()| TcpListener::from_std(bound)),
            None => listen(address.ok_or(StartError::NoAddress(self.node))?).await,
        };
        let listener = listener.map_err(cannot_bind)?;
        let local = listener.local_addr().map_err(cannot_bind)?;
        match &self.tls {
            Some(tls) => tls.check(self.node, &self.cluster_name)?,
            None if local.ip().is_loopback() => {}
            None => {
                tracing::warn!(%local, "listening without TLS: anyone who can reach this port can change the data");
            }
        }
        options.tls = self.tls;
        // No release of this crate has an earlier version.
        options.versions.min = crate::net::tcp::LAYOUT_VERSION;
        options.limits.max_frame_bytes = frame_bytes(config);
        Ok(match config.gossip {
            Some(_) => TcpTransport::start_open(
                listener,
                options,
                handler,
                listed.unwrap_or_else(|| local.to_string()),
            )?,
            None => TcpTransport::start_on(listener, options, handler)?,
        })
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("node", &self.node)
            .field("peers", &self.peers)
            .finish_non_exhaustive()
    }
}

/// Loads a member of a cluster now. Any other node first waits for its peers, in the background.
async fn start_host(
    host: &Arc<Host>,
    is_member: bool,
    failure: &Arc<OnceLock<String>>,
) -> Result<(), StartError> {
    // A new cluster needs all nodes to be empty, so node 1 can always propose one.
    let started = Arc::clone(host).start(host.node() == NodeId(1));
    if is_member {
        return Ok(started.await?);
    }
    let (host, failure) = (Arc::clone(host), Arc::clone(failure));
    tokio::spawn(async move {
        if let Err(error) = started.await
            && host.state() != NodeState::Stopped
        {
            tracing::error!(node = host.node().0, %error, "the node cannot start");
            failure.get_or_init(|| error.to_string());
        }
    });
    Ok(())
}

const fn conflict_policy(by_time: bool, clock: ClockKind) -> ConflictPolicy {
    match clock {
        _ if !by_time => ConflictPolicy::Siblings,
        ClockKind::Caller => ConflictPolicy::Caller,
        ClockKind::Lamport => ConflictPolicy::Lamport,
        _ => ConflictPolicy::Hybrid,
    }
}

/// Returns a frame limit that fits a key which every replica has grown to its limit concurrently.
fn frame_bytes(config: &Config) -> usize {
    let cell = config.max_cell_bytes.max(config.max_value_bytes);
    let merged = cell.saturating_mul(config.replication_factor as usize);
    let parts = [
        merged,
        config.chunk_bytes,
        config.max_exception_bytes,
        config.max_key_bytes,
        64 << 10,
    ];
    let needed = parts.into_iter().fold(0, usize::saturating_add);
    needed.clamp(
        TransportLimits::default().max_frame_bytes,
        u32::MAX as usize,
    )
}
