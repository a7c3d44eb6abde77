//! The peers whose latest frame did not fit this node.

use replica::NodeId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::identity::Mismatch;
use crate::system::lock;

#[derive(Default)]
pub(super) struct Mismatches {
    peers: Mutex<BTreeMap<NodeId, Mismatch>>,
    /// Spares every call and every message the lock while all peers fit. Written under the lock.
    has_any: AtomicBool,
}

impl Mismatches {
    pub(super) fn is_empty(&self) -> bool {
        !self.has_any.load(Relaxed)
    }

    pub(super) fn get(&self, peer: NodeId) -> Option<Mismatch> {
        lock(&self.peers).get(&peer).cloned()
    }

    pub(super) fn peers(&self) -> Vec<NodeId> {
        lock(&self.peers).keys().copied().collect()
    }

    /// Records why `peer` does not fit, and returns the previous cause.
    pub(super) fn insert(&self, peer: NodeId, cause: Mismatch) -> Option<Mismatch> {
        let mut peers = lock(&self.peers);
        self.has_any.store(true, Relaxed);
        peers.insert(peer, cause)
    }

    pub(super) fn remove(&self, peer: NodeId) {
        if !self.is_empty() {
            let mut peers = lock(&self.peers);
            peers.remove(&peer);
            self.has_any.store(!peers.is_empty(), Relaxed);
        }
    }
}
