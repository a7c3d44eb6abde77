//! The table of peers.

use replica::NodeId;
use replica::api::MAX_NODES;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, OnceLock};

use super::peer::Peer;
use crate::system::lock;

/// The peers that a transport dials, or has heard of.
///
/// A peer with an ID up to `MAX_NODES` is never removed, because callers borrow its counters. Its
/// lanes are idle while no link is wanted. Gossip peers with random IDs are too many to keep, and
/// are removed when unused.
pub(super) struct Peers {
    pub(super) configured: BTreeMap<NodeId, Arc<Peer>>,
    /// One slot for each ID up to [`MAX_NODES`].
    numbered: Vec<OnceLock<Arc<Peer>>>,
    unnumbered: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
    /// Whether the list of peers names all members. In a gossip cluster it does not.
    pub(super) is_complete: AtomicBool,
    /// The number of listed peers.
    pub(super) listed: AtomicUsize,
}

impl Peers {
    pub(super) fn new(configured: BTreeMap<NodeId, Arc<Peer>>) -> Self {
        Self {
            listed: AtomicUsize::new(configured.len()),
            configured,
            numbered: (0..MAX_NODES).map(|_| OnceLock::new()).collect(),
            unnumbered: Mutex::default(),
            is_complete: AtomicBool::new(false),
        }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<Arc<Peer>> {
        match (self.configured.get(&node), self.slot(node)) {
            (Some(peer), _) => Some(Arc::clone(peer)),
            (None, Some(slot)) => slot.get().cloned(),
            (None, None) => lock(&self.unnumbered).get(&node).cloned(),
        }
    }

    /// Returns the peer `node`, and whether `create` has just made it.
    pub(super) fn get_or_insert(
        &self,
        node: NodeId,
        create: impl FnOnce() -> Peer,
    ) -> (Arc<Peer>, bool) {
        let mut is_new = false;
        let create = || {
            is_new = true;
            Arc::new(create())
        };
        let peer = match (self.configured.get(&node), self.slot(node)) {
            (Some(peer), _) => Arc::clone(peer),
            (None, Some(slot)) => Arc::clone(slot.get_or_init(create)),
            (None, None) => Arc::clone(lock(&self.unnumbered).entry(node).or_insert_with(create)),
        };
        (peer, is_new)
    }

    /// Iterates over the numbered peers, which are never removed.
    pub(super) fn permanent(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        let numbered = (1..).map(NodeId).zip(&self.numbered);
        let numbered = numbered.filter_map(|(node, slot)| Some((node, &**slot.get()?)));
        let configured = self.configured.iter().map(|(node, peer)| (*node, &**peer));
        configured.chain(numbered)
    }

    /// Lists exactly the peers that are `is_listed`, and removes the unnumbered ones that are
    /// neither listed nor connected.
    pub(super) fn relist(&self, is_listed: impl Fn(NodeId) -> bool) {
        for (node, peer) in self.permanent() {
            peer.set_listed(is_listed(node));
        }
        lock(&self.unnumbered).retain(|node, peer| {
            peer.set_listed(is_listed(*node));
            !peer.retire_if_unused()
        });
    }

    fn slot(&self, node: NodeId) -> Option<&OnceLock<Arc<Peer>>> {
        self.numbered.get(node.0.checked_sub(1)? as usize)
    }
}
