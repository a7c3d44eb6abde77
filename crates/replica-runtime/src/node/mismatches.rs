//! The peers whose latest frame showed another value type, cluster or other settings than this
//! node's.

use replica::NodeId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::identity::Mismatch;
use crate::system::lock;

#[derive(Default)]
pub(super) struct Mismatches {
    peers: Mutex<BTreeMap<NodeId, Mismatch>>,
    /// Whether `peers` has an entry. If it has none, calls and messages need not take the lock. The
    /// flag is written under the lock.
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

    /// Records how `peer` differs from this node, and returns the previous difference.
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
