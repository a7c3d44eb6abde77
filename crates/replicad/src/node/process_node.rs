//! Starts and stops one node of a cluster of processes.

use replica::policies::register::Register;
use replica::{MultiValue, NodeId};
use replica_runtime::cluster::StoreTerms;
use replica_runtime::disk::{NodeDir, NodeDirError};
use replica_runtime::host::{BeginError, Directory};
use replica_runtime::net::listen;
use replica_runtime::net::tcp::{TcpTransport, TransportError, TransportOptions};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::backend::NodeBackend;
use super::layouts::log_changes;
use super::network::Network;
use super::options::NetworkOptions;
use super::overview::overview;
use super::scrape::scrape;
use crate::backend::{Backend, BoxFuture, Membership, NodeState};
use crate::model::policies::StringPolicy as _;
use crate::telemetry::logs::shown;
use crate::telemetry::metrics::Watched;
use crate::telemetry::page::Page;

/// A node could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessStartError {
    /// The connections to other nodes cannot be made.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The data directory cannot be used.
    #[error(transparent)]
    NodeDir(#[from] NodeDirError),
}

/// A handle to one node that reaches its peers over TCP. Clones refer to the same node.
#[derive(Clone)]
pub struct ProcessNode {
    network: Arc<Network>,
}

impl ProcessNode {
    /// Connects to the other nodes, and returns the node and a future that starts it. The node
    /// rejects requests until that future completes. If `bootstrap` is set, the node proposes to
    /// its peers that they form a new cluster.
    ///
    /// The address that the node advertises to its peers is its own entry in `transport.peers`, or
    /// `transport.listen` if it has no entry. If `dir` has [accepted an
    /// invitation](NodeDir::accept) to join an existing cluster, the invitation replaces the other
    /// entries of `transport.peers`, as well as the configured number of nodes, the quorums and the
    /// number of partitions.
    ///
    /// # Errors
    /// Fails if the peer address cannot be bound, or if the options contradict each other or the
    /// stored data.
    pub async fn start(
        mut options: NetworkOptions,
        mut transport: TransportOptions,
        mut dir: NodeDir,
        bootstrap: bool,
    ) -> Result<(Self, BoxFuture<Result<(), BeginError>>), ProcessStartError> {
        let node = options.node();
        let own = transport.peers.iter().position(|(id, _)| *id == node);
        let advertised = own.map(|at| transport.peers.remove(at).1);
        let mut peers: Vec<NodeId> = (1..=options.configs.strings.nodes).map(NodeId).collect();
        if let Some(invitation) = dir.invitation() {
            invitation.configure(&mut options.configs.strings);
            invitation.configure(&mut options.configs.types);
            transport.peers = invitation.peers(node);
            peers = transport.peers.iter().map(|(id, _)| *id).collect();
        }
        peers.retain(|peer| *peer != node);
        let joined_at = dir.invitation().map(|it| it.layout_version);
        let terms = StoreTerms::new(options.conflict, &options.configs.strings);
        dir.keep_terms(terms)?;
        transport.terms = Some(terms);
        let frame_bytes = transport.limits.max_frame_bytes;
        let home = Directory::new(dir, options.store, options.configs.keyspaces());
        let new_network = if MultiValue::serves(options.conflict) {
            Network::new::<MultiValue>
        } else {
            Network::new::<Register>
        };
        let network = new_network(options, peers, home, frame_bytes);
        let transport = Arc::new(connect(&network, transport, advertised).await?);
        network.transport.get_or_init(|| Arc::clone(&transport));
        network.host.connect(transport);
        let begins = begin(Arc::clone(&network), bootstrap, joined_at, frame_bytes);
        Ok((Self { network }, Box::pin(begins)))
    }

    /// Returns the status page, which shows the cluster as this node sees it.
    pub(crate) fn page(&self) -> Page {
        let node = self.clone();
        Page::new(move || {
            let node = node.clone();
            Box::pin(
                async move { overview(&*node.backend(), node.network.rows().await, false).await },
            )
        })
    }

    /// Replaces the values of [`NetworkOptions::expiries`].
    pub(crate) fn set_expiries(&self, expiries: Vec<(&'static str, u64)>) {
        self.network.expiries.send_replace(expiries);
    }

    /// Returns the ID of the node.
    pub fn id(&self) -> NodeId {
        self.network.host.node()
    }

    /// Returns the node's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.network.options.data_dir
    }

    /// Returns whether the node is waiting, recovering, serving or failed.
    pub fn state(&self) -> NodeState {
        self.network.state()
    }

    /// Waits until the node has stopped. Returns immediately if the node has not started yet.
    pub async fn ended(&self) {
        if let Some(control) = self.network.host.control() {
            control.ended().await;
        }
    }

    /// Returns whether the node still loads or uses its store.
    pub(crate) fn has_open_store(&self) -> bool {
        !self.network.host.is_closed()
    }

    /// Returns whether this node reaches enough nodes for quorum reads and writes.
    pub fn reaches_quorum(&self) -> bool {
        self.network.host.reaches_quorum()
    }

    /// Returns whether the failure detector suspects `node`, which is connected but has been silent
    /// for unusually long. Requests avoid a suspected node.
    pub fn suspects(&self, node: NodeId) -> bool {
        self.network.host.is_suspected(node)
    }

    /// Returns the backend through which clients use this node.
    pub fn backend(&self) -> Arc<dyn Backend> {
        let network = &self.network;
        Arc::new(NodeBackend {
            cluster: Arc::<Network>::clone(network),
            options: Arc::clone(&network.options),
            owned: Arc::clone(&network.owned),
            locks: network.locks.clone(),
            started: network.started,
            metrics: Arc::clone(&network.metrics),
            snapshotting: Arc::clone(&network.snapshotting),
            max_new_key_bytes: None,
        })
    }

    /// Makes the readiness check fail, so that load balancers stop sending clients before a
    /// shutdown. The node keeps serving requests.
    pub fn drain(&self) {
        self.network.is_draining.store(true, Relaxed);
    }

    /// Returns the number of frames from peers that could not be decoded.
    pub fn invalid_messages(&self) -> u64 {
        self.network.host.invalid_messages()
    }

    /// Stops the node gracefully. The node completes the requests that peers have forwarded, saves
    /// its state, closes its store, and sends its queued messages to the peers that still read
    /// them. If the disk hangs, this returns without closing the store, as
    /// [`Host::stop`](replica_runtime::host::Host::stop) describes.
    pub async fn stop(&self) {
        let timeout = self
            .network
            .transport
            .get()
            .map(|transport| transport.stop_timeout());
        self.network.host.stop(timeout.unwrap_or_default()).await;
    }
}

async fn connect(
    network: &Network,
    options: TransportOptions,
    advertised: Option<String>,
) -> Result<TcpTransport, TransportError> {
    let bound = listen(&options.listen).await;
    let listener = bound.map_err(|cause| TransportError::Bind {
        address: options.listen.clone(),
        cause,
    })?;
    let advertised = advertised.unwrap_or_else(|| options.listen.clone());
    TcpTransport::start_open(listener, options, network.host.handler(), advertised)
}

/// Starts the node. `joined_at` is the layout version in its invitation.
async fn begin(
    network: Arc<Network>,
    bootstrap: bool,
    joined_at: Option<u32>,
    frame_bytes: usize,
) -> Result<(), BeginError> {
    Arc::clone(&network.host).start(bootstrap).await?;
    if let Some(control) = network.host.control().cloned() {
        let since = joined_at.unwrap_or_default();
        tokio::spawn(log_changes(
            network.options.configs.strings.clone(),
            control,
            since,
        ));
    }
    tokio::spawn(report_oversized_key(network, frame_bytes));
    Ok(())
}

/// Logs a stored key that fits in no message, as can happen after the limit was lowered. A node that
/// must fetch such a key would wait forever.
async fn report_oversized_key(network: Arc<Network>, limit: usize) {
    let Ok(inbox) = network.own_inbox() else {
        return;
    };
    let found = inbox.inspect(move |view| view.key_beyond(limit)).await;
    if let Some((key, bytes)) = found.flatten() {
        tracing::error!(
            key = %shown(&key),
            bytes,
            limit,
            "a stored key is too large for a peer message, so a node that lacks it cannot catch \
             up: raise limits.peer_frame_bytes on all nodes, or delete the key"
        );
    }
}

impl Watched for ProcessNode {
    fn figures(&self) -> BoxFuture<String> {
        let network = Arc::clone(&self.network);
        Box::pin(async move { scrape(&network).await })
    }

    fn health(&self) -> Result<(), String> {
        match self.state() {
            NodeState::Failed if !self.network.is_draining.load(Relaxed) => {
                Err("the node has failed and serves no requests until it is restarted".into())
            }
            _ => Ok(()),
        }
    }

    fn readiness(&self) -> Result<(), String> {
        let state = self.state();
        let layout = self.network.host.layout();
        let membership = layout.map(|layout| Membership::of(self.id(), &layout));
        match state {
            _ if self.network.is_draining.load(Relaxed) => Err("the node is stopping".into()),
            _ if membership == Some(Membership::Removed) => {
                Err(Membership::Removed.explanation().into())
            }
            NodeState::Up if self.reaches_quorum() => match self.backend().impairments().first() {
                Some(impairment) => Err(format!("the node is rejecting writes: {impairment}")),
                None => Ok(()),
            },
            NodeState::Up => Err("too few nodes are reachable for a quorum".into()),
            _ => Err(format!("the node is {}", state.as_str())),
        }
    }
}

impl std::fmt::Debug for ProcessNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProcessNode")
            .field("node", &self.network.host.node())
            .finish_non_exhaustive()
    }
}
