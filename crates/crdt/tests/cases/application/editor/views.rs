//! Filling a document from plain data, and reading it as plain data.

use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;

use super::*;

#[test]
fn plain_struct_comes_back_from_the_document_that_it_filled() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum PlainBlock {
        Image { url: String, caption: String },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Plain {
        block: PlainBlock,
        by_number: BTreeMap<u32, String>,
        lines: Vec<String>,
        status: Status,
        summary: Option<String>,
        votes: i32,
    }
    let url = "u".into();
    let caption = "c".into();
    let plain = Plain {
        block: PlainBlock::Image { url, caption },
        by_number: [(7, String::new())].into(),
        lines: vec!["a".into(), String::new()],
        status: Status::Done { hours: Float(1.5) },
        summary: Some(String::new()),
        votes: -3,
    };
    let mut doc = empty();
    doc.change(|book| Book::fill(book, &plain)).unwrap();
    assert_eq!(doc.to_plain::<Plain>().unwrap(), plain);
    assert_eq!(view(&doc)["status"], json!({"Done": {"hours": 1.5}}));
}

#[test]
fn data_that_does_not_fit_is_refused_with_its_place_and_changes_nothing() {
    for (plain, pointer, reason) in [
        (
            json!({"lines": ["a"], "notes": [{"body": 7}]}),
            "/notes/0/body",
            "expected a string",
        ),
        (json!({"lines": ["a"], "x/y": 1}), "/x~1y", "no such field"),
        (
            json!({"by_number": {"one": ""}}),
            "/by_number/one",
            "expected u32",
        ),
        (json!({"block": "Table"}), "/block", "Divider"),
        (json!({"lines": {}}), "/lines", "expected an array"),
    ] {
        let mut doc = empty();
        let error = doc.change(|book| Book::fill(book, &plain)).unwrap_err();
        assert!(
            error.pointer == pointer && error.reason.contains(reason),
            "{error}"
        );
        assert_eq!(doc.save(), empty().save());
    }
}

#[test]
fn only_a_new_value_can_be_filled() {
    let [mut doc] = copies(&json!({"title": "a"}));
    let plain = json!({"title": "b"});
    assert!(doc.change(|book| Book::fill(book, &plain)).is_err());
    doc.change(|book| book.notes().push(|note| Note::fill(note, &plain)))
        .unwrap();
    assert_eq!(format!("{}{}", doc.title, doc.notes[0].title), "ab");
}

#[test]
fn devices_that_start_from_one_template_share_one_copy_of_it() {
    let created = |line: &str| {
        let mut doc = empty();
        doc.fill_template(&json!({"title": "Groceries", "lines": ["milk"]}))
            .unwrap();
        doc.change(|book| book.lines().push(|it| it.push_str(line)));
        doc
    };
    let mut first = created("tea");
    merge(&mut first, &created("tea"));
    assert_eq!(view(&first)["lines"], json!(["milk", "tea", "tea"]));
    assert_eq!(first.title.to_string(), "Groceries");

    first.change(|book| book.title().set(""));
    merge(&mut first, &created("jam"));
    assert_eq!((first.title.len(), first.lines.len()), (0, 4));
    first.fill_template(&json!({"title": "Other"})).unwrap();
    assert_eq!(first.title.to_string(), "Other");
}

#[test]
fn structs_that_contain_each_other_have_views_on_request() {
    #[derive(Crdt)]
    struct Folder {
        #[crdt(recursive, view)]
        links: OrList<Link>,
    }
    #[derive(Crdt)]
    struct Link {
        target: Optional<Folder>,
    }
    assert_eq!(Folder::default().to_json(), Ok(json!({"links": []})));
}

/// With another ID, a program would add the template to the documents of older programs again.
#[test]
fn template_has_a_fixed_replica_id_whatever_the_order_of_its_sets() {
    for tags in [[1, 2], [2, 1]] {
        let mut doc = empty();
        doc.fill_template(&json!({"tags": tags, "lines": ["a"]}))
            .unwrap();
        assert_eq!(
            doc.lines.id_at(0).unwrap().to_string(),
            "3840201287~29d51757.1"
        );
    }
}
