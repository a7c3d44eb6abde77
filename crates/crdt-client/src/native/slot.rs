//! The memory that a document's handles and its client share.

use crdt::document::SavePoint;
use crdt::document::cluster::internal::{Handle, Name, Syncable, Synced};
use crdt::{Doc, Edit};
use std::any::Any;
use std::cell::RefCell;
use std::ptr;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::watch;

use super::{Error, lock};

thread_local! {
    /// The addresses of the slots that this thread has locked.
    static LOCKED: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

pub(super) struct Slot<D: ?Sized> {
    /// Signals a new [revision](Synced::revision), or a change of the storage error.
    pub(super) changes: watch::Sender<()>,
    /// The count of edits at the last attempt to save, and its result.
    pub(super) saved: watch::Sender<(u64, Result<(), Error>)>,
    pub(super) save_point: Mutex<SavePoint>,
    synced: Mutex<Synced<D>>,
}

/// A document that the application can use.
pub(super) struct Open<T> {
    pub(super) name: Name,
    pub(super) slot: Arc<Slot<Doc<T>>>,
    /// Makes a change as an undo step, once the application has asked for undo.
    pub(super) record: OnceLock<Record<T>>,
}

type Record<T> = fn(&mut Doc<T>, &mut dyn FnMut(&mut Edit<'_, T>));

/// A document of any type, for the device.
pub(super) struct AnySlot {
    pub(super) slot: Arc<Slot<dyn Syncable + Send>>,
    /// An [`Open`], unless the document is a saved copy.
    pub(super) open: Option<Arc<dyn Any + Send + Sync>>,
}

/// Keeps an address in [`LOCKED`].
struct Entered;

impl<D: Syncable> Slot<D> {
    pub(super) fn new(synced: Synced<D>, save_point: SavePoint) -> Arc<Self> {
        Arc::new(Self {
            changes: watch::Sender::new(()),
            saved: watch::Sender::new((synced.edit_count(), Ok(()))),
            save_point: Mutex::new(save_point),
            synced: Mutex::new(synced),
        })
    }
}

impl<D: Syncable + ?Sized> Slot<D> {
    pub(super) fn with<R>(&self, access: impl FnOnce(&mut Synced<D>) -> R) -> R {
        let _entered = Entered::new(ptr::from_ref(self).addr());
        access(&mut lock(&self.synced))
    }
}

/// Returns whether this thread runs a closure of some document.
pub(super) fn is_any_locked() -> bool {
    LOCKED.try_with(|it| !it.borrow().is_empty()) == Ok(true)
}

impl Entered {
    fn new(address: usize) -> Self {
        // A handle in a thread-local variable can outlive the list.
        let _thread_ends = LOCKED.try_with(|locked| {
            let is_locked = locked.borrow().contains(&address);
            assert!(
                !is_locked,
                "a closure has called its own `SharedDocument`, which is locked while the closure \
                 runs; use the closure's argument instead"
            );
            locked.borrow_mut().push(address);
        });
        Self
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        let _thread_ends = LOCKED.try_with(|locked| locked.borrow_mut().pop());
    }
}

impl Handle for AnySlot {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        self.slot.with(|synced| access(synced))
    }
}
