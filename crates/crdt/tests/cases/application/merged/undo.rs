//! Undo leaves edits of the field, and reverts its removal and creation.

use crdt::undo::History;

use super::*;

fn start() -> (Doc, History<Party>) {
    let [document] = copies();
    let history = History::new(&document).unwrap();
    (document, history)
}

fn fill(card: &mut Edit<'_, Card>) {
    card.title().push_str("Tea");
    invite(&mut card.guests(), 1);
}

fn count(party: &mut Edit<'_, Party>) {
    let increment = |count: &mut GCounter, actor| count.increment(actor, 1).map(drop);
    let result = party.counts().update(0, |it| it.update_as(increment));
    result.unwrap().unwrap();
}

#[test]
fn first_edit_under_a_key_of_a_map_is_not_undone_either() {
    let (mut a, mut history) = start();
    history.change(&mut a, |party| {
        party.notes().push_str("tea");
        count(party);
    });
    history.change(&mut a, count);
    assert_eq!(history.undo_len(), 1);
    history.undo(&mut a);
    assert_eq!(a.notes.to_string(), "");
    assert_eq!(a.counts.get(&0).unwrap().value(), 2);
}

#[test]
fn edit_of_the_field_ends_the_redo_of_a_removal() {
    let (mut a, mut history) = start();
    a.change(|party| party.cards().push(fill));
    (history.change(&mut a, |party| party.cards().remove(0))).unwrap();
    history.undo(&mut a);
    let edit = |card: &mut Edit<'_, Card>| invite(&mut card.guests(), 2);
    (history.change(&mut a, |party| party.cards().update(0, edit))).unwrap();
    assert!(!history.redo(&mut a));
}

#[test]
fn undo_of_a_step_reverts_its_text_and_leaves_the_field() {
    let (mut a, mut history) = start();
    for guest in [1, 2] {
        history.change(&mut a, |party| {
            party.notes().push_str("tea");
            invite(&mut party.guests(), guest);
        });
        history.change(&mut a, |party| invite(&mut party.guests(), guest + 10));
        assert_eq!(
            history.undo_len(),
            1,
            "an edit of the field alone is no step"
        );
        history.undo(&mut a);
        assert_eq!(a.notes.to_string(), "");
    }
    assert_eq!(invited(&a.guests), [1, 2, 11, 12]);
}

#[test]
fn removed_card_returns_with_its_value_and_goes_again_on_redo() {
    let removals: [fn(&mut Edit<'_, Party>); 5] = [
        |party| party.cards().remove(0).map(drop).unwrap(),
        |party| party.records().remove(0).map(drop).unwrap(),
        |party| party.venue().set_unknown(),
        |party| party.counts().remove(&0),
        |party| {
            let root = party.outline.children(None).next().unwrap();
            party.outline().remove(root).unwrap();
        },
    ];
    let (mut a, mut history) = start();
    a.change(|party| {
        party.cards().push(fill);
        party.records().push(fill);
        party.outline().insert(None, 0, fill).unwrap();
        count(party);
        party.venue().set_home();
        invite(&mut party.venue().home().unwrap(), 1);
    });
    let whole = a.to_json().unwrap();
    for removal in removals {
        history.change(&mut a, removal);
        let removed = a.to_json().unwrap();
        assert_ne!(removed, whole);
        for _ in 0..2 {
            history.undo(&mut a);
            assert_eq!(a.to_json().unwrap(), whole);
            history.redo(&mut a);
            assert_eq!(a.to_json().unwrap(), removed);
        }
        history.undo(&mut a);
    }
}

#[test]
fn undo_of_a_removal_keeps_a_concurrent_edit() {
    let (mut a, mut history) = start();
    let [mut b] = copies();
    a.change(|party| party.cards().push(fill));
    send(&a, &mut b);
    let invite_to_card = |document: &mut Doc, guest| {
        let edit = |card: &mut Edit<'_, Card>| invite(&mut card.guests(), guest);
        document
            .change(|party| party.cards().update(0, edit))
            .unwrap();
    };
    invite_to_card(&mut a, 2);
    invite_to_card(&mut b, 3);
    history
        .change(&mut a, |party| party.cards().remove(0))
        .unwrap();
    send(&b, &mut a);
    history.undo(&mut a);
    assert_eq!(invited(&a.cards[0].guests), [1, 2, 3]);
}

#[test]
fn undo_of_a_creation_removes_the_card_unless_another_user_has_edited_the_field() {
    for is_shared in [false, true] {
        let (mut a, mut history) = start();
        history.change(&mut a, |party| {
            party.cards().push(|it| it.title().push_str("Tea"));
        });
        let edit = |party: &mut Edit<'_, Party>, guest| {
            let mut cards = party.cards();
            cards
                .update(0, |it| invite(&mut it.guests(), guest))
                .unwrap();
        };
        if is_shared {
            let mut b = Doc::open(&a.save().unwrap()).unwrap();
            b.change(|party| edit(party, 1));
            send(&b, &mut a);
        }
        history.change(&mut a, |party| edit(party, 2));
        let edited = a.to_json().unwrap();
        history.undo(&mut a);
        let left = Vec::from_iter(a.cards.iter().flat_map(|card| invited(&card.guests)));
        assert_eq!(left, if is_shared { vec![1, 2] } else { vec![] });
        assert_eq!(a.cards.len(), usize::from(is_shared));
        history.redo(&mut a);
        assert_eq!(a.to_json().unwrap(), edited);
    }
}

#[test]
fn clearing_and_replacing_the_value_are_undone_and_redone() {
    for replacement in [vec![], vec![2]] {
        let (mut a, mut history) = start();
        a.change(|party| invite(&mut party.guests(), 1));
        history.change(&mut a, |party| {
            party.guests().clear();
            (replacement.iter()).for_each(|guest| invite(&mut party.guests(), *guest));
        });
        for _ in 0..2 {
            history.undo(&mut a);
            assert_eq!(invited(&a.guests), [1]);
            history.redo(&mut a);
            assert_eq!(invited(&a.guests), replacement);
        }
    }
}

#[test]
fn redo_of_a_clearing_keeps_an_edit_that_followed_the_clearing() {
    for guest in [1, 2] {
        let (mut a, mut history) = start();
        a.change(|party| invite(&mut party.guests(), 1));
        history.change(&mut a, |party| party.guests().clear());
        history.change(&mut a, |party| invite(&mut party.guests(), guest));
        history.undo(&mut a);
        assert_eq!(invited(&a.guests), Vec::from_iter(1..=guest));
        history.redo(&mut a);
        assert_eq!(invited(&a.guests), [guest]);
    }
}

#[test]
fn undo_of_a_replacement_that_is_gone_keeps_a_separate_edit_with_the_same_value() {
    let (mut a, mut history) = start();
    a.change(|party| invite(&mut party.guests(), 1));
    history.change(&mut a, |party| {
        party.guests().clear();
        invite(&mut party.guests(), 2);
    });
    a.change(|party| party.guests().clear());
    a.change(|party| invite(&mut party.guests(), 2));
    history.undo(&mut a);
    assert_eq!(invited(&a.guests), [1, 2]);
}

#[test]
fn undo_of_a_replacement_keeps_a_later_edit_whether_or_not_it_was_redone() {
    for is_redone in [false, true] {
        let (mut a, mut history) = start();
        a.change(|party| invite(&mut party.guests(), 1));
        history.change(&mut a, |party| {
            party.guests().clear();
            invite(&mut party.guests(), 2);
        });
        if is_redone {
            history.undo(&mut a);
            history.redo(&mut a);
        }
        history.change(&mut a, |party| invite(&mut party.guests(), 3));
        history.undo(&mut a);
        assert_eq!(invited(&a.guests), [1, 2, 3]);
    }
}

#[test]
fn edit_outside_the_scope_of_a_history_keeps_its_redo() {
    let (mut a, history) = start();
    let mut history = history.with_scope(|party| Some(&party.notes));
    history.change(&mut a, |party| party.notes().push_str("tea"));
    history.undo(&mut a);
    history.change(&mut a, |party| invite(&mut party.guests(), 1));
    assert!(history.redo(&mut a));
}
