//! Random concurrent histories of a board, against rules that a user would state.
//!
//! `MODEL_SEEDS=0..10000` runs a campaign.

use crdt::causal::Dot;
use crdt::encoding::Shape;
use crdt::json::text;
use crdt::undo::Undo;
use crdt::view::View;
use crdt::{Doc, Document, Edit, ObjectId, OneOf, OrMap, RecordJson, Tree};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

use crate::samples::sample;

type Board = Tree<RecordJson>;

/// The users who have removed each card.
type Removers = BTreeMap<Dot, BTreeSet<usize>>;

const WHOLE: &str = "a card is whole or gone";
const ONE_PLACE: &str = "a card is in one place";

/// The ways in which a board's program can be wrong.
#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    /// A move removes the card, and inserts a copy.
    MovesByCopying,
    /// A removal empties the card, and the user interface hides empty cards.
    RemovesByEmptying,
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }
}

fn board(id: u64) -> Doc<Board> {
    let mut doc = Doc::from(Document::<Board>::new_with_random(ObjectId(1), id));
    let columns = ["To do", "Doing", "Done"].map(|name| json!({"value": {"name": name}}));
    doc.fill_template(&columns).unwrap();
    doc
}

fn add(board: &mut Edit<'_, Board>, column: Dot, card: &Value) -> Dot {
    let (id, written) = board.push(Some(column), |it| it.set("", card)).unwrap();
    written.unwrap();
    id
}

fn card(id: usize) -> Value {
    json!({"id": id, "title": text("Plan"), "urgent": false, "tags": []})
}

fn cards(board: &Board) -> Vec<Dot> {
    let cards = board.children(None).flat_map(|it| board.children(Some(it)));
    let is_shown = |id: &Dot| board.get(*id).unwrap().to_value() != json!({});
    cards.filter(is_shown).collect()
}

fn edit(board: &mut Edit<'_, Board>, random: &mut Random, step: usize, bug: Bug) {
    let column = board.children(None).nth(random.below(3)).unwrap();
    let Some(id) = cards(board).get(random.below(4)).copied() else {
        add(board, column, &card(step));
        return;
    };
    let change: fn(&mut Edit<'_, RecordJson>) -> _ = match random.below(8) {
        0 if bug == Bug::RemovesByEmptying => |it| it.remove(""),
        0 => return board.remove(id).unwrap(),
        1 | 2 if bug == Bug::MovesByCopying => {
            let mut copy = board.get(id).unwrap().to_value();
            copy["title"] = text("Plan");
            board.remove(id).unwrap();
            add(board, column, &copy);
            return;
        }
        1 | 2 => return board.move_node(id, Some(column), 0).unwrap(),
        3 => |it| it.set("/urgent", &(it.get("/urgent") == Some(false.into())).into()),
        4 => |it| it.splice("/title", 0..0, "My "),
        5 => |it| it.push("/tags", &json!({"name": "red", "size": 1})),
        6 if board.get(id).unwrap().get("/tags/0").is_some() => {
            |it| it.set("/tags/0/size", &json!(2))
        }
        _ => |it| it.set("/tags", &json!([])),
    };
    board.update(id, change).unwrap().unwrap();
}

/// Returns the rule that the board breaks.
fn check(board: &Board, removers: &Removers) -> Result<(), &'static str> {
    let mut seen = BTreeSet::new();
    for id in cards(board) {
        let card = board.get(id).unwrap().to_value();
        let is_tag = |it: &Value| it["name"] == "red" && it["size"].is_number();
        let has_tags = card["tags"]
            .as_array()
            .is_some_and(|it| it.iter().all(is_tag));
        let title = card["title"].as_str().unwrap_or_default();
        // A second removal can take the characters beside which another user typed.
        let may_lack_positions = removers.get(&id).is_some_and(|users| users.len() > 1);
        let is_in_order = title.ends_with("Plan") || may_lack_positions;
        let has_title = title.replace("My ", "") == "Plan" && is_in_order;
        if !(has_tags && has_title && card["urgent"].is_boolean() && card["id"].is_number()) {
            return Err(WHOLE);
        }
        if !seen.insert(card["id"].as_u64()) {
            return Err(ONE_PLACE);
        }
    }
    if board.children(None).count() != 3 {
        return Err(ONE_PLACE);
    }
    Ok(())
}

fn play(seed: u64, bug: Bug) -> Result<(), &'static str> {
    let random = &mut Random(seed);
    let mut users = [1, 2, 3].map(|id| (board(id), Value::Null));
    let mut removers = Removers::new();
    for step in 0..40 {
        let file = users[random.below(3)].0.save().unwrap();
        let user = random.below(3);
        let (doc, view) = &mut users[user];
        let before = cards(doc);
        let action = random.below(10);
        match action {
            0..=2 => drop(doc.merge(&file).unwrap()),
            3 => drop(doc.undo()),
            4 => drop(doc.redo()),
            _ => doc.change(|board| edit(board, random, step, bug)),
        }
        let is_local = action > 2;
        for id in before {
            if is_local && doc.get(id).is_none() {
                removers.entry(id).or_default().insert(user);
            }
        }
        check(doc, &removers)?;
        for patch in doc.patches().unwrap() {
            patch.apply(view).unwrap();
        }
        assert_eq!(*view, doc.to_json().unwrap(), "seed {seed}");
    }
    let [(mut all, _), others @ ..] = users;
    for (other, _) in others {
        all.merge(&other.save().unwrap()).unwrap();
    }
    check(&all, &removers)
}

#[test]
fn card_is_whole_or_gone_and_in_one_place() {
    let seeds = std::env::var_os("MODEL_SEEDS").unwrap_or_else(|| sample("0..5", "0..25").into());
    let seeds = seeds.to_string_lossy();
    let (first, end) = seeds.split_once("..").expect("a range");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        assert_eq!(play(seed, Bug::None), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_rule_catches_a_planted_bug() {
    for (bug, rule) in [
        (Bug::MovesByCopying, ONE_PLACE),
        (Bug::RemovesByEmptying, WHOLE),
    ] {
        assert!((0..200).any(|seed| play(seed, bug) == Err(rule)), "{rule}");
    }
}

#[test]
fn card_that_two_users_move_and_a_third_ticks_is_one_ticked_card() {
    let mut first = board(1);
    let columns = Vec::from_iter(first.children(None));
    let id = first.change(|it| add(it, columns[0], &card(1)));
    let mut others = [2, 3].map(board);
    for (other, column) in others.iter_mut().zip(&columns[1..]) {
        other.merge(&first.save().unwrap()).unwrap();
        let moved = other.change(|it| it.move_node(id, Some(*column), 0));
        moved.unwrap();
    }
    let ticked = first.change(|it| it.update(id, |card| card.set("/urgent", &json!(true))));
    ticked.unwrap().unwrap();
    for other in others {
        first.merge(&other.save().unwrap()).unwrap();
    }
    assert_eq!(cards(&first), [id]);
    assert_ne!(first.parent(id), Some(columns[0]));
    let whole = json!({"id": 1, "title": "Plan", "urgent": true, "tags": []});
    assert_eq!(first.get(id).unwrap().to_value(), whole);
}

#[test]
fn card_that_is_moved_out_of_a_column_survives_the_columns_move_to_the_trash() {
    let mut first = board(1);
    let [old, new, trash] = Vec::from_iter(first.children(None))[..] else {
        panic!("the template has three columns");
    };
    let id = first.change(|it| add(it, old, &card(1)));
    let mut second = board(2);
    second.merge(&first.save().unwrap()).unwrap();
    first
        .change(|it| it.move_node(old, Some(trash), 0))
        .unwrap();
    second.change(|it| it.move_node(id, Some(new), 0)).unwrap();
    first.merge(&second.save().unwrap()).unwrap();
    assert_eq!(first.parent(id), Some(new));
}

/// The first user removes a record while the second edits it. The first then undoes that while the
/// second removes the record. Returns the merged result.
fn restore_during_a_second_removal<T>(
    mut first: Doc<T>,
    remove: impl Fn(&mut Edit<'_, T>),
    edit: impl Fn(&mut Edit<'_, T>),
) -> Doc<T>
where
    T: View + Undo + Shape + Serialize + DeserializeOwned,
{
    let mut second = Doc::<T>::from(Document::open_with_random(&first.save().unwrap(), 2).unwrap());
    first.change(&remove);
    second.change(edit);
    first.merge(&second.save().unwrap()).unwrap();
    assert!(first.undo());
    second.change(&remove);
    first.merge(&second.save().unwrap()).unwrap();
    first
}

#[test]
fn card_that_is_restored_while_its_editor_removes_it_is_whole() {
    let edits = [
        ("urgent", json!(true)),
        ("urgent", json!({"level": 2})),
        ("tags", json!("none")),
        ("tags", json!(["red"])),
    ];
    for (key, value) in edits {
        // The second removal takes the edit, unless that has replaced a container with a scalar.
        let mut whole = json!({"id": 1, "title": "Plan", "urgent": false, "tags": []});
        if value == "none" {
            whole[key] = value.clone();
        }
        let mut tree = board(1);
        let column = tree.children(None).next().unwrap();
        let id = tree.change(|it| add(it, column, &card(1)));
        let set = |card: &mut Edit<'_, RecordJson>| card.set(&format!("/{key}"), &value).unwrap();
        let tree = restore_during_a_second_removal(
            tree,
            |it| it.remove(id).unwrap(),
            |it| it.update(id, set).unwrap(),
        );
        assert_eq!(tree.get(id).unwrap().to_value(), whole);

        for cards in [json!([card(1)]), json!({"0": card(1)})] {
            let json = restore_during_a_second_removal(
                with_cards(&cards),
                |it| it.remove("/cards/0").unwrap(),
                |it| it.set(&format!("/cards/0/{key}"), &value).unwrap(),
            );
            assert_eq!(json.get("/cards/0"), Some(whole.clone()), "{cards}");
        }
    }
}

#[test]
fn restored_card_keeps_the_edits_of_another_user_through_earlier_undos() {
    type Step = fn(&mut Edit<'_, RecordJson>);
    let cases: [(Step, Step); 2] = [
        (
            |it| it.remove("/cards/0/tags").unwrap(),
            |it| it.push("/cards/0/tags", &json!("red")).unwrap(),
        ),
        (
            |it| it.set("/cards/0/tags", &json!(1)).unwrap(),
            |it| it.set("/cards/0/tags", &json!(["red"])).unwrap(),
        ),
    ];
    for (own, other) in cases {
        let mut first = with_cards(&json!([card(1)]));
        let opened = Document::open_with_random(&first.save().unwrap(), 2);
        let mut second = Doc::<RecordJson>::from(opened.unwrap());
        first.change(own);
        first.change(|it| it.remove("/cards/0").unwrap());
        second.change(other);
        first.merge(&second.save().unwrap()).unwrap();
        assert!(first.undo());
        first.undo();
        assert_eq!(first.get("/cards/0/tags"), Some(json!(["red"])));
    }
}

fn with_cards(cards: &Value) -> Doc<RecordJson> {
    let mut json = Doc::from(Document::<RecordJson>::new_with_random(ObjectId(1), 1));
    json.fill_template(&json!({ "cards": cards })).unwrap();
    json
}

#[test]
fn restored_card_keeps_a_field_whose_hidden_write_is_older_than_the_restored_one() {
    let mut first = with_cards(&json!([card(1)]));
    let opened = Document::open_with_random(&first.save().unwrap(), 2);
    let mut second = Doc::<RecordJson>::from(opened.unwrap());
    second.change(|it| it.set("/cards/0/urgent", &json!(true)).unwrap());
    first.merge(&second.save().unwrap()).unwrap();
    first.change(|it| it.remove("/cards/0").unwrap());
    assert!(second.undo());
    first.merge(&second.save().unwrap()).unwrap();
    assert!(first.undo());
    second.change(|it| it.remove("/cards/0").unwrap());
    first.merge(&second.save().unwrap()).unwrap();
    assert_eq!(first.get("/cards/0/urgent"), Some(json!(false)));
}

#[test]
fn card_that_two_users_remove_and_one_restores_keeps_the_typing_of_a_third() {
    let type_in = |doc: &mut Doc<RecordJson>, word| {
        let typed = doc.change(|it| it.splice("/cards/0/title", 0..0, word));
        typed.unwrap();
    };
    let open = |doc: &Doc<RecordJson>, id| {
        Doc::<RecordJson>::from(Document::open_with_random(&doc.save().unwrap(), id).unwrap())
    };
    let mut remover = with_cards(&json!([card(1)]));
    let mut restorer = open(&remover, 2);
    type_in(&mut remover, "old ");
    let mut typist = open(&remover, 3);
    type_in(&mut typist, "My ");
    for doc in [&mut remover, &mut restorer] {
        doc.change(|it| it.remove("/cards/0").unwrap());
    }
    assert!(restorer.undo());
    restorer.merge(&remover.save().unwrap()).unwrap();
    restorer.merge(&typist.save().unwrap()).unwrap();
    let title = restorer.get("/cards/0/title").unwrap();
    assert_eq!(title.as_str().unwrap().replacen("My ", "", 1), "Plan");
    assert_ne!(title, "Plan");

    // The other removal took the positions, so its undo returns them.
    assert!(remover.undo());
    restorer.merge(&remover.save().unwrap()).unwrap();
    assert_eq!(restorer.get("/cards/0/title").unwrap(), "My old Plan");
}

#[test]
fn restored_card_keeps_the_field_of_an_object_with_one_key() {
    let card = json!({"meta": {"urgent": false}});
    let json = restore_during_a_second_removal(
        with_cards(&json!([card])),
        |it| it.remove("/cards/0").unwrap(),
        |it| it.set("/cards/0/meta/urgent", &json!(true)).unwrap(),
    );
    assert_eq!(json.get("/cards/0"), Some(card));
}

#[test]
fn undo_of_removing_all_keys_leaves_a_later_write_to_its_author() {
    for keys in [&["a"][..], &["a", "b"]] {
        let mut first = with_cards(&json!({}));
        let paths = Vec::from_iter(keys.iter().map(|key| format!("/cards/{key}")));
        for value in [1, 2] {
            for path in &paths {
                first.change(|it| it.set(path, &json!(value)).unwrap());
            }
        }
        first.change(|it| {
            it.set("/count", &json!(0)).unwrap();
            paths.iter().for_each(|path| it.remove(path).unwrap());
        });
        let opened = Document::open_with_random(&first.save().unwrap(), 2);
        let mut second = Doc::<RecordJson>::from(opened.unwrap());
        second.change(|it| it.set("/cards/a", &json!(5)).unwrap());
        first.merge(&second.save().unwrap()).unwrap();
        first.undo();
        second.change(|it| it.remove("/cards/a").unwrap());
        second.merge(&first.save().unwrap()).unwrap();
        assert_eq!(second.get("/cards/a"), None, "{keys:?}");
    }
}

#[test]
fn restored_card_of_a_plain_map_keeps_its_fields() {
    type Cards = OrMap<u8, RecordJson>;
    let mut cards = Doc::from(Document::<Cards>::new_with_random(ObjectId(1), 1));
    let whole = json!({"id": 1, "urgent": false});
    cards.change(|it| it.update(1, |card| card.set("", &whole).unwrap()));
    let cards = restore_during_a_second_removal(
        cards,
        |it| it.remove(&1),
        |it| it.update(1, |card| card.set("/urgent", &json!(true)).unwrap()),
    );
    assert_eq!(cards.get(&1).unwrap().to_value(), whole);
}

#[derive(crdt::Crdt)]
enum Block {
    Card(RecordJson),
}

#[test]
fn restored_card_of_a_variant_keeps_its_fields() {
    let mut block = Doc::from(Document::<OneOf<Block>>::new_with_random(ObjectId(1), 1));
    let whole = json!({"id": 1, "urgent": false});
    block.change(|it| {
        it.set_card();
        it.card().unwrap().set("", &whole).unwrap();
    });
    let block = restore_during_a_second_removal(
        block,
        |it| it.clear(),
        |it| it.card().unwrap().set("/urgent", &json!(true)).unwrap(),
    );
    let Block::Card(card) = block.get().unwrap();
    assert_eq!(card.to_value(), whole);
}

#[test]
fn restored_card_keeps_a_container_that_is_older_than_the_restored_one() {
    for old in [json!([]), json!(["green"]), json!({"a": 1}), text("tea")] {
        let mut first = with_cards(&json!([{"id": 1, "tags": old}]));
        let expected = first.get("/cards");
        let opened = Document::open_with_random(&first.save().unwrap(), 2);
        let mut second = Doc::<RecordJson>::from(opened.unwrap());
        second.change(|it| it.set("/cards/0/tags", &json!(["red"])).unwrap());
        first.merge(&second.save().unwrap()).unwrap();
        first.change(|it| it.remove("/cards/0").unwrap());
        assert!(second.undo());
        first.merge(&second.save().unwrap()).unwrap();
        assert!(first.undo());
        assert_eq!(first.get("/cards"), expected);
        second.change(|it| it.remove("/cards/0").unwrap());
        first.merge(&second.save().unwrap()).unwrap();
        assert_eq!(first.get("/cards"), expected);
    }
}
