//! Lets a gossip node learn peers from its peers, so that it outlasts those that it lists.

use replica::NodeId;
use replica::api::MAX_NODES;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::{Notice, Outbox, is_address};
use crate::host::{Control, Host, Signal};
use crate::system::{lock, random};

/// The most learned peers, and the most peers in a reply. Each costs four TCP connections.
const MAX_LEARNED: usize = 8;

/// The ticks between two requests for peers.
const ASK_TICKS: u64 = 4;

/// The ticks after which an unreachable peer may be replaced. It is dialled until that happens.
const STALE_TICKS: u64 = 20;

pub(super) struct Discovery {
    control: Control,
    learned: BTreeMap<NodeId, Learned>,
    /// The reachable learned peers, with which the protocol gossips.
    in_use: Arc<Mutex<Vec<NodeId>>>,
    ticks: u64,
}

struct Learned {
    address: Option<String>,
    /// The tick at which the peer was learned or last reachable.
    seen: u64,
}

impl Discovery {
    pub(super) const fn new(control: Control, in_use: Arc<Mutex<Vec<NodeId>>>) -> Self {
        Self {
            control,
            learned: BTreeMap::new(),
            in_use,
            ticks: 0,
        }
    }

    /// Returns whether `node` is a listed or a learned peer.
    pub(super) fn knows(&self, host: &Host, node: NodeId) -> bool {
        host.peers().contains(&node) || self.learned.contains_key(&node)
    }

    /// Sends `to` a random sample of the reachable nodes, and learns `to` itself.
    pub(super) fn reply(&mut self, host: &Host, to: NodeId, outbox: &Outbox) {
        let with_address = |node| (node, host.address_of(node));
        let others = reachable(host).filter(|node| *node != to);
        let sample = others.take(MAX_LEARNED).map(with_address).collect();
        outbox.send(to, Notice::Peers(sample));
        self.learn(host, vec![with_address(to)]);
    }

    pub(super) fn learn(&mut self, host: &Host, peers: Vec<(NodeId, Option<String>)>) {
        for (node, address) in peers.into_iter().take(MAX_LEARNED) {
            let is_valid =
                (1..=MAX_NODES).contains(&node.0) && address.as_deref().is_none_or(is_address);
            if !is_valid || node == host.node() || host.peers().contains(&node) {
                continue;
            }
            if let Some(known) = self.learned.get_mut(&node) {
                if !host.is_reachable(node) {
                    known.address = address;
                }
            } else if self.learned.len() < MAX_LEARNED || self.forget_stale() {
                let seen = self.ticks;
                self.learned.insert(node, Learned { address, seen });
            }
        }
        let learned = self.learned.iter();
        let learned: Vec<_> = learned.map(|(id, it)| (*id, it.address.clone())).collect();
        host.set_learned_peers(&learned);
    }

    /// Tells the protocol which learned peers are reachable, and asks a random node for more.
    pub(super) fn tick(&mut self, host: &Host, outbox: &Outbox) {
        self.ticks += 1;
        let before = lock(&self.in_use).clone();
        let mut in_use = Vec::new();
        for (&node, peer) in &mut self.learned {
            let is_reachable = host.is_reachable(node);
            if is_reachable {
                peer.seen = self.ticks;
                in_use.push(node);
            }
            if is_reachable != before.contains(&node) {
                self.control.send(Signal::GossipPeer(node, is_reachable));
            }
        }
        *lock(&self.in_use) = in_use;
        if self.ticks.is_multiple_of(ASK_TICKS)
            && let Some(node) = reachable(host).next()
        {
            outbox.send(node, Notice::AskPeers);
        }
    }

    /// Forgets a peer that has long been unreachable. Returns whether there was one.
    fn forget_stale(&mut self) -> bool {
        let mut learned = self.learned.iter();
        let stale = learned.find(|(_, peer)| peer.seen + STALE_TICKS <= self.ticks);
        let Some((&node, _)) = stale else {
            return false;
        };
        self.learned.remove(&node);
        true
    }
}

/// Returns the reachable nodes in random order.
fn reachable(host: &Host) -> impl Iterator<Item = NodeId> {
    let mut nodes = host.reachable_nodes();
    nodes.sort_by_cached_key(|_| random());
    nodes.into_iter()
}
