//! Which array items keep their identity when JSON is written back.

use crdt::causal::DotStore;
use crdt::json::{JsonError, MAX_JSON_DEPTH};
use crdt::laws::Choices;
use crdt::{Causal, CausalReplica, Edit, ObjectId, OrJson, ReplicaId};
use serde_json::{Value, json};

use crate::samples::sample;

type Replica = CausalReplica<OrJson>;
type Change<'a> = &'a dyn Fn(&mut Edit<'_, OrJson>) -> Result<(), JsonError>;

fn change(replica: &mut Replica, change: Change<'_>) -> Causal<OrJson> {
    replica.change(|doc| change(doc).unwrap())
}

fn replica(id: u64) -> Replica {
    Replica::new(ObjectId(1), ReplicaId(id))
}

/// Applies two changes concurrently after `start`, and returns a replica that has both.
fn race(start: Change<'_>, at_a: Change<'_>, at_b: Change<'_>) -> Replica {
    let [mut a, mut b] = [1, 2].map(replica);
    b.join(&change(&mut a, start)).unwrap();
    let from_a = change(&mut a, at_a);
    let from_b = change(&mut b, at_b);
    a.join(&from_b).unwrap();
    b.join(&from_a).unwrap();
    assert_eq!(a.state(), b.state());
    a
}

fn parse(text: &str) -> Value {
    serde_json::from_str(&text.replace('\'', "\"")).unwrap()
}

/// Checks the outcome of `write` when another replica sets `pointer` to `true`.
#[track_caller]
fn check_write(old: &str, write: Change<'_>, pointer: &str, expected: &str) {
    let edit: Change<'_> = &|doc| doc.set(pointer, &json!(true));
    let merged = race(&|doc| doc.set("", &parse(old)), write, edit);
    assert_eq!(merged.to_value(), parse(expected));
}

#[track_caller]
fn check(old: &str, new: &str, pointer: &str, expected: &str) {
    check_write(old, &|doc| doc.set("", &parse(new)), pointer, expected);
}

#[test]
fn edit_follows_the_id_of_a_changed_record() {
    check(
        "[{'id':1}]",
        "[{'id':2},{'id':1,'seen':true}]",
        "/0/paid",
        "[{'id':2},{'id':1,'seen':true,'paid':true}]",
    );
}

#[test]
fn shared_field_does_not_make_two_records_the_same() {
    for field in ["'done':false", "'rank':0", "'id':null"] {
        let [old, new] = ["a", "b"].map(|name| format!("{{'name':'{name}',{field}}}"));
        let expected = format!("[{new},{{'paid':true}}]");
        check(
            &format!("[{old}]"),
            &format!("[{new}]"),
            "/0/paid",
            &expected,
        );
    }
}

#[test]
fn repeated_id_is_no_evidence() {
    check(
        "[{'id':0,'n':1},{'id':0,'n':2}]",
        "[{'id':0,'n':3}]",
        "/0/paid",
        "[{'id':0,'n':3},{'paid':true}]",
    );
    check(
        "[{'id':0}]",
        "[{'id':0,'n':1},{'id':0}]",
        "/0/paid",
        "[{'id':0,'n':1},{'id':0,'paid':true}]",
    );
}

#[test]
fn equal_records_keep_their_places_when_others_change() {
    check(
        "[{},{},{},{}]",
        "[{'n':1},{},{},{'n':1}]",
        "/1/paid",
        "[{'n':1},{'paid':true},{},{'n':1}]",
    );
    check("[{},1,{}]", "[1,{},{}]", "/1", "[true,{},{}]");
    check("[{},1,{}]", "[1,{}]", "/2/paid", "[1,{'paid':true}]");
}

#[test]
fn edit_follows_reordered_rows_and_nested_records() {
    check(
        "[[1],[2],[3]]",
        "[[3],[2],[1]]",
        "/0/-",
        "[[3],[2],[1,true]]",
    );
    check("[[1]]", "[[2]]", "/0/-", "[[2],[true]]");
    check(
        "[{'id':1,'in':[{'id':1},{'id':2}]}]",
        "[0,{'id':1,'in':[{'id':2},{'id':1,'n':1}]}]",
        "/0/in/0/paid",
        "[0,{'id':1,'in':[{'id':2},{'id':1,'n':1,'paid':true}]}]",
    );
}

#[test]
fn setting_an_item_replaces_it_only_if_its_id_differs() {
    for (old, new, expected) in [
        ("[{'id':1}]", "{'id':2}", "[{'id':2},{'paid':true}]"),
        (
            "[{'id':1}]",
            "{'id':1,'n':2}",
            "[{'id':1,'n':2,'paid':true}]",
        ),
        ("[{'n':1}]", "{'n':2}", "[{'n':2,'paid':true}]"),
    ] {
        check_write(old, &|doc| doc.set("/0", &parse(new)), "/0/paid", expected);
    }
}

#[test]
fn concurrently_written_coordinates_stay_a_pair() {
    let write = |x: u8| move |doc: &mut Edit<'_, OrJson>| doc.set("", &json!([x, x + 1]));
    assert_eq!(
        race(&write(10), &write(20), &write(30)).to_value(),
        json!([30, 31])
    );
}

#[test]
fn typing_follows_a_moved_text_and_stays_out_of_another() {
    let start: Change<'_> = &|doc| {
        doc.set("", &json!([]))?;
        ["tea", "milk", "jam"]
            .iter()
            .try_for_each(|text| doc.set_text("/-", text))
    };
    for (new, expected) in [
        (
            json!(["milk", "jam", "tea"]),
            json!(["milk", "jam", "tea!"]),
        ),
        (json!(["team", "milk"]), json!(["team", "!", "milk"])),
    ] {
        let merged = race(start, &|doc| doc.set("", &new), &|doc| {
            doc.splice("/0", 3..3, "!")
        });
        assert_eq!(merged.to_value(), expected);
        assert!(merged.text("/0").is_some());
    }
}

#[test]
fn replaced_record_has_texts_in_the_same_fields() {
    let _ = change(&mut replica(1), &|doc| {
        doc.set("", &json!([{"id": 1, "name": "a", "lines": []}]))?;
        doc.set_text("/0/lines/-", "x")?;
        doc.set("/0", &json!({"id": 2, "name": "b", "lines": ["y"]}))?;
        doc.set("", &json!([{"name": "c", "lines": ["z"]}]))?;
        assert!(doc.text("/0/name").is_none());
        doc.splice("/0/lines/0", 0..0, "!")
    });
}

#[test]
fn named_keys_take_the_place_of_id_at_every_depth() {
    let new = parse("[{'id':0,'sku':2},{'id':1,'sku':1,'in':[0,{'tag':1,'n':1}]}]");
    check_write(
        "[{'id':0,'sku':1,'in':[{'tag':1}]}]",
        &|doc| doc.set_keyed("", &new, &["sku", "tag"]),
        "/0/in/0/paid",
        "[{'id':0,'sku':2},{'id':1,'sku':1,'in':[0,{'tag':1,'n':1,'paid':true}]}]",
    );
}

#[test]
fn replace_makes_new_items_even_if_they_are_equal() {
    for (pointer, new) in [("", "[{'id':1}]"), ("/0", "{'id':1}")] {
        let write: Change<'_> = &|doc| doc.replace(pointer, &parse(new));
        check_write("[{'id':1}]", write, "/0/paid", "[{'id':1},{'paid':true}]");
    }
}

#[test]
fn writes_after_stale_reads_converge_and_set_then_gives_the_value() {
    for seed in 0..sample(10, 3000) {
        let mut choices = Choices::new(seed);
        let mut pair = [1, 2].map(replica);
        let mut reads = pair.each_ref().map(Replica::read_context);
        for _ in 0..6 {
            let deltas = [0, 1].map(|side| {
                let len = choices.pick(7);
                let item = |_| match choices.pick(3) {
                    0 => json!(choices.pick(4)),
                    _ => json!({"id": choices.pick(6), "in": [choices.pick(2)]}),
                };
                let new: Value = (0..len).map(item).collect();
                let how = choices.pick(6);
                let write = |doc: &mut Edit<'_, OrJson>| match how {
                    0 | 1 => doc.replace("", &new).unwrap(),
                    _ => doc.set("", &new).unwrap(),
                };
                if how & 1 == 0 {
                    return pair[side].change_seen(&reads[side], write).unwrap();
                }
                let delta = pair[side].change(write);
                assert_eq!(pair[side].to_value(), new, "seed {seed}");
                reads[side] = pair[side].read_context();
                delta
            });
            pair[0].join(&deltas[1]).unwrap();
            pair[1].join(&deltas[0]).unwrap();
            assert_eq!(pair[0].state(), pair[1].state(), "seed {seed}");
            assert_eq!(pair[0].to_value(), pair[1].to_value(), "seed {seed}");
        }
    }
}

/// A record whose true identity is `hidden`. Only `id`, if written, always reveals it.
#[derive(Clone)]
struct Record {
    hidden: usize,
    version: usize,
}

fn run_model(seed: u64, len: usize) {
    let mut choices = Choices::new(seed);
    let has_ids = seed & 1 == 0;
    let has_ranks = seed & 2 == 0;
    let show = |(rank, record): (usize, &Record)| {
        let name = format!("{}.{}", record.hidden, record.version);
        let id = (has_ids && record.hidden % 5 < 4).then_some(record.hidden);
        json!({"id": id, "name": name, "rank": has_ranks.then_some(rank), "done": false})
    };
    let fresh = |hidden| Record { hidden, version: 0 };
    let mut records: Vec<Record> = (0..len).map(fresh).collect();
    let old: Value = records.iter().enumerate().map(show).collect();
    for step in 0..len / 2 + choices.pick(4) {
        let [at, other] = [(); 2].map(|()| choices.pick(records.len()));
        match choices.pick(if records.is_empty() { 1 } else { 6 }) {
            0 => records.insert(at, fresh(len + step)),
            1 => records[at] = fresh(len + step),
            2 => _ = records.remove(at),
            3 => records[at].version += 1,
            _ => records.swap(at, other),
        }
    }
    let new: Value = records.iter().enumerate().map(show).collect();
    let merged = race(&|doc| doc.set("", &old), &|doc| doc.set("", &new), &|doc| {
        (0..len).try_for_each(|at| doc.set(&format!("/{at}/mark"), &json!(at)))
    });
    let merged = merged.to_value();
    let items = merged.as_array().unwrap().iter();
    let whole: Vec<&Value> = items.filter(|item| item.get("name").is_some()).collect();
    assert_eq!(whole.len(), records.len(), "seed {seed}");
    for (at, Record { hidden, .. }) in records.into_iter().enumerate() {
        let mut expected = new[at].clone();
        if hidden < len && (expected["id"].is_number() || expected == old[hidden]) {
            expected["mark"] = hidden.into();
        }
        assert_eq!(whole[at], &expected, "seed {seed}");
    }
}

#[test]
fn edits_reach_their_own_record_or_none_in_random_arrays() {
    let cases = sample(200, 10_000);
    (0..cases).for_each(|seed| run_model(seed, 1 + seed as usize % 9));
}

#[test]
fn edits_reach_their_own_record_or_none_in_long_arrays() {
    [0, 3].into_iter().for_each(|seed| run_model(seed, 700));
}

#[test]
fn rotating_a_long_array_moves_only_the_shorter_part() {
    let mut a = replica(1);
    let _ = change(&mut a, &|doc| doc.set("", &(0..1000).collect()));
    let new: Value = (300..1000).chain(0..300).collect();
    let delta = change(&mut a, &|doc| doc.set("", &new));
    assert_eq!(a.to_value(), new);
    assert_eq!(delta.store().dots().count(), 2 * 300);
}

#[test]
fn change_at_the_greatest_depth_is_one_event() {
    let nest = |leaf| (0..MAX_JSON_DEPTH / 2).fold(json!(leaf), |v, _| json!([{"id": 1, "in": v}]));
    let mut a = replica(1);
    let _ = change(&mut a, &|doc| doc.set("", &nest(1)));
    for events in [1, 0] {
        let delta = change(&mut a, &|doc| doc.set("", &nest(2)));
        assert_eq!(
            (a.to_value(), delta.store().dots().count()),
            (nest(2), events)
        );
    }
}

#[test]
fn field_that_held_a_plain_string_does_not_become_a_text() {
    let _ = change(&mut replica(1), &|doc| {
        doc.set("", &parse("[{},{'v':'a.png'}]"))?;
        doc.set_text("/0/v", "x")?;
        doc.set("", &parse("[{'v':'y'},{'v':'b.png'}]"))?;
        assert!(doc.text("/1/v").is_none());
        Ok(())
    });
}

#[test]
fn records_that_differ_in_any_key_are_not_the_same() {
    let old = "[{'id':0,'uuid':'a'}]";
    let b = "{'id':0,'uuid':'b'}";
    let new = format!("{b},{{'id':1,'uuid':'a'}}");
    let apart = |new: &str| format!("[{new},{{'paid':true}}]");
    check(old, &format!("[{new}]"), "/0/paid", &apart(&new));
    check_write(old, &|doc| doc.set("/0", &parse(b)), "/0/paid", &apart(b));
    check(old, "[{'id':0}]", "/0/paid", "[{'id':0,'paid':true}]");
}

#[test]
fn column_without_a_key_is_identified_by_its_cards() {
    let board = |cards: &str| parse(&format!("[{{'name':'todo','cards':[{cards}]}}]"));
    for added in ["", ",{'id':3}"] {
        let merged = race(
            &|doc| doc.set("", &board("{'id':1},{'id':2}")),
            &|doc| doc.set("", &board(&format!("{{'id':1,'n':1}},{{'id':2}}{added}"))),
            &|doc| doc.set("", &board("{'id':1},{'id':2,'n':2}")),
        );
        let cards = format!("{{'id':1,'n':1}},{{'id':2,'n':2}}{added}");
        assert_eq!(merged.to_value(), board(&cards));
    }
    check(
        "[[{'id':1}],[{'id':2}]]",
        "[[{'id':2}],[{'id':1,'n':1}]]",
        "/0/-",
        "[[{'id':2}],[{'id':1,'n':1},true]]",
    );
}

#[test]
fn moved_or_shared_record_does_not_identify_its_container() {
    for (old, new) in [
        (
            "{'n':1,'in':[{'id':1}]},{'n':2,'in':[]}",
            "{'n':1,'in':[]},{'n':2,'in':[{'id':1}]}",
        ),
        (
            "{'in':[{'id':1},{'id':2}]}",
            "{'in':[{'id':1}]},{'in':[{'id':2}]}",
        ),
        ("{'in':[{'id':1}]}", "{'in':[{'id':2}]}"),
        ("{'n':1,'owner':{'id':7}}", "{'n':2,'owner':{'id':7}}"),
        ("{'n':1,'tags':[{'id':7}]}", "{'n':2,'tags':[{'id':7}]}"),
    ] {
        let expected = format!("[{new},{{'paid':true}}]");
        check(
            &format!("[{old}]"),
            &format!("[{new}]"),
            "/0/paid",
            &expected,
        );
    }
}
