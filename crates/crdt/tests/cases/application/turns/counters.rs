//! Counters under undo and restore.

use serde_json::json;

use super::board::*;
use super::scene::{User, in_card, remove_cards, sync, user};

/// Plays words such as `B+10` on both counters of a card, and returns the two values after a sync.
///
/// After the user come `r` to reset, `x` to remove the card, `u` to undo, `R` to redo, `s` to save
/// a version, and `v` to restore the last unused one. `=` syncs all users.
fn play(script: &str) -> [i128; 2] {
    let mut users = [1, 2, 3].map(|id| user(id, &json!({"record_list": [{}]})));
    let mut versions = Vec::new();
    for word in script.split(' ').chain(["="]) {
        let Some(user) = "ABC".find(&word[..1]).map(|index| &mut users[index]) else {
            let [a, b, c] = &mut users;
            sync(a, b);
            sync(b, c);
            sync(a, b);
            continue;
        };
        match &word[1..] {
            "r" => in_card(user, &|card| {
                card.counter().reset();
                card.resettable().reset();
            }),
            "x" => remove_cards(user),
            "u" => _ = user.undo(),
            "R" => _ = user.redo(),
            "s" => versions.push(user.save().unwrap()),
            "v" => user.restore_version(&versions.pop().unwrap()).unwrap(),
            amount => add(user, amount.parse().unwrap()),
        }
    }
    let card = &users[0].board.record_list[0];
    [card.counter.value(), card.resettable.value()]
}

fn add(user: &mut User, amount: i64) {
    in_card(user, &|card| {
        card.counter().add(amount);
        card.resettable().add(amount);
    });
}

#[track_caller]
fn check(scenarios: &[(&str, i128)]) {
    for (script, expected) in scenarios {
        assert_eq!(play(script), [*expected; 2], "{script}");
    }
}

#[test]
fn undo_of_a_reset_adds_to_a_later_increment() {
    check(&[
        ("B+10 = Ar = B+1 = Au", 11),
        ("B+1 = Ar = B+1 = Au", 2),
        ("As B+10 = Av = B+1 = Au", 11),
        ("B+10 = Ar Au AR = B+1 = Au", 11),
    ]);
}

#[test]
fn undo_of_a_reset_or_removal_adds_to_a_concurrent_increment() {
    check(&[
        ("B+10 = Ar Au B+1", 11),
        ("B+10 = Ax Au B+1", 11),
        ("B+10 = Ar B+1 = Au", 11),
        ("B+10 B-3 = Ax Au B-1 B-1", 5),
    ]);
}

#[test]
fn restore_takes_back_only_the_increments_that_it_has_seen() {
    check(&[
        ("B+10 Bs B+5 = Av B+1", 11),
        ("B+10 Bs B+5 = Av B+1 = Au", 16),
        ("B+10 Bs B+5 = Av B+1 = B+1 Bu Bu", 10),
        ("B+10 Bs B+5 = Av Au B+1", 16),
    ]);
}

#[test]
fn increments_that_several_users_bring_back_count_once() {
    check(&[
        ("B+3 = As Ar = Bv = Au", 3),
        ("B+3 = Ar Cr = Au Cu", 3),
        ("B+3 = Ax Bx Au Bu", 3),
        ("B+3 = As As B+7 = Av Cv", 3),
        ("B+3 Bs B+7 Bs Br = Av Cv", 10),
    ]);
}

#[test]
fn undo_subtracts_an_increment_only_while_it_counts() {
    check(&[
        ("B+1 C+1 = Ax Au = Bu", 1),
        ("B+10 = Ar = C+1 = Bu", 1),
        ("B+10 = Ar Bu", 0),
        ("B+10 Bu = Ar = BR", 10),
    ]);
}

#[test]
fn only_a_counter_keeps_the_whole_total_through_a_concurrent_reset() {
    assert_eq!(play("B+10 = Ar B+1"), [11, 1]);
    assert_eq!(play("B+10 Bs B+5 = Av Cr"), [10, 0]);
}

#[test]
fn counter_does_not_grow_with_a_users_increments() {
    let mut a = user(1, &json!({"record_list": [{}]}));
    let [small, large] = [10, 300].map(|count| {
        for amount in 0..count {
            in_card(&mut a, &|card| {
                card.counter().add(amount % 3 - 1);
                card.flag().enable();
            });
        }
        a.save().unwrap().len()
    });
    assert!(large <= small + 8, "{small} B have become {large} B");
}
