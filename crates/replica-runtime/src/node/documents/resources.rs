//! The memory and the threads that the documents of a node share, and the counts of their use.

use crdt::document::cluster::SyncError;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::available_parallelism;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cost::Cost;
use crate::system::lock;

pub(crate) struct Resources {
    pub(crate) connections: Arc<AtomicUsize>,
    /// The memory of the open documents.
    pub(crate) memory: Arc<AtomicUsize>,
    pub(crate) refusals: Mutex<BTreeMap<String, u64>>,
    /// These bound the transient memory of decoding: that of medium changes, of large ones, and of
    /// stored documents. Each kind has its own queue, so that none waits for a costlier one.
    medium_changes: Arc<Semaphore>,
    large_changes: Arc<Semaphore>,
    pub(super) loads: Arc<Semaphore>,
    /// Lets devices catch up with large documents in the order of arrival. A holder may wait for a
    /// load, so the two cannot be one semaphore.
    pub(super) catch_ups: Arc<Semaphore>,
}

/// A part of a total. Dropping it subtracts it.
pub(crate) struct Share {
    total: Arc<AtomicUsize>,
    own: usize,
}

/// The memory that a device may make a node use for documents.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    pub(crate) document_bytes: usize,
    pub(crate) total_bytes: usize,
}

impl Default for Resources {
    fn default() -> Self {
        let threads = available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1));
        Self {
            connections: Arc::default(),
            memory: Arc::default(),
            refusals: Mutex::default(),
            medium_changes: Arc::new(Semaphore::new(threads + 1)),
            large_changes: Arc::new(Semaphore::new(threads)),
            loads: Arc::new(Semaphore::new(threads)),
            catch_ups: Arc::new(Semaphore::new(threads)),
        }
    }
}

impl Resources {
    pub(crate) fn count_refusal(&self, cause: &str) {
        *lock(&self.refusals).entry(cause.into()).or_default() += 1;
    }

    /// Counts a refusal because of the field `limit` of `Limits`, and returns its error.
    pub(crate) fn exhausted(&self, limit: &str, value: impl Display) -> SyncError {
        self.count_refusal(limit);
        SyncError::unavailable(format!(
            "this node has reached its limit {limit} of {value}"
        ))
    }

    /// Waits until a change of this cost may be decoded.
    pub(super) async fn decoder(&self, cost: Cost) -> Option<OwnedSemaphorePermit> {
        let queue = match cost {
            Cost::Small => return None,
            Cost::Medium => &self.medium_changes,
            Cost::Large => &self.large_changes,
        };
        Arc::clone(queue).acquire_owned().await.ok()
    }
}

impl Share {
    pub(crate) fn new(total: &Arc<AtomicUsize>, own: usize) -> Self {
        total.fetch_add(own, Relaxed);
        let total = Arc::clone(total);
        Self { total, own }
    }

    pub(crate) const fn own(&self) -> usize {
        self.own
    }

    pub(crate) fn total(&self) -> usize {
        self.total.load(Relaxed)
    }

    pub(crate) fn set(&mut self, own: usize) {
        self.total.fetch_add(own.wrapping_sub(self.own), Relaxed);
        self.own = own;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Budget {
    /// Returns whether a change of this cost may grow the document that has the share `memory`.
    ///
    /// Small changes have a reserve beyond the total, which a last large document cannot use up.
    /// Those of small documents have a second one, which no large document can use.
    pub(super) fn allows_growth(self, change: Cost, memory: &Share) -> bool {
        let reserves = match (change, Cost::of_pass(memory.own())) {
            (Cost::Small, Cost::Large) => 1,
            (Cost::Small, _) => 2,
            _ => 0,
        };
        let reserve = self.document_bytes.max(self.total_bytes / 8);
        let excess = memory.total().saturating_sub(self.total_bytes);
        excess <= reserve.saturating_mul(reserves)
    }
}
