//! Connects a node's keyspaces and its wire format to a [`Host`].

use bytes::Bytes;
use replica::NodeId;
use replica_runtime::cluster::{ClusterId, ClusterStanding};
use replica_runtime::disk::StoreReader;
use replica_runtime::host::wire::{InvalidMessage, LastFrame};
use replica_runtime::host::{
    self, Actor, BeginError, Control, Directory, Home, Host, Mailbox, Service,
};
use replica_runtime::net::Frame;
use replica_runtime::net::tcp::TcpTransport;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Instant;
use tokio::sync::{Semaphore, watch};

use super::inbox::Inbox;
use super::layouts::Owned;
use super::locking;
use super::options::NetworkOptions;
use super::overview::Report;
use super::questions::{Askers, Questions};
use super::spaces::{Spaces, Traced};
use super::wire::PeerMessage;
use crate::backend::NodeState;
use crate::locks::Locks;
use crate::model::policies::StringPolicy;
use crate::telemetry::metrics::RequestMetrics;

/// One node of a cluster of processes.
pub(super) struct Network {
    pub(super) host: Arc<Host>,
    pub(super) options: Arc<NetworkOptions>,
    pub(super) started: Instant,
    /// The expiry times of the certificates that the node has loaded last.
    pub(super) expiries: watch::Sender<Vec<(&'static str, u64)>>,
    /// Set before the host starts.
    pub(super) transport: OnceLock<Arc<TcpTransport>>,
    /// Set when the actor starts.
    pub(super) inbox: OnceLock<Arc<dyn Inbox>>,
    pub(super) owned: Arc<Owned>,
    pub(super) locks: Locks,
    pub(super) questions: Mutex<Questions>,
    pub(super) askers: Askers,
    pub(super) metrics: Arc<RequestMetrics>,
    /// Allow one verification and one snapshot at a time, because each reads everything.
    pub(super) verifying: Semaphore,
    pub(super) snapshotting: Arc<Semaphore>,
    /// Whether the node is about to stop.
    pub(super) is_draining: AtomicBool,
}

/// The part of a [`Network`] that depends on the policy for strings.
struct Server<S: StringPolicy> {
    network: Weak<Network>,
    mailbox: OnceLock<Mailbox<Spaces<S>>>,
    /// The most bytes of results that a peer message can carry.
    max_reply_bytes: usize,
}

impl Network {
    pub(super) fn new<S: StringPolicy>(
        options: NetworkOptions,
        peers: Vec<NodeId>,
        home: Directory,
        frame_bytes: usize,
    ) -> Arc<Self> {
        let node = options.node();
        Arc::new_cyclic(|network| {
            let server = Arc::new(Server::<S> {
                network: network.clone(),
                mailbox: OnceLock::new(),
                // The other half is for the causal contexts of the reply.
                max_reply_bytes: frame_bytes / 2,
            });
            Self {
                host: Host::new(
                    node,
                    peers,
                    options.liveness.clone(),
                    Box::new(home),
                    server,
                ),
                owned: Arc::new(Owned::new(&options.configs.strings)),
                locks: locking::start(node, network.clone()),
                expiries: watch::Sender::new(options.expiries.clone()),
                options: Arc::new(options),
                started: Instant::now(),
                transport: OnceLock::new(),
                inbox: OnceLock::new(),
                questions: Mutex::new(Questions::new()),
                askers: Askers::default(),
                metrics: Arc::default(),
                verifying: Semaphore::new(1),
                snapshotting: Arc::new(Semaphore::new(1)),
                is_draining: AtomicBool::new(false),
            }
        })
    }

    /// Iterates over the other members of the current layout.
    pub(super) fn peers(&self) -> impl Iterator<Item = NodeId> + use<> {
        Vec::from(&*self.host.current_peers()).into_iter()
    }

    /// Returns the node's inbox, or its state if it has none yet.
    pub(super) fn own_inbox(&self) -> Result<Arc<dyn Inbox>, NodeState> {
        let inbox = self.host.control().and(self.inbox.get());
        inbox.cloned().ok_or(NodeState::Waiting)
    }

    pub(super) fn state(&self) -> NodeState {
        self.own_inbox()
            .map_or_else(|state| state, |inbox| inbox.state())
    }
}

impl<S: StringPolicy> Server<S> {
    fn with_network(&self, act: impl FnOnce(&Arc<Network>)) {
        if let Some(network) = self.network.upgrade() {
            act(&network);
        }
    }

    fn deliver(&self, from: NodeId, message: Traced<S>) {
        if let Some(mailbox) = self.mailbox.get() {
            let bytes = message.0.memory_bytes();
            mailbox.deliver(from, message, bytes);
        }
    }
}

impl<S: StringPolicy> Service for Server<S> {
    /// Ends the queries in flight to `peer`. A query is sent once, so a reconnection may have lost
    /// it.
    fn connected(&self, peer: NodeId) {
        self.with_network(|it| crate::model::lock(&it.questions).abandon(peer));
    }

    fn start(
        &self,
        _: &Arc<Host>,
        cluster: ClusterId,
        home: &mut dyn Home,
    ) -> Result<(Control, Option<StoreReader>), BeginError> {
        let dropped = || BeginError::Interrupted("the node was dropped".into());
        let network = self.network.upgrade().ok_or_else(dropped)?;
        let transport = network.transport.get().ok_or_else(dropped)?;
        let configs = &network.options.configs;
        let (mut spaces, disk) = host::load(
            |build| home.open(build),
            |source| Spaces::<S>::load(source, configs),
        )?;
        spaces.max_forwarded_reply_bytes = self.max_reply_bytes;
        spaces.track_layout(Arc::clone(&network.owned), configs.clone());
        let store = disk.reader();
        let sender = Arc::clone(transport);
        let mut last = LastFrame::default();
        let timeout = std::time::Duration::from_millis(configs.strings.request_timeout_ms);
        let router = move |to, (message, name): Traced<S>| {
            let expiry = message.expires().then_some(timeout);
            let frame = last.encode(PeerMessage::space(message, name), PeerMessage::is_same);
            sender.send(to, frame.expiring_after(expiry));
        };
        let (actor, mailbox) = Actor::new(spaces, disk, Box::new(router), configs.inbox);
        let control = mailbox.control().clone();
        network.inbox.get_or_init(|| Arc::new(mailbox.clone()));
        self.mailbox.get_or_init(|| mailbox);
        actor
            .spawn()
            .map_err(|error| BeginError::Interrupted(error.to_string()))?;
        transport.set_cluster(cluster);
        Ok((control, store))
    }

    fn receive(&self, host: &Host, from: NodeId, frame: Bytes) -> Result<(), InvalidMessage> {
        match PeerMessage::<S>::decode_frame(&frame)? {
            PeerMessage::Space(message) => self.deliver(from, (message, None)),
            PeerMessage::Named(name, message) => self.deliver(from, (message, Some(name))),
            PeerMessage::Locks(batch) => self.with_network(|it| {
                it.locks.receive(from, batch);
                it.send_locks();
            }),
            PeerMessage::Standing(standing) => host.handle_standing(from, standing),
            PeerMessage::Status(message) => self.with_network(|it| it.handle_status(from, message)),
            PeerMessage::AskKeys(number, after, limit) => {
                self.with_network(|it| it.send_keys(from, number, after, limit));
            }
            PeerMessage::Keys(number, page) => {
                self.with_network(|it| it.handle_reply(from, number, page));
            }
            PeerMessage::AskReport(number) => self.with_network(|it| it.send_report(from, number)),
            PeerMessage::Report(number, json) => {
                let report = serde_json::from_str::<Report>(&json);
                let report =
                    report.map_err(|error| InvalidMessage::Malformed(error.to_string()))?;
                self.with_network(|it| it.handle_reply(from, number, report));
            }
        }
        Ok(())
    }

    fn encode_standing(&self, standing: ClusterStanding) -> Frame {
        PeerMessage::<S>::Standing(standing).frame()
    }

    fn trusts_handshake(&self) -> bool {
        true
    }
}
