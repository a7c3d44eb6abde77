//! Undo and redo, while another user edits.

use crdt::laws::Choices;
use crdt::undo::History;

use super::quill::{article, cells, random_delta};
use super::*;
use crate::samples::sample;

type Change = fn(&mut crdt::Edit<'_, RichText>);

/// Makes a change, lets another user make the next one, and undoes the first. Checks that redo and
/// a second undo revisit the views, and returns the text.
fn undone(content: impl Into<Value>, own: Change, other: Change) -> String {
    let [mut a, mut b] = copies(content);
    let mut history = History::new(&a).unwrap();
    history.change(&mut a, own);
    sync(&mut a, &mut b);
    b.change(other);
    sync(&mut a, &mut b);
    let before = ops(&a);
    history.undo(&mut a);
    sync(&mut a, &mut b);
    history.redo(&mut a);
    assert_eq!(ops(&a), before);
    history.undo(&mut a);
    assert_eq!(ops(&a), ops(&b));
    show(&a)
}

#[test]
fn undo_of_a_format_keeps_earlier_and_later_formats_of_others() {
    let start = json!([{"insert": "ab", "attributes": {"bold": true}}, {"insert": "cde"}]);
    let later: Change = |it| {
        it.unformat(..1, "bold").unwrap();
        it.format(3..4, "bold", true).unwrap();
    };
    let text = undone(start, |it| it.format(.., "bold", true).unwrap(), later);
    assert_eq!(text, "a<bold:b>c<bold:d>e");
}

#[test]
fn undo_of_typing_keeps_a_format_that_ends_in_the_typed_text() {
    let text = undone(
        "tea",
        |it| it.push_str("pot"),
        |it| it.format(1..5, "link", 1).unwrap(),
    );
    assert_eq!(text, "t<link:ea>");
}

#[test]
fn undo_of_typing_keeps_the_formats_of_text_that_continues_it() {
    let bold_over_plain: Change = |it| {
        let delta = json!([{"insert": "hot", "attributes": {"bold": true}}, {"delete": 3}]);
        it.apply_delta(&delta).unwrap();
    };
    let text = undone("tea.", bold_over_plain, |it| it.insert(3, "ter").unwrap());
    assert_eq!(text, "<bold:ter>tea.");

    let link = json!([{"insert": "teas", "attributes": {"link": 1}}]);
    let text = undone(
        link,
        |it| it.splice(3.., "!").unwrap(),
        |it| it.push_str("?"),
    );
    assert_eq!(text, "<link:tea>?<link:s>");
}

#[test]
fn restored_text_does_not_take_the_format_of_the_text_beside_it() {
    let delete: Change = |it| it.remove(3..6).unwrap();
    let text = undone("teapot.", delete, |it| {
        it.format(..3, "bold", true).unwrap();
    });
    assert_eq!(text, "<bold:tea>pot.");
    let text = undone("teapot.", delete, |it| {
        let delta = json!([{"retain": 3}, {"insert": "X", "attributes": {"italic": true}}]);
        it.apply_delta(&delta).unwrap();
    });
    assert_eq!(text, "tea<italic:X>pot.");
    let link = json!([{"insert": "teapot", "attributes": {"link": 1}}]);
    let text = undone(
        link,
        |it| it.remove(..3).unwrap(),
        |it| it.unformat(.., "link").unwrap(),
    );
    assert_eq!(text, "<link:tea>pot");
}

#[test]
fn format_that_follows_an_undo_wins_over_the_redo() {
    for swaps in 0..2 {
        let mut both = copies("tea");
        both.rotate_left(swaps);
        let [a, b] = &mut both;
        let mut history = History::new(a).unwrap();
        history
            .change(a, |it| it.format(.., "color", "red"))
            .unwrap();
        history.undo(a);
        sync(a, b);
        b.change(|it| it.format(.., "color", "blue")).unwrap();
        assert_eq!(marks(b), 1);
        sync(a, b);
        history.redo(a);
        assert_eq!(ops(a)[0]["attributes"]["color"], "blue");
    }
}

#[test]
fn two_users_who_delete_and_undo_restore_formats_and_embeds_once() {
    for syncs_between in [false, true] {
        let [mut a, mut b] = copies(article());
        let [mut of_a, mut of_b] = [&a, &b].map(|doc| History::new(doc).unwrap());
        of_a.change(&mut a, |it| it.set(""));
        of_b.change(&mut b, |it| it.set(""));
        sync(&mut a, &mut b);
        of_a.undo(&mut a);
        if syncs_between {
            sync(&mut a, &mut b);
        }
        of_b.undo(&mut b);
        sync(&mut a, &mut b);
        assert_eq!(ops(&a), article());
    }
}

#[test]
fn undo_and_redo_retrace_random_change_deltas() {
    for seed in 0..sample(15, 2000) {
        let [mut a, _] = copies(article());
        let choices = &mut Choices::new(seed);
        let mut history = History::new(&a).unwrap();
        let mut views = vec![ops(&a)];
        for _ in 0..8 {
            let delta = random_delta(&cells(&ops(&a)), choices).0;
            let before = RichText::clone(&a);
            history.change(&mut a, |it| it.apply_delta(&delta)).unwrap();
            views.extend((*a != before).then(|| ops(&a)));
        }
        for view in views.iter().rev().skip(1) {
            history.undo(&mut a);
            assert_eq!(ops(&a), *view, "seed {seed}");
        }
        for view in &views[1..] {
            history.redo(&mut a);
            assert_eq!(ops(&a), *view, "seed {seed}");
        }
    }
}
