//! The state that the tasks of a transport share.

use replica::NodeId;
use replica::api::MAX_NODES;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Index;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::counters::Counters;
use super::options::TransportOptions;
use super::peer::Peer;
use super::protocol::Versions;
use super::resolver::Resolver;
use crate::cluster::ClusterId;
use crate::net::Handler;
use crate::system::lock;

/// The state that all tasks share.
pub(super) struct Shared {
    pub(super) options: TransportOptions,
    pub(super) handler: Arc<dyn Handler>,
    pub(super) resolver: Resolver,
    pub(super) cluster: watch::Sender<Option<ClusterId>>,
    /// The versions that this node offers. Only the minimum changes, and it only rises.
    pub(super) versions: watch::Sender<Versions>,
    pub(super) peers: Peers,
    /// The address that this node gives to its peers, if it accepts unlisted nodes.
    pub(super) own_address: Option<String>,
    /// The IP address at which other nodes have reached this one.
    pub(super) local_ip: Mutex<Option<IpAddr>>,
    /// The reference is weak, so that dropping the transport ends its tasks.
    pub(super) tasks: Weak<Mutex<JoinSet<()>>>,
    pub(super) runtime: Handle,
    pub(super) stopped: watch::Receiver<bool>,
    pub(super) counters: Counters,
    /// The boot ID, which distinguishes this process from others with the same node ID.
    pub(super) process: u64,
    pub(super) started: Instant,
    /// When a warning that non-members can cause was last logged, in seconds since the start plus
    /// one.
    pub(super) last_warning: AtomicU64,
}

impl Shared {
    /// Returns whether to keep connections with `peer`. An unlisted node is dialled only while it
    /// keeps its own connections open.
    pub(super) fn wants(&self, peer: &Peer) -> bool {
        peer.is_listed() || self.own_address.is_some() && peer.has_incoming()
    }

    /// Returns whether a warning that non-members can cause may be logged. The limit is one per
    /// second.
    pub(super) fn may_warn(&self) -> bool {
        let now = self.started.elapsed().as_secs() + 1;
        self.last_warning.swap(now, Relaxed) != now
    }

    /// Records the IP address at which a node has reached this one.
    pub(super) fn note_local(&self, ip: IpAddr) {
        let mut known = lock(&self.local_ip);
        // Only nodes on the same machine can use a loopback address.
        if known.is_none() || !ip.to_canonical().is_loopback() {
            *known = Some(ip);
        }
    }

    /// Reports a change in a peer's reachability.
    pub(super) fn tell_reachable(&self, node: NodeId, reachable: bool) {
        if reachable {
            // The target appears in JSON logs and in log filters, so it must not change.
            tracing::info!(target: "replica_runtime::net::tcp", node = node.0, "connected");
        }
        self.handler.reachable(node, reachable);
    }
}

/// A set of peers that can only grow, so that references to them stay valid. The lanes of a peer
/// that is no longer [wanted](Shared::wants) are idle.
pub(super) struct Peers {
    pub(super) configured: BTreeMap<NodeId, Peer>,
    /// One slot for each node ID.
    later: Vec<OnceLock<Box<Peer>>>,
    /// Whether the list of peers names all members. In a gossip cluster it does not.
    pub(super) is_complete: AtomicBool,
    /// The number of listed peers.
    pub(super) listed: AtomicUsize,
}

impl Peers {
    pub(super) fn new(configured: BTreeMap<NodeId, Peer>) -> Self {
        Self {
            listed: AtomicUsize::new(configured.len()),
            configured,
            later: (0..MAX_NODES).map(|_| OnceLock::new()).collect(),
            is_complete: AtomicBool::new(false),
        }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Peer> {
        self.configured
            .get(&node)
            .or_else(|| Some(self.slot(node)?.get()?))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        let later = (1..).map(NodeId).zip(&self.later);
        let later = later.filter_map(|(node, slot)| Some((node, &**slot.get()?)));
        let configured = self.configured.iter().map(|(node, peer)| (*node, peer));
        configured.chain(later)
    }

    pub(super) fn slot(&self, node: NodeId) -> Option<&OnceLock<Box<Peer>>> {
        self.later.get(node.0.checked_sub(1)? as usize)
    }
}

impl Index<&NodeId> for Peers {
    type Output = Peer;

    fn index(&self, node: &NodeId) -> &Peer {
        self.get(*node)
            .expect("connections exist only for known peers")
    }
}

/// Completes when the transport is stopped or dropped.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|&stop| stop).await;
}
