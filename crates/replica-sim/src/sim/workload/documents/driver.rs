//! Polls a device only when a real driver would: after an input, and at its deadline.

use crdt::document::cluster::internal::{Action, Device, Handle, Syncable, Synced};
use std::cell::RefCell;
use std::rc::Rc;

use super::NAME;

pub(super) struct Driver {
    pub(super) device: Device<Shared>,
    has_input: bool,
    /// The document, and its revision when the application was last notified.
    notified: Option<(Shared, u64)>,
}

#[derive(Clone)]
pub(in crate::sim) struct Shared(pub(super) Rc<RefCell<Synced<dyn Syncable>>>);

impl Handle for Shared {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        access(&mut *self.0.borrow_mut())
    }
}

impl Driver {
    pub(super) fn new(random: u64) -> Self {
        Self {
            device: Device::new(random, true),
            has_input: true,
            notified: None,
        }
    }

    pub(super) const fn input(&mut self) -> &mut Device<Shared> {
        self.has_input = true;
        &mut self.device
    }

    pub(super) fn poll(&mut self, now_ms: u64) -> Option<Action> {
        if !self.has_input && self.device.deadline().is_none_or(|at_ms| at_ms > now_ms) {
            return None;
        }
        let action = self.device.poll(now_ms);
        self.has_input = action.is_some();
        if action.is_none() {
            self.notify();
        }
        action
    }

    fn notify(&mut self) {
        let is_reported = !self.device.take_changed().is_empty();
        let revision = |document: &Shared| document.with(|it| it.revision());
        if let Some((document, notified)) = &self.notified {
            let is_unchanged = revision(document) == *notified;
            assert!(is_reported || is_unchanged, "a change wakes no waiter");
        }
        self.notified = self.device.get(NAME).map(|it| (it.clone(), revision(it)));
    }
}
