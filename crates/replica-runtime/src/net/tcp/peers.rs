//! The peers of a transport: those that it was started with, and those that have introduced
//! themselves.

use replica::{MAX_NODES, NodeId};
use std::collections::BTreeMap;
use std::ops::Index;
use std::sync::OnceLock;

use super::peer::Peer;

/// A set of peers that can only grow, so that references to them stay valid.
pub(super) struct Peers {
    listed: BTreeMap<NodeId, Peer>,
    /// One slot for each node ID if unlisted nodes are accepted, and otherwise none.
    unlisted: Vec<OnceLock<Box<Peer>>>,
}

impl Peers {
    pub(super) fn new(listed: BTreeMap<NodeId, Peer>, accepts_unlisted: bool) -> Self {
        let slots = if accepts_unlisted { MAX_NODES } else { 0 };
        Self {
            listed,
            unlisted: (0..slots).map(|_| OnceLock::new()).collect(),
        }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Peer> {
        self.listed
            .get(&node)
            .or_else(|| Some(self.slot(node)?.get()?))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        let unlisted = (1..).map(NodeId).zip(&self.unlisted);
        let unlisted = unlisted.filter_map(|(node, slot)| Some((node, &**slot.get()?)));
        self.listed
            .iter()
            .map(|(node, peer)| (*node, peer))
            .chain(unlisted)
    }

    /// Returns the slot for an unlisted node, or `None` if the node is listed or cannot be
    /// accepted.
    pub(super) fn slot(&self, node: NodeId) -> Option<&OnceLock<Box<Peer>>> {
        let slot = self.unlisted.get(node.0.checked_sub(1)? as usize)?;
        (!self.listed.contains_key(&node)).then_some(slot)
    }
}

impl Index<&NodeId> for Peers {
    type Output = Peer;

    fn index(&self, node: &NodeId) -> &Peer {
        self.get(*node)
            .expect("connections exist only for known peers")
    }
}
