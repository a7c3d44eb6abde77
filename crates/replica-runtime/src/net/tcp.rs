//! Messages between the nodes of a cluster, over TCP and, where it is configured, mutual TLS.
//!
//! The protocol above makes good whatever is lost, repeated or reordered, so this layer promises little and
//! never waits: a message is written once to a connection that is up, or dropped and counted. What it does
//! promise: a message arrives whole or not at all, came from the node that it is said to come from, and
//! messages of one lane that arrive keep their order.
//!
//! **Connections.** A node dials each peer twice and sends on what it has dialled only; what it has accepted
//! it only reads. So nobody has to decide which of two connections stays, and each direction is mended by
//! the side that wants to send. The two connections are *lanes*: frames below
//! [`TransportLimits::large_frame_bytes`] take the small lane, all others the large one, so a value of
//! 1 MiB never stands before a small message, and the tasks of that lane let others run after each read or write. Order between lanes is not kept. A peer can be *reached* while both sides
//! have connected both lanes: its answers come on its own.
//!
//! **Frames.** Four bytes of length, big-endian, and as many bytes. An empty frame is a heartbeat; the receiver
//! answers with another, the only thing it ever sends on a connection that it has accepted. A peer that
//! answers no heartbeat, and takes no bytes that wait for it, is unreachable after
//! [`TransportTimeouts::dead`]; its connections are closed and dialled again.
//!
//! **Handshake.** The first frame each way says who speaks; see `handshake.rs` for the bytes. Whoever is
//! refused is told why.
//!
//! **Bounds.** Each lane to each peer has a queue with a limit of frames and of bytes, the bytes that are being
//! written included. A frame for a full queue, or for a lane that is not connected, is dropped and counted
//! ([`PeerCounters`]). While a lane is down it holds nothing, so that a peer that comes back gets no old news.

mod accept;
mod backoff;
mod batch;
mod counters;
mod error;
mod handshake;
mod lane;
mod options;
mod peer;
mod peers;
mod queue;
mod receiving;
mod resolver;
mod stream;

#[cfg(test)]
mod tests;

use replica::NodeId;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use super::listening::listen;
use super::{BoxFuture, Frame, Handler, Transport};
use crate::cluster::ClusterId;
pub use counters::{Counters, LaneCounters, PeerCounters};
pub use error::TransportError;
#[doc(hidden)]
pub use handshake::check_first_frame;
pub use handshake::{Lane, VERSIONS, Versions};
pub use options::{TransportLimits, TransportOptions, TransportTimeouts};
use peer::Peer;
use peers::Peers;
pub use receiving::OWN_BUFFER_BYTES;
use resolver::Resolver;

/// The connections of one node to all others.
pub struct TcpTransport {
    shared: Arc<Shared>,
    address: SocketAddr,
    stop: watch::Sender<bool>,
    tasks: Mutex<JoinSet<()>>,
}

/// What all tasks see.
struct Shared {
    options: TransportOptions,
    handler: Arc<dyn Handler>,
    resolver: Resolver,
    cluster: watch::Sender<Option<ClusterId>>,
    peers: Peers,
    /// The address that this node gives to its peers, if it accepts unlisted nodes.
    own_address: Option<String>,
    stopped: watch::Receiver<bool>,
    counters: Counters,
    /// Tells this life of the process from others under the same number.
    process: u64,
    started: Instant,
    /// Seconds since the start, and one more, at which something that strangers cause was last logged as a warning.
    last_warning: AtomicU64,
}

impl Shared {
    /// Whether a warning that strangers can cause may be logged: once a second.
    fn may_warn(&self) -> bool {
        let now = self.started.elapsed().as_secs() + 1;
        self.last_warning.swap(now, Relaxed) != now
    }

    /// Adds an unlisted node as a peer and starts to dial it, or updates its address.
    fn learn(self: &Arc<Self>, node: NodeId, address: String) {
        let Some(slot) = self.peers.slot(node) else {
            return;
        };
        let new = Peer::new(
            address.clone(),
            &self.options.limits,
            self.options.versions.min,
        );
        if slot.set(Box::new(new)).is_err() {
            return self.peers[&node].set_address(address);
        }
        for lane in Lane::ALL {
            tokio::spawn(lane::run(
                Arc::clone(self),
                node,
                lane,
                self.stopped.clone(),
            ));
        }
    }

    /// Hands on whether a peer can be reached, which is new.
    fn tell_reachable(&self, node: NodeId, reachable: bool) {
        if reachable {
            tracing::info!(node = node.0, "connected");
        }
        self.handler.reachable(node, reachable);
    }
}

impl TcpTransport {
    /// Listens on `options.listen` and keeps connecting to all peers until [`stop`](Self::stop), or until it
    /// is dropped. Runs on the tokio runtime that it is called on.
    ///
    /// # Errors
    /// If the options contradict themselves, the address cannot be listened on, or the system has no randomness.
    pub async fn start(
        options: TransportOptions,
        handler: Arc<dyn Handler>,
    ) -> Result<Self, TransportError> {
        options.validate()?;
        let listener = listen(&options.listen)
            .await
            .map_err(|cause| TransportError::Bind {
                address: options.listen.clone(),
                cause,
            })?;
        Self::start_on(listener, options, handler)
    }

    /// The same on a listener that is open already; `options.listen` is not looked at.
    ///
    /// # Errors
    /// If the options contradict themselves, the listener is broken, or the system has no randomness.
    pub fn start_on(
        listener: TcpListener,
        options: TransportOptions,
        handler: Arc<dyn Handler>,
    ) -> Result<Self, TransportError> {
        Self::start_with(listener, options, handler, Resolver::system(), None)
    }

    /// Starts a transport like [`start_on`](Self::start_on) that also accepts nodes which are not in
    /// `options.peers`. This suits gossip, where a node knows only some of the others.
    ///
    /// Both sides must be started this way. Each node sends its `address` in the handshake, and an
    /// unlisted node is dialled back at its address. If the host is `0.0.0.0` or `[::]`, the receiver
    /// uses the IP address that the connection came from.
    ///
    /// # Errors
    /// The errors of [`start_on`](Self::start_on).
    pub fn start_open(
        listener: TcpListener,
        options: TransportOptions,
        handler: Arc<dyn Handler>,
        address: String,
    ) -> Result<Self, TransportError> {
        Self::start_with(
            listener,
            options,
            handler,
            Resolver::system(),
            Some(address),
        )
    }

    fn start_with(
        listener: TcpListener,
        options: TransportOptions,
        handler: Arc<dyn Handler>,
        resolver: Resolver,
        own_address: Option<String>,
    ) -> Result<Self, TransportError> {
        options.validate()?;
        let process =
            getrandom::u64().map_err(|error| TransportError::Random(error.to_string()))?;
        let address = listener
            .local_addr()
            .map_err(|cause| TransportError::Bind {
                address: options.listen.clone(),
                cause,
            })?;
        let peers = options
            .peers
            .iter()
            .map(|(node, address)| {
                let peer = Peer::new(address.clone(), &options.limits, options.versions.min);
                (*node, peer)
            })
            .collect();
        let (stop, stopped) = watch::channel(false);
        let shared = Arc::new(Shared {
            cluster: watch::Sender::new(options.cluster),
            options,
            handler,
            resolver,
            peers: Peers::new(peers, own_address.is_some()),
            own_address,
            stopped: stopped.clone(),
            counters: Counters::default(),
            process,
            started: Instant::now(),
            last_warning: AtomicU64::new(0),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(accept::run(listener, Arc::clone(&shared), stopped.clone()));
        for (node, _) in &shared.options.peers {
            for lane in Lane::ALL {
                tasks.spawn(lane::run(Arc::clone(&shared), *node, lane, stopped.clone()));
            }
        }
        Ok(Self {
            shared,
            address,
            stop,
            tasks: Mutex::new(tasks),
        })
    }

    /// Sends one encoded message. Never waits: the frame is dropped and counted if the peer is unknown or not
    /// connected, if its queue is full, or if the frame is empty or longer than a frame may be.
    pub fn send(&self, to: NodeId, frame: impl Into<Frame>) {
        self.send_frame(to, frame.into());
    }

    fn send_frame(&self, to: NodeId, frame: Frame) {
        let limits = &self.shared.options.limits;
        let Some(peer) = self.shared.peers.get(to) else {
            self.shared.counters.dropped_unknown.fetch_add(1, Relaxed);
            return;
        };
        let bytes = frame.len();
        if bytes == 0 || bytes > limits.max_frame_bytes {
            let dropped = peer.counters.dropped_length.fetch_add(1, Relaxed) + 1;
            // It is sent again and again.
            if dropped.is_power_of_two() {
                let limit = limits.max_frame_bytes;
                tracing::error!(
                    node = to.0,
                    bytes,
                    limit,
                    dropped,
                    "a message is too large to send, so the peer cannot catch up: raise \
                     limits.peer_frame_bytes on all nodes"
                );
            }
            return;
        }
        let lane = match bytes < limits.large_frame_bytes {
            true => Lane::Small,
            false => Lane::Large,
        };
        peer.queue(lane).push(frame, peer.counters.lane(lane));
    }

    /// The version of messages that `node` understands, as it was agreed on when it was last connected; the earliest that
    /// this node speaks before that, and of a node that is no peer. A frame that waits while the peer is replaced by an
    /// older program is dropped with its connection, or counted there as no message.
    pub fn version(&self, node: NodeId) -> u16 {
        let earliest = self.shared.options.versions.min;
        self.shared.peers.get(node).map_or(earliest, Peer::version)
    }

    /// Says which cluster this node belongs to, once it knows. Connections that were made without it are made
    /// anew, so that peers hear of it; connections with another cluster are closed.
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.shared.cluster.send_if_modified(|current| {
            let changes = *current != Some(cluster);
            *current = Some(cluster);
            changes
        });
    }

    /// The address that peers connect to.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// What was counted of all peers together.
    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// What was counted of each peer.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, &PeerCounters)> {
        self.shared
            .peers
            .iter()
            .map(|(node, peer)| (node, &peer.counters))
    }

    /// Whether messages go both ways between this node and `node`. What is sent is dropped only if the lanes to it are
    /// not connected.
    pub fn is_reachable(&self, node: NodeId) -> bool {
        self.shared.peers.get(node).is_some_and(Peer::is_reachable)
    }

    /// Why `node` cannot be reached, in words; `None` while it can, or before the first attempt has ended.
    pub fn trouble(&self, node: NodeId) -> Option<String> {
        self.shared.peers.get(node).and_then(Peer::trouble)
    }

    /// How long [`stop`](Self::stop) may take: [`TransportTimeouts::stop`].
    pub fn stop_timeout(&self) -> Duration {
        self.shared.options.timeouts.stop
    }

    /// Writes what is queued, for as long as [`TransportTimeouts::stop`], and closes everything. A second call
    /// does nothing.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let mut tasks = {
            let mut held = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut *held)
        };
        let all = async { while tasks.join_next().await.is_some() {} };
        if time::timeout(self.shared.options.timeouts.stop, all)
            .await
            .is_err()
        {
            tracing::warn!("dropping messages that could not be sent to peers in time");
            tasks.shutdown().await;
        }
    }
}

impl Transport for TcpTransport {
    fn send(&self, to: NodeId, frame: Frame) {
        self.send_frame(to, frame);
    }

    fn trouble(&self, peer: NodeId) -> Option<String> {
        Self::trouble(self, peer)
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(Self::stop(self))
    }
}

impl std::fmt::Debug for TcpTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TcpTransport")
            .field("node", &self.shared.options.node)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

/// Completes when the transport is to stop, or was dropped.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|&stop| stop).await;
}
