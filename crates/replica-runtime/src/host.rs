//! The building blocks of a node process, for programs that need more than [`Node`](crate::Node).
//!
//! The Redis server `replicad` uses this module to run two keyspaces with its own wire format. Most
//! applications do not need it.
//!
//! - A [`Machine`] is the node's state machine. It wraps one sans-IO [`replica::protocol::Node`] for each of
//!   its one or two keyspaces.
//! - An [`Actor`] is the node's event loop. It passes a batch of inputs to the state machine,
//!   commits the resulting changes to a [`Disk`], and only then sends the resulting messages and
//!   replies. Other tasks reach the event loop through a [`Mailbox`] and a [`Control`].
//! - A [`Host`] connects an actor to a [`Transport`]. It bootstraps or joins the cluster, loads the
//!   node from its [`Home`] (its durable state), updates the transport's peers when the members
//!   change, detects failed peers and shuts the node down.
//! - A [`Service`] gives a host the code that depends on the type of the state machine: loading it,
//!   and encoding and decoding its messages.

mod actor;
mod admission;
mod control;
mod disk;
mod home;
mod inbox;
mod layouts;
mod links;
mod loading;
mod machine;
mod mailbox;
mod plans;
mod saving;
mod shared_disk;
mod shedding;
mod startup;
mod stopping;
mod suspects;
mod watch;
mod watchdog;
pub mod wire;

use bytes::Bytes;
use replica::NodeId;
use replica::driver::liveness::PhiAccrual;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};
use tokio::time;
use tokio_util::sync::CancellationToken;

pub use actor::{Actor, Router};
pub use admission::Admission;
pub(crate) use control::LEAVE_INTERVAL;
pub use control::{Control, NodeState, Signal};
pub use disk::Disk;
pub use home::{BeginError, Directory, Home};
pub use layouts::LayoutError;
pub use loading::{Build, OpenError, Origin, Source, load, open_file};
pub use machine::{Batches, Flush, Keyspace, Machine, Output, Permit, fail};
pub use mailbox::{InboxLimits, Mailbox};
pub(crate) use mailbox::{Inspection, Stage};
pub(crate) use shared_disk::{DiskShares, SharedDisk};
pub(crate) use watchdog::timed_out;

use crate::cluster::{ClusterId, ClusterStanding, Invitation, JoinError, StoreTerms};
use crate::disk::StoreReader;
use crate::net::{Frame, Handler, Transport};
use crate::system::{lock, milliseconds};
use links::Links;
use startup::{Event, SharedHome, Startup};
use wire::InvalidMessage;

/// The most bootstrap events that are queued. Further events are dropped, and peers repeat them.
const MAX_EVENTS: usize = 1 << 10;

/// The callbacks through which a [`Host`] starts a node's state machine ([`Machine`]), and encodes
/// and decodes the node's messages.
pub trait Service: Send + Sync + 'static {
    /// Loads the node's state machine from `home`, and spawns the event loop ([`Actor`]) that
    /// drives it. Returns the event loop's [`Control`] and the store's [reader](Disk::reader). The
    /// [`Host`] calls this once, on a thread that may block.
    ///
    /// # Errors
    /// Fails if the store cannot be used.
    fn start(
        &self,
        host: &Arc<Host>,
        cluster: ClusterId,
        home: &mut dyn Home,
    ) -> Result<(Control, Option<StoreReader>), BeginError>;

    /// Decodes a peer's frame, and passes the message on: a peer's bootstrap state to
    /// [`Host::handle_standing`], and a protocol message to the node's [`Actor`]. This method MUST
    /// NOT block.
    ///
    /// # Errors
    /// Fails if the frame is not a message. The host counts such frames.
    fn receive(&self, host: &Host, from: NodeId, frame: Bytes) -> Result<(), InvalidMessage>;

    /// Encodes this node's bootstrap state for a peer.
    fn encode_standing(&self, standing: ClusterStanding) -> Frame;

    /// Reports that `peer` has become reachable. It MUST NOT block. The default does nothing.
    fn connected(&self, peer: NodeId) {
        let _ = peer;
    }

    /// Updates `home` just before a node without a cluster joins one. The default does nothing.
    fn before_joining(&self, home: &mut dyn Home) {
        let _ = home;
    }

    /// Returns whether a node without a cluster may join a peer's cluster as soon as the transport
    /// reports that cluster through [`Handler::cluster`]. Returning `true` is safe only if the
    /// transport's handshake compares all cluster-wide settings of the two nodes.
    fn trusts_handshake(&self) -> bool {
        false
    }
}

/// One node of a cluster of processes: its connections, its membership and its event loop
/// ([`Actor`]).
///
/// Create a host, give its [`handler`](Self::handler) to a transport, and then call
/// [`connect`](Self::connect) and [`start`](Self::start).
pub struct Host {
    node: NodeId,
    peers: Vec<NodeId>,
    terms: Option<StoreTerms>,
    value_type: Option<String>,
    /// The version in the node's invitation. An older layout is known to be out of date.
    invited_at: u32,
    service: Arc<dyn Service>,
    transport: OnceLock<Arc<dyn Transport>>,
    links: Mutex<Links>,
    /// The node's durable state, or `None` once the node has begun to close its store.
    home: Mutex<Option<SharedHome>>,
    home_dropped: CancellationToken,
    events: mpsc::Sender<Event>,
    running: OnceLock<(ClusterId, Control)>,
    store: Mutex<Option<StoreReader>>,
    /// Counts the store's reads and writes. Unlike `store`, it does not keep the store open.
    store_operations: OnceLock<Arc<AtomicU64>>,
    stopping: CancellationToken,
    /// The lock that serialises attempts to stop the node.
    stop_turn: tokio::sync::Mutex<()>,
    /// Whether the node has stopped, even if its actor still hangs.
    has_stopped: AtomicBool,
    /// Whether the node has stopped because it has created a second cluster.
    pub(crate) is_second_cluster: AtomicBool,
    /// Whether a test has ever cut a link. Until then, messages need not lock `links`.
    has_cuts: AtomicBool,
    invalid_messages: AtomicU64,
}

impl Host {
    /// Creates a host for `node`. Without a failure `detector`, it never suspects a connected peer.
    pub fn new(
        node: NodeId,
        peers: Vec<NodeId>,
        detector: Option<PhiAccrual>,
        home: Box<dyn Home>,
        service: Arc<dyn Service>,
    ) -> Arc<Self> {
        let (sender, events) = mpsc::channel(MAX_EVENTS);
        let home_dropped = CancellationToken::new();
        Arc::new(Self {
            node,
            links: Mutex::new(Links::new(peers.as_slice().into(), detector)),
            peers,
            terms: home.terms(),
            value_type: home.value_type().map(str::to_owned),
            invited_at: home.invitation().map_or(0, |it| it.layout_version),
            service,
            transport: OnceLock::new(),
            home: Mutex::new(Some(Startup::shared(home, events, &home_dropped))),
            home_dropped,
            events: sender,
            running: OnceLock::new(),
            store: Mutex::default(),
            store_operations: OnceLock::new(),
            stopping: CancellationToken::new(),
            stop_turn: tokio::sync::Mutex::default(),
            has_stopped: AtomicBool::new(false),
            is_second_cluster: AtomicBool::new(false),
            has_cuts: AtomicBool::new(false),
            invalid_messages: AtomicU64::new(0),
        })
    }

    /// Returns the handler to which the transport must pass its events.
    pub fn handler(self: &Arc<Self>) -> Arc<dyn Handler> {
        Arc::new(Arrivals(Arc::downgrade(self)))
    }

    /// Sets the transport and starts the failure detector. Only the first call has an effect.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn connect(self: &Arc<Self>, transport: Arc<dyn Transport>) {
        if self.transport.set(transport).is_err() {
            return;
        }
        let host = Arc::downgrade(self);
        let started = Instant::now();
        tokio::spawn(async move {
            while let Some(host) = host.upgrade()
                && !host.stopping.is_cancelled()
            {
                lock(&host.links).detect_silence(milliseconds(started.elapsed()));
                drop(host);
                time::sleep(suspects::LOOK_INTERVAL).await;
            }
        });
    }

    /// Returns the node's ID.
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the peers that the host was created with. See also
    /// [`current_peers`](Self::current_peers).
    pub fn peers(&self) -> &[NodeId] {
        &self.peers
    }

    /// Returns the ID of the node's cluster, or `None` until [`start`](Self::start) has started the
    /// node's event loop.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.running.get().map(|(cluster, _)| *cluster)
    }

    /// Returns the handle that sends signals to the node's event loop and reads its health, or
    /// `None` before the event loop has started.
    pub fn control(&self) -> Option<&Control> {
        self.running.get().map(|(_, control)| control)
    }

    /// Returns the handles of all event loops: the node's own, and those that were
    /// [added](Self::attach).
    pub(crate) fn controls(&self) -> Vec<Control> {
        lock(&self.links).actors().to_vec()
    }

    /// Adds an event loop that shares the node's links and its home, and stops with it.
    pub(crate) fn attach(&self, control: &Control, home: SharedHome) {
        control.keep(home);
        lock(&self.links).attach(control.clone());
        if self.home().is_none() {
            control.send(Signal::Stop);
        }
    }

    /// Drops the messages of exactly these `nodes`, and treats them as unreachable.
    pub(crate) fn cut_off(self: &Arc<Self>, nodes: &[NodeId]) {
        self.has_cuts.store(true, Relaxed);
        let healed = lock(&self.links).set_cut(nodes);
        for node in healed {
            self.handler().reachable(node, true);
        }
    }

    fn is_cut_off(&self, node: NodeId) -> bool {
        self.has_cuts.load(Relaxed) && lock(&self.links).is_cut(node)
    }

    /// Returns the node's lifecycle state.
    pub fn state(&self) -> NodeState {
        match self.control().map(Control::state) {
            _ if self.has_stopped.load(Relaxed) => NodeState::Stopped,
            Some(NodeState::Up | NodeState::Recovering) if self.is_joining() => NodeState::Starting,
            Some(state) => state,
            None if self.stopping.is_cancelled() => NodeState::Stopped,
            None => NodeState::Starting,
        }
    }

    /// Returns a reader of the node's store. Returns `None` unless the node is running and keeps
    /// its data in a [`Store`](crate::disk::Store).
    pub fn store(&self) -> Option<StoreReader> {
        lock(&self.store).clone()
    }

    /// Returns whether messages flow in both directions between this node and `peer`.
    pub fn is_reachable(&self, peer: NodeId) -> bool {
        lock(&self.links).reachable.contains(&peer)
    }

    pub(crate) fn has_had_peer(&self) -> bool {
        lock(&self.links).has_had_peer
    }

    /// Returns the reachable nodes, including those that are not members.
    pub(crate) fn reachable_nodes(&self) -> Vec<NodeId> {
        lock(&self.links).reachable.iter().copied().collect()
    }

    pub(crate) fn set_learned_peers(&self, peers: &[(NodeId, Option<String>)]) {
        if let Some(transport) = self.transport.get() {
            transport.set_learned_peers(peers);
        }
    }

    /// Returns the number of reachable [members](Self::current_peers).
    pub fn reachable_count(&self) -> usize {
        self.current_peers()
            .iter()
            .filter(|peer| self.is_reachable(**peer))
            .count()
    }

    /// Returns whether `peer` is connected but unresponsive.
    pub fn is_suspected(&self, peer: NodeId) -> bool {
        lock(&self.links).suspects.contains(peer)
    }

    /// Returns why `peer` is unreachable, if the transport knows.
    pub(crate) fn trouble(&self, peer: NodeId) -> Option<String> {
        self.transport.get()?.trouble(peer)
    }

    /// Returns the number of received frames that could not be decoded.
    pub fn invalid_messages(&self) -> u64 {
        self.invalid_messages.load(Relaxed)
    }

    /// Passes a frame to the transport, which may lose it. Drops the frame if
    /// [`connect`](Self::connect) has not been called.
    pub fn send(&self, to: NodeId, frame: Frame) {
        if let Some(transport) = self.transport.get()
            && let Err(panic) = crate::disk::caught(|| transport.send(to, frame))
        {
            tracing::error!(
                peer = to.0,
                panic,
                "the transport panicked; a message is lost"
            );
        }
    }

    /// Processes a peer's bootstrap state.
    pub fn handle_standing(&self, from: NodeId, standing: ClusterStanding) {
        let _full = self.events.try_send(Event::Standing(from, standing));
        if !matches!(standing, ClusterStanding::Member(_)) {
            self.announce_cluster(from);
        }
    }

    /// Tells a peer which cluster this node belongs to. Does nothing before the node's event loop
    /// has started.
    pub fn announce_cluster(&self, to: NodeId) {
        if let Some(cluster) = self.cluster() {
            self.send(
                to,
                self.service
                    .encode_standing(ClusterStanding::Member(cluster)),
            );
        }
    }

    /// Asks this node to propose a new cluster. The returned channel gets the cluster's ID once the
    /// node's event loop has started. The channel is closed instead if the node is already joining
    /// a cluster.
    pub fn bootstrap(&self) -> oneshot::Receiver<ClusterId> {
        let (done, cluster) = oneshot::channel();
        let _closed = self.events.try_send(Event::Bootstrap(done));
        cluster
    }

    fn run(self: &Arc<Self>, cluster: ClusterId, control: Control, store: Option<StoreReader>) {
        if let Some(store) = &store {
            self.store_operations.get_or_init(|| store.operations());
        }
        *lock(&self.store) = store;
        lock(&self.links).attach(control.clone());
        self.running.get_or_init(|| (cluster, control.clone()));
        if self.home().is_none() {
            // The node was stopped before this actor existed, so the actor has not been told to
            // end.
            return self.let_go();
        }
        self.follow_layouts(control);
        self.broadcast(ClusterStanding::Member(cluster));
    }

    fn broadcast(&self, standing: ClusterStanding) {
        self.send_standing(standing, &self.current_peers());
    }

    fn send_standing(&self, standing: ClusterStanding, peers: &[NodeId]) {
        let frame = self.service.encode_standing(standing);
        for peer in peers {
            self.send(*peer, frame.clone());
        }
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

/// Passes a transport's events to a host. The reference is weak because the host owns the transport.
struct Arrivals(Weak<Host>);

impl Handler for Arrivals {
    fn message(&self, from: NodeId, frame: Bytes) {
        if let Some(host) = self.0.upgrade()
            && !host.is_cut_off(from)
            && let Err(error) = host.service.receive(&host, from, frame)
            && host.invalid_messages.fetch_add(1, Relaxed) == 0
        {
            tracing::warn!(
                %from,
                %error,
                "received a frame that is not a valid message; further invalid frames are counted \
                 but not logged"
            );
        }
    }

    fn reachable(&self, node: NodeId, reachable: bool) {
        if let Some(host) = self.0.upgrade() {
            lock(&host.links).set_reachable(node, reachable);
            if reachable {
                let _full = host.events.try_send(Event::Connected(node));
                host.service.connected(node);
            }
        }
    }

    fn heard(&self, from: NodeId) {
        if let Some(host) = self.0.upgrade() {
            lock(&host.links).heard_from(from);
        }
    }

    fn idle(&self, node: NodeId, is_idle: bool) {
        if let Some(host) = self.0.upgrade() {
            lock(&host.links).suspects.note_idle(node, is_idle);
        }
    }

    fn receiving(&self, from: NodeId) {
        // Signals have no limit, and an actor takes none while its disk is stalled.
        if let Some(host) = self.0.upgrade()
            && let Some(control) = host.control()
            && control.disk_stall().is_none()
        {
            lock(&host.links).signal(Signal::Receiving(from));
        }
    }

    fn invite(&self, node: NodeId, cluster: Option<ClusterId>) -> Result<Invitation, JoinError> {
        let host = self.0.upgrade().ok_or(JoinError::NotReady)?;
        host.invite(node, cluster)
    }

    fn other_cluster(&self, from: NodeId, cluster: ClusterId) {
        if let Some(host) = self.0.upgrade() {
            host.handle_other_cluster(from, cluster);
        }
    }

    fn cluster(&self, from: NodeId, cluster: ClusterId) {
        if let Some(host) = self.0.upgrade()
            && host.service.trusts_handshake()
        {
            host.handle_standing(from, ClusterStanding::Member(cluster));
        }
    }
}
