//! Pinned bytes, and states that only a faulty peer can send.

#![expect(clippy::disallowed_macros, reason = "a failure shows its seed")]

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crdt::Causal;
use crdt::encoding::InvalidBytes;
use crdt::laws::Choices;
use serde_json::{Value, json};

use super::model::checked_edit;
use super::*;
use crate::samples::sample;

const PLACEMENTS: &str = "/store/0/1";

/// Returns a state with six nodes as JSON, and their IDs.
fn six_nodes() -> (Value, Vec<Dot>) {
    let state = replica(1).change(|t| (0..6).for_each(|_| push(t, '/', "X")));
    (json!(state), state.children(None).collect())
}

#[test]
fn saved_tree_keeps_its_bytes() {
    let pinned = "Q1JEVANgAKREUI4BFgUcFBwYHAgBAQEDAQwMDAADCQ0ODg4FLi4uLi4DCQEBCQIBAQAJ\
        AQAJAQkFAQkGAgIBCQEJBQAJBQkNAQECBQUBCQEBAQAJDQMJAQEJAwcBFAMBCQQAAUYJ\
        BQEJBwcBFAMBCQgAAVgJDQEJDwcBFAMBCRAAAVkCAQEAAQgBAA/Ag8Ym";
    let pinned = BASE64_STANDARD.decode(pinned).unwrap();
    let [mut doc] = copies("F(X) G Y");
    doc.change(|t| shift(t, 'Y', 'F', 0));
    doc.change(|t| remove(t, 'G'));
    assert_eq!(crate::compatible::save(&doc), pinned);
    assert_eq!(Doc::open(&pinned).unwrap().save(), doc.save());
    assert_eq!(outline(&Doc::open(&pinned).unwrap()), "F(Y X)");
}

#[test]
fn forged_parents_slots_and_times_give_a_tree_that_can_be_edited() {
    for seed in 0..sample(30, 10_000) {
        println!("seed {seed}");
        let mut choices = Choices::new(seed);
        let (mut state, mut ids) = six_nodes();
        // Dots that the receiver has yet to generate.
        ids.extend([1, 3, 4].map(|counter| Dot::new(ReplicaId(2), counter)));
        for register in state
            .pointer_mut(PLACEMENTS)
            .unwrap()
            .as_array_mut()
            .unwrap()
        {
            let placement = &mut register[1][0][1];
            for time in ["time", "since"] {
                placement[time] = json!([0, 1, u64::MAX - 1, u64::MAX][choices.pick(4)]);
            }
            for position in ["target", "fallback"] {
                let parent = ids.get(choices.pick(11));
                let slot = ids[choices.pick(9)];
                placement[position] = json!({"parent": parent, "slot": slot});
            }
        }
        if seed % 2 == 0 {
            state["store"][1][5][0] = json!(ids[6]);
        }
        let mut tree = replica(2);
        tree.join(&serde_json::from_value(state).unwrap()).unwrap();
        assert_eq!(tree.iter().count(), 6);
        for _ in 0..8 {
            let _delta = tree.change(|t| checked_edit(t, &mut choices));
        }
    }
}

#[test]
fn id_with_a_zero_counter_is_refused() {
    let in_placements = ["0", "1/0/1/target/slot", "1/0/1/fallback/parent"];
    let pointers = in_placements.map(|it| format!("{PLACEMENTS}/0/{it}"));
    for pointer in pointers.iter().map(String::as_str).chain(["/store/1/0/0"]) {
        let (mut state, _) = six_nodes();
        *state.pointer_mut(pointer).unwrap() = json!(Dot::new(ReplicaId(1), 0));
        let error = serde_json::from_value::<Causal<Names>>(state).unwrap_err();
        assert_eq!(error.to_string(), InvalidBytes::ZeroCounter.to_string());
    }
}
