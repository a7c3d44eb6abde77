//! Orders a node's own updates of each key.

use bytes::Bytes;
use crdt::ReplicaId;
use replica::api::{Floor, Placement};
use replica::{Guarantees, Outcome, Session};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use super::Error;
use super::updates::Queue;
use crate::system::{lock, random};

/// The number of entries above which the locks that nobody holds are removed.
const MIN_SWEPT: usize = 64;

/// Makes each update of a key read the results of the node's earlier updates of it.
pub(crate) struct Writers {
    placement: Placement,
    /// Random for each start of the node, so no backup can bring it back.
    boot_id: u64,
    locks: Mutex<Locks>,
    remote: Mutex<Remote>,
}

#[derive(Default)]
struct Locks {
    keys: HashMap<Bytes, Weak<Queue>>,
    /// The number of entries at which the next sweep happens.
    sweep_at: usize,
}

/// The node's writes to keys that it does not replicate. A replica has its own writes locally.
struct Remote {
    /// Changes whenever `session` may lack a write that can still take effect.
    epoch: u64,
    session: Session,
}

impl Writers {
    pub(crate) fn new(placement: Placement) -> Self {
        Self {
            placement,
            boot_id: random(),
            locks: Mutex::default(),
            remote: Mutex::new(Remote::new(placement)),
        }
    }

    pub(super) fn queue(&self, key: &Bytes) -> Arc<Queue> {
        let mut locks = lock(&self.locks);
        if let Some(queue) = locks.keys.get(key).and_then(Weak::upgrade) {
            return queue;
        }
        if locks.keys.len() >= locks.sweep_at {
            locks.keys.retain(|_, queue| queue.strong_count() > 0);
            locks.sweep_at = MIN_SWEPT.max(2 * locks.keys.len());
        }
        let queue = Arc::default();
        locks.keys.insert(key.clone(), Arc::downgrade(&queue));
        queue
    }

    /// Returns the epoch of the keys that this node replicates as `incarnation`.
    pub(crate) const fn local(&self, incarnation: ReplicaId) -> u64 {
        self.boot_id ^ incarnation.0
    }

    /// Returns the current epoch, and the forwarded writes that a read of `key` must observe.
    pub(crate) fn remote(&self, key: &[u8]) -> (u64, Floor) {
        let remote = lock(&self.remote);
        (remote.epoch, remote.session.floor_of_reads(key))
    }

    /// Records the result of a write that was forwarded in `epoch`.
    pub(crate) fn record<C>(&self, epoch: u64, key: &[u8], result: &Result<Outcome<C>, Error>) {
        let is_known = match result {
            Ok(outcome) => lock(&self.remote).session.note(key, outcome).is_ok(),
            Err(error) => !error.may_take_effect(),
        };
        if !is_known {
            self.end_epoch(epoch);
        }
    }

    /// Starts a new epoch, unless `epoch` has already ended.
    pub(crate) fn end_epoch(&self, epoch: u64) {
        let mut remote = lock(&self.remote);
        if remote.epoch == epoch {
            *remote = Remote::new(self.placement);
        }
    }
}

impl Remote {
    fn new(placement: Placement) -> Self {
        Self {
            epoch: random(),
            session: Session::new(placement, Guarantees::default()),
        }
    }
}
