//! The memory that a document's handles and tasks share.

use crdt::document::cluster::internal::{Handle, Syncable, Synced};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Error, lock};

pub(super) struct Slot<D: ?Sized> {
    /// The document's [revision](Synced::revision). Every waiter watches it.
    pub(super) revision: watch::Sender<u64>,
    /// The count of edits at the last attempt to save, and its result.
    pub(super) saved: watch::Sender<(u64, Result<(), Error>)>,
    /// Cancelled when the connection drops the document.
    pub(super) removed: CancellationToken,
    /// Locked while the document's task uses its files.
    pub(super) saving: tokio::sync::Mutex<()>,
    synced: Mutex<Synced<D>>,
}

/// A document of any type, for the connection.
pub(super) struct AnySlot(pub(super) Arc<Slot<dyn Syncable + Send>>);

impl<D: Syncable> Slot<D> {
    pub(super) fn new(synced: Synced<D>) -> Arc<Self> {
        Arc::new(Self {
            revision: watch::Sender::new(synced.revision()),
            saved: watch::Sender::new((synced.edit_count(), Ok(()))),
            removed: CancellationToken::new(),
            saving: tokio::sync::Mutex::default(),
            synced: Mutex::new(synced),
        })
    }
}

impl<D: Syncable + ?Sized> Slot<D> {
    pub(super) fn with<R>(&self, access: impl FnOnce(&mut Synced<D>) -> R) -> R {
        access(&mut lock(&self.synced))
    }

    /// Wakes the waiters if anything has changed.
    pub(super) fn publish(&self) {
        let current = self.with(|it| it.revision());
        self.revision
            .send_if_modified(|seen| std::mem::replace(seen, current) != current);
    }

    /// Waits until `check` returns a value.
    pub(super) async fn wait_for<R>(&self, check: impl Fn(&Synced<D>) -> Option<R>) -> R {
        let mut revision = self.revision.subscribe();
        loop {
            if let Some(result) = self.with(|it| check(it)) {
                return result;
            }
            let _never_closed = revision.changed().await;
        }
    }
}

impl Drop for AnySlot {
    fn drop(&mut self) {
        self.0.removed.cancel();
    }
}

impl Handle for AnySlot {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        self.0.with(|synced| access(synced))
    }
}
