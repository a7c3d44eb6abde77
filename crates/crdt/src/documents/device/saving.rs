//! When a device saves one document.

use super::syncable::{Syncable, Version};
use super::synced::{Marks, Synced};

/// The pause after a failure of the storage.
pub(super) const RETRY_MS: u64 = 1_000;

/// Local edits go ahead of received changes that have waited for less than this.
const PRECEDENCE_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Saver {
    /// Whether changes cause a save. They do not without storage, or once the device is closing.
    pub(super) is_active: bool,
    seen: Option<(Version, u64, Marks)>,
    /// The time since which a save is due.
    due_ms: Option<u64>,
    /// Whether the next save writes the whole document.
    is_whole: bool,
    is_running: bool,
    /// The time of the next attempt, after a failure.
    pub(super) retry_ms: Option<u64>,
}

impl Saver {
    pub(super) fn new(is_active: bool) -> Self {
        Self {
            is_active,
            ..Self::default()
        }
    }

    /// Makes a save due if the document or its marks have changed.
    pub(super) fn observe(&mut self, synced: &Synced<dyn Syncable>, now_ms: u64) {
        let state = (
            synced.document.version(),
            synced.edit_count(),
            synced.marks(),
        );
        if self.seen.replace(state).is_some_and(|seen| seen != state) {
            self.request(now_ms);
        }
        if self.retry_ms.is_some_and(|retry_ms| retry_ms <= now_ms) {
            self.retry_ms = None;
        }
    }

    pub(super) fn request(&mut self, now_ms: u64) {
        if self.is_active {
            self.due_ms.get_or_insert(now_ms);
        }
    }

    /// Prepares for the application's last use. A later run uploads the saved bytes of an unfinished
    /// document as they are, so they must not carry deleted content.
    pub(super) fn finish(&mut self, synced: &Synced<dyn Syncable>, now_ms: u64) {
        self.observe(synced, now_ms);
        self.retry_ms = None;
        if !synced.is_finished() {
            self.is_whole = true;
            self.request(now_ms);
        }
    }

    /// Returns the document's rank among those to save, if it is one of them.
    pub(super) fn urgency(&self, is_stored: bool) -> Option<u64> {
        let due_ms = self.due_ms.filter(|_| self.retry_ms.is_none())?;
        Some(due_ms + if is_stored { PRECEDENCE_MS } else { 0 })
    }

    /// Starts a save, and returns whether it must write the whole document.
    pub(super) const fn start(&mut self) -> bool {
        self.due_ms = None;
        self.is_running = true;
        self.is_whole
    }

    pub(super) fn end(&mut self, is_ok: bool, now_ms: u64) {
        // The save may have been that of an earlier document with this name.
        if !self.is_running {
            return;
        }
        self.is_running = false;
        if is_ok {
            self.is_whole &= self.due_ms.is_some();
        } else if self.is_active {
            self.request(now_ms);
            self.retry_ms = Some(now_ms + RETRY_MS);
        }
    }

    /// Returns whether the document may leave memory. After a failed save, its marks would be stale.
    pub(super) const fn allows_release(&self) -> bool {
        !self.is_running && self.due_ms.is_none()
    }
}
