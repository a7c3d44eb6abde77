//! Changes the list of peers, and admits the nodes that introduce themselves.

use replica::NodeId;
use replica::api::MAX_NODES;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::error::Refusal;
use super::handshake::Hello;
use super::lane;
use super::peer::Peer;
use super::protocol::{Lane, MAX_GUESTS};
use super::shared::Shared;
use crate::system::lock;

impl Shared {
    /// Checks that the sender of `hello` is listed, or may connect as a guest.
    pub(super) fn check_listed(&self, hello: &Hello) -> Result<(), Refusal> {
        let node = hello.node;
        let peers = &self.peers;
        if peers.get(node).is_some_and(|peer| self.wants(&peer)) {
            return Ok(());
        }
        if self.own_address.is_none() || hello.address.is_none() || !self.is_valid_id(node) {
            return Err(Refusal::UnknownNode(node));
        }
        let is_guest = |(_, peer): &(_, &Peer)| !peer.is_listed() && peer.has_incoming();
        let is_full = || peers.permanent().filter(is_guest).count() >= MAX_GUESTS;
        if peers.is_complete.load(Relaxed) && is_full() {
            Err(Refusal::TooManyGuests(node))
        } else {
            Ok(())
        }
    }

    /// Records the address that a node has announced, unless another process is connected under its
    /// ID from another address.
    pub(super) fn learn(self: &Arc<Self>, hello: &Hello, address: String) -> Result<(), Refusal> {
        let node = hello.node;
        let peer = self.peer_or_new(node).ok_or(Refusal::UnknownNode(node))?;
        let is_connected = peer.has_incoming();
        let mut addresses = peer.addresses();
        if is_connected && let Some(address) = addresses.rival_of(&address, hello.process) {
            return Err(Refusal::InUse { node, address });
        }
        addresses.announced = Some((address, hello.process));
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
        listed.remove(&self.node());
        self.peers.listed.store(listed.len(), Relaxed);
        for (node, address) in &listed {
            if let Some(peer) = self.peer_or_new(*node) {
                peer.addresses().set_listed(address.clone());
            }
        }
        self.peers.relist(|node| listed.contains_key(&node));
    }

    /// Starts the tasks that dial `node`, unless the transport has stopped.
    pub(super) fn spawn_lanes(self: &Arc<Self>, node: NodeId, peer: &Arc<Peer>) {
        let Some(tasks) = self.tasks.upgrade() else {
            return;
        };
        let mut tasks = lock(&tasks);
        while tasks.try_join_next().is_some() {}
        for lane in Lane::ALL {
            let run = lane::run(Arc::clone(self), (node, Arc::clone(peer)), lane);
            tasks.spawn_on(run, &self.runtime);
        }
    }

    /// Returns the peer, which is unlisted if it is new, or `None` if the ID is out of range.
    pub(super) fn peer_or_new(self: &Arc<Self>, node: NodeId) -> Option<Arc<Peer>> {
        if !self.is_valid_id(node) {
            return self.peers.get(node);
        }
        let create = || Peer::new(None, &self.options.limits);
        let (peer, is_new) = self.peers.get_or_insert(node, create);
        if is_new {
            self.spawn_lanes(node, &peer);
        }
        Some(peer)
    }

    const fn is_valid_id(&self, node: NodeId) -> bool {
        node.0 > 0 && (node.0 <= MAX_NODES || self.is_gossip)
    }
}
