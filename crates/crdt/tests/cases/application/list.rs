//! `OrList`: editing, moves, concurrency, laws and bytes.

use std::collections::BTreeSet;

use crdt::causal::DotStore as _;
use crdt::document::Paths;
use crdt::laws::{Choices, Generate};
use crdt::sequence::PositionError;
use crdt::{Causal, CausalReplica, Crdt as _, Edit, OrList, OrMap, Text};

use crate::application::text::bytes::{mutations, round_trip};
use crate::application::text::{check_laws, exchange, rebuilt, replica};

type Words = OrList<Text>;
type Change = fn(&mut Edit<'_, Words>);

fn read(list: &Words) -> String {
    list.to_string()
}

fn insert(list: &mut Edit<'_, Words>, index: usize, word: &str) {
    list.insert(index, |item| item.push_str(word)).unwrap();
}

fn abc(list: &mut Edit<'_, Words>) {
    for word in ["a", "b", "c"] {
        list.push(|item| item.push_str(word));
    }
}

fn two_replicas() -> [CausalReplica<Words>; 2] {
    let [mut a, mut b] = [1, 2].map(replica::<Words>);
    b.join(&a.change(abc)).unwrap();
    assert_eq!(read(&b), "[a, b, c]");
    // Counting gives only the first list an index, which its edits and joins must then maintain.
    assert_eq!(a.mark_count(), 0);
    [a, b]
}

/// Checks that every item appears once, and that the maintained order equals a computed one.
fn check_index(list: &Words) {
    let ids: Vec<_> = list.ids().collect();
    assert!(rebuilt(list).ids().eq(ids.iter().copied()));
    assert_eq!(
        [ids.len(), BTreeSet::from_iter(&ids).len()],
        [list.len(); 2]
    );
    for (index, id) in ids.into_iter().enumerate() {
        assert_eq!(
            (list.id_at(index), list.index_of(id)),
            (Some(id), Some(index))
        );
    }
    assert_eq!(list.id_at(list.len()), None);
}

/// Inserts, moves or removes an item, and checks the new order against a vector.
fn edit_and_check(list: &mut Edit<'_, Words>, choices: &mut Choices) {
    let mut ids: Vec<_> = list.ids().collect();
    let from = choices.pick(ids.len());
    let to = choices.pick(ids.len());
    match choices.pick(if ids.is_empty() { 1 } else { 7 }) {
        0..3 => {
            let index = choices.pick(ids.len() + 1);
            insert(list, index, ["", "x"][choices.pick(2)]);
            ids.insert(index, list.id_at(index).unwrap());
        }
        3 | 4 => {
            list.move_item(from, to).unwrap();
            let id = ids.remove(from);
            ids.insert(to, id);
        }
        5 => {
            list.remove(from).unwrap();
            assert_eq!(list.index_of(ids.remove(from)), None);
        }
        _ => list
            .update(from, |item| Text::generate(item, choices))
            .unwrap(),
    }
    assert_eq!(list.ids().collect::<Vec<_>>(), ids);
}

#[test]
fn list_obeys_the_laws() {
    check_laws::<Words>();
}

#[test]
fn lists_in_a_map_obey_the_laws() {
    check_laws::<OrMap<bool, Words>>();
}

#[test]
fn long_list_agrees_with_a_vector_on_both_replicas() {
    let [mut a, mut b] = two_replicas();
    let mut choices = Choices::new(0);
    for _ in 0..400 {
        b.join(&a.change(|list| edit_and_check(list, &mut choices)))
            .unwrap();
        assert_eq!(b.id_at(b.len() / 2), a.id_at(a.len() / 2));
    }
    assert!(a.len() > 80 && a.ids().eq(b.ids()));
    check_index(&b);
}

#[test]
fn edits_land_where_asked_with_deltas_in_any_order() {
    for seed in 0..20 {
        let mut choices = Choices::new(seed);
        let mut lists = [1, 2, 3].map(replica::<Words>);
        let mut deltas = vec![Causal::default()];
        for _ in 0..60 {
            let list = &mut lists[choices.pick(3)];
            match choices.pick(3) {
                0 => deltas.push(list.change(|list| edit_and_check(list, &mut choices))),
                _ => _ = list.join(&deltas[choices.pick(deltas.len())]).unwrap(),
            }
            check_index(list);
        }
        for list in &mut lists {
            for delta in &deltas {
                list.join(delta).unwrap();
            }
        }
        assert!(
            lists.iter().all(|list| read(list) == read(&lists[0])),
            "seed {seed}"
        );
    }
}

#[test]
fn concurrent_operations_have_the_documented_outcomes() {
    let to_end: Change = |list| list.move_item(0, 2).unwrap();
    let to_middle: Change = |list| list.move_item(0, 1).unwrap();
    let remove: Change = |list| list.remove(0).unwrap();
    let update: Change = |list| list.update(0, |item| item.push_str("!")).unwrap();
    let forwards: Change = |list| (1..3).for_each(|i| insert(list, i, &i.to_string()));
    let backwards: Change = |list| ["y", "x"].into_iter().for_each(|w| insert(list, 1, w));
    let move_and_remove: Change = |list| list.move_item(0, 2).and(list.remove(2)).unwrap();
    let cases = [
        (to_end, to_middle, "[b, a, c]"),
        (to_middle, to_end, "[b, c, a]"),
        (to_end, to_end, "[b, c, a]"),
        (to_end, update, "[b, c, a!]"),
        (to_end, remove, "[b, c]"),
        (remove, to_end, "[b, c]"),
        (remove, remove, "[b, c]"),
        (remove, update, "[!, b, c]"),
        (move_and_remove, update, "[b, c, !]"),
        (|list| list.clear(), backwards, "[x, y]"),
        (forwards, backwards, "[a, 1, 2, x, y, b, c]"),
        (backwards, backwards, "[a, x, y, x, y, b, c]"),
    ];
    for (first, second, expected) in cases {
        let [mut a, mut b] = two_replicas();
        let first = a.change(first);
        let second = b.change(second);
        a.join(&second).unwrap();
        b.join(&first).unwrap();
        assert_eq!([read(&a), read(&b)], [expected; 2]);
    }
}

#[test]
fn item_that_outlived_a_removal_stays_when_its_value_becomes_empty() {
    let [mut a, mut b] = [1, 2].map(replica::<OrList<crdt::EnableWinsFlag>>);
    b.join(&a.change(|list| list.push(|_| {}))).unwrap();
    let _delta = a.change(|list| list.remove(0).unwrap());
    let _delta = b.change(|list| list.update(0, |flag| flag.enable()).unwrap());
    exchange(&mut a, &mut b);
    let _delta = a.change(|list| list.update(0, |flag| flag.disable()).unwrap());
    assert!(a.get(0).unwrap().is_bottom());
}

#[test]
fn updated_items_survive_concurrent_removal_of_the_list_and_stay_editable() {
    let [mut a, mut b] = [1, 2].map(replica::<OrMap<bool, Words>>);
    b.join(&a.change(|map| map.update(true, abc))).unwrap();
    let _delta = a.change(|map| map.remove(&true));
    assert!(a.is_bottom(), "removing the key leaves no positions");
    let _delta = b.change(|map| {
        map.update(true, |list| {
            list.update(0, |item| item.push_str("1")).unwrap();
            list.update(2, |item| item.push_str("2")).unwrap();
            insert(list, 1, "new");
        });
    });
    exchange(&mut a, &mut b);
    assert_eq!(read(a.get(&true).unwrap()), "[new, 1, 2]");
    let delta = a.change(|map| {
        map.update(true, |list| {
            insert(list, 2, "x");
            list.move_item(3, 0).unwrap();
        });
    });
    b.join(&delta).unwrap();
    assert_eq!(
        [&a, &b].map(|map| read(map.get(&true).unwrap())),
        ["[2, new, 1, x]"; 2]
    );
}

#[test]
fn changes_with_a_read_context_are_concurrent_with_later_ones() {
    let [mut a, mut b] = two_replicas();
    let seen = a.read_context();
    let delta = b.change(|list| {
        list.update(1, |item| item.push_str("!")).unwrap();
        list.move_item(0, 2).unwrap();
    });
    a.join(&delta).unwrap();
    let delta = a.change_seen(&seen, |list| {
        list.remove(0).and(list.move_item(2, 0)).unwrap();
    });
    b.join(&delta.unwrap()).unwrap();
    assert_eq!([read(&a), read(&b)], ["[!, c, a]"; 2]);
    check_index(&a);
}

#[test]
fn invalid_indices_are_rejected_and_change_nothing() {
    let [mut list, before] = two_replicas();
    let error = |position| Err(PositionError::OutOfRange { position, len: 3 });
    let delta = list.change(|list| {
        assert_eq!(list.insert(4, |_| panic!("no item")), error(4));
        assert_eq!(list.update(3, |_| panic!("no item")), error(3));
        assert_eq!(list.remove(usize::MAX), error(usize::MAX));
        assert_eq!([list.move_item(3, 0), list.move_item(0, 3)], [error(3); 2]);
    });
    assert_eq!((delta, list.state()), (Causal::default(), before.state()));
}

#[test]
fn locate_reports_the_list_for_order_changes_and_the_item_for_updates() {
    let cases: [(Change, &[&str]); 4] = [
        (
            |list| list.update(1, |item| item.push_str("!")).unwrap(),
            &["/1.4"],
        ),
        (|list| list.move_item(0, 2).unwrap(), &[""]),
        (|list| list.push(|_| {}), &[""]),
        (|list| list.remove(1).unwrap(), &["", "/1.4"]),
    ];
    for (change, expected) in cases {
        let [mut list, before] = two_replicas();
        let mut paths = Paths::default();
        let delta = list.change(change);
        delta.locate(delta.context(), &mut paths);
        before.locate(delta.context(), &mut paths);
        let paths: Vec<String> = paths.into_vec().iter().map(|p| p.to_string()).collect();
        assert_eq!(paths, expected);
    }
}

#[test]
fn list_round_trips_and_mutated_bytes_are_rejected_or_editable() {
    let [mut list, _] = two_replicas();
    let _delta = list.change(|list| list.move_item(0, 2).and(list.remove(0)).unwrap());
    assert_eq!(read(&round_trip(list.state())), "[c, a]");
    let mut choices = Choices::new(0);
    let mut accepted = 0;
    for bytes in mutations(&postcard::to_stdvec(list.state()).unwrap()) {
        let Ok(state) = postcard::from_bytes::<Causal<Words>>(&bytes) else {
            continue;
        };
        accepted += 1;
        let mut victim = replica::<Words>(1000);
        for state in [&state, list.state()] {
            victim.join(state).unwrap();
            let _delta = victim.change(|list| edit_and_check(list, &mut choices));
            check_index(&victim);
        }
    }
    assert!(accepted > 50, "{accepted}");
}

/// Giving the first of them a position discards the index, and the new index lists the others again.
#[test]
fn items_that_outlive_their_list_appear_once_after_an_insertion_behind_them() {
    type Lists = OrMap<u8, OrList<crdt::Register<u8>>>;
    let [mut a, mut b] = [1, 2].map(replica::<Lists>);
    let pushed = a.change(|lists| {
        lists.update(0, |list| (0..3).for_each(|n| list.push(|item| item.set(n))));
    });
    b.join(&pushed).unwrap();
    let _ = a.change(|lists| {
        lists.update(0, |list| {
            (0..3_u8).for_each(|n| list.update(n.into(), |item| item.set(10 + n)).unwrap());
        });
    });
    a.join(&b.change(|lists| lists.remove(&0))).unwrap();
    let _ = a.change(|lists| lists.update(0, |list| list.push(|item| item.set(13))));
    let items = a.get(&0).unwrap().iter().filter_map(|item| item.get());
    assert_eq!(items.copied().collect::<Vec<u8>>(), [10, 11, 12, 13]);
}
