//! A writer never uses a count twice under one actor ID.

use crdt::laws::Choices;
use crdt::undo::History;
use crdt::{CausalReplica, ReplicaId};

use super::*;
use crate::samples::sample;

fn add(document: &mut Doc, amount: u64) {
    let increment = |count: &mut GCounter, actor| count.increment(actor, amount).map(drop);
    let result = document.change(|party| party.counts().update(0, |it| it.update_as(increment)));
    result.unwrap().unwrap();
}

fn count(document: &Doc) -> u128 {
    document.counts.get(&0).map_or(0, |count| count.value())
}

#[test]
fn increments_after_a_removal_count_beside_a_concurrent_edit_of_the_old_value() {
    let [mut a, mut b, mut c]: [Doc; 3] = copies();
    add(&mut a, 5);
    send(&a, &mut c);
    add(&mut c, 5);
    send(&c, &mut a);
    send(&c, &mut b);

    a.change(|party| party.counts().remove(&0));
    add(&mut a, 1);
    send(&a, &mut c);
    add(&mut c, 1);
    assert_eq!(count(&c), 2);
    add(&mut b, 1);
    send(&c, &mut b);
    assert_eq!(count(&b), 13);
}

#[test]
fn increment_of_a_value_that_lacks_the_writers_last_edit_counts() {
    let [mut a, mut b, mut c]: [Doc; 3] = copies();
    add(&mut a, 1);
    send(&a, &mut b);
    add(&mut a, 10);
    send(&a, &mut c);
    add(&mut b, 100);
    add(&mut c, 1_000);

    a.change(|party| party.counts().remove(&0));
    send(&b, &mut a);
    add(&mut a, 2);
    assert_eq!(count(&a), 103);
    send(&c, &mut a);
    assert_eq!(count(&a), 1_113);
}

/// Each increment is its own bit, so a count that is used twice drops a bit or adds a wrong one.
#[test]
fn merge_of_all_values_of_a_random_history_counts_each_increment_once() {
    for seed in 0..sample(6, 3_000) {
        let mut choices = Choices::new(seed);
        let mut documents: [Doc; 3] = copies();
        let mut histories = documents.each_ref().map(|it| History::new(it).unwrap());
        let mut all = GCounter::default();
        let mut total = 0;
        for step in 0..60 {
            let at = choices.pick(3);
            let file = documents[choices.pick(3)].save().unwrap();
            let document = &mut documents[at];
            match choices.pick(10) {
                0 | 1 => histories[at].change(document, |party| party.counts().remove(&0)),
                2 => _ = histories[at].undo(document),
                3 => _ = histories[at].redo(document),
                4..=6 => _ = document.merge(&file).unwrap(),
                _ => {
                    add(document, 1 << step);
                    total += 1 << step;
                    all.merge(document.counts.get(&0).unwrap());
                }
            }
        }
        assert_eq!(all.value(), total, "seed {seed}");
    }
}

/// Bare deltas arrive in any order, so a removal can miss a marker.
#[test]
fn reordered_deltas_count_each_increment_once() {
    for seed in 0..sample(150, 20_000) {
        let mut choices = Choices::new(seed);
        let replica = |id| CausalReplica::<Merged<GCounter>>::new(ObjectId(1), ReplicaId(id));
        let mut replicas = [1, 2, 3].map(replica);
        let mut deltas = vec![Causal::default()];
        let mut all = GCounter::default();
        let mut total = 0;
        for step in 0..60 {
            let replica = &mut replicas[choices.pick(3)];
            let recent = deltas.len().saturating_sub(1 + choices.pick(3));
            match choices.pick(8) {
                0 => deltas.push(replica.change(|it| it.clear())),
                1..=5 => _ = replica.join(&deltas[recent]).unwrap(),
                _ => {
                    let add = |count: &mut GCounter, actor| count.increment(actor, 1 << step);
                    deltas.push(replica.change(|it| drop(it.update_as(add).unwrap())));
                    total += 1 << step;
                    all.merge(replica);
                }
            }
        }
        assert_eq!(all.value(), total, "seed {seed}");
    }
}
