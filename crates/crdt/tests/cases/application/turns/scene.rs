//! Helpers for the directed tests.

use crdt::view::View as _;
use crdt::{Doc, Document, Edit, ObjectId};
use serde_json::{Value, json};

use super::board::*;

pub(super) type User = Doc<Page>;

const HIGH_ID: u64 = 0xffff << 48;

/// Returns two users, with a low and a high ID, in both orders.
pub(super) fn pairs(board: &Value) -> [[User; 2]; 2] {
    [[1, HIGH_ID], [HIGH_ID, 1]].map(|ids| ids.map(|id| user(id, board)))
}

pub(super) fn user(id: u64, board: &Value) -> User {
    let mut user = User::from(Document::new_with_random(ObjectId(1), id));
    fill(&mut user, board);
    user
}

pub(super) fn fill(user: &mut User, board: &Value) {
    user.fill_template(&json!({"board": board})).unwrap();
}

pub(super) fn change(user: &mut User, change: &dyn Fn(&mut Edit<'_, Board<Card>>)) {
    user.change(|page| change(&mut page.board()));
}

/// Edits the first card of the record list.
pub(super) fn in_card(user: &mut User, edit: &dyn Fn(&mut Edit<'_, Card>)) {
    change(user, &|board| board.record_list().update(0, edit).unwrap());
}

pub(super) fn remove_cards(user: &mut User) {
    change(user, &|board| board.record_list().clear());
}

pub(super) fn view(user: &User) -> Value {
    user.board.to_json().unwrap()
}

/// Merges in both directions, and returns the board on which the users agree.
pub(super) fn sync(a: &mut User, b: &mut User) -> Value {
    a.merge(&b.save().unwrap()).unwrap();
    b.merge(&a.save().unwrap()).unwrap();
    assert_eq!(view(a), view(b));
    view(a)
}
