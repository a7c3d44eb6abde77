//! Finding events in wide and in deep JSON documents.

use crdt::causal::{CausalContext, DotStore as _};
use crdt::document::DocumentError;
use crdt::lattice::Difference as _;
use crdt::laws::Choices;
use crdt::{CausalReplica, Document, Lattice as _, OrJson};
use crdt::{ObjectId, ReplicaId};
use serde_json::{Value, json};

fn wide(value: &Value) -> Value {
    (0..8).map(|key| (key.to_string(), value.clone())).collect()
}

fn with(pointer: &str, number: u8) -> Document<OrJson> {
    let mut document = Document::<OrJson>::new_with_random(ObjectId(1), 7);
    document
        .change(|json| json.set(pointer, &number.into()))
        .unwrap();
    document
}

#[test]
fn indices_of_small_maps_follow_local_changes_and_reordered_deltas() {
    let record = wide(&json!([1, 2]));
    let mut ends = [1, 2].map(|id| CausalReplica::<OrJson>::new(ObjectId(1), ReplicaId(id)));
    let mut all = ends[0].change(|json| json.set("", &wide(&wide(&record))));
    ends[1].join(&all).unwrap();
    let mut choices = Choices::new(1);
    let mut pending = Vec::new();
    for step in 0..300 {
        let writer = choices.pick(2);
        let depth = 2 + choices.pick(2);
        let pointer: String = (0..depth)
            .map(|_| format!("/{}", choices.pick(3)))
            .collect();
        let delta = ends[writer].change(|json| match choices.pick(3) {
            0 => json.remove(&pointer),
            1 => json.replace(&pointer, &record),
            _ => json.set_text(&pointer, &step.to_string()),
        });
        // A clone has no index of its own.
        all = all.clone().joined(&delta);
        pending.push((1 - writer, delta));
        while pending.len() > (299 - step).min(5) {
            let (reader, delta) = pending.swap_remove(choices.pick(pending.len()));
            let reader = &mut ends[reader];
            let dots = delta.context();
            let live: CausalContext = reader.dot_ranges().collect();
            assert_eq!(reader.live_of(dots), live.intersection(dots), "step {step}");
            reader.join(&delta.difference(reader.state())).unwrap();
        }
    }
    assert!(ends.iter().all(|end| *end.state() == all));
    assert!(
        ends[0].heap_bytes() > ends[0].state().clone().heap_bytes(),
        "no index was built"
    );
}

#[test]
fn merge_of_a_twice_as_deep_file_allocates_under_three_times_as_often() {
    let [half, full] = [64, 128].map(|depth| {
        let pointer = "/a".repeat(depth);
        let mut here = with(&pointer, 1);
        let mut there = Document::<OrJson>::open(&here.save().unwrap()).unwrap();
        there.change(|json| json.set(&pointer, &json!(2))).unwrap();
        let file = there.save().unwrap();
        allocation_counter::measure(|| assert_eq!(here.merge(&file).unwrap().len(), 1)).count_total
    });
    assert!(full < 3 * half, "{half}, {full}");
}

#[test]
fn reused_dot_is_found_under_the_same_and_under_another_key() {
    let mut reader = Document::<OrJson>::open(&with("/a/b", 1).save().unwrap()).unwrap();
    for twin in [with("/a/b", 2), with("/a/c", 1), with("/c/b", 1)] {
        let merged = reader.merge(&twin.save().unwrap());
        assert!(matches!(merged, Err(DocumentError::ReplicaIdReused { .. })));
    }
}
