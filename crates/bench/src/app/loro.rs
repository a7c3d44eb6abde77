//! A document of loro with an undo manager and its whole history.

use loro::{ExportMode, LoroDoc, UndoManager};
use serde_json::Value;
use std::hint::black_box;
use std::sync::{Arc, Mutex};

use super::{Duties, Replica, Workload};
use crate::row::Side;

/// The number of undo steps that a `crdt::Doc` keeps.
const UNDO_STEPS: usize = 1_000;

pub struct Loro<W> {
    undo: UndoManager,
    doc: LoroDoc,
    last_update: Arc<Mutex<Vec<u8>>>,
    workload: W,
}

fn export(doc: &LoroDoc, mode: ExportMode) -> Vec<u8> {
    doc.export(mode).expect("the document encodes")
}

/// Sends the version vector of `to` and the reply of `from`, and returns their size.
fn pull(to: &LoroDoc, from: &LoroDoc) -> usize {
    let known = to.oplog_vv();
    let update = export(from, ExportMode::updates(&known));
    to.import(&update).expect("the update applies");
    known.encode().len() + update.len()
}

impl<W: Workload> Replica for Loro<W> {
    type Edit = W::Edit;

    const SIDE: Side = Side::Peer("loro", "");

    fn open_with(file: &[u8], duties: Duties) -> Self {
        let doc = LoroDoc::new();
        if !file.is_empty() {
            doc.import(file).expect("the file opens");
        }

        if duties.patches {
            // loro computes the deltas before it calls a subscriber.
            let observer = doc.subscribe_root(Arc::new(|event| {
                black_box(&event.events);
            }));
            observer.detach();
        }

        let last_update = Arc::new(Mutex::new(Vec::new()));
        if duties.autosave || duties.messages {
            let sink = Arc::clone(&last_update);
            let autosave = doc.subscribe_local_update(Box::new(move |update| {
                sink.lock()
                    .expect("no thread has panicked")
                    .clone_from(update);
                true
            }));
            autosave.detach();
        }

        let mut undo = UndoManager::new(&doc);
        undo.set_max_undo_steps(UNDO_STEPS);
        Self {
            undo,
            doc,
            last_update,
            workload: W::default(),
        }
    }

    fn change(&mut self, edits: &[W::Edit]) {
        for edit in edits {
            self.workload
                .edit_loro(&self.doc, edit)
                .expect("the edit is valid");
        }
        self.doc.commit();
    }

    fn undo(&mut self) {
        assert!(
            self.undo.undo().expect("the step reverts"),
            "there is no step to undo"
        );
    }

    fn view(&self) -> Value {
        W::view_loro(&self.doc).expect("the document has a view")
    }

    fn save(self) -> Vec<u8> {
        self.encode()
    }

    fn saved_size(self) -> usize {
        let updates = export(&self.doc, ExportMode::all_updates());
        updates.len().min(self.save().len())
    }

    fn encode(&self) -> Vec<u8> {
        export(&self.doc, ExportMode::Snapshot)
    }

    fn merge(&mut self, file: &[u8]) {
        self.doc.import(file).expect("the file merges");
    }

    fn sync(&mut self, other: &mut Self) -> usize {
        pull(&self.doc, &other.doc) + pull(&other.doc, &self.doc)
    }

    fn message(&mut self) -> Vec<u8> {
        self.last_update
            .lock()
            .expect("no thread has panicked")
            .clone()
    }

    fn receive(&mut self, message: &[u8]) {
        let status = self.doc.import(message).expect("the update applies");
        assert!(status.pending.is_none(), "an earlier update is missing");
    }
}
