//! A document of yrs with an undo manager and garbage collection.

use serde_json::Value;
use std::cell::Cell;
use std::hint::black_box;
use std::rc::Rc;
use yrs::types::{Event, Events};
use yrs::undo::{Options, UndoManager};
use yrs::updates::{decoder::Decode as _, encoder::Encode as _};
use yrs::{DeepObservable as _, ReadTxn as _, RootRef as _, Transact as _};
use yrs::{Doc, Origin, StateVector, TransactionMut, Update};

use super::{Duties, ROOT, Replica, Workload, random_id};
use crate::row::Side;

/// The origin of received updates, which are neither undo steps nor encoded again.
const REMOTE: &str = "remote";

pub struct Yrs<W: Workload> {
    undo: UndoManager<()>,
    root: W::Yrs,
    doc: Doc,
    last_update: Rc<Cell<Vec<u8>>>,
}

fn read_deltas(txn: &TransactionMut, events: &Events) {
    for event in events.iter() {
        black_box(match event {
            Event::Text(text) => text.delta(txn).len(),
            Event::Array(array) => array.delta(txn).len(),
            Event::Map(map) => map.keys(txn).len(),
            _ => 0,
        });
    }
}

fn load(doc: &Doc, update_v2: &[u8]) {
    let update = Update::decode_v2(update_v2).expect("the update decodes");
    doc.transact_mut_with(REMOTE)
        .apply_update(update)
        .expect("the update applies");
}

/// Sends the state vector of `to` and the reply of `from`, and returns their size.
fn pull(to: &Doc, from: &Doc) -> usize {
    let known = to.transact().state_vector();
    let update = from.transact().encode_diff_v2(&known);
    load(to, &update);
    known.encode_v1().len() + update.len()
}

impl<W: Workload> Replica for Yrs<W> {
    type Edit = W::Edit;

    const SIDE: Side = Side::Peer("yrs", "");

    fn open_with(file: &[u8], duties: Duties) -> Self {
        // Yjs draws IDs of 32 bits.
        let mut options = yrs::Options::with_client_id(yrs::ClientID::new(random_id() >> 32));
        options.offset_kind = W::YRS_OFFSETS;
        let doc = Doc::with_options(options);
        let root = W::Yrs::root(ROOT).get_or_create(&mut doc.transact_mut());
        if !file.is_empty() {
            load(&doc, file);
        }

        if duties.patches {
            root.observe_deep("view", read_deltas);
        }
        let mut undo = UndoManager::with_options(Options {
            capture_timeout_millis: 0,
            ..Options::default()
        });
        undo.expand_scope(&doc, &root);

        let last_update = Rc::new(Cell::new(Vec::new()));
        if duties.autosave || duties.messages {
            let sink = Rc::clone(&last_update);
            let remote = Origin::from(REMOTE);
            let observed = doc.observe_after_transaction("autosave", move |txn| {
                if txn.origin() != Some(&remote) {
                    sink.set(txn.encode_update_v1());
                }
            });
            observed.expect("no transaction is open");
        }
        Self {
            undo,
            root,
            doc,
            last_update,
        }
    }

    fn change(&mut self, edits: &[W::Edit]) {
        let mut txn = self.doc.transact_mut();
        for edit in edits {
            W::edit_yrs(&self.root, &mut txn, edit).expect("the edit is valid");
        }
    }

    fn undo(&mut self) {
        assert!(self.undo.undo_blocking(), "there is no step to undo");
    }

    fn view(&self) -> Value {
        W::view_yrs(&self.root, &self.doc.transact())
    }

    fn save(mut self) -> Vec<u8> {
        // The undo stack protects deleted content from garbage collection.
        self.undo.clear_all();
        self.doc.transact_mut().gc(None);
        self.encode()
    }

    fn encode(&self) -> Vec<u8> {
        self.doc
            .transact()
            .encode_state_as_update_v2(&StateVector::default())
    }

    fn merge(&mut self, file: &[u8]) {
        load(&self.doc, file);
    }

    fn sync(&mut self, other: &mut Self) -> usize {
        pull(&self.doc, &other.doc) + pull(&other.doc, &self.doc)
    }

    fn message(&mut self) -> Vec<u8> {
        self.last_update.take()
    }

    fn receive(&mut self, message: &[u8]) {
        let update = Update::decode_v1(message).expect("the update decodes");
        self.doc
            .transact_mut_with(REMOTE)
            .apply_update(update)
            .expect("the update applies");
    }
}
