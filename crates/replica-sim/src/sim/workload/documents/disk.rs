//! A device's storage, which runs the jobs of its state machine.

use crdt::document::SavePoint;
use crdt::document::cluster::internal::{Marks, Syncable, Synced};

use super::ledger::Edits;

#[derive(Clone, Default)]
pub(in crate::sim) struct Disk {
    pub(super) chunks: Vec<u8>,
    pub(super) marks: Marks,
    pub(super) replicas: Vec<u8>,
    /// The edits that the device had at its latest local edit in `chunks`.
    pub(super) owed: Edits,
    /// See `User::must_withhold`.
    pub(super) must_withhold: bool,
    /// Whether the device has recorded the replicas before the cluster's restore, and after it.
    pub(super) knows_old_cluster: bool,
    pub(super) knows_new_cluster: bool,
}

impl Disk {
    pub(super) fn save(&mut self, synced: &Synced<dyn Syncable>, saved: &mut SavePoint) {
        self.marks = synced.marks();
        let chunk = synced.document.unsaved(*saved, self.chunks.len() as u64);
        if let Some(chunk) = chunk.expect("the document can be saved") {
            if chunk.is_whole {
                self.chunks.clear();
            }
            self.chunks.extend(chunk.bytes);
            *saved = chunk.saved;
        }
    }

    pub(super) fn record(&mut self, replicas: Vec<u8>, is_restored: bool) {
        self.replicas = replicas;
        let can_upload = !self.chunks.is_empty() && !self.marks.is_read_only;
        self.marks.is_unconfirmed |= is_restored && can_upload;
    }
}
