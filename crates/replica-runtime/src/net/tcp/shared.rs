//! The state that the tasks of a transport share.

use replica::NodeId;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::counters::Counters;
use super::handshake::with_host;
use super::local_ips::LocalIps;
use super::options::TransportOptions;
use super::peer::Peer;
use super::protocol::Lane;
use super::resolver::Resolver;
use super::table::Peers;
use crate::cluster::ClusterId;
use crate::net::Handler;
use crate::system::lock;

/// The state that all tasks share.
pub(super) struct Shared {
    pub(super) options: TransportOptions,
    /// This node's ID. It differs from the ID in `options` after a collision with another process.
    pub(super) node: watch::Sender<NodeId>,
    /// Whether this is a gossip node, whose few peers change often and can have any IDs.
    pub(super) is_gossip: bool,
    pub(super) handler: Arc<dyn Handler>,
    pub(super) resolver: Resolver,
    pub(super) cluster: watch::Sender<Option<ClusterId>>,
    pub(super) peers: Peers,
    /// The address that this node gives to its peers, if it accepts unlisted nodes.
    pub(super) own_address: Option<String>,
    pub(super) local_ips: Mutex<LocalIps>,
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
    /// Returns the address from which a node on `0.0.0.0` connects, with the port that it listens
    /// on.
    pub(super) fn presumed_address(&self) -> Option<String> {
        let own = self.own_address.as_ref()?;
        let address = with_host(own, lock(&self.local_ips).most_used()?);
        (address != *own).then_some(address)
    }

    pub(super) fn node(&self) -> NodeId {
        *self.node.borrow()
    }

    /// Returns whether to keep connections with `peer`. An unlisted node is dialled only while it
    /// has connections that it did not open merely to dial back.
    pub(super) fn wants(&self, peer: &Peer) -> bool {
        peer.is_listed() || self.own_address.is_some() && peer.wants_link()
    }

    /// Returns whether a lane `from` one node `to` another may close while it has no data.
    ///
    /// Only a node with many peers closes lanes, and such a node also requests an idle delay. The
    /// small lane that the lower ID has dialled stays open, and its heartbeats show each node that
    /// the other runs. A gossip link keeps both small lanes open, because they show which node
    /// wants the link.
    pub(super) fn may_rest(
        &self,
        lane: Lane,
        (from, to): (NodeId, NodeId),
        idle_delay_ms: u32,
    ) -> bool {
        idle_delay_ms > 0 && (lane == Lane::Large || from > to && !self.is_gossip)
    }

    /// Returns whether a warning that non-members can cause may be logged. The limit is one per
    /// second.
    pub(super) fn may_warn(&self) -> bool {
        let now = self.started.elapsed().as_secs() + 1;
        self.last_warning.swap(now, Relaxed) != now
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

/// Completes when the transport is stopped or dropped.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|&stop| stop).await;
}
