//! A document that builds no deltas behaves like one that does.

use crdt::causal::{Dot, DotSet, DotStore as _};
use crdt::document::SavePoint;
use crdt::laws::{Choices, Generate as _};
use crdt::sequence::Unit;
use crdt::view::Observer;
use crdt::{Document, Edit, ObjectId, OrJson, OrMap, ReplicaId};
use serde_json::json;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::samples::sample;

fn empty() -> Document<OrJson> {
    Document::<OrJson>::new_with_random(ObjectId(1), 7)
}

fn sets() -> Document<OrMap<u8, DotSet>> {
    Document::<OrMap<u8, DotSet>>::new_with_random(ObjectId(1), 7)
}

#[test]
fn readers_that_start_at_any_change_miss_nothing() {
    for start in (0..30).step_by(sample(5, 1)) {
        let mut late = empty();
        let mut logged = empty();
        let _observer = Observer::new(&logged, Unit::Char);
        let mut file = Vec::new();
        let mut saved = SavePoint::default();
        for step in 0..30 {
            for document in [&mut late, &mut logged] {
                let choices = &mut Choices::new(100 * start + step);
                document.change(|json| (0..3).for_each(|_| OrJson::generate(json, choices)));
            }
            assert_eq!(*late, *logged, "start {start}, step {step}");
            if step >= start
                && let Some(chunk) = late.changes_since(saved, file.len() as u64).unwrap()
            {
                if chunk.is_whole {
                    file.clear();
                }
                file.extend(chunk.bytes);
                saved = chunk.saved;
            }
        }
        assert_eq!(
            Document::<OrJson>::open(&file).unwrap().save(),
            logged.save()
        );
    }
}

#[test]
fn change_without_a_reader_allocates_less() {
    let mut document = empty();
    let value = json!({"a": {"b": [1, 2]}});
    let count = |document: &mut Document<OrJson>| {
        let change = || document.change(|json| json.replace("", &value)).unwrap();
        allocation_counter::measure(change).count_total
    };
    let [_, alone] = [(); 2].map(|()| count(&mut document));
    let _observer = Observer::new(&document, Unit::Char);
    assert!(alone < count(&mut document));
}

#[test]
fn mutator_that_wraps_ours_reads_its_events_in_the_delta() {
    sets().change(|map| {
        map.update(1, |set| {
            let (store, delta, events) = set.parts();
            Edit::new(store, delta, events).replace();
            assert_eq!(store, delta);
        });
    });
}

#[test]
fn dot_that_was_not_generated_panics_without_a_reader_too() {
    let mut document = sets();
    let invent = |set: &mut Edit<'_, DotSet>| {
        let (store, delta, _) = set.parts();
        *store = DotSet::from_iter([Dot::new(ReplicaId(9), 1)]);
        *delta = store.clone();
    };
    let panic = catch_unwind(AssertUnwindSafe(|| {
        document.change(|map| map.update(1, invent));
    }));
    assert!(
        panic
            .unwrap_err()
            .downcast::<String>()
            .unwrap()
            .starts_with("I1")
    );
    assert!(document.is_bottom());
}
