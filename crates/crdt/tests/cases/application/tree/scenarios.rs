//! Concurrent and impossible edits.

use crdt::sequence::{PositionError, TreeError};

use super::*;

/// Returns the outcomes with `first` on the lesser and on the greater replica ID.
fn concurrently(start: &str, first: Change, second: Change) -> [String; 2] {
    [[first, second], [second, first]].map(|[first, second]| {
        let [mut a, mut b] = copies(start);
        a.change(first);
        b.change(second);
        exchange(&mut a, &mut b)
    })
}

#[test]
fn later_move_of_a_cycle_leaves_its_node_at_its_parent_and_index() {
    let later: Change = |t| {
        push(t, '/', "Z");
        shift(t, 'X', 'Y', 0);
    };
    let outcomes = concurrently("P(A X B) Q(C Y D)", |t| shift(t, 'Y', 'X', 0), later);
    assert_eq!(outcomes, ["P(A X(Y) B) Q(C D) Z"; 2]);
}

#[test]
fn two_moves_of_one_node_give_the_parent_and_the_index_of_one_of_them() {
    let start = "Q(C D) X P(A B)";
    let to_q: Change = |t| shift(t, 'X', 'Q', 2);
    let mut outcomes = concurrently(start, |t| shift(t, 'X', 'P', 0), to_q);
    outcomes.sort();
    assert_eq!(outcomes, ["Q(C D X) P(A B)", "Q(C D) P(X A B)"]);
    let later: Change = |t| (0..2).for_each(|i| shift(t, 'X', 'P', 1 - i));
    assert_eq!(concurrently(start, later, to_q), ["Q(C D) P(X A B)"; 2]);
}

#[test]
fn node_moved_into_a_removed_folder_stays_where_it_was_even_if_reordered_there() {
    let reordered: Change = |t| (0..2).for_each(|index| shift(t, 'X', 'F', index));
    for moved in [|t: &mut Edit<'_, Names>| shift(t, 'X', 'F', 0), reordered] {
        let outcomes = concurrently("F(C) P(A X B)", |t| remove(t, 'F'), moved);
        assert_eq!(outcomes, ["P(A X B)"; 2]);
    }
}

#[test]
fn removal_wins_over_a_move_and_an_update_in_the_subtree() {
    let changes: [Change; 2] = [|t| shift(t, 'X', 'G', 0), |t| exclaim(t, 'X')];
    for change in changes {
        assert_eq!(concurrently("F(X) G", |t| remove(t, 'F'), change), ["G"; 2]);
    }
}

#[test]
fn node_moved_out_of_a_folder_that_goes_to_the_trash_is_kept() {
    let outcomes = concurrently(
        "F(X) T",
        |t| shift(t, 'F', 'T', 0),
        |t| shift(t, 'X', '/', 0),
    );
    assert_eq!(outcomes, ["X T(F)"; 2]);
}

#[test]
fn node_inserted_into_a_removed_folder_goes_to_the_grandparent_or_the_top_level() {
    let start = "R(P(A F B))";
    let insert: Change = |t| push(t, 'F', "X");
    assert_eq!(
        concurrently(start, |t| remove(t, 'F'), insert),
        ["R(P(A X B))"; 2]
    );
    assert_eq!(concurrently(start, |t| remove(t, 'P'), insert), ["R X"; 2]);
}

#[test]
fn move_and_update_both_apply() {
    let outcomes = concurrently("F X", |t| shift(t, 'X', 'F', 0), |t| exclaim(t, 'X'));
    assert_eq!(outcomes, ["F(X!)"; 2]);
}

#[test]
fn concurrent_insertions_do_not_interleave() {
    let first: Change = |t| ["A", "B"].iter().for_each(|name| push(t, 'F', name));
    let second: Change = |t| ["X", "Y"].iter().for_each(|name| push(t, 'F', name));
    let mut outcomes = concurrently("F", first, second);
    outcomes.sort();
    assert_eq!(outcomes, ["F(A B X Y)", "F(X Y A B)"]);
}

#[test]
fn reordering_a_node_does_not_make_it_the_loser_of_a_cycle() {
    let reordered: Change = |t| {
        shift(t, 'X', 'C', 0);
        shift(t, 'C', 'Y', 1);
    };
    let outcomes = concurrently("X Y(C D)", reordered, |t| shift(t, 'Y', 'X', 0));
    assert_eq!(outcomes, ["Y(D C(X))"; 2]);
}

#[test]
fn edit_that_opens_a_cycle_moves_no_unrelated_node_and_overrides_no_concurrent_move() {
    let [mut a, mut b] = copies("X Y Z");
    a.change(|t| shift(t, 'X', 'Y', 0));
    b.change(|t| shift(t, 'Y', 'X', 0));
    assert_eq!(exchange(&mut a, &mut b), "Y(X) Z");
    b.change(|t| shift(t, 'X', '/', 0));
    assert_eq!(outline(&rebuilt(&b)), "X Y Z");
    a.change(|t| shift(t, 'Y', 'Z', 0));
    assert_eq!(exchange(&mut a, &mut b), "X Z(Y)");
}

#[test]
fn impossible_edit_is_an_error_and_changes_nothing() {
    let [mut doc] = copies("F(X(Y)) G");
    let [f, x, y, gone] = ['F', 'X', 'Y', 'G'].map(|it| find(&doc, it).unwrap());
    doc.change(|t| remove(t, 'G'));
    let before = doc.save();
    doc.change(|t| {
        let unknown = Err(TreeError::UnknownNode(gone));
        assert_eq!(t.push(Some(gone), |_| {}).map(drop), unknown);
        assert_eq!(t.update(gone, |_| {}), unknown);
        assert_eq!(t.remove(gone), unknown);
        assert_eq!(t.move_node(gone, None, 0), unknown);
        assert_eq!(t.move_node(x, Some(gone), 0), unknown);
        assert_eq!(t.move_node(f, Some(y), 0), Err(TreeError::Cycle(f)));
        assert_eq!(t.move_node(y, Some(y), 0), Err(TreeError::Cycle(y)));
        let beyond = |position, len| Err(PositionError::OutOfRange { position, len }.into());
        assert_eq!(t.insert(None, 2, |_| {}).map(drop), beyond(2, 1));
        assert_eq!(t.move_node(f, None, 1), beyond(1, 0));
        assert_eq!(t.move_node(x, None, usize::MAX), beyond(usize::MAX, 1));
        assert_eq!(t.move_node(x, Some(f), 0), Ok(()));
    });
    assert_eq!(doc.save(), before);
    assert_eq!(
        (doc.get(gone), doc.parent(gone), doc.index_of(gone)),
        (None, None, None)
    );
}

#[test]
fn removal_after_an_earlier_read_keeps_the_nodes_inserted_since() {
    let mut tree = replica(1);
    let _delta = tree.change(|t| push(t, '/', "F"));
    let read = tree.read_context();
    let _delta = tree.change(|t| push(t, 'F', "X"));
    let _delta = tree.change_seen(&read, |t| remove(t, 'F')).unwrap();
    assert_eq!([outline(&tree), outline(&rebuilt(&tree))], ["X"; 2]);
}
