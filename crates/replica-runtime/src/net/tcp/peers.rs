//! The peers of a transport: those that it was started with, and those that were added or have
//! introduced themselves since.

use replica::{MAX_NODES, NodeId};
use std::collections::BTreeMap;
use std::ops::Index;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use super::handshake::{Hello, Lane, Refusal};
use super::peer::Peer;
use super::{Shared, lane};
use crate::system::lock;

/// The most connected nodes that are not members, because they have yet to be added or were removed.
pub const MAX_GUESTS: usize = 64;

/// A set of peers that can only grow, so that references to them stay valid. The lanes of a peer
/// that is no longer [wanted](Shared::wants) are idle.
pub(super) struct Peers {
    configured: BTreeMap<NodeId, Peer>,
    /// One slot for each node ID.
    later: Vec<OnceLock<Box<Peer>>>,
    /// Whether the list of peers names all members. In a gossip cluster it does not.
    is_complete: AtomicBool,
}

impl Peers {
    pub(super) fn new(configured: BTreeMap<NodeId, Peer>) -> Self {
        Self {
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

    fn slot(&self, node: NodeId) -> Option<&OnceLock<Box<Peer>>> {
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

impl Shared {
    /// Returns whether to keep connections with `peer`. An unlisted node is dialled only while it
    /// keeps its own connections open.
    pub(super) fn wants(&self, peer: &Peer) -> bool {
        peer.is_listed() || self.own_address.is_some() && peer.has_incoming()
    }

    /// Checks that the sender of `hello` is listed, or may connect as a guest.
    pub(super) fn check_listed(&self, hello: &Hello) -> Result<(), Refusal> {
        let (node, peers) = (hello.node, &self.peers);
        if peers.get(node).is_some_and(|peer| self.wants(peer)) {
            return Ok(());
        }
        if self.own_address.is_none() || hello.address.is_none() || peers.slot(node).is_none() {
            return Err(Refusal::UnknownNode(node));
        }
        let is_guest = |(_, peer): &(_, &Peer)| !peer.is_listed() && peer.has_incoming();
        let is_full = || peers.iter().filter(is_guest).count() >= MAX_GUESTS;
        match peers.is_complete.load(Relaxed) && is_full() {
            true => Err(Refusal::TooManyGuests(node)),
            false => Ok(()),
        }
    }

    /// Records the address that a node has announced, unless another process is connected under its
    /// ID from another address.
    pub(super) fn learn(self: &Arc<Self>, hello: &Hello, address: String) -> Result<(), Refusal> {
        let node = hello.node;
        let peer = self.peer_or_new(node).ok_or(Refusal::UnknownNode(node))?;
        let is_connected = peer.has_incoming();
        let mut addresses = peer.addresses();
        match addresses.rival_of(&address, hello.process) {
            Some(address) if is_connected => return Err(Refusal::InUse { node, address }),
            _ => addresses.set_announced(address, hello.process),
        }
        Ok(())
    }

    /// Replaces the list of peers. See [`Transport::set_peers`](crate::net::Transport::set_peers).
    pub(super) fn set_peers(self: &Arc<Self>, listed: &[(NodeId, Option<String>)]) {
        self.peers.is_complete.store(true, Relaxed);
        self.list(listed.iter().cloned().collect());
    }

    /// Lists the configured peers and the `learned` ones. Any number of other nodes may connect.
    pub(super) fn set_learned_peers(self: &Arc<Self>, learned: &[(NodeId, Option<String>)]) {
        let configured = self.peers.configured.keys().map(|node| (*node, None));
        self.list(configured.chain(learned.iter().cloned()).collect());
    }

    fn list(self: &Arc<Self>, mut listed: BTreeMap<NodeId, Option<String>>) {
        listed.remove(&self.options.node);
        for (node, address) in &listed {
            if let Some(peer) = self.peer_or_new(*node) {
                peer.addresses().set_listed(address.clone());
            }
        }
        for (node, peer) in self.peers.iter() {
            peer.set_listed(listed.contains_key(&node));
        }
    }

    /// Starts the tasks that dial `node`, unless the transport has stopped.
    pub(super) fn spawn_lanes(self: &Arc<Self>, node: NodeId) {
        let Some(tasks) = self.tasks.upgrade() else {
            return;
        };
        for lane in Lane::ALL {
            let run = lane::run(Arc::clone(self), node, lane, self.stopped.clone());
            lock(&tasks).spawn_on(run, &self.runtime);
        }
    }

    /// Returns the peer, which is unlisted if it is new, or `None` if the ID is out of range.
    fn peer_or_new(self: &Arc<Self>, node: NodeId) -> Option<&Peer> {
        if self.peers.get(node).is_none() {
            let new = Peer::new(None, &self.options.limits, self.options.versions.min);
            if self.peers.slot(node)?.set(Box::new(new)).is_ok() {
                self.spawn_lanes(node);
            }
        }
        self.peers.get(node)
    }
}
