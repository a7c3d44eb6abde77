//! JSON in which a removal wins: what each user of a board expects.

mod board;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crdt::json::{JsonError, Step, text};
use crdt::laws::check_document_script;
use crdt::view::View as _;
use crdt::{Doc, Document, Edit, ObjectId, OrJson, RecordJson};
use serde_json::{Value, json};

use crate::samples::{check_scripts, sample};

type Change = fn(&mut Edit<'_, RecordJson>) -> Result<(), JsonError>;

fn card() -> Value {
    json!({"id": "a", "title": text("Plan"), "urgent": false})
}

/// Returns a copy with this replica ID and this initial content.
fn copy(id: u64, template: &Value) -> Doc<RecordJson> {
    let mut doc = Doc::from(Document::<RecordJson>::new_with_random(ObjectId(1), id));
    doc.fill_template(template).unwrap();
    doc
}

/// Merges two copies, and returns the value on which they agree.
fn sync(a: &mut Doc<RecordJson>, b: &mut Doc<RecordJson>) -> Value {
    a.merge(&b.save().unwrap()).unwrap();
    b.merge(&a.save().unwrap()).unwrap();
    assert_eq!(a.to_value(), b.to_value());
    a.to_value()
}

/// Makes two concurrent changes, in both orders of the replica IDs, and returns the results.
fn concurrently(start: &Value, first: Change, second: Change) -> [Value; 2] {
    [[1, 2], [2, 1]].map(|ids| {
        let [mut a, mut b] = ids.map(|id| copy(id, start));
        a.change(first).unwrap();
        b.change(second).unwrap();
        sync(&mut a, &mut b)
    })
}

#[track_caller]
fn assert_merges(start: &Value, first: Change, second: Change, expected: &Value) {
    for result in concurrently(start, first, second) {
        assert_eq!(result, *expected);
    }
}

#[test]
fn type_obeys_the_laws_of_documents() {
    check_scripts([2, 256], check_document_script::<RecordJson>);
}

#[test]
fn removed_card_is_gone_and_returns_whole_with_the_concurrent_edit() {
    for (start, pointer) in [
        (json!({"todo": [card()]}), "/todo/0"),
        (json!({"todo": {"a": card()}}), "/todo/a"),
    ] {
        let [mut a, mut b] = [1, 2].map(|id| copy(id, &start));
        a.change(|it| it.remove(pointer)).unwrap();
        let urgent = format!("{pointer}/urgent");
        b.change(|it| it.set(&urgent, &json!(true))).unwrap();
        assert_eq!(sync(&mut a, &mut b).pointer(pointer), None);
        assert!(a.undo());
        let whole = json!({"id": "a", "title": "Plan", "urgent": true});
        assert_eq!(sync(&mut a, &mut b).pointer(pointer), Some(&whole));
    }
}

#[test]
fn undo_of_a_push_keeps_the_card_that_another_user_has_ticked() {
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &json!({"todo": []})));
    a.change(|it| it.push("/todo", &card())).unwrap();
    sync(&mut a, &mut b);
    b.change(|it| it.set("/todo/0/urgent", &json!(true)))
        .unwrap();
    let ticked = sync(&mut a, &mut b);
    assert!(a.undo());
    assert_eq!(sync(&mut a, &mut b), ticked);
}

#[test]
fn removal_wins_over_the_deletion_of_a_character() {
    assert_merges(
        &json!({"note": {"body": text("tea")}}),
        |it| it.remove("/note"),
        |it| it.splice("/note/body", 0..1, ""),
        &json!({}),
    );
}

#[test]
fn title_that_was_pushed_as_text_merges_by_character() {
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &json!({"todo": []})));
    a.change(|it| it.push("/todo", &card())).unwrap();
    sync(&mut a, &mut b);
    a.change(|it| it.set_text("/todo/0/title", "Plan B"))
        .unwrap();
    b.change(|it| it.set("/todo/0/title", &json!("Our Plan")))
        .unwrap();
    assert_eq!(sync(&mut a, &mut b)["todo"][0]["title"], "Our Plan B");
}

#[test]
fn edit_of_an_old_object_does_not_reach_its_successor() {
    let start = json!({"owner": {"name": "Al"}});
    let edit: Change = |it| it.set("/owner/age", &json!(40));
    let replace: Change = |it| it.set("/owner", &json!({"name": "Bo"}));
    let recreate: Change = |it| {
        it.remove("/owner")?;
        it.set("/owner", &json!({"name": "Bo"}))
    };
    for change in [replace, recreate] {
        assert_merges(&start, change, edit, &json!({"owner": {"name": "Bo"}}));
    }
}

#[test]
fn edit_of_an_undone_object_does_not_reach_the_next_one() {
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &json!({})));
    a.change(|it| it.set("/owner", &json!({"name": "Al"})))
        .unwrap();
    sync(&mut a, &mut b);
    b.change(|it| it.set("/owner/age", &json!(40))).unwrap();
    assert!(a.undo());
    a.change(|it| it.set("/owner", &json!({"name": "Bo"})))
        .unwrap();
    assert_eq!(sync(&mut a, &mut b), json!({"owner": {"name": "Bo"}}));
}

#[test]
fn concurrent_creations_share_one_object() {
    assert_merges(
        &json!({}),
        |it| it.set("/settings", &json!({"dark": true})),
        |it| it.set("/settings", &json!({"zoom": 2})),
        &json!({"settings": {"dark": true, "zoom": 2}}),
    );
}

#[test]
fn one_of_two_replacements_wins_whole() {
    let strings: [Change; 2] = [
        |it| it.set("/x", &json!("done")),
        |it| it.set("/x", &json!("doing")),
    ];
    let arrays: [Change; 2] = [
        |it| it.set("/x", &json!([1, 2])),
        |it| it.set("/x", &json!([3, 4])),
    ];
    let texts: [Change; 2] = [|it| it.set_text("/x", "ab"), |it| it.set_text("/x", "cd")];
    for (start, [first, second], expected) in [
        (json!("do"), strings, json!(["doing", "done"])),
        (json!([0, 0]), arrays, json!([[3, 4], [1, 2]])),
        (json!("plain"), texts, json!(["cd", "ab"])),
    ] {
        let results = concurrently(&json!({"x": start}), first, second);
        assert_eq!(
            Value::from_iter(results.map(|it| it["x"].clone())),
            expected
        );
    }
}

#[test]
fn undo_of_a_removal_keeps_a_value_that_was_written_since() {
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &json!({"x": [1]})));
    a.change(|it| it.remove("/x")).unwrap();
    sync(&mut a, &mut b);
    b.change(|it| it.set("/x", &json!(5))).unwrap();
    sync(&mut a, &mut b);
    assert!(!a.undo());
    assert_eq!(a.to_value(), json!({"x": 5}));
}

#[test]
fn undo_of_a_replacement_does_not_revive_a_removed_key() {
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &json!({"title": "Plan"})));
    a.change(|it| it.set_text("/title", "Plan")).unwrap();
    sync(&mut a, &mut b);
    b.change(|it| it.remove("/title")).unwrap();
    sync(&mut a, &mut b);
    assert!(!a.undo());
    assert_eq!(a.to_value(), json!({}));
}

#[test]
fn object_returns_if_both_users_undo_their_concurrent_replacements() {
    let start = json!({"a": {"n": 1}});
    for replacement in [json!("ada"), json!("ben"), json!([1])] {
        for ids in [[1, 2], [2, 1]] {
            let [mut ada, mut ben] = ids.map(|id| copy(id, &start));
            ada.change(|it| it.set("/a", &replacement)).unwrap();
            ben.change(|it| it.set("/a", &json!("ben"))).unwrap();
            sync(&mut ada, &mut ben);

            ada.undo();
            ben.undo();
            assert_eq!(sync(&mut ada, &mut ben), start, "{replacement}, {ids:?}");
        }
    }
}

#[test]
fn writing_an_equal_card_keeps_a_concurrent_edit() {
    assert_merges(
        &json!({"card": card()}),
        |it| it.set("/card", &card()),
        |it| it.set("/card/urgent", &json!(true)),
        &json!({"card": {"id": "a", "title": "Plan", "urgent": true}}),
    );
}

#[test]
fn records_fit_the_default_memory_limit_of_a_node_and_a_limit_bounds_their_heap() {
    let items: [fn(u32) -> Value; 3] = [
        |n| json!({"id": n, "name": format!("user {n}"), "done": n % 2 == 0}),
        |n| json!({"id": n, "title": text("Plan"), "tags": []}),
        |n| json!([[n]]),
    ];
    for item in items {
        let template = json!({"all": Value::from_iter((0..1_000).map(item))});
        let file = copy(1, &template).save().unwrap();
        let open = |limit| Document::<RecordJson>::open_with_memory_limit(&file, limit);
        let heap = allocation_counter::measure(|| drop(open(64 * file.len()).unwrap()));
        assert!(open(heap.bytes_max as usize / 4).is_err());
    }
}

#[test]
fn edit_by_id_reaches_its_card_after_the_array_has_shifted() {
    let start = json!({"todo": [card(), {"id": 7}, {"id": "x/y"}]});
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &start));
    b.change(|it| it.insert("/todo", 0, &json!({"id": "new"})))
        .unwrap();
    sync(&mut a, &mut b);
    a.change(|it| it.set("/todo/id=a/urgent", &json!(true)))
        .unwrap();
    a.change(|it| it.move_item("/todo/id=7", 0)).unwrap();
    a.change(|it| it.remove("/todo/id=x~1y")).unwrap();
    let ticked = json!({"id": "a", "title": "Plan", "urgent": true});
    assert_eq!(
        a.get("/todo"),
        Some(json!([{"id": 7}, {"id": "new"}, ticked]))
    );
    let steps = [Step::Key("todo"), Step::Index(2), Step::Key("title")];
    assert_eq!(a.text(&steps).map(ToString::to_string), Some("Plan".into()));
}

#[test]
fn refused_edit_names_its_cause_and_changes_nothing() {
    let refusals: [(Change, &str); 10] = [
        (
            |it| it.set("/done/id=a/x", &json!(1)),
            r#"no value at "/done""#,
        ),
        (
            |it| it.set("", &json!([])),
            "is an array, but the edit needs an object",
        ),
        (
            |it| it.set("/todo/id=b/x", &json!(1)),
            r#"no value at "/todo/id=b""#,
        ),
        (|it| it.set("/todo/0/id/x", &json!(1)), "is a plain string"),
        (|it| it.remove("/done"), r#"no value at "/done""#),
        (
            |it| it.insert("/todo", 2, &json!(1)),
            "index 2 is out of range",
        ),
        (|it| it.move_item("/todo/0", 1), "index 1 is out of range"),
        (
            |it| it.move_item("/todo", 0),
            "is an object, but the edit needs an array",
        ),
        (|it| it.splice("/todo/0/id", 0..0, "x"), "is a plain string"),
        (
            |it| it.splice("/todo/0/title", 0..5, "x"),
            "index 5 is out of range",
        ),
    ];
    let mut doc = copy(1, &json!({"todo": [card()]}));
    let before = doc.save().unwrap();
    for (change, expected) in refusals {
        let error = doc.change(change).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(doc.save().unwrap(), before);
}

#[test]
fn deepest_value_is_saved_in_both_formats_and_a_deeper_one_is_refused() {
    let wrappers: [fn(Value) -> Value; 2] = [|it| json!([it]), |it| json!({"a": it})];
    for wrap in wrappers {
        let deepest = (1..32).fold(json!(1), |value, _| wrap(value));
        let mut plain = Document::<RecordJson>::new().unwrap();
        plain.change(|it| it.set("/a", &deepest)).unwrap();
        let mut doc = Doc::<RecordJson>::open(&crate::compatible::save(&plain)).unwrap();
        let reopened = Doc::<RecordJson>::open(&doc.save().unwrap()).unwrap();
        assert_eq!(reopened.get("/a").as_ref(), Some(&deepest));
        let refused = doc.change(|it| it.set("/a", &wrap(deepest)));
        assert_eq!(refused, Err(JsonError::TooDeep { limit: 32 }));
    }
}

#[test]
fn second_template_adds_a_key_once_and_leaves_the_columns() {
    let columns = json!({"columns": ["To do", "Done"]});
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &columns));
    for doc in [&mut a, &mut b] {
        doc.fill_template(&json!({"tags": ["new"]})).unwrap();
    }
    let expected = json!({"columns": ["To do", "Done"], "tags": ["new"]});
    assert_eq!(sync(&mut a, &mut b), expected);
}

#[test]
fn copies_of_a_json_document_keep_its_texts_and_merge_without_duplicates() {
    let mut old = Doc::<OrJson>::new().unwrap();
    old.change(|it| it.set("/todo", &json!([{"id": "a"}])))
        .unwrap();
    old.change(|it| it.set_text("/todo/0/title", "Plan"))
        .unwrap();
    let [mut a, mut b] = [1, 2].map(|id| copy(id, &old.to_template()));
    assert_eq!(sync(&mut a, &mut b), old.to_json().unwrap());
    assert!(a.text("/todo/0/title").is_some() && a.text("/todo/0/id").is_none());
}

#[test]
fn many_replacements_leave_the_document_as_small() {
    let mut doc = copy(1, &json!({}));
    let mut size_after = |count: u32| {
        for number in 0..count {
            let value = json!({"at": [number % 2]});
            let document = doc.document_mut();
            document.change(|it| it.set("/cursor", &value)).unwrap();
        }
        doc.save().unwrap().len()
    };
    let early = size_after(10);
    assert!(size_after(sample(1_000, 10_000)) < early + 32);
}

/// A template's ID depends on these bytes too.
#[test]
fn encoding_is_pinned() {
    const BYTES: &str = "\
        Q1JEVARghwAAAOmhTczVIAnWMhpvd25lckHPTQuupfDDNwCAc2l6ZVEEBAAAAAAAAPi/CHRvZG/x8///\
        DyESIQQBIfYHAAIXHwIBLAIAAC4iFoIQEqIRwgBDaWQhDiVhoHRpdGxlEBLyARHyAyAAACFPBXQByFBs\
        YW51cmdlbnQhDw0BAAAAIB8P8hEhDxPiAAAiAV8RYQ8PiTHYeA==";
    let mut doc = copy(2, &json!({"todo": [card()], "size": -1.5, "owner": null}));
    let file = BASE64_STANDARD.decode(BYTES).unwrap();
    doc.merge(&file).unwrap();
    assert_eq!(BASE64_STANDARD.encode(doc.save().unwrap()), BYTES);
    let edited = copy(
        1,
        &json!({"todo": [card(), 7], "size": -1.5, "owner": null}),
    );
    assert_eq!(doc.to_value(), edited.to_value());
}
