//! Tracks which peers are reachable and responsive, and tells the actor.

use replica::NodeId;
use replica::driver::liveness::PhiAccrual;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::suspects::Suspects;
use super::{Control, Signal};

/// The state of the connections to a node's peers.
#[derive(Debug)]
pub(super) struct Links {
    /// The other members.
    pub(super) peers: Arc<[NodeId]>,
    /// The reachable nodes, including those that are not members.
    pub(super) reachable: BTreeSet<NodeId>,
    pub(super) has_had_peer: bool,
    pub(super) suspects: Suspects,
    /// The actors that run: the node's own, and one for each collection.
    actors: Vec<Control>,
    /// The peers whose messages a test drops, and whether the transport reaches each.
    cut: BTreeMap<NodeId, bool>,
}

impl Links {
    pub(super) fn new(peers: Arc<[NodeId]>, detector: Option<PhiAccrual>) -> Self {
        Self {
            peers,
            reachable: BTreeSet::new(),
            has_had_peer: false,
            suspects: Suspects::new(detector),
            actors: Vec::new(),
            cut: BTreeMap::new(),
        }
    }

    /// Sends the current state to a new actor, and all later changes too.
    pub(super) fn attach(&mut self, actor: Control) {
        for &peer in self.peers.iter().filter(|it| !self.reachable.contains(*it)) {
            actor.send(Signal::Reachable(peer, false));
        }
        for &node in &self.reachable {
            actor.send(Signal::Reachable(node, true));
            if self.suspects.contains(node) {
                actor.send(Signal::Suspected(node, true));
            }
        }
        self.actors.push(actor);
    }

    pub(super) fn actors(&self) -> &[Control] {
        &self.actors
    }

    pub(super) fn is_cut(&self, node: NodeId) -> bool {
        self.cut.contains_key(&node)
    }

    /// Treats exactly these `nodes` as cut off. Returns those that have become reachable.
    pub(super) fn set_cut(&mut self, nodes: &[NodeId]) -> Vec<NodeId> {
        let healed = self
            .cut
            .iter()
            .filter(|(node, is_connected)| **is_connected && !nodes.contains(node));
        let healed = healed.map(|(node, _)| *node).collect();
        self.cut.retain(|node, _| nodes.contains(node));
        for &node in nodes {
            if !self.is_cut(node) {
                let is_connected = self.reachable.contains(&node);
                self.set_reachable(node, false);
                self.cut.insert(node, is_connected);
            }
        }
        healed
    }

    pub(super) fn set_peers(&mut self, peers: Arc<[NodeId]>) {
        self.report_unreachable(peers.iter().filter(|peer| !self.peers.contains(peer)));
        self.peers = peers;
    }

    pub(super) fn set_reachable(&mut self, node: NodeId, is_reachable: bool) {
        if let Some(is_connected) = self.cut.get_mut(&node) {
            *is_connected = is_reachable;
            return;
        }
        if is_reachable {
            self.reachable.insert(node);
            self.has_had_peer = true;
        } else {
            self.reachable.remove(&node);
        }
        self.signal(Signal::Reachable(node, is_reachable));
        if self.suspects.note_connected(node, is_reachable) {
            self.signal(Signal::Suspected(node, false));
        }
    }

    pub(super) fn heard_from(&mut self, node: NodeId) {
        if self.suspects.note_heard(node) {
            tracing::info!(node = node.0, "peer is responding again");
            self.signal(Signal::Suspected(node, false));
        }
    }

    /// Starts to suspect the peers that have been silent for too long.
    pub(super) fn detect_silence(&mut self, now_ms: u64) {
        for node in self.suspects.look(now_ms) {
            tracing::info!(
                node = node.0,
                "peer is connected but unresponsive; routing requests to other nodes"
            );
            self.signal(Signal::Suspected(node, true));
        }
    }

    /// The protocol takes a member for reachable until it is told otherwise.
    fn report_unreachable<'a>(&self, peers: impl Iterator<Item = &'a NodeId>) {
        for &peer in peers.filter(|peer| !self.reachable.contains(*peer)) {
            self.signal(Signal::Reachable(peer, false));
        }
    }

    pub(super) fn signal(&self, signal: Signal) {
        for actor in &self.actors {
            actor.send(signal);
        }
    }
}
