//! Tracks which peers are reachable and responsive, and tells the actor.

use replica::NodeId;
use replica::liveness::PhiAccrual;
use std::collections::BTreeSet;

use super::suspects::Suspects;
use super::{Control, Signal};

/// The state of the connections to a node's peers.
#[derive(Debug)]
pub(super) struct Links {
    reachable: BTreeSet<NodeId>,
    suspects: Suspects,
    /// The actor, once it runs.
    actor: Option<Control>,
}

impl Links {
    pub(super) const fn new(detector: Option<PhiAccrual>) -> Self {
        Self {
            reachable: BTreeSet::new(),
            suspects: Suspects::new(detector),
            actor: None,
        }
    }

    pub(super) fn is_reachable(&self, node: NodeId) -> bool {
        self.reachable.contains(&node)
    }

    pub(super) fn is_suspected(&self, node: NodeId) -> bool {
        self.suspects.contains(node)
    }

    /// Sends the current state to a new actor, and all later changes too.
    pub(super) fn attach(&mut self, actor: Control, peers: &[NodeId]) {
        for &peer in peers {
            if !self.is_reachable(peer) {
                actor.send(Signal::Reachable(peer, false));
            } else if self.is_suspected(peer) {
                actor.send(Signal::Suspected(peer, true));
            }
        }
        self.actor = Some(actor);
    }

    pub(super) fn set_reachable(&mut self, node: NodeId, is_reachable: bool) {
        match is_reachable {
            true => self.reachable.insert(node),
            false => self.reachable.remove(&node),
        };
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

    fn signal(&self, signal: Signal) {
        if let Some(actor) = &self.actor {
            actor.send(signal);
        }
    }
}
