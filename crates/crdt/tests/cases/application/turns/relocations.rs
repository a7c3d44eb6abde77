//! Plain changes that move records between lists and keys, or numbers within a list.

use crdt::laws::Choices;
use crdt::view::{View, ViewError};
use crdt::{Crdt, Doc, Optional, RecordJson, RecordList, RecordMap, Register, Text, Unknown};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Crdt)]
struct Board<C: Crdt> {
    open: RecordList<C>,
    done: RecordList<C>,
    named: RecordMap<String, C>,
    current: Optional<C>,
}

#[derive(Crdt)]
#[crdt(rename = "Card")]
struct OldCard {
    id: Register<u32>,
    title: Text,
    rest: Unknown,
}

#[derive(Crdt)]
struct Card {
    id: Register<u32>,
    title: Text,
    #[crdt(added)]
    notes: Text,
    rest: Unknown,
}

#[derive(Serialize, Deserialize)]
struct PlainBoard {
    open: Vec<PlainCard>,
    done: Vec<PlainCard>,
    named: BTreeMap<String, PlainCard>,
    current: Option<PlainCard>,
}

#[derive(Serialize, Deserialize)]
struct PlainCard {
    id: Option<u32>,
    title: String,
}

/// Returns a board in which the notes of each card repeat the first letter of its title.
fn board(has_ids: bool) -> Value {
    let card = |id: u32, title: &str| json!({"id": has_ids.then_some(id), "title": title, "notes": &title[..1]});
    json!({
        "open": [card(1, "apples"), card(2, "bread"), card(3, "cheese")],
        "done": [card(4, "dates")],
        "named": {"x": card(5, "eggs"), "y": card(6, "figs")},
        "current": null,
    })
}

fn take(board: &mut PlainBoard, place: usize) -> Option<PlainCard> {
    match place {
        0 => board.open.pop(),
        1 => board.done.pop(),
        2 => board.named.remove("x"),
        3 => board.named.remove("y"),
        _ => board.current.take(),
    }
}

fn put(board: &mut PlainBoard, place: usize, card: PlainCard) {
    match place {
        0 => board.open.insert(0, card),
        1 => board.done.push(card),
        2 => _ = board.named.insert("x".into(), card),
        3 => _ = board.named.insert("z".into(), card),
        _ => board.current = Some(card),
    }
}

/// Applies `change` as an older app, as an app with a partial plain type, and to JSON. Returns each
/// result, with the board as the newer app then reads it.
fn in_each_app(
    has_ids: bool,
    change: &dyn Fn(&mut PlainBoard),
) -> [(Result<(), ViewError>, Value); 3] {
    let mut new = Doc::<Board<Card>>::new().unwrap();
    new.fill_template(&board(has_ids)).unwrap();
    let mut old = Doc::<Board<OldCard>>::open(&new.save().unwrap()).unwrap();
    let mut json = Doc::<RecordJson>::new().unwrap();
    json.fill_template(&board(has_ids)).unwrap();
    let upgraded = |old: &Doc<Board<OldCard>>| Doc::<Board<Card>>::open(&old.save().unwrap());
    [
        (
            old.change_plain(change),
            upgraded(&old).unwrap().to_json().unwrap(),
        ),
        (new.change_plain(change), new.to_json().unwrap()),
        (json.change_plain(change), json.to_value()),
    ]
}

/// Asserts that each card of the first board still has its own notes.
fn assert_notes_stay(value: &Value, context: &str) {
    if let Some(title) = value["title"].as_str().filter(|it| *it != "new") {
        assert_eq!(value["notes"], title[..1], "{context}");
    }
    let fields = value.as_object().into_iter().flat_map(|it| it.values());
    for part in fields.chain(value.as_array().into_iter().flatten()) {
        assert_notes_stay(part, context);
    }
}

#[test]
fn plain_change_keeps_the_fields_that_it_cannot_see_or_is_refused() {
    let mut accepted = 0;
    for (from, to) in (0..4).flat_map(|from| (0..5).map(move |to| (from, to))) {
        for (has_ids, is_edited) in [(true, false), (true, true), (false, false), (false, true)] {
            // Without an ID, an edited card that takes the place of another is an edit of that one.
            if is_edited && !has_ids && (from == to || to == 2) {
                continue;
            }
            let change = |board: &mut PlainBoard| {
                let mut card = take(board, from).unwrap();
                card.title += if is_edited { "!" } else { "" };
                put(board, to, card);
            };
            for (result, board) in in_each_app(has_ids, &change) {
                assert_notes_stay(&board, &format!("{from} to {to}, {has_ids}, {is_edited}"));
                accepted += usize::from(result.is_ok());
            }
        }
    }
    assert!(accepted >= 27, "a move within its place is accepted");

    let swap = |board: &mut PlainBoard| {
        let [x, y] = [2, 3].map(|place| take(board, place).unwrap());
        board.named = [("x".into(), y), ("y".into(), x)].into();
    };
    for (result, board) in [true, false].map(|it| in_each_app(it, &swap)).concat() {
        assert_notes_stay(&board, "a swap");
        assert!(result.is_err());
    }
}

#[test]
fn plain_change_may_remove_a_partial_record_and_add_another() {
    let remove = |board: &mut PlainBoard| {
        board.open.remove(0);
        board.done[0].title.push('!');
    };
    let replace = |board: &mut PlainBoard| {
        board.open.remove(0);
        let title = "new".into();
        board.done.push(PlainCard { id: Some(9), title });
    };
    for (result, board) in [in_each_app(false, &remove), in_each_app(true, &replace)].concat() {
        assert_eq!(result, Ok(()));
        assert_notes_stay(&board, "no move");
    }
}

#[test]
fn record_is_recognised_by_its_contents_and_not_by_the_shape_of_its_parts() {
    #[derive(Serialize, Deserialize)]
    struct Line {
        id: String,
        count: u8,
        size: BTreeMap<String, u8>,
    }
    type Lines = BTreeMap<String, Line>;

    let mut doc = Doc::<RecordJson>::new().unwrap();
    let line = json!({"id": "a", "count": 3, "size": {"width": 0}, "note": "n"});
    doc.fill_template(&json!({"a": line})).unwrap();
    let mut replace = |count| {
        doc.change_plain(|lines: &mut Lines| {
            let (old, id) = (lines.remove("a").unwrap(), "b".to_owned());
            lines.insert(id.clone(), Line { id, count, ..old });
        })
    };
    assert!(replace(3).is_err() && replace(4).is_ok());
}

#[test]
fn record_that_leaves_a_field_of_a_struct_is_a_move() {
    #[derive(Crdt)]
    struct Desk<C: Crdt> {
        current: C,
        done: RecordList<C>,
    }
    #[derive(Serialize, Deserialize)]
    struct PlainDesk {
        current: PlainCard,
        done: Vec<PlainCard>,
    }

    let mut new = Doc::<Desk<Card>>::new().unwrap();
    new.fill_template(&json!({"current": {"id": 1, "title": "a", "notes": "a"}}))
        .unwrap();
    let mut old = Doc::<Desk<OldCard>>::open(&new.save().unwrap()).unwrap();
    for id in [Some(2), None] {
        let finish = |desk: &mut PlainDesk| {
            let title = "b".into();
            let finished = std::mem::replace(&mut desk.current, PlainCard { id, title });
            desk.done.push(finished);
        };
        let refusal = old.change_plain(finish).unwrap_err();
        assert!(refusal.reason.contains("newer app"), "{refusal}");
        let refusal = new.change_plain(finish).unwrap_err();
        assert!(refusal.reason.contains("notes"), "{refusal}");
    }
}

#[test]
fn new_id_of_a_record_does_not_move_the_records_in_it() {
    #[derive(Serialize, Deserialize)]
    struct Folder {
        id: u8,
        items: Vec<PlainCard>,
    }

    let folder =
        |id: u8| json!({"a": {"id": id, "items": [{"id": 1, "title": "t", "notes": "n"}]}});
    let mut doc = Doc::<RecordJson>::new().unwrap();
    doc.fill_template(&folder(1)).unwrap();
    doc.change_plain(|all: &mut BTreeMap<String, Folder>| all.get_mut("a").unwrap().id = 2)
        .unwrap();
    assert_eq!(doc.to_json().unwrap(), folder(2));
}

#[test]
fn record_is_recognised_by_its_id_alone_and_so_are_its_parts() {
    #[derive(Serialize, Deserialize)]
    struct Meta {}
    #[derive(Serialize, Deserialize)]
    struct Task {
        id: u8,
        #[serde(skip_serializing_if = "Option::is_none")]
        meta: Option<Meta>,
        #[serde(skip_serializing_if = "Option::is_none")]
        rank: Option<u8>,
    }

    for task in [
        json!({"id": 1, "notes": "n"}),
        json!({"id": 1, "meta": {"notes": "n"}}),
    ] {
        let mut doc = Doc::<RecordJson>::new().unwrap();
        doc.fill_template(&json!({"open": [task], "done": []}))
            .unwrap();
        let result = doc.change_plain(|lists: &mut BTreeMap<String, Vec<Task>>| {
            let task = lists.get_mut("open").unwrap().remove(0);
            lists.insert(
                "done".into(),
                vec![Task {
                    rank: Some(1),
                    ..task
                }],
            );
        });
        assert!(result.unwrap_err().reason.contains("notes"));
    }
}

#[test]
fn refused_move_names_its_cure() {
    let change = |board: &mut PlainBoard| board.done.push(board.open.remove(0));
    let reasons = in_each_app(true, &change).map(|(result, _)| result.unwrap_err().reason);
    assert!(reasons[0].contains("move_node") && reasons[1].contains("`change`"));
}

#[test]
fn distinct_numbers_that_change_places_merge_like_strings() {
    type Plain<T> = BTreeMap<String, Vec<T>>;
    fn merged<T>(items: &[T], seed: u64) -> Vec<T>
    where
        T: Serialize + serde::de::DeserializeOwned,
    {
        let open =
            |id| Doc::<RecordJson>::from(crdt::Document::new_with_random(crdt::ObjectId(1), id));
        let mut docs = [open(1), open(1 << 40)];
        let mut choices = Choices::new(seed);
        for doc in &mut docs {
            doc.fill_template(&json!({"list": items})).unwrap();
            let edit = |plain: &mut Plain<T>| {
                let list = plain.get_mut("list").unwrap();
                let [from, to] = [(); 2].map(|()| choices.pick(list.len()));
                match choices.pick(3) {
                    0 => _ = list.remove(from),
                    1 => list.swap(from, to),
                    _ => list.rotate_left(from),
                }
            };
            doc.change_plain(edit).unwrap();
        }
        let file = docs[1].save().unwrap();
        docs[0].merge(&file).unwrap();
        docs[0]
            .to_plain::<Plain<T>>()
            .unwrap()
            .remove("list")
            .unwrap()
    }

    for seed in 0..200 {
        let numbers = Vec::from_iter((1..=2 + seed % 6).map(|number| 10 * number));
        let strings = Vec::from_iter(numbers.iter().map(u64::to_string));
        let numbers = Vec::from_iter(merged(&numbers, seed).iter().map(u64::to_string));
        assert_eq!(numbers, merged(&strings, seed), "seed {seed}");
    }
}
