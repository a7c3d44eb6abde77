//! The type of the simulated document: a plain text, or a user's type beside such a text.

use crdt::causal::CausalContext;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::find_violation;
use crdt::laws::internal::{Recording, side_by_side};
use crdt::laws::{Choice, Sample};
use crdt::{Edit, Lattice as _, Text, Timestamp};
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

use super::ledger::{Edits, edits_in};
use super::program::{Launch, current};
use crate::sim::DocumentTest;

/// A document with a text of marks, by which the ledger recognises each edit in any copy.
pub(in crate::sim) trait Application: Sized {
    type Document: DocumentType + Send;

    /// Whether a run may remove marks and delete the document.
    const IS_DISPOSABLE: bool;

    fn marks(document: &Self::Document) -> &Text;

    fn edit_marks(
        document: &mut Edit<'_, Self::Document>,
        edit: impl FnOnce(&mut Edit<'_, Text>) -> u32,
    ) -> u32;

    fn launch(&self) -> Launch<Self> {
        current()
    }

    /// Makes the rest of the edit that `mark` stands for.
    fn edit(&mut self, _: &str, _: u32, _: &mut Edit<'_, Self::Document>, _: &mut ChaCha8Rng) {}

    /// Checks a copy that a reader sees.
    fn check(&self, _reader: &str, _: &Self::Document) {}

    /// Checks that a copy is the result of the edits whose marks it has.
    fn check_contents(&self, _reader: &str, _: &Self::Document, _: &Edits) {}

    /// Records what happens to a device.
    fn note(&self, _device: &str, _event: &str) {}
}

pub(in crate::sim) struct PlainText;

impl Application for PlainText {
    type Document = Text;

    const IS_DISPOSABLE: bool = true;

    fn marks(text: &Text) -> &Text {
        text
    }

    fn edit_marks(text: &mut Edit<'_, Text>, edit: impl FnOnce(&mut Edit<'_, Text>) -> u32) -> u32 {
        edit(text)
    }
}

/// A document's `Debug` form of this size makes an operation and its sync about twice as costly.
const BYTES_PER_OPERATION: usize = 2_000;

/// What has happened in a run of a user's type.
#[derive(Default)]
pub(in crate::sim) struct Log {
    pub(in crate::sim) lines: Vec<String>,
    /// The failed check of the user's type that has ended the run.
    pub(in crate::sim) violation: Option<String>,
    /// Whether any operation has changed the document.
    pub(in crate::sim) has_effect: bool,
    /// The number of operations, in which one on a large document counts several times.
    pub(in crate::sim) work: usize,
    /// The checks of a model that could not decide.
    pub(in crate::sim) undecided: usize,
}

/// A user's type, with the user's operations and invariants.
pub(in crate::sim) struct Own<T, Op> {
    test: DocumentTest<T, Op>,
    log: Rc<RefCell<Log>>,
    /// The new events and the touched dots of each edit, by its mark. They were never encoded.
    deltas: BTreeMap<u32, (T, CausalContext)>,
    /// The operations for the models, and their numbers by their marks.
    recording: Recording<Op>,
    numbers: BTreeMap<u32, usize>,
    /// The histories that the models have seen. Most reads repeat one.
    modelled: RefCell<BTreeSet<Vec<usize>>>,
}

impl<T, Op> Own<T, Op> {
    pub(in crate::sim) fn new(test: DocumentTest<T, Op>, log: Rc<RefCell<Log>>) -> Self {
        Self {
            test,
            log,
            deltas: BTreeMap::new(),
            recording: Recording::default(),
            numbers: BTreeMap::new(),
            modelled: RefCell::default(),
        }
    }

    /// Returns the numbers of the recorded operations that a copy has.
    fn seen_in(&self, marks: &Text) -> Vec<usize> {
        let number = |mark| self.numbers.get(&mark).copied();
        edits_in(marks).into_iter().filter_map(number).collect()
    }

    fn check_models(&self, reader: &str, copy: &T, marks: &Text) {
        let seen = self.seen_in(marks);
        let history = self.recording.history(&seen);
        if !self.modelled.borrow_mut().insert(seen) {
            return;
        }
        for model in &self.test.models {
            match model(copy, &history) {
                Ok(is_decided) => self.log.borrow_mut().undecided += usize::from(!is_decided),
                Err(violation) => self.fail(format!("{violation}\n  in the copy of {reader}")),
            }
        }
    }

    /// Ends the run at once, which shortens its log and the shrinking. The player catches the
    /// unwinding, for which no panic message is printed.
    fn fail(&self, violation: String) -> ! {
        self.log.borrow_mut().violation = Some(violation);
        std::panic::resume_unwind(Box::new(()))
    }
}

impl<T: DocumentType + Send, Op: Sample + Debug> Own<T, Op> {
    /// Performs a random operation in any version of the type, and records its delta.
    pub(super) fn perform<V: DocumentType>(
        &mut self,
        writer: &str,
        mark: u32,
        document: &mut Edit<'_, (V, Text)>,
        rng: &mut ChaCha8Rng,
        apply: &dyn Fn(&mut Edit<'_, V>, Op),
        upgrade: fn(&V) -> T,
    ) {
        let choice = Choice {
            what: rng.random(),
            which: rng.random(),
            time: Timestamp(0),
        };
        let has_model = !self.test.models.is_empty();
        if has_model {
            let id = document.parts().2.next_dot().replica;
            let seen = self.seen_in(&document.1);
            let Some(number) = self.recording.push(choice.sample(), id, &seen) else {
                return;
            };
            self.numbers.insert(mark, number);
        }

        let document = &mut document.first();
        let op: Op = choice.sample();
        self.note(writer, &format!("performs {op:?}"));
        let before: CausalContext = document.dot_ranges().collect();
        apply(document, op);
        let after: CausalContext = document.dot_ranges().collect();
        let touched = after.difference(&before).joined(&before.difference(&after));
        let mut log = self.log.borrow_mut();
        log.work += 1 + format!("{:?}", **document).len() / BYTES_PER_OPERATION;
        log.has_effect |= !touched.is_empty();
        if touched.is_empty() && !has_model {
            // The line was written first in case the operation panics.
            log.lines.pop();
        }
        let added = upgrade(&document.unknown_to(&before));
        self.deltas.insert(mark, (added, touched));
    }
}

impl<T: DocumentType + Send, Op: Sample + Debug> Application for Own<T, Op> {
    type Document = (T, Text);

    const IS_DISPOSABLE: bool = false;

    fn launch(&self) -> Launch<Self> {
        Rc::clone(&self.test.launch)
    }

    fn marks(document: &(T, Text)) -> &Text {
        &document.1
    }

    fn edit_marks(
        document: &mut Edit<'_, (T, Text)>,
        edit: impl FnOnce(&mut Edit<'_, Text>) -> u32,
    ) -> u32 {
        edit(&mut document.second())
    }

    fn edit(
        &mut self,
        writer: &str,
        mark: u32,
        document: &mut Edit<'_, (T, Text)>,
        rng: &mut ChaCha8Rng,
    ) {
        let apply = Rc::clone(&self.test.apply);
        self.perform(writer, mark, document, rng, &*apply, T::clone);
    }

    fn check(&self, reader: &str, (copy, marks): &(T, Text)) {
        if let Some((law, states)) = find_violation(copy) {
            self.fail(format!(
                "the law \"{law}\" does not hold\n{states}\n  in the copy of {reader}"
            ));
        }
        for (name, holds) in &self.test.invariants {
            if !holds(copy) {
                self.fail(format!(
                    "the invariant \"{name}\" does not hold\n  {reader} reads {copy:-?}"
                ));
            }
        }
        if !self.test.models.is_empty() {
            self.check_models(reader, copy, marks);
        }
    }

    fn check_contents(&self, reader: &str, (copy, _): &(T, Text), edits: &Edits) {
        let mut expected = T::default();
        let mut seen = CausalContext::default();
        for (added, touched) in edits.iter().filter_map(|mark| self.deltas.get(mark)) {
            expected.join(&seen, added, touched);
            seen.join(touched);
        }
        if *copy != expected {
            let values = side_by_side(&[
                (&format!("the copy of {reader}"), copy),
                ("the edits that it has received", &expected),
            ]);
            self.fail(format!(
                "an edit was lost or changed on its way; check the serde forms of your types{values}"
            ));
        }
    }

    fn note(&self, device: &str, event: &str) {
        let line = format!("{device} {event}");
        self.log.borrow_mut().lines.push(line);
    }
}
