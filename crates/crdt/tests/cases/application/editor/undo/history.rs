//! Which changes become steps.

use super::*;

#[test]
fn typed_word_goes_in_one_step_and_imported_content_stays() {
    let [mut user] = users(&json!({}));
    let import = json!({"title": "buy "});
    user.doc.change(|book| Book::fill(book, &import)).unwrap();
    for key in ["t", "e", "a"] {
        (user.history).amend(&mut user.doc, |book| book.title().push_str(key));
    }
    user.undo();
    assert!(!user.history.undo(&mut user.doc));
    assert_eq!(user.doc.title.to_string(), "buy ");
    user.redo();
    (user.history).amend(&mut user.doc, |book| book.title().push_str("!"));
    user.undo();
    assert_eq!(user.doc.title.to_string(), "buy tea");
}

#[test]
fn only_a_change_with_edits_discards_the_steps_to_redo() {
    let [mut user] = users(&json!({}));
    user.change(|book| book.title().set("a"));
    user.undo();
    let failed = user.history.try_change(&mut user.doc, |book| {
        book.votes().add(1);
        book.title().remove(..9)
    });
    assert!(failed.is_err() && user.doc.votes.value() == 0);
    assert_eq!((user.history.undo_len(), user.history.redo_len()), (0, 1));
    user.change(|book| book.votes().add(1));
    assert_eq!((user.history.undo_len(), user.history.redo_len()), (1, 0));
}

#[test]
fn limit_drops_the_oldest_steps_and_clear_drops_all() {
    let [mut user] = users(&json!({}));
    user.history = user.history.with_limit(2);
    for key in ["a", "b", "c"] {
        user.change(|book| book.title().push_str(key));
    }
    while user.history.undo(&mut user.doc) {}
    assert_eq!(user.doc.title.to_string(), "a");
    user.redo();
    user.history.clear();
    assert_eq!((user.history.undo_len(), user.history.redo_len()), (0, 0));
}

#[test]
fn scope_leaves_the_rest_of_a_change_in_place() {
    let [mut user] = users(&card());
    let id = user.doc.notes.id_at(0).unwrap();
    user.history = (user.history).with_scope(move |book| Some(&book.notes.by_id(id)?.body));
    user.change(|book| {
        book.notes().push(|_| ());
        book.notes().move_item(0, 1).unwrap();
        book.notes().update(1, |it| it.body().set("jam")).unwrap();
        book.notes().update(1, |it| it.title().set("1")).unwrap();
    });
    user.change(|book| book.votes().add(1));
    let mut expected = view(&user.doc);
    expected["notes"][1]["body"] = json!("buy tea");
    user.undo();
    assert_eq!((view(&user.doc), user.history.undo_len()), (expected, 0));
}

#[test]
fn history_that_is_far_behind_reverts_only_its_own_step() {
    let [mut user] = users(&json!({}));
    user.change(|book| book.title().set("a"));
    (0..2000).for_each(|_| user.doc.change(|book| book.votes().add(1)));
    user.undo();
    assert_eq!((user.doc.title.len(), user.doc.votes.value()), (0, 2000));
}

#[test]
fn another_handle_starts_without_steps() {
    let [mut user] = users(&json!({}));
    user.change(|book| book.title().set("a"));
    user.doc = Doc::open(&user.doc.save().unwrap()).unwrap();
    assert!(!user.history.undo(&mut user.doc));
    user.change(|book| book.title().set("b"));
    user.undo();
    assert_eq!(user.doc.title.to_string(), "a");
}
