//! Undo and redo among the changes of other users.

mod history;
mod retracing;

use crdt::sequence::Bias;
use crdt::undo::History;
use serde_json::json;

use super::*;

struct User {
    doc: Doc,
    history: History<Book>,
}

impl User {
    fn change<R>(&mut self, change: impl FnOnce(&mut Edit<'_, Book>) -> R) -> R {
        self.history.change(&mut self.doc, change)
    }

    fn undo(&mut self) {
        assert!(self.history.undo(&mut self.doc));
    }

    fn redo(&mut self) {
        assert!(self.history.redo(&mut self.doc));
    }
}

fn users<const N: usize>(start: &Value) -> [User; N] {
    copies(start).map(|doc| User {
        history: History::new(&doc).unwrap(),
        doc,
    })
}

/// Merges in both directions, and returns the view on which the users agree.
fn sync(a: &mut User, b: &mut User) -> Value {
    merge(&mut a.doc, &b.doc);
    merge(&mut b.doc, &a.doc);
    assert_eq!(view(&a.doc), view(&b.doc));
    view(&a.doc)
}

fn card() -> Value {
    json!({"notes": [{"title": "0", "body": "buy tea", "steps": ["go", "pay"]}]})
}

fn edit_card(user: &mut User, change: impl FnOnce(&mut Edit<'_, Note>)) {
    user.change(|book| book.notes().update(0, change)).unwrap();
}

#[test]
fn word_that_two_users_delete_and_restore_appears_once_and_can_be_deleted() {
    for syncs_first in [false, true] {
        let [mut a, mut b] = users(&json!({"title": "héllo"}));
        a.change(|book| book.title().set(""));
        b.change(|book| book.title().set(""));
        if syncs_first {
            sync(&mut a, &mut b);
        }
        a.undo();
        b.undo();
        assert_eq!(sync(&mut a, &mut b)["title"], "héllo");
        assert_eq!(a.doc.title.len(), 5);
        b.change(|book| book.title().remove(1..3)).unwrap();
        assert_eq!(sync(&mut a, &mut b)["title"], "hlo");
    }
}

#[test]
fn restored_card_keeps_its_id_and_has_the_concurrent_edits_in_place() {
    for syncs_first in [false, true] {
        let [mut a, mut b] = users(&card());
        let id = a.doc.notes.id_at(0);
        a.change(|book| book.notes().remove(0)).unwrap();
        edit_card(&mut b, |note| {
            note.body().insert(4, "green ").unwrap();
            note.steps().insert(1, |it| it.set("pick")).unwrap();
        });
        if syncs_first {
            assert_eq!(sync(&mut a, &mut b)["notes"], json!([]));
        }
        a.undo();
        let whole =
            json!([{"title": "0", "body": "buy green tea", "steps": ["go", "pick", "pay"]}]);
        assert_eq!(sync(&mut a, &mut b)["notes"], whole);
        assert_eq!(b.doc.notes.id_at(0), id);
    }
}

#[test]
fn every_container_restores_a_removed_value_with_the_concurrent_typing() {
    let all = |text: &str| {
        json!({"by_number": {"1": text}, "lines": [text], "summary": text,
        "texts": {"k": text}, "block": {"Paragraph": text}})
    };
    let [mut a, mut b] = users(&all("ac"));
    a.change(|book| {
        book.by_number().remove(&1);
        book.lines().clear();
        book.summary().remove();
        book.texts().remove("k");
        book.block().set_divider();
    });
    b.change(|book| {
        book.by_number().update(1, |it| it.set("abc"));
        book.lines().update(0, |it| it.set("abc")).unwrap();
        book.summary().update(|it| it.set("abc"));
        book.texts().update("k".into(), |it| it.set("abc"));
        book.block().paragraph().unwrap().set("abc");
    });
    sync(&mut a, &mut b);
    a.undo();
    let [expected] = copies(&all("abc"));
    assert_eq!(sync(&mut a, &mut b), view(&expected));
}

#[test]
fn card_that_two_users_remove_and_restore_appears_once() {
    let [mut a, mut b] = users(&card());
    for user in [&mut a, &mut b] {
        user.change(|book| book.notes().clear());
        user.undo();
    }
    assert_eq!(sync(&mut a, &mut b)["notes"], card()["notes"]);
}

#[test]
fn write_of_another_user_survives_the_undo_of_a_register() {
    for is_concurrent in [false, true] {
        let [mut a, mut b] = users(&card());
        edit_card(&mut a, |note| note.title().set("1"));
        if !is_concurrent {
            sync(&mut a, &mut b);
        }
        edit_card(&mut b, |note| note.title().set("2"));
        if !is_concurrent {
            sync(&mut a, &mut b);
        }
        a.undo();
        assert_eq!(sync(&mut a, &mut b)["notes"][0]["title"], "2");
    }
}

#[test]
fn overwrite_can_be_undone_after_another_user_has_removed_and_restored_it() {
    let [mut a, mut b] = users(&card());
    edit_card(&mut a, |note| note.title().set("1"));
    sync(&mut a, &mut b);
    b.change(|book| book.notes().clear());
    b.undo();
    sync(&mut a, &mut b);
    a.undo();
    assert_eq!(sync(&mut a, &mut b)["notes"], card()["notes"]);
}

#[test]
fn register_that_two_users_overwrite_and_undo_has_its_old_value() {
    let [mut a, mut b] = users(&card());
    edit_card(&mut a, |note| note.title().set("1"));
    edit_card(&mut b, |note| note.title().set("2"));
    sync(&mut a, &mut b);
    a.undo();
    b.undo();
    assert_eq!(sync(&mut a, &mut b)["notes"][0]["title"], "0");
}

#[test]
fn undo_of_an_edit_does_not_bring_back_a_value_that_another_user_removed() {
    let start =
        json!({"notes": card()["notes"], "texts": {"k": "x"}, "lines": ["x"], "summary": "x"});
    let [mut a, mut b] = users(&start);
    a.change(|book| {
        book.notes().update(0, |it| it.title().clear()).unwrap();
        book.texts().update("k".into(), |it| it.set("y"));
        book.lines().update(0, |it| it.set("y")).unwrap();
        book.summary().update(|it| it.set("y"));
    });
    sync(&mut a, &mut b);
    b.change(|book| {
        book.notes().clear();
        book.texts().clear();
        book.lines().clear();
        book.summary().remove();
    });
    sync(&mut a, &mut b);
    a.undo();
    assert_eq!(*a.doc, *b.doc);
    assert_eq!(view(&a.doc), view(&empty()));
}

#[test]
fn undo_of_typing_deletes_characters_that_another_user_restored() {
    let [mut a, mut b] = users(&json!({}));
    a.change(|book| book.title().set("x"));
    sync(&mut a, &mut b);
    b.change(|book| book.title().set(""));
    b.undo();
    assert_eq!(sync(&mut a, &mut b)["title"], "x");
    a.undo();
    assert_eq!(sync(&mut a, &mut b)["title"], "");
}

#[test]
fn cursors_select_the_same_characters_after_they_are_restored() {
    let [mut a, mut b] = users(&json!({"title": "buy tea now"}));
    let ends = [(4, Bias::Right), (7, Bias::Left)];
    let selection = ends.map(|(at, bias)| a.doc.title.cursor(at, bias).unwrap());
    a.change(|book| book.title().remove(4..7)).unwrap();
    sync(&mut a, &mut b);
    b.change(|book| book.title().insert(4, "green ")).unwrap();
    sync(&mut a, &mut b);
    a.undo();
    let [start, end] = selection.map(|it| a.doc.title.resolve(it).unwrap());
    assert_eq!(a.doc.title.slice(start..end).unwrap(), "tea");
    assert_eq!(start, 10);
}

#[test]
fn item_moves_back_unless_another_user_has_moved_it() {
    let [mut a, mut b] = users(&json!({"lines": ["a", "b", "c"]}));
    a.change(|book| book.lines().move_item(0, 2)).unwrap();
    b.change(|book| book.lines().insert(0, |it| it.set("n")))
        .unwrap();
    sync(&mut a, &mut b);
    a.undo();
    assert_eq!(sync(&mut a, &mut b)["lines"], json!(["n", "a", "b", "c"]));
    a.redo();
    sync(&mut a, &mut b);
    b.change(|book| book.lines().move_item(3, 2)).unwrap();
    sync(&mut a, &mut b);
    a.undo();
    assert_eq!(sync(&mut a, &mut b)["lines"], json!(["n", "b", "a", "c"]));
}

#[test]
fn concurrent_move_wins_over_an_undo_until_it_is_undone_too() {
    for (syncs_first, is_swapped) in [(false, false), (true, false), (true, true)] {
        let mut users = [1, 2].map(|id| {
            let mut doc = Doc::new_with_random(ObjectId(7), id);
            doc.fill_template(&json!({"lines": ["a", "b", "c"]}))
                .unwrap();
            User {
                history: History::new(&doc).unwrap(),
                doc,
            }
        });
        users.rotate_left(is_swapped.into());
        let [a, b] = &mut users;
        a.change(|book| book.lines().move_item(0, 2)).unwrap();
        b.change(|book| book.lines().move_item(0, 1)).unwrap();
        if syncs_first {
            sync(a, b);
        }
        a.undo();
        assert_eq!(sync(a, b)["lines"], json!(["b", "a", "c"]));
        b.undo();
        assert_eq!(sync(a, b)["lines"], json!(["a", "b", "c"]));
    }
}

#[test]
fn undo_of_an_insertion_leaves_no_empty_item_after_another_user_restored_it() {
    let [mut a, mut b] = users(&json!({}));
    a.change(|book| book.lines().push(|it| it.set("x")));
    sync(&mut a, &mut b);
    b.change(|book| book.lines().clear());
    b.undo();
    sync(&mut a, &mut b);
    a.undo();
    assert_eq!(sync(&mut a, &mut b)["lines"], json!([]));
}

#[test]
fn undo_keeps_what_another_user_added_to_a_count_a_set_and_a_shared_new_record() {
    let [mut a, mut b] = users(&json!({"votes": 10}));
    for (user, number) in [(&mut a, 1), (&mut b, 2)] {
        user.change(|book| {
            book.votes().add(number.into());
            book.tags().extend([number, 7]);
            book.summary().update(|it| it.set(&number.to_string()));
        });
    }
    let only_b = view(&b.doc);
    assert_eq!(sync(&mut a, &mut b)["votes"], 13);
    a.undo();
    assert_eq!(sync(&mut a, &mut b), only_b);
}

#[test]
fn redo_restores_a_shared_new_record_that_its_last_creator_has_undone() {
    let [mut a, mut b] = users(&json!({}));
    a.change(|book| book.summary().update(|it| it.set("a")));
    b.change(|book| book.summary().update(|it| it.set("b")));
    sync(&mut a, &mut b);
    a.undo();
    a.redo();
    b.undo();
    sync(&mut a, &mut b);
    a.undo();
    assert_eq!(sync(&mut a, &mut b)["summary"], Value::Null);
    a.redo();
    assert_eq!(sync(&mut a, &mut b)["summary"], "a");
}

#[test]
fn undo_of_a_reset_skips_the_total_that_its_writer_has_brought_back() {
    for syncs_first in [true, false] {
        let [mut a, mut b] = users(&json!({}));
        b.change(|book| book.votes().add(10));
        sync(&mut a, &mut b);
        a.change(|book| book.votes().reset());
        b.change(|book| book.votes().add(1));
        if syncs_first {
            sync(&mut a, &mut b);
        }
        a.undo();
        assert_eq!(sync(&mut a, &mut b)["votes"], 11);
    }
}

#[test]
fn count_that_two_users_reset_and_restore_counts_once() {
    for (is_writer, syncs_first) in [(true, true), (true, false), (false, true), (false, false)] {
        let [mut a, mut b, mut c] = users(&json!({}));
        let writer = if is_writer { &mut b } else { &mut c };
        writer.change(|book| book.votes().add(10));
        sync(&mut b, &mut c);
        sync(&mut a, &mut b);
        a.change(|book| book.votes().reset());
        b.change(|book| book.votes().reset());
        a.undo();
        if syncs_first {
            sync(&mut a, &mut b);
        }
        b.undo();
        assert_eq!(sync(&mut a, &mut b)["votes"], 10);
    }
}

#[test]
fn undo_of_a_reset_restores_a_count_that_another_user_has_restored_and_reset_again() {
    let [mut a, mut b, mut c] = users(&json!({}));
    b.change(|book| book.votes().add(10));
    sync(&mut a, &mut b);
    sync(&mut c, &mut b);
    a.change(|book| book.votes().reset());
    c.change(|book| book.votes().reset());
    a.undo();
    a.redo();
    sync(&mut a, &mut c);
    c.undo();
    assert_eq!(sync(&mut a, &mut c)["votes"], 10);
}

#[test]
fn undo_of_an_addition_does_nothing_after_another_user_has_reset_the_count() {
    let [mut a, mut b] = users(&json!({}));
    a.change(|book| book.votes().add(5));
    sync(&mut a, &mut b);
    b.change(|book| book.votes().reset());
    sync(&mut a, &mut b);
    a.undo();
    assert_eq!(a.doc.votes.value(), 0);
}
