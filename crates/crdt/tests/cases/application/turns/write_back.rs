//! Reading plain values, and writing them back.

use crdt::json::text;
use crdt::laws::Choices;
use crdt::view::{View as _, ViewError};
use crdt::{Doc, RecordJson, RecordList, RecordMap, Register, Text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

use super::board::*;
use super::chooser::Chooser;
use super::scene::{User, change, pairs, sync, user, view};

#[test]
fn text_stays_a_text_in_a_value_that_is_written_back() {
    let cards = json!([{"id": "a", "title": text("A")}, {"id": "b", "title": text("B")}, {"id": "c", "title": "C"}]);
    let mut a = user(1, &json!({"alone": {"record_json": {"cards": cards}}}));
    change(&mut a, &|board| {
        let mut card = board.alone();
        let mut json = card.record_json();
        let mut second = json.get("/cards/1").unwrap();
        second["done"] = true.into();
        json.set("/cards/1", &second).unwrap();

        let mut all = json.get("/cards").unwrap();
        all.as_array_mut().unwrap().remove(0);
        json.set("/cards", &all).unwrap();
    });

    let is_text = |pointer| a.board.alone.record_json.text(pointer).is_some();
    assert_eq!(
        ["/cards/0/title", "/cards/0/id", "/cards/1/title"].map(is_text),
        [true, false, false]
    );
}

#[test]
fn empty_register_takes_its_default_or_is_named() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Lenient {
        #[serde(default)]
        register: u8,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Strict {
        register: u8,
    }

    let a = user(1, &json!({"list": [{"register": 7}, {}]}));
    let read = a.board.list.to_plain::<Vec<Lenient>>().unwrap();
    assert_eq!(read, [7, 0].map(|register| Lenient { register }));

    let error = a.board.list.to_plain::<Vec<Strict>>().unwrap_err();
    assert_eq!(error.pointer, "/1/register", "{error}");
}

#[test]
fn record_whose_fill_is_refused_does_not_stay() {
    let mut a = user(1, &json!({"record_map": {"1": {}}}));
    let before = view(&a);
    change(&mut a, &|board| {
        let fill = |card: &mut crdt::Edit<'_, Card>| Card::fill(card, &json!({"register": "x"}));
        board.list().push(fill).unwrap_err();
        board.record_list().push(fill).unwrap_err();
        board.optional().update(fill).unwrap_err();
        board.record_map().update(0, fill).unwrap_err();
        board.record_map().update(1, fill).unwrap_err();
        board.tree().push(None, fill).unwrap().1.unwrap_err();
    });
    assert_eq!(view(&a), before);
    assert_eq!(a.board.optional, crdt::Optional::default());
}

fn change_plain(user: &mut User, change: &dyn Fn(&mut Value)) -> Result<(), ViewError> {
    user.change_plain(|page: &mut Value| change(&mut page["board"]))
}

fn items(list: &mut Value) -> &mut Vec<Value> {
    list.as_array_mut().unwrap()
}

#[test]
fn plain_change_reaches_the_view_of_any_edit_and_is_one_step() {
    let fields = FIELDS.iter().filter(|field| **field != "rich_text");
    let containers = CONTAINERS
        .iter()
        .filter(|container| !["tree", "or_map"].contains(container));
    for (seed, (field, container)) in fields.cycle().zip(containers.cycle()).take(30).enumerate() {
        let mut chooser = Chooser::random(seed, container, field);
        let [[mut edited, mut plain], _] = pairs(&json!({}));
        for _ in 0..8 {
            let before = plain.board.read();
            edited.change(|page| Field::edit(&mut page.board(), &mut chooser));
            change_plain(&mut plain, &|board| *board = view(&edited)).unwrap();
            assert_eq!(view(&plain), view(&edited), "{field} in {container}");

            if !plain.board.read().looks_like(&before) {
                assert!(plain.undo() && plain.board.read().looks_like(&before) && plain.redo());
            }
        }
    }
}

#[test]
fn concurrent_edits_follow_their_items_through_a_plain_change() {
    let cards = ["a", "b", "c", "d"].map(|title| json!({"title": title}));
    let start =
        json!({"record_list": cards, "alone": {"json": {"k": cards}, "record_json": {"k": cards}}});
    for list in ["/record_list", "/alone/json/k", "/alone/record_json/k"] {
        let [[mut a, mut b], _] = pairs(&start);
        change_plain(&mut a, &|board| {
            let cards = items(board.pointer_mut(list).unwrap());
            cards.remove(1);
            cards.rotate_left(1);
            cards[2]["flag"] = true.into();
            cards.push(json!({"title": "e"}));
        })
        .unwrap();
        change_plain(&mut b, &|board| {
            let cards = items(board.pointer_mut(list).unwrap());
            cards[0]["register"] = 1.into();
            cards[3]["title"] = "D".into();
        })
        .unwrap();

        let mut board = sync(&mut a, &mut b);
        let cards = items(board.pointer_mut(list).unwrap());
        assert!(
            cards
                .iter()
                .map(|card| &card["title"])
                .eq(["c", "D", "a", "e"]),
            "{list}"
        );
        assert_eq!(
            json!([cards[2]["flag"], cards[2]["register"]]),
            json!([true, 1])
        );
    }
}

#[test]
fn plain_change_gives_any_order_of_repeated_items() {
    let mut a = user(1, &json!({}));
    let mut choices = Choices::new(0);
    for _ in 0..200 {
        let numbers = Value::from_iter((0..choices.pick(8)).map(|_| choices.pick(5)));
        change_plain(&mut a, &|board| {
            board["alone"]["record_json"]["k"] = numbers.clone();
        })
        .unwrap();
        assert_eq!(a.board.alone.record_json.get("/k"), Some(numbers));
    }
}

#[test]
fn plain_change_keeps_texts_and_the_fields_that_its_type_lacks() {
    #[derive(Serialize, Deserialize)]
    struct Task {
        title: String,
    }

    let mut doc = Doc::<RecordJson>::new().unwrap();
    doc.fill_template(
        &json!({"open": [{"title": text("a"), "due": 1}, {"title": text("b")}], "done": []}),
    )
    .unwrap();
    doc.change_plain(|lists: &mut BTreeMap<String, Vec<Task>>| {
        let finished = lists.get_mut("open").unwrap().split_off(1);
        lists.insert("done".into(), finished);
    })
    .unwrap();
    doc.change_plain(|lists: &mut BTreeMap<String, Vec<Task>>| {
        lists.get_mut("open").unwrap()[0].title.push('!');
    })
    .unwrap();

    assert_eq!(
        doc.to_value(),
        json!({"open": [{"title": "a!", "due": 1}], "done": [{"title": "b"}]})
    );
    assert!(doc.text("/open/0/title").is_some() && doc.text("/done/0/title").is_some());
}

#[test]
fn plain_change_edits_the_values_of_a_tree_and_a_map() {
    let [[mut a, mut b], _] = pairs(&json!({"tree": [{}], "or_map": {"0": {"counter": 5}}}));
    let node = format!(
        "/tree/nodes/{}/value/counter",
        view(&a)["tree"]["roots"][0]
            .as_str()
            .unwrap()
            .replace('~', "~0")
    );
    for user in [&mut a, &mut b] {
        change_plain(user, &|board| {
            *board.pointer_mut(&node).unwrap() = 1.into();
            board["or_map"]["0"]["counter"] = 6.into();
        })
        .unwrap();
    }
    let board = sync(&mut a, &mut b);
    assert_eq!(
        json!([board.pointer(&node), board["or_map"]["0"]["counter"]]),
        json!([2, 7])
    );
}

#[test]
fn plain_change_that_cannot_be_expressed_names_its_field_and_writes_nothing() {
    let mut a = user(
        1,
        &json!({"tree": [{}], "alone": {"merged": [1], "lines": ["a", "b"]}}),
    );
    let before = a.save().unwrap();
    for (pointer, value) in [
        ("/alone/merged", json!([])),
        ("/alone/lines", json!(["ab"])),
        ("/alone/lines", json!(["b!", "c"])),
        ("/alone/cell", json!([1, 2])),
        ("/alone/register", json!(256)),
        ("/alone/rich_text", json!({"ops": [{"insert": "a"}]})),
        ("/or_map", json!({"1": {}})),
        ("/tree/roots", json!([])),
    ] {
        let refused = change_plain(&mut a, &|board| {
            board["alone"]["block"] = "Divider".into();
            *board.pointer_mut(pointer).unwrap() = value.clone();
        });
        let error = refused.unwrap_err();
        assert!(
            error.pointer.starts_with(&format!("/board{pointer}")),
            "{error}"
        );
        assert!(a.save().unwrap() == before && !a.can_undo());
    }
}

#[test]
fn plain_change_never_guesses_at_the_cost_of_an_omitted_field() {
    #[derive(Serialize, Deserialize)]
    struct Order {
        id: u8,
        lines: Vec<Line>,
    }
    #[derive(Serialize, Deserialize)]
    struct Line {
        count: u8,
    }

    let order = |id, last| json!({"id": id, "note": "n", "lines": [{"name": "a", "count": 1}, {"name": "b", "count": last}]});
    let mut doc = Doc::<RecordJson>::new().unwrap();
    doc.fill_template(&order(1, 2)).unwrap();
    let mut accepts = |change: fn(&mut Order)| doc.change_plain(change).is_ok();
    assert!(!accepts(|order| order
        .lines
        .iter_mut()
        .for_each(|line| line.count += 1)));
    assert!(accepts(|order| order.lines[1].count = 1));
    assert!(!accepts(|order| _ = order.lines.remove(0)));
    assert!(accepts(|order| order.id = 2));
    assert_eq!(doc.to_value(), order(2, 1));

    doc.change(|json| json.set("", &json!({"first": order(1, 2)})))
        .unwrap();
    let mut accepts = |change: fn(&mut Order)| {
        doc.change_plain(|all: &mut BTreeMap<String, Order>| all.values_mut().for_each(change))
            .is_ok()
    };
    assert!(!accepts(|order| *order = Order {
        id: 2,
        lines: Vec::new()
    }));
    assert!(!accepts(|order| order.lines.retain_mut(|line| {
        line.count -= 1;
        line.count > 0
    })));
    assert_eq!(doc.get("/first"), Some(order(1, 2)));
}

#[derive(Serialize, Deserialize)]
struct Person {
    id: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
}

#[test]
fn other_record_in_a_map_inherits_no_omitted_field() {
    let mut doc = Doc::<RecordMap<String, RecordJson>>::new().unwrap();
    doc.fill_template(&json!({"owner": {"id": 1, "name": "a", "phone": "1"}}))
        .unwrap();
    for name in [Some("b".to_owned()), None] {
        let replace = |all: &mut BTreeMap<String, Person>| {
            _ = all.insert("owner".into(), Person { id: 2, name });
        };
        assert_eq!(doc.change_plain(replace).unwrap_err().pointer, "/owner");
    }
}

#[test]
fn blank_field_that_the_plain_type_omits_stays_in_a_register() {
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
    struct Contact {
        id: u8,
        name: String,
        phone: String,
    }
    impl crdt::encoding::Shape for Contact {
        const SHAPE: u32 = 1;
    }

    let contacts = |name| json!([{"id": 1, "name": name, "phone": ""}]);
    let mut doc = Doc::<Register<Vec<Contact>>>::new().unwrap();
    doc.fill_template(&contacts("a")).unwrap();
    doc.change_plain(|all: &mut Vec<Person>| all[0].name = Some("b".into()))
        .unwrap();
    assert_eq!(doc.to_json().unwrap(), contacts("b"));
}

#[test]
fn new_neighbour_that_contains_an_edited_title_does_not_take_its_place() {
    let mut doc = Doc::<RecordList<Text>>::new().unwrap();
    doc.fill_template(&json!(["tea"])).unwrap();
    let edit = |titles: &mut Vec<String>| *titles = vec!["Tea".into(), "steak".into()];
    assert!(doc.change_plain(edit).is_err());
}

#[test]
fn set_of_records_with_pairs_loses_the_right_item() {
    type Cell = BTreeMap<String, (u8, u8)>;

    let mut doc = Doc::<RecordJson>::new().unwrap();
    doc.fill_template(&json!({"cells": [{"at": [3, 4]}, {"at": [1, 2]}]}))
        .unwrap();
    let remove =
        |all: &mut BTreeMap<String, BTreeSet<Cell>>| all.get_mut("cells").unwrap().pop_first();
    doc.change_plain(remove).unwrap();
    assert_eq!(doc.to_value(), json!({"cells": [{"at": [3, 4]}]}));
}

#[test]
fn plain_change_to_a_value_that_serde_skips_is_not_dropped() {
    #[derive(Serialize, Deserialize)]
    struct Plain {
        #[serde(skip_serializing_if = "Clone::clone")]
        flag: bool,
    }
    #[derive(Serialize, Deserialize)]
    struct PlainBoard {
        list: Vec<Plain>,
    }
    #[derive(Serialize, Deserialize)]
    struct PlainPage {
        board: PlainBoard,
    }

    let mut a = user(1, &json!({"list": [{}]}));
    let refused = a.change_plain(|page: &mut PlainPage| page.board.list[0].flag = true);
    assert_eq!(refused.unwrap_err().pointer, "/board/list/0/flag");
    let refused = a.change_plain(|page: &mut PlainPage| page.board.list.push(Plain { flag: true }));
    assert_eq!(refused.unwrap_err().pointer, "/board/list/1/flag");
}

#[test]
fn enums_and_sets_in_json_stay_editable_after_concurrent_plain_changes() {
    #[derive(Serialize, Deserialize)]
    enum Status {
        Open(u8),
        Late(u8),
        Done(u8),
    }
    #[derive(Serialize, Deserialize)]
    struct Task {
        status: Status,
        tags: BTreeSet<u8>,
    }

    let edit = |doc: &mut Doc<RecordJson>, change: fn(&mut Task)| doc.change_plain(change).unwrap();
    let mut a = Doc::<RecordJson>::new().unwrap();
    a.fill_template(&json!({"status": {"Open": 0}, "tags": [1]}))
        .unwrap();
    let mut b = Doc::open(&a.save().unwrap()).unwrap();
    edit(&mut a, |task| task.status = Status::Late(1));
    edit(&mut b, |task| task.status = Status::Done(1));
    for doc in [&mut a, &mut b] {
        edit(doc, |task| task.tags.extend([2]));
    }
    a.merge(&b.save().unwrap()).unwrap();

    edit(&mut a, |task| task.tags = [1, 3].into());
    assert_eq!(a.get("/tags"), Some(json!([1, 3])));
}

#[test]
fn set_of_pairs_loses_the_right_item_of_an_array_in_another_order() {
    let mut doc = Doc::<RecordJson>::new().unwrap();
    doc.fill_template(&json!({"cells": [[3, 4], [1, 2]]}))
        .unwrap();
    let remove = |all: &mut BTreeMap<String, BTreeSet<(u8, u8)>>| {
        all.get_mut("cells").unwrap().remove(&(1, 2))
    };
    assert_eq!(doc.change_plain(remove), Ok(true));
    assert_eq!(doc.to_value(), json!({"cells": [[3, 4]]}));
}

#[test]
fn debug_form_of_a_document_shows_its_contents() {
    let card = json!({"title": "t", "block": {"Body": "b"}, "cell": [1], "counter": 2, "flag": true,
        "json": [3], "lines": ["l"], "merged": [4], "register": 5, "removed": [6],
        "rich_text": "r", "summary": "s", "tags": [7]});
    let a = user(1, &json!({"alone": card, "one_of": "Divider"}));
    let expected = r#"Doc(Page { board: Board { alone: Card { title: "t", block: Body("b"),
        cell: [1], counter: 2, disabled: false, flag: true, json: [3], lines: ["l"],
        merged: {4}, record_json: {}, register: 5, removed: {6},
        resettable: 0,
        rich_text: [{"insert":"r"}], summary: Some("s"), tags: {7} }, list: [], one_of: Divider,
        optional: None, or_map: {}, record_list: [], record_map: {}, tree: [] }, words: "",
        title: "" })"#;
    assert_eq!(format!("{a:?}"), expected.replace("\n       ", ""));

    let nested = user(1, &json!({"tree": [{"children": [{"value": card}]}]}));
    let lines = format!("{nested:#?}");
    assert!(
        lines.contains("depth: 1,\n") && lines.contains("title: \"t\",\n"),
        "{lines}"
    );
}

#[test]
fn numbers_that_two_users_put_in_front_of_a_list_of_fixed_length_both_stay() {
    for len in [3, 4, 50] {
        let recent = Vec::from_iter((1..=len).rev());
        let mut a = Doc::<RecordJson>::new().unwrap();
        a.fill_template(&json!({"recent": recent})).unwrap();
        let mut b = Doc::<RecordJson>::open(&a.save().unwrap()).unwrap();
        for (doc, number) in [(&mut a, 100), (&mut b, 200)] {
            doc.change_plain(|plain: &mut BTreeMap<String, Vec<usize>>| {
                let recent = plain.get_mut("recent").unwrap();
                recent.insert(0, number);
                recent.truncate(len);
            })
            .unwrap();
        }
        a.merge(&b.save().unwrap()).unwrap();
        let mut merged: Vec<usize> = serde_json::from_value(a.get("/recent").unwrap()).unwrap();
        merged[..2].sort_unstable();
        assert_eq!(merged, [&[100, 200], &recent[..len - 1]].concat());
    }
}

#[test]
fn old_app_refuses_to_remove_one_of_two_items_that_differ_in_a_field_that_it_lacks() {
    let cards =
        json!([{"title": "t", "register": 1}, {"title": "t", "register": 2}, {"title": "u"}]);
    let new = user(1, &json!({"record_list": cards}));
    let mut old = Doc::<OldPage>::open(&new.save().unwrap()).unwrap();
    let mut remove = |index| {
        old.change_plain(|plain: &mut Value| {
            plain["board"]["record_list"]
                .as_array_mut()
                .unwrap()
                .remove(index);
        })
    };
    let error = remove(1).unwrap_err().to_string();
    assert!(error.contains("equal items"), "{error}");
    remove(2).unwrap();
    assert_eq!(old.board.record_list.len(), 2);
}
