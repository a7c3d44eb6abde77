//! A transport over TCP, with optional mutual TLS.
//!
//! The replication protocol tolerates lost, duplicated and reordered messages, so this transport
//! guarantees little and never blocks the sender. It writes a message once to an established
//! connection, or drops and counts it. It guarantees that a message arrives whole or not at all,
//! that it comes from the stated sender, and that the data on one lane arrives in order.
//!
//! # Connections
//!
//! A node dials each peer twice. It sends data only on the connections that it dialled. The nodes
//! therefore never have to choose between duplicate connections, and when a connection breaks, the
//! node that sends on it redials. [Control frames](Frame::is_control) travel backwards on a
//! connection that the peer has dialled, where they wait behind no data.
//!
//! The two connections are called *lanes*. Frames below [`TransportLimits::large_frame_bytes`] use
//! the small lane, and all others use the large lane, so a 1 MiB value never delays a small
//! message. The tasks of the large lane yield to other tasks after each read or write. Messages on
//! different lanes can overtake each other. A peer is *reachable* while all four connections are up
//! or [rest](#large-clusters): the two lanes that this node dialled carry its messages, and the two
//! that the peer dialled carry the replies.
//!
//! # Frames
//!
//! A frame is a four-byte big-endian length followed by that many bytes. An empty frame is a
//! heartbeat. The receiver replies with a heartbeat. On a slow link heartbeats wait behind data, so
//! the receiver also replies once per heartbeat interval while any bytes arrive. A peer that
//! neither replies nor accepts pending bytes becomes unreachable after [`TransportTimeouts::dead`].
//! Its connections are then closed and redialled.
//!
//! With TLS, one record of 16 KiB must arrive within that timeout.
//!
//! # Large clusters
//!
//! A node with more than eight listed peers multiplies the heartbeat interval of its *idle* lanes
//! by an eighth of their number, rounded up, so that its idle traffic stays level. Data ends a
//! lane's idleness, and a dead peer is then noticed within [`TransportTimeouts::dead`] of the data.
//!
//! The dialling node requests the additional delay in the handshake, and the receiver allows that
//! much more silence. A node redials when the delay changes with its list of peers.
//!
//! Such a node also lets a lane *rest* that has had no data for eight times
//! [`TransportTimeouts::dead`]. The lane closes its connection, counts as up, and connects again
//! for its next frame. Only the small lane of the lower ID never rests. A peer thus takes four file
//! descriptors while data flows, and one otherwise. A gossip node rests only its large lanes, in a
//! cluster of any size.
//!
//! The first data on a resting lane waits for a handshake. A silent peer then becomes unreachable
//! only when that handshake times out.
//!
//! # Handshake
//!
//! The first frame in each direction identifies the sender; `handshake.rs` defines the format. A
//! rejected node receives the reason.
//!
//! # Membership
//!
//! [`Transport::set_peers`] changes the list of peers while the transport runs. A peer is dialled
//! at its address in that list, its address in [`TransportOptions::peers`] and the address that it
//! has [announced](TcpTransport::start_open), until one of them works. A node outside the list is a
//! *guest*, and is dialled back for as long as it stays connected. A new node learns the members
//! with [`join`].
//!
//! A gossip [`Node`](crate::Node) marks the connections with which it only dials back. A link then
//! closes once neither end lists the other. Its idle lanes send a quarter of the heartbeats.
//!
//! # Limits
//!
//! Each lane to each peer has a queue with limits on frames and bytes, which include the bytes that
//! are being written. A frame for a full queue or a disconnected lane is dropped and counted in
//! [`PeerCounters`]. A disconnected lane queues nothing, so a returning peer receives no stale
//! messages. A frame that [expires](Frame::expires_at) in its queue is dropped too. On Linux, the
//! kernel holds only 128 KiB of a lane's unsent bytes, so that most frames wait where they can
//! expire.

mod accept;
mod addresses;
mod batch;
mod control;
mod counters;
mod error;
mod handshake;
mod heartbeats;
mod joining;
mod lane;
mod local_ips;
mod options;
mod peer;
mod peers;
mod protocol;
mod queue;
mod receiving;
mod resolver;
mod seeds;
mod shared;
mod stream;
mod table;
mod writer;

#[cfg(test)]
mod tests;

use replica::NodeId;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use super::listening::listen;
use super::{BoxFuture, Frame, Handler, Transport};
use crate::cluster::ClusterId;
use crate::system::lock;
pub use counters::{Counters, LaneCounters, PeerCounters};
pub use error::TransportError;
#[doc(hidden)]
pub use joining::check_first_frame;
pub use joining::join;
pub use options::{TransportLimits, TransportOptions, TransportTimeouts};
use peer::Peer;
pub use protocol::{Lane, MAX_GUESTS};
pub use receiving::OWN_BUFFER_BYTES;
use resolver::Resolver;
pub(crate) use seeds::{Finder, SeedError};
use shared::Shared;
use table::Peers;

/// The TCP connections between one node and its peers.
pub struct TcpTransport {
    shared: Arc<Shared>,
    address: SocketAddr,
    stop: watch::Sender<bool>,
    tasks: Arc<Mutex<JoinSet<()>>>,
}

/// Which nodes a transport accepts. `Open` and `Gossip` hold the address that this node announces.
enum Role {
    /// The transport accepts only the listed nodes.
    Closed,
    /// The transport also accepts unlisted nodes with IDs up to `MAX_NODES`.
    Open(String),
    /// The transport accepts nodes with any ID.
    Gossip(String),
}

impl TcpTransport {
    /// Starts a transport that listens on `options.listen` and keeps connecting to all peers.
    ///
    /// It runs on the current tokio runtime until it is [stopped](Self::stop) or dropped.
    ///
    /// # Errors
    /// Fails if the options are inconsistent, the address cannot be bound, or the operating system
    /// provides no random numbers.
    pub async fn start(
        options: TransportOptions,
        handler: Arc<dyn Handler>,
    ) -> Result<Self, TransportError> {
        options.validate()?;
        let listener = listen(&options.listen)
            .await
            .map_err(|e| options.cannot_bind(e))?;
        Self::start_on(listener, options, handler)
    }

    /// Starts a transport like [`start`](Self::start) on an existing listener, and ignores
    /// `options.listen`.
    ///
    /// # Errors
    /// Fails if the options are inconsistent, the listener is unusable, or the operating system
    /// provides no random numbers.
    pub fn start_on(
        listener: TcpListener,
        options: TransportOptions,
        handler: Arc<dyn Handler>,
    ) -> Result<Self, TransportError> {
        Self::start_with(listener, options, handler, Resolver::system(), Role::Closed)
    }

    /// Starts a transport like [`start_on`](Self::start_on) that also accepts nodes which are not
    /// in its list of peers, and redials a peer at its new address if that address changes.
    ///
    /// Both ends of a connection must be started with this function. Each node announces its
    /// `address` in the handshake. If the host in that address is `0.0.0.0` or `[::]`, the receiver
    /// uses the IP address that the connection came from.
    ///
    /// # Errors
    /// Fails in the same cases as [`start_on`](Self::start_on).
    pub fn start_open(
        listener: TcpListener,
        options: TransportOptions,
        handler: Arc<dyn Handler>,
        address: String,
    ) -> Result<Self, TransportError> {
        let role = Role::Open(address);
        Self::start_with(listener, options, handler, Resolver::system(), role)
    }

    /// Starts the transport of a gossip node like [`start_open`](Self::start_open).
    pub(crate) fn start_gossip(
        listener: TcpListener,
        options: TransportOptions,
        handler: Arc<dyn Handler>,
        address: String,
    ) -> Result<Self, TransportError> {
        let role = Role::Gossip(address);
        Self::start_with(listener, options, handler, Resolver::system(), role)
    }

    pub(crate) fn finder(&self) -> Finder {
        Finder(Arc::clone(&self.shared))
    }

    fn start_with(
        listener: TcpListener,
        options: TransportOptions,
        handler: Arc<dyn Handler>,
        resolver: Resolver,
        role: Role,
    ) -> Result<Self, TransportError> {
        options.validate()?;
        let process =
            getrandom::u64().map_err(|error| TransportError::Random(error.to_string()))?;
        let address = listener.local_addr().map_err(|e| options.cannot_bind(e))?;
        let peers = options
            .peers
            .iter()
            .map(|(node, address)| {
                let peer = Peer::new(Some(address.clone()), &options.limits);
                (*node, Arc::new(peer))
            })
            .collect();
        let (stop, stopped) = watch::channel(false);
        let tasks = Arc::new(Mutex::new(JoinSet::new()));
        let shared = Arc::new(Shared {
            cluster: watch::Sender::new(options.cluster),
            node: watch::Sender::new(options.node),
            is_gossip: matches!(role, Role::Gossip(_)),
            options,
            handler,
            resolver,
            peers: Peers::new(peers),
            own_address: match role {
                Role::Closed => None,
                Role::Open(address) | Role::Gossip(address) => Some(address),
            },
            local_ips: Mutex::default(),
            tasks: Arc::downgrade(&tasks),
            runtime: Handle::current(),
            stopped,
            counters: Counters::default(),
            process,
            started: Instant::now(),
            last_warning: AtomicU64::new(0),
        });
        lock(&tasks).spawn(accept::run(listener, Arc::clone(&shared)));
        for (node, peer) in &shared.peers.configured {
            shared.spawn_lanes(*node, peer);
        }
        Ok(Self {
            shared,
            address,
            stop,
            tasks,
        })
    }

    /// Sends one encoded message without blocking.
    ///
    /// The frame is dropped and counted if the peer is unknown or disconnected, if its queue is
    /// full, or if the frame is empty or exceeds the size limit.
    pub fn send(&self, to: NodeId, frame: impl Into<Frame>) {
        Transport::send(self, to, frame.into());
    }

    /// Sets this node's cluster ID once it is known.
    ///
    /// Connections that were made without the ID are re-established, so that peers learn it.
    /// Connections to another cluster are closed.
    pub fn set_cluster(&self, cluster: ClusterId) {
        self.shared
            .cluster
            .send_if_modified(|current| current.replace(cluster) != Some(cluster));
    }

    /// Returns the address on which the transport listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the counters that do not belong to a single peer.
    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// Iterates over the nodes in this transport's list of peers, with their counters. A transport
    /// from [`start_open`](Self::start_open) also yields the unlisted nodes that are connected to
    /// it.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, &PeerCounters)> {
        self.shared
            .peers
            .permanent()
            .filter(|(_, peer)| self.shared.wants(peer))
            .map(|(node, peer)| (node, &peer.counters))
    }

    /// Returns whether messages flow in both directions between this node and `node`.
    ///
    /// Sending can still work if this is false, because sending needs only the connections from
    /// this node to `node`.
    pub fn is_reachable(&self, node: NodeId) -> bool {
        self.shared
            .peers
            .get(node)
            .is_some_and(|peer| peer.is_reachable())
    }

    /// Describes why `node` is unreachable.
    ///
    /// Returns `None` if the node is reachable, or if the first connection attempt has not
    /// finished.
    pub fn trouble(&self, node: NodeId) -> Option<String> {
        let peer = self.shared.peers.get(node)?;
        peer.trouble(self.shared.presumed_address())
    }

    /// Returns how long [`stop`](Self::stop) may take: [`TransportTimeouts::stop`].
    pub fn stop_timeout(&self) -> Duration {
        self.shared.options.timeouts.stop
    }

    /// Flushes the queues for up to [`TransportTimeouts::stop`], and closes all connections.
    ///
    /// A second call does nothing.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let mut tasks = std::mem::take(&mut *lock(&self.tasks));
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
        let limits = &self.shared.options.limits;
        let Some(peer) = self.shared.peers.get(to) else {
            self.shared.counters.dropped_unknown.fetch_add(1, Relaxed);
            return;
        };
        let bytes = frame.len();
        if bytes == 0 || bytes > limits.max_frame_bytes {
            let dropped = peer.counters.dropped_length.fetch_add(1, Relaxed) + 1;
            // The protocol keeps resending the message, so limit the logging.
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
        let Some(frame) = peer.way_back.offer(frame) else {
            return;
        };
        let lane = if bytes < limits.large_frame_bytes && !frame.follows_large_frames() {
            Lane::Small
        } else {
            Lane::Large
        };
        peer.queue(lane).push(frame, peer.counters.lane(lane));
    }

    fn set_peers(&self, peers: &[(NodeId, Option<String>)]) {
        self.shared.set_peers(peers);
    }

    fn set_learned_peers(&self, peers: &[(NodeId, Option<String>)]) {
        self.shared.set_learned_peers(peers);
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        let shared = &self.shared;
        if node != shared.node() {
            let candidates = shared.peers.get(node)?.addresses().candidates();
            return candidates.into_iter().next();
        }
        let own = shared.own_address.as_ref()?;
        let address = match lock(&shared.local_ips).best() {
            Some(ip) => handshake::with_host(own, ip),
            None => own.clone(),
        };
        let is_wildcard = |parsed: SocketAddr| parsed.ip().is_unspecified();
        (!address.parse().is_ok_and(is_wildcard)).then_some(address)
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
            .field("node", &self.shared.node())
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}
