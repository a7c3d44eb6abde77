//! A remote edit costs no more in a long list than in a short one.

use crdt::Timestamp;
use crdt::causal::{Cell, Dot, DotSet, DotStore, Knows};
use crdt::encoding::{InvalidBytes, Shape};
use crdt::sequence::Unit;
use crdt::view::{Observer, View, ViewError};
use serde::{Deserialize, Serialize};

use super::{Crdt, Document, Edit, OrList, OrMap, Text, Value};

thread_local! {
    static VISITS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// A store that counts how often its events are read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Counted(DotSet);

impl DotStore for Counted {
    fn is_bottom(&self) -> bool {
        self.0.is_bottom()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        VISITS.set(VISITS.get() + 1);
        self.0.dots()
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        self.0.join(mine, &other.0, theirs)
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self(self.0.unknown_to(known))
    }

    fn conflict(&self, _: &Self) -> Option<Dot> {
        None
    }
}

impl Cell for Counted {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        !self.is_bottom()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        Ok(())
    }
}

impl Crdt for Counted {}

impl Shape for Counted {
    const SHAPE: u32 = 1;
}

impl View for Counted {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.dots().map(|dot| dot.counter).collect())
    }

    fn write_json(edit: &mut Edit<'_, Self>, _: &Value) -> Result<(), ViewError> {
        write(edit);
        Ok(())
    }
}

fn write(edit: &mut Edit<'_, Counted>) {
    let (store, delta, events) = edit.parts();
    Edit::new(&mut store.0, &mut delta.0, events).replace();
}

fn sync<T: Crdt + Shape + Serialize + serde::de::DeserializeOwned>(
    mut ends: [&mut Document<T>; 2],
) {
    for _ in 0..8 {
        if let Some(message) = ends[0].sync_message("peer").unwrap() {
            ends[1].receive("peer", &message).unwrap();
        }
        ends.reverse();
    }
}

/// Returns the visits for receiving a write in a list and a write beside it, with their patches.
fn visits(items: usize) -> usize {
    let mut sender = Document::<(OrList<Counted>, Counted)>::new().unwrap();
    sender.change(|all| (0..items).for_each(|_| all.first().push(write)));
    let mut receiver =
        Document::<(OrList<Counted>, Counted)>::open(&sender.save().unwrap()).unwrap();
    let mut observer = Observer::new(&receiver, Unit::Char);
    // The first rounds compare digests and build the indices.
    for _ in 0..3 {
        VISITS.set(0);
        sender.change(|all| all.first().update(7, write)).unwrap();
        sender.change(|all| write(&mut all.second()));
        sync([&mut sender, &mut receiver]);
        assert_eq!(observer.patches(&receiver).unwrap().len(), 2);
    }
    VISITS.get()
}

#[test]
fn remote_edit_with_its_patch_visits_no_other_items() {
    assert_eq!(visits(5_000), visits(100));
}

#[derive(Crdt)]
struct Folder {
    children: OrMap<u8, Folder>,
    value: Counted,
}

fn write_below(folder: &mut Edit<'_, Folder>, width: u8, depth: usize) {
    if depth == 0 {
        return write(&mut folder.value());
    }
    for key in 0..width {
        folder
            .children()
            .update(key, |child| write_below(child, width, depth - 1));
    }
}

#[test]
fn remote_edit_in_nested_small_maps_visits_few_values() {
    let mut sender = Document::<Folder>::new().unwrap();
    sender.change(|root| write_below(root, 16, 3));
    let mut receiver = Document::<Folder>::open(&sender.save().unwrap()).unwrap();
    let mut observer = Observer::new(&receiver, Unit::Char);
    for round in 0..100 {
        VISITS.set(0);
        sender.change(|root| write_below(root, 1, 3));
        sync([&mut sender, &mut receiver]);
        assert_eq!(observer.patches(&receiver).unwrap().len(), 1);
        // One pass over all values takes 4,096 visits.
        assert!(round < 2 || VISITS.get() < 1_000, "{}", VISITS.get());
    }
    assert_eq!(*sender, *receiver);
}

type Notes = Document<OrMap<u32, (Text, Counted)>>;

#[test]
fn remote_paste_in_one_note_visits_no_other_notes() {
    let [few, many] = [200, 2_000].map(|count| {
        let mut sender = Notes::new().unwrap();
        for key in 0..count {
            sender.change(|notes| notes.update(key, |note| write(&mut note.second())));
        }
        let mut receiver = Notes::open(&sender.save().unwrap()).unwrap();
        let mut observer = Observer::new(&receiver, Unit::Char);
        for _ in 0..3 {
            let page = "tea ".repeat(1_250);
            VISITS.set(0);
            let paste = |text: &mut Edit<'_, Text>| text.splice(.., &page).unwrap();
            sender.change(|notes| notes.update(7, |note| paste(&mut note.first())));
            sync([&mut sender, &mut receiver]);
            assert_eq!(observer.patches(&receiver).unwrap().len(), 1);
        }
        VISITS.get()
    });
    assert_eq!(few, many);
}

#[test]
fn first_batch_of_overwrites_visits_no_other_values() {
    let overwrite = |note: &mut Edit<'_, (Text, Counted)>| write(&mut note.second());
    let [few, many] = [200, 2_000].map(|count| {
        let mut sender = Notes::new().unwrap();
        sender.change(|values| (0..count).for_each(|key| values.update(key, overwrite)));
        let mut receiver = Notes::open(&sender.save().unwrap()).unwrap();
        sync([&mut sender, &mut receiver]);
        let messages = [7, 8].map(|key| {
            sender.change(|values| values.update(key, overwrite));
            sender.sync_message("peer").unwrap().unwrap()
        });
        VISITS.set(0);
        receiver.receive_all("peer", messages).unwrap();
        let visits = VISITS.get();
        assert_eq!(*sender, *receiver);
        visits
    });
    assert_eq!(few, many);
}

#[test]
fn batch_with_a_damaged_message_applies_the_others_and_reports_the_damage() {
    let mut sender = Document::<Text>::new().unwrap();
    let mut receiver = Document::<Text>::open(&sender.save().unwrap()).unwrap();
    sync([&mut sender, &mut receiver]);
    let [first, second] = ["buy ", "tea"].map(|word| {
        sender.change(|text| text.push_str(word));
        sender.sync_message("peer").unwrap().unwrap()
    });
    let damaged = b"not a message".to_vec();
    let expected = receiver.receive("peer", &damaged).unwrap_err();
    let received = receiver.receive_all("peer", [first, damaged, second]);
    assert_eq!(received, Err(expected));
    assert_eq!(receiver.to_string(), "buy tea");
}

/// The context of a change to many records, which counts how many of its spans are read.
struct Spans(crdt::CausalContext);

impl Knows for Spans {
    fn knows(&self, dot: Dot) -> bool {
        self.0.knows(dot)
    }

    fn spans(&self, replica: crdt::ReplicaId) -> impl Iterator<Item = (u64, u64)> {
        self.0
            .spans(replica)
            .inspect(|_| VISITS.set(VISITS.get() + 1))
    }
}

#[test]
fn small_set_joins_a_bulk_removal_without_reading_all_of_it() {
    let visits = [100, 10_000].map(|records| {
        let id = crdt::ReplicaId(1);
        let mut tags = crdt::CausalReplica::<crdt::AddWinsSet<u8>>::new(crdt::ObjectId(1), id);
        let _delta = tags.change(|tags| tags.extend([1, 2]));
        let removed = Spans(
            (1..=records)
                .map(|record| Dot::new(id, 2 * record))
                .collect(),
        );
        let mut store = tags.state().store().clone();
        VISITS.set(0);
        store.join(tags.state().context(), &Default::default(), &removed);
        assert_eq!(store.len(), 1);
        VISITS.get()
    });
    assert_eq!(visits[0], visits[1]);
}
