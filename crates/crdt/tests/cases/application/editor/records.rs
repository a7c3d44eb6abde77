//! Containers in which a removal wins, and enums with mergeable fields.

use crdt::{Causal, CausalReplica, ReplicaId};
use serde_json::json;

use super::*;

#[test]
fn removed_note_stays_removed_whatever_is_done_to_it_concurrently() {
    let start = json!({"notes": [{"title": "t", "body": "text", "steps": ["a", "b"]}]});
    let edits: [Change; 3] = [
        |book| {
            book.notes()
                .update(0, |it| it.body().push_str("!"))
                .unwrap();
        },
        |book| {
            book.notes()
                .update(0, |it| it.body().remove(..1).unwrap())
                .unwrap();
        },
        |book| {
            book.notes()
                .update(0, |it| it.steps().move_item(0, 1).unwrap())
                .unwrap();
        },
    ];
    for edit in edits {
        let [mut a, mut b] = copies(&start);
        let id = a.notes.id_at(0).unwrap();
        a.change(|book| book.notes().remove(0)).unwrap();
        b.change(edit);
        assert_eq!(merge(&mut a, &b), [""; 0]);
        assert!(merge(&mut b, &a).contains(&"/notes".into()));
        for notes in [&a.notes, &b.notes] {
            assert!(notes.is_empty() && notes.iter().count() == 0);
            assert_eq!((notes.by_id(id), notes.index_of(id)), (None, None));
        }
    }
}

#[test]
fn removed_entry_stays_removed_and_starts_empty_if_it_is_created_again() {
    let start = json!({"by_number": {"7": "text"}});
    let typing: Change = |book| book.by_number().update(7, |it| it.push_str("!"));
    let removed = concurrently(&start, |book| book.by_number().remove(&7), typing);
    assert_eq!(removed["by_number"], json!({}));
    let backspace: Change = |book| book.by_number().update(7, |it| it.remove(..1)).unwrap();
    assert_eq!(
        concurrently(&start, |book| book.by_number().remove(&7), backspace),
        removed
    );
    let recreate: Change = |book| {
        book.by_number().clear();
        book.by_number().update(7, |_| ());
    };
    assert_eq!(
        concurrently(&start, recreate, typing)["by_number"],
        json!({"7": ""})
    );
}

#[test]
fn empty_note_exists_on_every_copy() {
    let merged = concurrently(&json!({}), |book| book.notes().push(|_| ()), |_| ());
    assert_eq!(merged["notes"].as_array().map(Vec::len), Some(1));
}

#[test]
fn concurrent_creations_merge_and_survive_a_removal_that_did_not_observe_them() {
    let create: Change = |book| book.summary().update(|it| it.push_str("x"));
    assert_eq!(concurrently(&json!({}), create, create)["summary"], "xx");
    let create_and_remove: Change = |book| {
        book.summary().update(|it| it.push_str("y"));
        book.summary().remove();
    };
    assert_eq!(
        concurrently(&json!({}), create, create_and_remove)["summary"],
        "x"
    );
}

#[test]
fn list_reports_its_path_when_a_concurrent_edit_brings_an_item_back() {
    let [mut a, mut b] = copies(&json!({"lines": ["a"]}));
    a.change(|book| book.lines().remove(0)).unwrap();
    b.change(|book| book.lines().update(0, |it| it.push_str("!")))
        .unwrap();
    assert_eq!(merge(&mut a, &b)[0], "/lines");
}

#[test]
fn containers_work_with_for_loops_and_indices() {
    let [doc] =
        copies(&json!({"lines": ["a", "b"], "notes": [{"body": "c"}], "by_number": {"1": "d"}}));
    let mut all = format!("{}{}", doc.lines[1], doc.notes[0].body);
    for line in &doc.lines {
        all.extend(line.chars());
    }
    for ((_, text), note) in (&doc.by_number).into_iter().zip(&doc.notes) {
        all.extend(note.body.chars().chain(text.chars()));
    }
    assert_eq!(all, "bcabcd");
}

#[test]
fn fields_of_a_variant_merge_and_a_switch_wins_over_them() {
    let start = json!({"block": {"Image": {"url": "a"}}});
    let caption: Change = |book| book.block().image_caption().unwrap().push_str("cat");
    let merged = concurrently(&start, caption, |book| {
        book.block().image_url().unwrap().set("b");
    });
    assert_eq!(
        merged["block"],
        json!({"Image": {"url": "b", "caption": "cat"}})
    );
    let switched = concurrently(&start, caption, |book| book.block().set_divider());
    assert_eq!(switched["block"], "Divider");
}

#[test]
fn losing_variant_appears_if_the_winner_is_removed_unaware_of_it() {
    let [mut a, mut b, mut c] = [2, 1, 3].map(|id| Doc::new_with_random(ObjectId(7), id));
    a.change(|book| book.block().set_divider());
    assert!(a.change(|book| book.block().paragraph().is_none()));
    b.change(|book| book.block().set_paragraph());
    b.change(|book| book.block().paragraph().unwrap().push_str("p"));
    merge(&mut c, &a);
    c.change(|book| book.block().clear());
    assert_eq!(merge(&mut a, &b), ["/block", "/block/Paragraph"]);
    assert!(matches!(a.block.get(), Some(Block::Divider)));
    merge(&mut a, &c);
    assert!(matches!(a.block.get(), Some(Block::Paragraph(text)) if text.len() == 1));
}

#[test]
fn variants_are_stored_by_name_and_an_unknown_one_is_refused() {
    #[derive(Crdt)]
    #[crdt(rename = "Block")]
    #[expect(
        clippy::large_enum_variant,
        reason = "the test needs a recursive variant"
    )]
    enum Newer<T: Crdt> {
        Type,
        #[crdt(rename = "Paragraph")]
        PlainText(T),
        Quote(OrList<OneOf<Self>>),
    }
    let mut newer = CausalReplica::<OneOf<Newer<Text>>>::new(ObjectId(1), ReplicaId(1));
    let read = |delta| serde_json::from_value::<Causal<OneOf<Block>>>(json!(delta));
    let known = read(newer.change(|it| {
        it.set_plain_text();
        it.plain_text().unwrap().push_str("p");
    }))
    .unwrap();
    assert_eq!(known.to_json().unwrap(), json!({"Paragraph": "p"}));
    let error = read(newer.change(|it| it.set_type()))
        .unwrap_err()
        .to_string();
    assert!(error.contains("unknown variant `Type`"), "{error}");
    let _ = newer.change(|it| it.set_quote());
    let _ = newer.change(|it| it.quote().unwrap().push(|inner| inner.set_type()));
    assert_eq!(newer.to_json().unwrap(), json!({"Quote": ["Type"]}));
}

#[test]
fn program_that_lacks_a_variant_still_delivers_its_own_edits() {
    #[derive(crdt::Value)]
    #[crdt(rename = "Status")]
    enum OldStatus {
        Open,
    }
    #[derive(Crdt)]
    #[crdt(rename = "Book")]
    struct OldBook {
        status: Register<OldStatus>,
        votes: TotalWinsCounter,
    }
    let [mut new] = copies(&json!({"status": {"Done": {"hours": 1}}}));
    let mut old = Document::<OldBook>::with_id(new.id()).unwrap();
    old.change(|book| book.votes().add(1));
    let mut errors = Vec::new();
    for _ in 0..6 {
        match new.sync_message("old") {
            Ok(message) => errors.extend(old.receive("new", &message.unwrap()).err()),
            Err(error) => assert!(error.to_string().contains("Done"), "{error}"),
        }
        if let Some(message) = old.sync_message("new").unwrap() {
            new.receive("old", &message).unwrap();
        }
    }
    assert!(errors[0].to_string().contains("Done"), "{errors:?}");
    assert_eq!(new.votes.value(), 1);
}
