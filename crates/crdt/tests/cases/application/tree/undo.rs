//! Undo and redo.

use crdt::OrMap;
use crdt::laws::{Choices, Generate, Script, Step, check_document_script};
use crdt::undo::{History, Undo};
use crdt::view::View;

use super::*;
use crate::samples::sample;

/// A makes `step`, and B makes `other`. Returns the outline after A's undo, and checks its redo.
fn undone(start: &str, step: Change, other: Change, is_concurrent: bool) -> String {
    let [mut a, mut b] = copies(start);
    let mut history = History::new(&a).unwrap();
    history.change(&mut a, step);
    if !is_concurrent {
        exchange(&mut a, &mut b);
    }
    b.change(other);
    let done = exchange(&mut a, &mut b);
    assert!(history.undo(&mut a));
    let undone = exchange(&mut a, &mut b);
    assert!(history.redo(&mut a));
    assert_eq!(exchange(&mut a, &mut b), done);
    undone
}

#[test]
fn undo_of_a_move_is_skipped_if_it_would_form_a_cycle() {
    let out: Change = |t| shift(t, 'X', '/', 0);
    assert_eq!(
        undone("Y(X)", out, |t| shift(t, 'Y', 'X', 0), false),
        "X(Y)"
    );
}

#[test]
fn undo_of_a_move_returns_the_node_unless_another_user_has_moved_or_removed_it_or_its_parent() {
    let after = |other| undone("F(A X B) G", |t| shift(t, 'X', 'G', 0), other, false);
    assert_eq!(after(|t| remove(t, 'A')), "F(X B) G");
    assert_eq!(after(|t| shift(t, 'X', 'A', 0)), "F(A(X) B) G");
    assert_eq!(after(|t| remove(t, 'X')), "F(A B) G");
    assert_eq!(after(|t| remove(t, 'F')), "G(X)");
}

#[test]
fn undo_of_a_removal_restores_the_subtree_with_the_concurrent_edits_in_it() {
    let beside = |other| undone("A F(X(Y) Z) B", |t| remove(t, 'F'), other, true);
    assert_eq!(beside(|t| exclaim(t, 'Y')), "A F(X(Y!) Z) B");
    assert_eq!(beside(|t| push(t, 'X', "N")), "A F(X(Y N) Z) B");
    assert_eq!(beside(|t| shift(t, 'B', 'F', 1)), "A F(X(Y) B Z)");
    assert_eq!(beside(|t| shift(t, 'X', 'A', 0)), "A(X(Y)) F(Z) B");
}

#[test]
fn subtree_that_two_users_remove_and_restore_appears_once() {
    let [mut a, mut b] = copies("A F(X Y) B");
    for doc in [&mut a, &mut b] {
        let mut history = History::new(doc).unwrap();
        history.change(doc, |t| remove(t, 'F'));
        history.undo(doc);
    }
    assert_eq!(exchange(&mut a, &mut b), "A F(X Y) B");
}

#[test]
fn undo_of_an_insertion_keeps_a_node_that_others_have_put_something_into() {
    let after = |other| undone("X P", |t| push(t, 'P', "F"), other, false);
    assert_eq!(after(|t| exclaim(t, 'F')), "X P(F!)");
    assert_eq!(after(|t| push(t, 'F', "N")), "X P(F(N))");
    assert_eq!(after(|t| shift(t, 'X', 'F', 0)), "P(F(X))");

    let insert_and_update: Change = |t| {
        push(t, 'P', "F");
        exclaim(t, 'X');
    };
    let into_new: Change = |t| shift(t, 'X', 'F', 0);
    assert_eq!(undone("X P", insert_and_update, into_new, false), "P(F(X))");
}

#[test]
fn undo_of_an_update_follows_a_moved_node_and_leaves_a_removed_one() {
    let after = |other| undone("F X", |t| exclaim(t, 'X'), other, false);
    assert_eq!(after(|t| shift(t, 'X', 'F', 0)), "F(X)");
    assert_eq!(after(|t| remove(t, 'X')), "F");
}

#[test]
fn history_of_one_value_does_not_revert_a_move_of_its_node() {
    let [mut doc] = copies("F X");
    let id = find(&doc, 'X').unwrap();
    let mut history = History::new(&doc)
        .unwrap()
        .with_scope(move |tree| tree.get(id));
    history.change(&mut doc, |t| {
        exclaim(t, 'X');
        shift(t, 'X', 'F', 0);
    });
    history.undo(&mut doc);
    assert_eq!(outline(&doc), "F(X)");
}

#[test]
fn redo_of_removing_a_whole_tree_gives_its_survivors_their_order_again() {
    let script = Script::new(
        3,
        [
            Step::change(2, 63, 0),
            Step::deliver(0, 0),
            Step::change(2, 0, 0),
            Step::change(2, 54, 86),
            Step::change(0, 0, 36),
            Step::deliver(3, 2),
            Step::change(2, 118, 209),
        ],
    );
    check_document_script::<OrMap<bool, Names>>(&script).unwrap();
}

/// Two users edit, undo and merge. Between merges, each retraces its latest steps.
fn retrace<T>(seed: u64)
where
    T: Generate
        + Undo
        + View
        + crdt::encoding::Shape
        + serde::Serialize
        + serde::de::DeserializeOwned,
{
    let mut choices = Choices::new(seed);
    let open = |id| Document::<T>::new_with_random(ObjectId(1), id);
    let mut users = [1, 2]
        .map(open)
        .map(|doc| (History::new(&doc).unwrap(), doc));
    for _ in 0..4 {
        let files = users.each_ref().map(|(_, doc)| doc.save().unwrap());
        for ((history, doc), file) in users.iter_mut().zip(files.iter().rev()) {
            doc.merge(file).unwrap();
            let merged = doc.to_json();
            let steps = history.undo_len();
            (0..steps).for_each(|_| assert!(history.undo(doc)));
            (0..steps).for_each(|_| assert!(history.redo(doc)));
            assert_eq!(
                doc.to_json(),
                merged,
                "steps from before the merge, seed {seed}"
            );
            for _ in 0..choices.pick(3) {
                history.undo(doc);
            }
            let earlier = history.undo_len();
            let mut views = vec![doc.to_json()];
            for edits in [1, 4, 2] {
                history.change(doc, |t| {
                    (0..edits).for_each(|_| T::generate(t, &mut choices));
                });
                views.resize(1 + history.undo_len() - earlier, doc.to_json());
            }
            for view in views.iter().rev().skip(1) {
                history.undo(doc);
                assert_eq!(doc.to_json(), *view, "undo, seed {seed}");
            }
            for view in &views[1..] {
                history.redo(doc);
                assert_eq!(doc.to_json(), *view, "redo, seed {seed}");
            }
            let reopened = Document::<T>::open(&doc.save().unwrap()).unwrap();
            assert_eq!(reopened.to_json(), doc.to_json(), "seed {seed}");
        }
    }
}

#[test]
fn undo_and_redo_retrace_the_views_after_conflicts() {
    (0..sample(3, 1_000)).for_each(retrace::<Names>);
}

#[test]
fn undo_and_redo_retrace_the_views_of_trees_in_removable_entries() {
    (0..sample(3, 1_000)).for_each(retrace::<OrMap<bool, Names>>);
}

#[test]
fn entry_with_only_hidden_events_stays_present_after_undo_and_redo() {
    retrace::<OrMap<bool, Names>>(552);
}

#[test]
fn undo_writes_nothing_after_the_whole_tree_was_removed() {
    let mut doc = Document::<Names>::new().unwrap();
    let mut history = History::new(&doc).unwrap();
    doc.change(|t| t.push(None, |_| ())).unwrap();
    history.change(&mut doc, |t| t.push(None, |_| ())).unwrap();
    doc.change(|t| crdt::causal::remove_observed(t, &crdt::causal::CausalContext::default()));
    let before = doc.save();
    assert!(history.undo(&mut doc));
    assert_eq!(doc.save(), before);
}
