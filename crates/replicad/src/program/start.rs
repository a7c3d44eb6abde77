//! Runs one node of a cluster whose nodes are processes, until it is told to stop.

use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time;
use tokio_rustls::TlsAcceptor;

use crate::backend::{Backend, NodeState};
use crate::model::password::Password;
use crate::node::{BeginError, NetworkOptions, ProcessNode, ProcessStartError};
use crate::program::reload::{Hangups, Origin, Reloader, Trusted};
use crate::program::run::{run_to_the_end, wait_for_signal};
use crate::server::{self, Access};
use crate::telemetry::logs::tell;
use crate::telemetry::metrics::{self, Routes};
use replica_runtime::disk::{NodeDir, NodeDirError};
use replica_runtime::net::tcp::TransportOptions;
use replica_runtime::net::{descriptors, listen};

/// How long a restarted node waits for a quorum before it accepts clients anyway. Without the wait,
/// it would reject requests that could succeed a moment later. Together with the request timeout,
/// the wait stays below the 5 s after which clients resend a command.
const QUORUM_PATIENCE: Duration = Duration::from_secs(2);

/// How often the node checks for that quorum.
const QUORUM_INTERVAL: Duration = Duration::from_millis(10);

/// How often a node that exits on a storage failure checks for one.
const FAILURE_INTERVAL: Duration = Duration::from_millis(200);

/// The memory limit leaves the inbox at least this size, which fits the largest default command.
const MIN_INBOX_BYTES: usize = 64 << 20;

/// The number of peers for which file descriptors are reserved beyond the configured ones.
const LATER_PEERS: usize = 8;

/// The options for running one node as a process.
pub(crate) struct StartOptions {
    /// The number of worker threads, not counting disk threads. 0 means half the number of CPUs,
    /// but at least one.
    pub(crate) threads: usize,
    /// The node's replication and storage settings.
    pub(crate) network: NetworkOptions,
    /// The options for connections to other nodes.
    pub(crate) transport: TransportOptions,
    /// Host and port to listen on for clients.
    pub(crate) listen: String,
    /// The TLS configuration for clients.
    pub(crate) tls: Option<TlsAcceptor>,
    /// The password that clients must send.
    pub(crate) password: Option<Password>,
    /// Host and port of the status page, the metrics and the health checks. `None` disables them.
    pub(crate) metrics: Option<String>,
    /// How long the node keeps serving after a stop signal, while its readiness check fails.
    pub(crate) drain: Duration,
    /// Warnings about the configuration, which the node logs when it starts.
    pub(crate) notes: Vec<String>,
    /// Whether to create a new cluster. Set this only if the cluster has never held data.
    pub(crate) bootstrap: bool,
}

/// A node could not be run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartNodeError {
    /// An address cannot be listened on.
    #[error("cannot listen for {what} on {address}: {cause}")]
    Bind {
        /// The purpose of the port: `clients` or `metrics`.
        what: &'static str,
        /// Host and port.
        address: String,
        /// The operating system's error.
        cause: std::io::Error,
    },
    /// The node cannot be started.
    #[error(transparent)]
    Node(#[from] ProcessStartError),
    /// The data directory cannot be used.
    #[error(transparent)]
    NodeDir(#[from] NodeDirError),
    /// The node cannot load its store or join its cluster.
    #[error(transparent)]
    Begin(#[from] BeginError),
    /// The node has stopped unexpectedly, or without closing its store.
    #[error("the node stopped unexpectedly; see the preceding log messages for the cause")]
    Ended,
    /// A thread or a signal handler cannot be created.
    #[error("cannot start: {0}")]
    System(#[from] std::io::Error),
}

/// Runs a node until the process receives Ctrl-C or SIGTERM. The node then completes the commands
/// that it has received, within a time limit, and closes its store. SIGHUP reloads the
/// certificates from `origin`.
///
/// # Errors
/// Fails if the node cannot start or stops unexpectedly. See [`StartNodeError`].
pub(crate) fn start(
    options: StartOptions,
    origin: Origin,
    exits_on_failure: bool,
) -> Result<(), StartNodeError> {
    let threads = match options.threads {
        0 => (std::thread::available_parallelism().map_or(1, usize::from) / 2).max(1),
        threads => threads,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()?;
    run_to_the_end(runtime, run(options, origin, exits_on_failure))
}

async fn run(
    options: StartOptions,
    origin: Origin,
    exits_on_failure: bool,
) -> Result<(), StartNodeError> {
    let StartOptions {
        threads: _,
        mut network,
        mut transport,
        listen,
        tls,
        password,
        metrics,
        drain,
        notes,
        bootstrap,
    } = options;
    let hangups = Hangups::new()?;
    fit_to_descriptors(&mut network, &transport);
    fit_to_memory(&mut network);
    let node = network.configs.strings.node;
    let dir = NodeDir::open(&network.data_dir, node)?;
    transport.cluster = dir.cluster();
    let is_member = transport.cluster.is_some();
    if is_member && bootstrap {
        tracing::warn!(%node, "ignoring --bootstrap: the node already belongs to a cluster");
    }
    let clients = bind("clients", &listen).await?;
    let watchers = match &metrics {
        Some(address) => Some(bind("metrics", address).await?),
        None => None,
    };
    network.port = clients.local_addr()?.port();
    let peers = transport.listen.clone();
    let peer_tls = transport.tls.clone();
    let is_alone = network.configs.strings.nodes == 1;
    let delay = (bootstrap && is_alone && !is_member)
        .then(|| transport.timeouts.reconnect_max + transport.timeouts.heartbeat);
    let proposes = bootstrap && delay.is_none();
    let (node, begins) = ProcessNode::start(network, transport, dir, proposes).await?;
    if let Some(delay) = delay {
        tokio::spawn(bootstrap_alone(node.backend(), delay));
    }
    announce(
        &node,
        &listen,
        &peers,
        metrics.as_deref(),
        is_member || bootstrap,
    );
    for note in notes {
        tracing::info!("configuration note: {note}");
    }
    let client_tls = tls.map(|acceptor| watch::channel(acceptor.into()));
    let (replace_tls, client_tls) = client_tls.unzip();
    let trusted = Trusted::load(&origin.settings).map_err(std::io::Error::other)?;
    let reloader = Reloader {
        trusted: trusted.into(),
        origin,
        node: node.clone(),
        peers: peer_tls,
        clients: replace_tls,
    };
    tokio::spawn(reloader.run(hangups));
    // The metrics port stays open to the end, to report that the node is stopping.
    let (_watch, unwatched) = watch::channel(false);
    if let Some(watchers) = watchers {
        let routes = Routes {
            watched: Some(Arc::new(node.clone())),
            page: Some(node.page()),
            address: metrics,
        };
        tokio::spawn(metrics::serve(watchers, routes, unwatched));
    }
    let (stop, shutdown) = watch::channel(false);
    let begins = tokio::spawn(begins);
    let served = serve(
        clients,
        Access {
            tls: client_tls,
            password,
        },
        &node,
        delay.or(is_member.then_some(Duration::ZERO)),
        shutdown,
    );
    let result = tokio::select! {
        signal = wait_for_signal() => signal.map_err(StartNodeError::from),
        failed = failure(begins, &node, exits_on_failure) => Err(failed),
    };
    let drain = result.as_ref().map_or(Duration::ZERO, |()| drain);
    let stopped = shut_down(&node, drain, &stop, served).await;
    result.and(stopped)
}

/// Reports the node as not ready for `drain`, and then stops its server and the node.
async fn shut_down(
    node: &ProcessNode,
    drain: Duration,
    stop: &watch::Sender<bool>,
    served: JoinHandle<()>,
) -> Result<(), StartNodeError> {
    node.drain();
    tell("stopping: finishing what has been started");
    if !drain.is_zero() {
        // A second signal is an operator who does not want to wait.
        let _hurried = time::timeout(drain, wait_for_signal()).await;
    }
    // The server holds a receiver; none is left only if it has ended.
    let _ended = stop.send(true);
    if served.await.is_err() {
        tracing::error!("the task that serves client connections panicked");
    }
    node.stop().await;
    if node.has_open_store() {
        return Err(StartNodeError::Ended);
    }
    tell("stopped");
    Ok(())
}

/// Creates a cluster of one node, unless a node of an existing cluster connects within `delay`.
///
/// The cluster may have grown, and its first node may have lost its disk and been restarted with its
/// first command. That node must recover instead of serving an empty store.
async fn bootstrap_alone(backend: Arc<dyn Backend>, delay: Duration) {
    time::sleep(delay).await;
    if let Err(error) = backend.bootstrap().await {
        tracing::warn!(%error, "ignoring --bootstrap");
    }
}

/// Lowers the size of the inbox to a quarter of the memory limit. A node that catches up fills its
/// inbox, and the memory limit stops only clients.
fn fit_to_memory(network: &mut NetworkOptions) {
    if let Ok(limit @ 1..) = usize::try_from(network.limits.max_memory_bytes) {
        let inbox = &mut network.configs.inbox;
        inbox.bytes = inbox.bytes.min(MIN_INBOX_BYTES.max(limit / 4));
    }
}

/// Lowers the limit on clients if the process may not open enough files.
fn fit_to_descriptors(network: &mut NetworkOptions, transport: &TransportOptions) {
    // Two connections each way with each peer, as many that are being replaced, and strangers.
    let of_peers = 8 * (transport.peers.len() + LATER_PEERS) + transport.limits.max_handshakes;
    let clients = network.limits.max_connections;
    let room = descriptors::room_for(clients, of_peers);
    if room < clients {
        tracing::warn!(
            "the open-file limit allows only {room} client connections, but \
             limits.max_connections is {clients}; raise the hard limit (LimitNOFILE in systemd)"
        );
    }
    network.limits.max_connections = room;
}

async fn bind(what: &'static str, address: &str) -> Result<TcpListener, StartNodeError> {
    let bound = listen(address).await;
    bound.map_err(|cause| StartNodeError::Bind {
        what,
        address: address.to_owned(),
        cause,
    })
}

/// Serves clients. If the node will have a cluster within `start_delay`, clients wait until it can
/// serve them. Otherwise they are told at once that there is no cluster yet.
fn serve(
    clients: TcpListener,
    access: Access,
    node: &ProcessNode,
    start_delay: Option<Duration>,
    shutdown: watch::Receiver<bool>,
) -> JoinHandle<()> {
    let node = node.clone();
    let mut stopping = shutdown.clone();
    tokio::spawn(async move {
        let ready = async {
            while start_delay.is_some() && !(node.state() == NodeState::Up && node.reaches_quorum())
            {
                time::sleep(QUORUM_INTERVAL).await;
            }
        };
        let timeout = start_delay.unwrap_or_default() + QUORUM_PATIENCE;
        tokio::select! {
            _in_time = time::timeout(timeout, ready) => {}
            () = server::stopped(&mut stopping) => {}
        }
        let backend: Arc<dyn Backend> = node.backend();
        server::serve(clients, backend, access, shutdown).await;
    })
}

/// Completes when the node cannot begin, has ended by itself, or optionally has lost its storage.
async fn failure(
    begins: JoinHandle<Result<(), BeginError>>,
    node: &ProcessNode,
    includes_storage: bool,
) -> StartNodeError {
    match begins.await {
        Ok(Ok(())) if includes_storage => {
            // A node that has ended counts as failed too.
            while node.state() != NodeState::Failed {
                time::sleep(FAILURE_INTERVAL).await;
            }
            StartNodeError::Ended
        }
        Ok(Ok(())) => {
            node.ended().await;
            StartNodeError::Ended
        }
        Ok(Err(error)) => error.into(),
        Err(error) => BeginError::Interrupted(error.to_string()).into(),
    }
}

fn announce(node: &ProcessNode, clients: &str, peers: &str, metrics: Option<&str>, begins: bool) {
    let version = env!("CARGO_PKG_VERSION");
    tell(format_args!(
        "replicad {version}: {} with data in {}",
        node.id(),
        node.data_dir().display()
    ));
    tell(format_args!("  clients: {clients}"));
    tell(format_args!("  nodes:   {peers}"));
    if let Some(metrics) = metrics {
        tell(format_args!("  status:  http://{metrics}"));
    }
    if !begins {
        tell("no cluster yet: start all nodes, then run `replicad bootstrap` once");
    }
}
