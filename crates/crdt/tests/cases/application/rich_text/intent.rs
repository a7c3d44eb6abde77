//! Concurrent formats that must mean what their users did, in both orders of replica IDs.

use crdt::Tree;
use crdt::laws::Choices;
use serde_json::Map;

use super::*;
use crate::samples::sample;

/// Returns two copies in each order of their replica IDs.
fn orders(content: &str) -> [[Doc; 2]; 2] {
    let mut swapped = copies(content);
    swapped.reverse();
    [copies(content), swapped]
}

fn insert(doc: &mut Doc, at: usize, text: &str, attributes: &Value) {
    let delta = json!([{"retain": at}, {"insert": text, "attributes": attributes}]);
    doc.change(|it| it.apply_delta(&delta)).unwrap();
}

fn red() -> Value {
    json!({"color": "red"})
}

/// Checks the text of a document whose concurrent insertions can be in either order.
#[track_caller]
fn assert_one_of(doc: &Doc, expected: &[&str]) {
    assert!(expected.contains(&&*show(doc)), "{}", show(doc));
}

#[test]
fn word_that_is_typed_beside_a_concurrent_red_letter_is_plain() {
    for is_deleted in [false, true] {
        for [mut a, mut b] in orders("a\n") {
            insert(&mut a, 1, "R", &red());
            if is_deleted {
                a.change(|it| it.remove(1..2)).unwrap();
            }
            insert(&mut b, 1, "word", &Value::Null);
            sync(&mut a, &mut b);
            assert_one_of(&a, &["aword\n", "a<color:R>word\n", "aword<color:R>\n"]);
        }
    }
}

#[test]
fn plain_word_and_red_letter_after_a_red_letter_keep_their_formats() {
    for [mut a, mut b] in orders("a\n") {
        insert(&mut a, 1, "R", &red());
        sync(&mut a, &mut b);
        for (at, letter) in (2..).zip(["w", "o", "r", "d"]) {
            insert(&mut b, at, letter, &Value::Null);
        }
        insert(&mut a, 2, "S", &red());
        sync(&mut a, &mut b);
        assert_one_of(&a, &["a<color:RS>word\n", "a<color:R>word<color:S>\n"]);
    }
}

#[test]
fn text_that_is_typed_in_a_concurrently_bolded_word_is_bold() {
    for [mut a, mut b] in orders("tea\n") {
        a.change(|it| it.format(..3, "bold", true)).unwrap();
        insert(&mut b, 1, "x", &Value::Null);
        sync(&mut a, &mut b);
        assert_eq!(show(&a), "<bold:txea>\n");
    }
}

#[test]
fn thousand_bold_keystrokes_make_one_mark_and_small_messages() {
    let [mut a, mut b] = copies("\n");
    for at in 0..1000 {
        insert(&mut a, at, "x", &json!({"bold": true}));
        while let Some(message) = a.sync_message("b").unwrap() {
            assert!(at < 2 || message.len() < 150, "{} bytes", message.len());
            b.receive("a", &message).unwrap();
            let Some(reply) = b.sync_message("a").unwrap() else {
                break;
            };
            a.receive("b", &reply).unwrap();
        }
    }
    assert_eq!(show(&b), format!("<bold:{}>\n", "x".repeat(1000)));
    assert_eq!(marks(&b), 1);
    assert!(b.save().unwrap().len() < 1300);
}

#[test]
fn word_that_is_unbolded_while_its_author_keeps_typing_is_plain() {
    for [mut a, mut b] in orders("\n") {
        insert(&mut a, 0, "buy t", &json!({"bold": true}));
        sync(&mut a, &mut b);
        b.change(|it| it.unformat(..3, "bold")).unwrap();
        insert(&mut a, 5, "e", &json!({"bold": true}));
        insert(&mut a, 6, "a", &json!({"bold": true}));
        sync(&mut a, &mut b);
        assert_eq!(show(&a), "buy<bold: tea>\n");
    }
}

#[test]
fn line_gets_one_of_two_concurrent_kinds_and_keeps_its_alignment() {
    for [mut a, mut b] in orders("tea\n") {
        let heading =
            json!([{"retain": 3}, {"retain": 1, "attributes": {"header": 1, "list": null}}]);
        a.change(|it| it.apply_delta(&heading)).unwrap();
        b.change(|it| it.format(3.., "list", "bullet")).unwrap();
        a.change(|it| it.format(3.., "align", "right")).unwrap();
        sync(&mut a, &mut b);
        assert_one_of(&a, &["tea<align,header:\n>", "tea<align,list:\n>"]);
        a.change(|it| it.format(3.., "blockquote", true)).unwrap();
        assert_eq!(show(&a), "tea<align,blockquote:\n>");
    }
}

#[test]
fn lines_that_are_added_after_a_concurrently_bolded_line_are_plain() {
    for [mut a, mut b] in orders("tea\n") {
        a.change(|it| it.format(..3, "bold", true)).unwrap();
        insert(&mut b, 3, "\nmilk\nrice", &Value::Null);
        sync(&mut a, &mut b);
        assert_eq!(show(&a), "<bold:tea>\nmilk\nrice\n");
        a.change(|it| it.insert(3, "s")).unwrap();
        assert_eq!(show(&a), "<bold:teas>\nmilk\nrice\n");
        insert(&mut b, 3, "!", &Value::Null);
        sync(&mut a, &mut b);
        assert_eq!(
            a.attributes_at(a.to_string().find('!').unwrap()),
            Some(Map::new())
        );
    }
}

/// Users type `r` in red and `p` without formats, in notes that they also move and remove.
#[test]
fn notes_in_a_tree_have_only_the_formats_that_their_writers_gave() {
    for seed in 0..sample(8, 10_000) {
        let has_undo = seed % 2 == 1;
        let has_deletions = seed % 4 > 0;
        // An undo or a deletion takes a format from the text that is typed into it concurrently. If
        // an undo restores that format, it also covers the text that was typed there meanwhile.
        let mut has_lost_format = false;
        let choices = &mut Choices::new(seed);
        let mut users = [1, 2, 3].map(|id| {
            let document = Document::<Tree<RichText>>::new_with_random(ObjectId(1), id);
            let mut doc = crdt::Doc::from(document);
            doc.fill_template(&json!([{"value": "\n"}, {"value": "\n"}]))
                .unwrap();
            (doc, Value::Null)
        });
        for _ in 0..40 {
            let file = users[choices.pick(3)].0.save().unwrap();
            let (doc, view) = &mut users[choices.pick(3)];
            let ids = Vec::from_iter(doc.iter().map(|(id, _)| id));
            let [id, parent] =
                [0, 1].map(|more| ids.get(choices.pick(ids.len().max(1) + more)).copied());
            match (choices.pick(24), id) {
                (0..=6, _) => drop(doc.merge(&file).unwrap()),
                (7 | 8, _) | (_, None) => {
                    if has_undo {
                        doc.undo();
                    }
                }
                (9, _) => drop(doc.redo()),
                (10, Some(id)) => doc.change(|it| it.remove(id)).unwrap(),
                // A move into the node's own subtree is refused.
                (11 | 12, Some(id)) => drop(doc.change(|it| it.move_node(id, parent, 0))),
                (choice, Some(id)) => {
                    let len = doc.get(id).unwrap().len();
                    let at = choices.pick(len + 1);
                    let op = match choice {
                        13 | 14 if has_deletions => json!({"delete": (len - at).min(2)}),
                        15..=19 => json!({"insert": "rr", "attributes": red()}),
                        _ => json!({"insert": "pp"}),
                    };
                    let delta = json!([{"retain": at}, op]);
                    let edited = doc.change(|it| it.update(id, |note| note.apply_delta(&delta)));
                    edited.unwrap().unwrap();
                }
            }
            for patch in doc.patches().unwrap() {
                patch.apply(view).unwrap();
            }
            assert_eq!(*view, doc.to_json().unwrap(), "seed {seed}");
            for cell in doc.iter().flat_map(|(_, note)| quill::cells(&ops(note))) {
                let is_red = cell["attributes"] == red();
                let was_given = cell["insert"] == "r";
                has_lost_format |= was_given && !is_red;
                assert!(has_deletions || !has_lost_format, "seed {seed}");
                assert!(
                    was_given || !is_red || (has_undo && has_lost_format),
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn undo_of_a_step_that_unbolds_and_deletes_a_word_restores_it_in_bold() {
    let [a, _] = copies(json!([{"insert": "tea", "attributes": {"bold": true}}, {"insert": "!"}]));
    let mut a = crdt::Doc::from(a);
    a.change(|it| it.unformat(..3, "bold").map(|()| it.remove(..3)))
        .unwrap()
        .unwrap();
    a.undo();
    assert_eq!(show(&a), "<bold:tea>!");
}
