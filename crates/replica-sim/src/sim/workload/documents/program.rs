//! The version of the application that a device runs, with its open document.

use crdt::document::SavePoint;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{Synced, object_id};
use crdt::laws::Sample;
use crdt::{Document, Edit, Text};
use rand::rngs::ChaCha8Rng;
use std::cell::RefCell;
use std::fmt::Debug;
use std::rc::Rc;

use super::application::Own;
use super::disk::Disk;
use super::driver::Shared;
use super::ledger::Ledger;
use super::{Application, NAME};

type Open<T> = Rc<RefCell<Synced<Document<T>>>>;

/// Opens the document on a disk, with a random replica ID.
pub(in crate::sim) type Launch<A, D = <A as Application>::Document> =
    Rc<dyn Fn(&Disk, u64) -> (Box<dyn Program<A, D>>, SavePoint)>;

pub(in crate::sim) trait Program<A, D> {
    fn handle(&self) -> Shared;

    /// Returns the document as the current version reads it.
    fn contents(&self) -> D;

    /// Makes an edit, and returns its mark.
    fn edit(&self, writer: &str, ledger: &mut Ledger<A>, rng: &mut ChaCha8Rng) -> u32;
}

struct Outdated<Old, Op> {
    open: Open<(Old, Text)>,
    apply: fn(&mut Edit<'_, Old>, Op),
}

pub(in crate::sim) fn current<A: Application>() -> Launch<A> {
    Rc::new(|disk, random| {
        let (open, saved) = load::<A::Document>(disk, random);
        (Box::new(open), saved)
    })
}

/// Starts either version, so a device that reopens its document may upgrade or roll back.
pub(in crate::sim) fn either<T, Old, Op>(apply: fn(&mut Edit<'_, Old>, Op)) -> Launch<Own<T, Op>>
where
    T: DocumentType + Send,
    Old: DocumentType,
    Op: Sample + Debug + 'static,
{
    Rc::new(move |disk, random| {
        if random.count_ones() % 2 == 0 {
            return current()(disk, random);
        }
        let (open, saved) = load(disk, random);
        (Box::new(Outdated { open, apply }), saved)
    })
}

impl<A: Application> Program<A, A::Document> for Open<A::Document> {
    fn handle(&self) -> Shared {
        Shared(self.clone())
    }

    fn contents(&self) -> A::Document {
        self.borrow().document.clone()
    }

    fn edit(&self, writer: &str, ledger: &mut Ledger<A>, rng: &mut ChaCha8Rng) -> u32 {
        self.borrow_mut()
            .document
            .change(|it| ledger.change(writer, it, rng))
    }
}

impl<T, Old, Op> Program<Own<T, Op>, (T, Text)> for Outdated<Old, Op>
where
    T: DocumentType + Send,
    Old: DocumentType,
    Op: Sample + Debug,
{
    fn handle(&self) -> Shared {
        Shared(self.open.clone())
    }

    fn contents(&self) -> (T, Text) {
        let (old, marks) = &*self.open.borrow().document;
        (upgraded(old), marks.clone())
    }

    fn edit(&self, writer: &str, ledger: &mut Ledger<Own<T, Op>>, rng: &mut ChaCha8Rng) -> u32 {
        let writer = format!("{writer} (old version)");
        self.open.borrow_mut().document.change(|it| {
            let mark = ledger.mark(&mut it.second(), rng);
            let application = &mut ledger.application;
            application.perform(&writer, mark, it, rng, &self.apply, upgraded);
            mark
        })
    }
}

fn upgraded<T: DocumentType>(old: &impl DocumentType) -> T {
    let converted = postcard::to_stdvec(old).and_then(|it| postcard::from_bytes(&it));
    converted.expect("the current version reads the old one; `check_upgrade` names the field")
}

fn load<T: DocumentType>(disk: &Disk, random: u64) -> (Open<T>, SavePoint) {
    let mut document = Document::<T>::new_with_random(object_id(NAME), random);
    if !disk.chunks.is_empty() {
        let opened = Document::open_with_random(&disk.chunks, random);
        document = opened.expect("a saved document opens");
    }
    let saved = document.resume_saving(&disk.chunks);
    let marks = (!disk.chunks.is_empty()).then_some(disk.marks);
    let synced = Synced::new(NAME, document, marks).expect("the name is short");
    let saved = saved.expect("the document has these chunks");
    (Rc::new(RefCell::new(synced)), saved)
}
