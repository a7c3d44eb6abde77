//! Tests of fields with the application's own merge function.

#![expect(clippy::disallowed_types, reason = "users store hash tables")]

mod actors;
mod deltas;
mod laws;
mod undo;
mod upgrades;
mod views;

use crdt::causal::DotStore as _;
use crdt::counter::GCounter;
use crdt::encoding::EnvelopeError;
use crdt::laws::Sample;
use crdt::sequence::Unit;
use crdt::view::{Observer, View as _};
use crdt::{Causal, Crdt, Document, Edit, OrList};
use crdt::{Merge, Merged, ObjectId, OneOf, OrMap, RecordList, Text, Tree};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;
use std::collections::{HashMap, HashSet};

use crate::samples::sample;

/// A two-phase set without `Clone`, `Ord` or `Hash`.
#[derive(Debug, Default, PartialEq, Sample, Serialize, Deserialize)]
struct Guests {
    invited: BTreeSet<u8>,
    banned: BTreeSet<u8>,
}

impl Merge for Guests {
    fn merge(&mut self, other: &Self) {
        self.invited.extend(&other.invited);
        self.banned.extend(&other.banned);
    }
}

/// Equal values of this type encode differently.
#[derive(Debug, Default, PartialEq, Sample, Serialize, Deserialize)]
struct Tags(HashMap<u8, HashSet<u8>>);

impl Merge for Tags {
    fn merge(&mut self, other: &Self) {
        for (key, tags) in &other.0 {
            self.0.entry(*key).or_default().extend(tags);
        }
    }
}

#[derive(Crdt)]
struct Card {
    title: Text,
    guests: Merged<Guests>,
}

#[derive(Crdt)]
enum Venue {
    Unknown,
    Home(Merged<Guests>),
}

#[derive(Crdt)]
struct Party {
    notes: Text,
    guests: Merged<Guests>,
    tags: Merged<Tags>,
    counts: OrMap<u8, Merged<GCounter>>,
    cards: OrList<Card>,
    records: RecordList<Card>,
    outline: Tree<Card>,
    venue: OneOf<Venue>,
}

type Doc = Document<Party>;

fn copies<T, const N: usize>() -> [Document<T>; N]
where
    T: Crdt + crdt::encoding::Shape + Serialize + DeserializeOwned,
{
    [(); N].map(|()| Document::<T>::with_id(ObjectId(7)).unwrap())
}

fn send(from: &Doc, to: &mut Doc) {
    to.merge(&from.save().unwrap()).unwrap();
}

fn invite(guests: &mut Edit<'_, Merged<Guests>>, guest: u8) {
    guests.update(|it| it.invited.insert(guest)).unwrap();
}

fn invited(guests: &Merged<Guests>) -> Vec<u8> {
    guests.invited.iter().copied().collect()
}

#[test]
fn concurrent_edits_both_apply_and_are_reported_as_a_path_and_a_patch() {
    let [mut a, mut b]: [Doc; 2] = copies();
    a.change(|party| invite(&mut party.guests(), 1));
    (b.change(|party| party.guests().update(|it| it.banned.insert(2)))).unwrap();
    let mut observer = Observer::new(&a, Unit::Utf8);
    let mut view = a.to_json().unwrap();

    let paths = a.merge(&b.save().unwrap()).unwrap();
    send(&a, &mut b);
    assert_eq!(*a, *b);
    assert_eq!(
        Vec::from_iter(paths.iter().map(ToString::to_string)),
        ["/guests"]
    );
    let [patch] = &observer.patches(&a).unwrap()[..] else {
        panic!("one field has changed");
    };
    patch.apply(&mut view).unwrap();
    assert_eq!(view["guests"], json!({"invited": [1], "banned": [2]}));

    a.change(|party| invite(&mut party.guests(), 3));
    assert_eq!(a.guests.dots().count(), 1, "an edit replaces both values");
}

#[test]
fn file_does_not_grow_with_the_edits_of_one_writer_or_of_two_that_take_turns() {
    let mut writers: [Document<Merged<GCounter>>; 2] = copies();
    let mut sizes = Vec::new();
    let turns: u16 = sample(500, 10_000);
    for edit in 0..2 * turns {
        let [writer, other] = &mut writers;
        let count = writer.change(|it| it.update_as(|count, actor| count.increment(actor, 1)));
        let _delta = count.unwrap().unwrap();
        if edit >= turns {
            let file = writer.save().unwrap();
            other.merge(&file).unwrap();
            sizes.push(file.len());
            writers.reverse();
        }
    }
    assert_eq!(writers[0].value(), sample(1_000, 20_000));
    assert_eq!(
        writers[0].iter().count(),
        2,
        "each writer has kept its actor ID"
    );
    // Only the numbers get longer.
    assert!(sizes[0] < 150, "{}", sizes[0]);
    let last = sizes[usize::from(turns) - 1];
    assert!(last <= sizes[1] + 16, "{:?}", [sizes[1], last]);
}

#[test]
fn removal_that_the_merge_would_bring_back_has_no_effect_on_the_writer() {
    let [mut a]: [Doc; 1] = copies();
    a.change(|party| invite(&mut party.guests(), 1));
    let replaced = a.change(|party| party.guests().update(|it| it.invited = [2].into()));
    replaced.unwrap();
    assert_eq!(invited(&a.guests), [1, 2]);
    assert_eq!(
        invited(&Doc::open(&a.save().unwrap()).unwrap().guests),
        [1, 2]
    );
}

#[test]
fn values_with_hash_tables_converge_without_a_conflict_in_every_format() {
    let [mut a, mut b]: [Doc; 2] = copies();
    let tag = |tags: &mut Tags| tags.0.extend((0..20).map(|key| (key, (0..20).collect())));
    a.change(|party| party.tags().update(tag)).unwrap();
    b.change(|party| party.tags().update(tag)).unwrap();
    for _ in 0..2 {
        send(&a, &mut b);
        send(&Doc::open(&b.save().unwrap()).unwrap(), &mut a);
    }
    assert_eq!(*a, *b);
    assert_eq!(*a.tags, *b.tags);
    let of_json: Merged<Tags> = serde_json::from_value(json!(a.tags)).unwrap();
    let of_postcard = postcard::from_bytes(&postcard::to_stdvec(&a.tags).unwrap());
    assert_eq!([&of_json, &of_postcard.unwrap()], [&b.tags; 2]);
}

#[test]
fn template_with_a_hash_set_applies_once() {
    let [mut a, mut b]: [Doc; 2] = copies();
    let template = json!({"notes": "tea", "tags": {"1": Vec::from_iter(0..20)}});
    a.fill_template(&template).unwrap();
    b.fill_template(&template).unwrap();
    send(&a, &mut b);
    assert_eq!(b.notes.to_string(), "tea");
    assert_eq!(b.tags.0[&1].len(), 20);
    for wrong in [json!(7), json!({"invited": [], "banned": [], "typo": 1})] {
        let error = b.change(|party| Merged::fill(&mut party.guests(), &wrong));
        assert!(error.is_err(), "{wrong}");
    }
}

#[test]
fn value_that_would_change_in_a_file_is_refused_and_leaves_no_trace() {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Forgetful {
        #[serde(skip)]
        count: u8,
    }
    impl Merge for Forgetful {
        fn merge(&mut self, other: &Self) {
            self.count = self.count.max(other.count);
        }
    }
    let [mut document]: [Document<Merged<Forgetful>>; 1] = copies();
    let result = document.change(|it| it.update_as(|value, _| value.count = 1));
    assert!(matches!(result, Err(EnvelopeError::InvalidValue { .. })));
    assert!(document.is_bottom());
}

#[test]
fn edit_of_an_older_program_keeps_a_field_that_it_does_not_know() {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Newer {
        invited: BTreeSet<u8>,
        banned: BTreeSet<u8>,
        #[serde(default)]
        hosts: BTreeSet<u8>,
    }
    impl Merge for Newer {
        fn merge(&mut self, other: &Self) {
            self.invited.extend(&other.invited);
            self.banned.extend(&other.banned);
            self.hosts.extend(&other.hosts);
        }
    }
    let [mut new]: [Document<Merged<Newer>>; 1] = copies();
    new.change(|it| it.update(|it| it.hosts.insert(9))).unwrap();
    let mut old = Document::<Merged<Guests>>::open(&new.save().unwrap()).unwrap();
    (1..=3).for_each(|guest| old.change(|it| invite(it, guest)));
    assert_eq!(old.dots().count(), 2);

    new.merge(&old.save().unwrap()).unwrap();
    assert_eq!((new.hosts.len(), new.invited.len()), (1, 3));
    new.change(|it| it.update(|_| ())).unwrap();
    assert_eq!(new.dots().count(), 1);
}

#[test]
fn file_with_a_value_of_another_type_is_refused_with_the_name_of_the_type() {
    let mut replica = crdt::CausalReplica::<Merged<Guests>>::new(ObjectId(1), crdt::ReplicaId(1));
    let bytes = crdt::encoding::encode(&replica.change(|it| invite(it, 1))).unwrap();
    let error = crdt::encoding::decode::<Causal<Merged<GCounter>>>(&bytes, 1_000).unwrap_err();
    assert!(error.to_string().contains("GCounter"), "{error}");
}

#[test]
fn panic_in_an_edit_leaves_the_field_unchanged() {
    let [mut a]: [Doc; 1] = copies();
    a.change(|party| invite(&mut party.guests(), 1));
    let edit = || {
        a.change(|party| {
            party.guests().update(|it| {
                it.invited.insert(2);
                panic!("the closure fails");
            })
        })
    };
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(edit)).is_err());
    assert_eq!(invited(&a.guests), [1]);
}

#[test]
fn edit_that_changes_nothing_does_not_defeat_a_concurrent_removal() {
    let [mut a, mut b]: [Doc; 2] = copies();
    a.change(|party| invite(&mut party.guests(), 1));
    send(&a, &mut b);
    a.change(|party| party.guests().clear());
    b.change(|party| invite(&mut party.guests(), 1));
    send(&b, &mut a);
    assert!(a.is_bottom());
}

/// A flag whose encoding has a field that its decoder ignores, and whose merge panics on a conflict.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
struct Touchy {
    owner: u8,
}

impl Merge for Touchy {
    fn merge(&mut self, other: &Self) {
        assert_ne!(self.owner + other.owner, 201, "a conflict");
        self.owner = self.owner.max(other.owner);
    }
}

#[test]
fn value_with_a_tag_that_its_own_type_ignores_is_replaced_by_the_next_edit() {
    let [mut document]: [Document<(Text, Merged<Touchy>)>; 1] = copies();
    for owner in 1..4 {
        (document.change(|it| it.second().update(|it| it.owner = owner))).unwrap();
        document = Document::open(&document.save().unwrap()).unwrap();
    }
    assert_eq!(document.dots().count(), 1);
}

#[test]
fn document_whose_values_do_not_merge_opens_and_is_repaired_by_clearing_the_field() {
    let [mut a, mut b]: [Document<(Text, Merged<Touchy>)>; 2] = copies();
    (a.change(|it| it.second().update(|it| it.owner = 100))).unwrap();
    (b.change(|it| it.second().update(|it| it.owner = 101))).unwrap();
    a.merge(&b.save().unwrap()).unwrap();
    a.change(|it| it.first().push_str("tea"));
    b = Document::open(&a.save().unwrap()).unwrap();
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| b.1.owner)).is_err());

    b.change(|it| it.second().clear());
    a.merge(&b.save().unwrap()).unwrap();
    assert_eq!(
        a.to_json().unwrap(),
        json!(["tea", {"kind": "Touchy", "owner": 0}])
    );
}

#[test]
fn edit_that_leaves_a_hash_set_the_same_writes_nothing() {
    let [mut a]: [Doc; 1] = copies();
    let tag = |tags: &mut Tags| tags.0.entry(0).or_default().extend(0..100);
    a.change(|party| party.tags().update(tag)).unwrap();
    let before = Vec::from_iter(a.dots());
    a.change(|party| party.tags().update(tag)).unwrap();
    assert_eq!(Vec::from_iter(a.dots()), before);
}
