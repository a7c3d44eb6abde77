//! Makes edits that can be recognised in any copy of the text, and judges the copies.
//!
//! An insertion adds two characters that occur nowhere else. The even one stays. A removal takes the
//! odd one, so a text shows the removal by having only the even one.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::{Edit, Text};
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use rand::seq::IteratorRandom as _;
use std::collections::{BTreeMap, BTreeSet};

use super::{Application, NAME};
use crate::sim::probes::DOCUMENT_PATHS;

/// The edits that a text shows: the even character of an insertion, or the odd one of a removal.
pub(super) type Edits = BTreeSet<u32>;

const FIRST_MARK: u32 = 100_000;

/// The gaps that are cut into a long paste. They make a digest large enough for a sketch.
const HOLES: usize = 800;

/// Stands for the deletion. No text shows it, so no client may be served once it is stored.
const DELETION: u32 = 0;

pub(in crate::sim) struct Ledger<A> {
    pub(super) application: A,
    /// Whether all faults and edits have ended.
    pub(super) is_final: bool,
    /// The edits that were reported as stored, and those that they build on.
    pub(super) stored: Edits,
    /// Each edit of a writer, with the edits that all of its authors had seen.
    causes: BTreeMap<u32, Edits>,
    insertions: u32,
    compacted: BTreeSet<Dot>,
    pub(super) paste_bytes: usize,
    pub(super) may_be_deleted: bool,
    /// The chunks of the document at some earlier time, and whether the cluster has gone back to them.
    pub(super) backup: Vec<Bytes>,
    pub(super) is_restored: bool,
    /// The outcomes of the requests of caches.
    pub(super) succeeded: usize,
    pub(super) failures: Vec<String>,
    pub(super) paths: [u64; DOCUMENT_PATHS.len()],
    pub(super) violations: Vec<String>,
}

pub(super) fn edits_in(text: &Text) -> Edits {
    let marks = text.chars().map(u32::from).filter(|it| *it >= FIRST_MARK);
    let marks: Edits = marks.collect();
    let insertions = marks.iter().map(|mark| mark & !1);
    let removals = marks.iter().map(|mark| mark | 1);
    let removals = removals.filter(|odd| !marks.contains(odd));
    insertions.chain(removals).collect()
}

impl<A: Application> Ledger<A> {
    pub(super) fn new(application: A) -> Self {
        Self {
            application,
            is_final: false,
            stored: Edits::new(),
            causes: BTreeMap::new(),
            insertions: 0,
            compacted: BTreeSet::new(),
            paste_bytes: 0,
            may_be_deleted: false,
            backup: Vec::new(),
            is_restored: false,
            succeeded: 0,
            failures: Vec::new(),
            paths: [0; DOCUMENT_PATHS.len()],
            violations: Vec::new(),
        }
    }

    /// Returns the document's key. After a restore, another key holds the changes since the backup.
    pub(super) fn key(&self) -> Bytes {
        if self.is_restored { "b" } else { NAME }.into()
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.stored.contains(&DELETION)
    }

    /// Makes an edit, and returns its mark.
    pub(super) fn change(
        &mut self,
        writer: &str,
        document: &mut Edit<'_, A::Document>,
        rng: &mut ChaCha8Rng,
    ) -> u32 {
        let mark = A::edit_marks(document, |text| self.mark(text, rng));
        self.application.edit(writer, mark, document, rng);
        mark
    }

    /// Records the edit that has led to `document`, and returns all edits in it.
    pub(super) fn note_edit(
        &mut self,
        writer: &str,
        document: &A::Document,
        mark: u32,
        can_write: bool,
    ) -> Edits {
        let mut seen = edits_in(A::marks(document));
        seen.remove(&mark);
        self.application.check(writer, document);
        if can_write {
            let causes = self.causes.entry(mark);
            let causes = causes.and_modify(|causes| *causes = &*causes & &seen);
            causes.or_insert_with(|| seen.clone());
        }
        seen.insert(mark);
        seen
    }

    /// Makes a random insertion or removal, and returns its mark.
    pub(super) fn mark(&mut self, text: &mut Edit<'_, Text>, rng: &mut ChaCha8Rng) -> u32 {
        let all = text.chars().map(u32::from).enumerate();
        let odd = all.filter(|(_, mark)| *mark >= FIRST_MARK && mark % 2 == 1);
        let removes = A::IS_DISPOSABLE && rng.random_bool(0.3);
        let (mark, result) = match removes.then(|| odd.choose(rng)).flatten() {
            Some((at, mark)) => (mark, text.remove(at..=at)),
            None => {
                let mark = FIRST_MARK + 2 * self.insertions;
                let pastes = self.insertions.is_multiple_of(50);
                self.insertions += 1;
                let padding = 0..if pastes { self.paste_bytes } else { 0 };
                let mut new: String = padding.map(|_| rng.random_range('!'..='~')).collect();
                new.extend((mark..=mark + 1).filter_map(char::from_u32));
                let at = rng.random_range(0..=text.len());
                let mut result = text.insert(at, &new);
                if A::IS_DISPOSABLE && new.len() > 2 * HOLES {
                    result = (at..at + HOLES).try_for_each(|hole| text.remove(hole..=hole));
                }
                (mark, result)
            }
        };
        result.expect("the position is in the text");
        mark
    }

    /// Checks that a copy has the `required` edits, and that all others come from writers and have
    /// their causes. Returns the edits of the copy.
    pub(super) fn check(&mut self, reader: &str, copy: &A::Document, required: &Edits) -> Edits {
        let seen = edits_in(A::marks(copy));
        let lost = required.difference(&seen).next().map(|edit| match *edit {
            DELETION => format!("{reader} opens a deleted document"),
            _ => format!("{reader} lacks the edit {edit}, which was stored or shown before"),
        });
        let wrong = seen.difference(required).find_map(|edit| {
            let Some(causes) = self.causes.get(edit) else {
                return Some(format!("{reader} sees the read-only edit {edit}"));
            };
            let cause = causes.difference(&seen).next()?;
            Some(format!("{reader} sees the edit {edit} without {cause}"))
        });
        self.violations.extend(lost.or(wrong));
        self.application.check(reader, copy);
        if self.is_final {
            self.application.check_contents(reader, copy, &seen);
        }
        seen
    }

    pub(super) fn note_stored(&mut self, path: &str, mut edits: Edits) {
        self.count(path);
        self.stored.append(&mut edits);
    }

    pub(super) fn note_deleted(&mut self) {
        assert!(self.may_be_deleted, "no client has deleted the document");
        if self.stored.insert(DELETION) {
            self.count("documents deleted");
        }
    }

    pub(super) fn note_compacted(&mut self, chunks: Vec<Dot>) {
        if chunks.iter().any(|dot| self.compacted.contains(dot)) {
            self.count("concurrent compactions");
        } else if !chunks.is_empty() {
            self.count("compactions");
        }
        self.compacted.extend(chunks);
    }

    pub(super) fn count(&mut self, path: &str) {
        let index = DOCUMENT_PATHS.iter().position(|it| *it == path);
        self.paths[index.expect("the path is listed")] += 1;
    }
}
