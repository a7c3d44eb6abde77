//! A `Doc` with its default settings.

use crdt::document::DocumentError;
use crdt::{Doc, Document, ObjectId};
use serde_json::Value;
use std::cell::RefCell;
use std::hint::black_box;

use super::{Duties, Replica, Workload, random_id};
use crate::row::Side;

const PEER: &str = "peer";

pub struct Ours<W: Workload> {
    doc: Doc<W::Ours>,
    file: RefCell<Vec<u8>>,
    workload: W,
    duties: Duties,
}

impl<W: Workload> Ours<W> {
    fn read_patches(&mut self) {
        if self.duties.patches {
            black_box(self.doc.patches().expect("the document has a view"));
        }
    }

    fn after_change(&mut self) {
        self.read_patches();
        if self.duties.autosave {
            self.autosave();
        }
    }

    fn autosave(&mut self) {
        let len = self.file.borrow().len() as u64;
        let read = || Ok::<_, DocumentError>(self.file.borrow().clone());
        let saved = self.doc.autosave(len, read, |chunk| {
            let mut file = self.file.borrow_mut();
            if chunk.is_whole {
                file.clear();
            }
            file.extend_from_slice(&chunk.bytes);
            Ok(())
        });
        saved.expect("the changes encode");
    }

    /// Delivers the next message, if there is one, and returns its size.
    fn deliver(&mut self, receiver: &mut Self) -> usize {
        let Some(message) = self.doc.sync_message(PEER).expect("the message encodes") else {
            return 0;
        };
        receiver.receive(&message);
        message.len()
    }
}

impl<W: Workload> Replica for Ours<W> {
    type Edit = W::Edit;

    const SIDE: Side = Side::Ours;

    const READS_ON_OPEN: bool = true;

    fn open_with(file: &[u8], duties: Duties) -> Self {
        let document = if file.is_empty() {
            Document::new_with_random(ObjectId(random_id()), random_id())
        } else {
            Document::open_with_random(file, random_id()).expect("the file opens")
        };
        let mut replica = Self {
            doc: Doc::from(document),
            file: RefCell::new(if duties.autosave {
                file.to_vec()
            } else {
                Vec::new()
            }),
            workload: W::default(),
            duties,
        };
        replica.read_patches();
        replica
    }

    fn change(&mut self, edits: &[W::Edit]) {
        self.doc.change(|contents| {
            for edit in edits {
                self.workload
                    .edit_ours(contents, edit)
                    .expect("the edit is valid");
            }
        });
        self.after_change();
    }

    fn undo(&mut self) {
        assert!(self.doc.undo(), "there is no step to undo");
        self.after_change();
    }

    fn view(&self) -> Value {
        W::view_ours(&self.doc).expect("the document has a view")
    }

    /// Returns the file that autosave writes when it replaces the appended changes.
    fn save(mut self) -> Vec<u8> {
        self.file.borrow_mut().clear();
        self.autosave();
        self.file.into_inner()
    }

    fn encode(&self) -> Vec<u8> {
        self.doc.save().expect("the document encodes")
    }

    fn merge(&mut self, file: &[u8]) {
        self.doc.merge(file).expect("the file merges");
        self.read_patches();
    }

    fn sync(&mut self, other: &mut Self) -> usize {
        let rounds = std::iter::repeat_with(|| self.deliver(other) + other.deliver(self));
        rounds.take_while(|bytes| *bytes > 0).sum()
    }

    fn message(&mut self) -> Vec<u8> {
        let message = self.doc.sync_message(PEER).expect("the message encodes");
        message.expect("there is a change")
    }

    fn receive(&mut self, message: &[u8]) {
        self.doc
            .receive(PEER, message)
            .expect("the message decodes");
        self.read_patches();
    }

    fn acknowledge(&mut self, writer: &mut Self) {
        self.sync(writer);
    }
}
