//! `OrJson`.

use crate::application::register::formats::assert_round_trips;
use crdt::causal::DotStore;
use crdt::document::Paths;
use crdt::json::{JsonError, MAX_JSON_DEPTH, Step};
use crdt::laws::{Choices, Generate, Generated, Script, check_script};
use crdt::{Causal, CausalReplica, Crdt, Edit, ObjectId, OrJson, ReplicaId};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::samples::sample;

type Replica = CausalReplica<OrJson>;
type Change<'a> = &'a dyn Fn(&mut Edit<'_, OrJson>) -> Result<(), JsonError>;

fn change(replica: &mut Replica, change: Change<'_>) -> Causal<OrJson> {
    replica.change(|doc| change(doc).unwrap())
}

fn replicas(value: &Value) -> [Replica; 2] {
    let [mut a, mut b] = [1, u64::MAX].map(|id| Replica::new(ObjectId(1), ReplicaId(id)));
    b.join(&change(&mut a, &|doc| doc.set("", value))).unwrap();
    [a, b]
}

/// Applies two changes concurrently and exchanges their deltas.
fn race([a, b]: &mut [Replica; 2], at_a: Change<'_>, at_b: Change<'_>) -> Value {
    let from_a = change(a, at_a);
    let from_b = change(b, at_b);
    a.join(&from_b).unwrap();
    b.join(&from_a).unwrap();
    assert_eq!(a.state(), b.state());
    assert_eq!(a.to_value(), b.to_value());
    a.to_value()
}

fn conflicts(json: &OrJson) -> Value {
    let conflicts = json.conflicts().into_iter();
    conflicts.map(|c| (c.pointer, c.values)).collect()
}

fn nested(levels: usize, wrap: fn(Value) -> Value) -> Value {
    (0..levels).fold(json!(1.5), |value, _| wrap(value))
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        (0..3).prop_map(Value::from),
        "[a/é🦀]{0,2}".prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
            prop::collection::vec(("[a~]?", inner), 0..4).prop_map(Value::from_iter),
        ]
    })
}

fn common_subsequence(a: &[u8], b: &[u8]) -> usize {
    let mut row = vec![0; b.len() + 1];
    for x in a {
        let before = row.clone();
        for (j, y) in b.iter().enumerate() {
            row[j + 1] = (before[j] + usize::from(x == y)).max(row[j].max(before[j + 1]));
        }
    }
    row[b.len()]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn json_obeys_the_laws_under_proptest(script: Script) {
        check_script::<Generated<OrJson>>(&script)?;
    }

    #[test]
    fn set_gives_exactly_the_value_after_any_history(seed: u64, values in [values(), values()]) {
        let mut pair = replicas(&values[0]);
        prop_assert_eq!(&pair[1].to_value(), &values[0]);
        for round in 0..6_u64 {
            let generate = |side: u64| move |doc: &mut Edit<'_, OrJson>| {
                OrJson::generate(doc, &mut Choices::new(seed.wrapping_add(round * 2 + side)));
                Ok(())
            };
            race(&mut pair, &generate(0), &generate(1));
        }
        let [mut a, mut b] = pair;
        assert_round_trips(a.state());
        for value in &values {
            b.join(&change(&mut a, &|doc| doc.set("", value))).unwrap();
            prop_assert_eq!(b.to_value().to_string(), value.to_string());
            prop_assert_eq!(a.state(), b.state());
            prop_assert_eq!(change(&mut a, &|doc| doc.set("", value)), Causal::default());
        }
    }

    #[test]
    fn set_keeps_a_longest_common_subsequence(old in "[abc]{0,24}", new in "[abc]{0,24}") {
        let array = |text: &str| text.bytes().collect::<Value>();
        let [mut a, _] = replicas(&json!({"array": array(&old)}));
        let _ = change(&mut a, &|doc| doc.set_text("/text", &old));
        let value = json!({"array": array(&new), "text": new});
        let delta = change(&mut a, &|doc| doc.set("", &value));
        prop_assert_eq!(a.to_value(), value);
        let written = delta.get("/array").map_or(0, |items| items.as_array().unwrap().len());
        // A moved item is not written.
        prop_assert!(written <= new.len() - common_subsequence(old.as_bytes(), new.as_bytes()));
    }
}

#[test]
fn json_obeys_the_laws_under_quickcheck() {
    let holds: fn(Script) -> bool = |script| check_script::<Generated<OrJson>>(&script).is_ok();
    quickcheck::QuickCheck::new()
        .tests(sample(2, 12))
        .quickcheck(holds);
}

#[test]
fn extreme_numbers_and_empty_containers_survive_every_format() {
    let value = json!([u64::MAX, i64::MIN, 1.0, -0.0, 5e-324, {}, [], null, "", {"": [[]]}]);
    let [a, b] = replicas(&value);
    assert_eq!(b.state().store().to_string(), value.to_string());
    assert_round_trips(a.state());
}

#[test]
fn writing_back_a_modified_copy_keeps_concurrent_changes() {
    let mut pair = replicas(&json!({"n": 1, "old": 0, "cards": [{"a": 1}, {"b": 2}, {"c": 3}]}));
    let copy = json!({"n": 2, "cards": ["new", {"a": 1}, {"b": 2}]});
    let merged = race(&mut pair, &|doc| doc.set("", &copy), &|doc| {
        doc.set("/cards/1/b", &json!(9))
    });
    assert_eq!(
        merged,
        json!({"n": 2, "cards": ["new", {"a": 1}, {"b": 9}]})
    );
}

#[test]
fn array_with_more_differences_than_the_search_limit_is_still_assigned() {
    let [mut a, _] = replicas(&(0..150).collect());
    let value: Value = (200..340).collect();
    let _ = change(&mut a, &|doc| doc.set("", &value));
    assert_eq!(a.to_value(), value);
}

#[test]
fn concurrent_type_changes_are_conflicts_until_the_place_is_set() {
    let mut pair = replicas(&json!({"a/b": [0]}));
    let merged = race(
        &mut pair,
        &|doc| doc.set("/a~1b/0", &json!({"x": 1})),
        &|doc| doc.set("/a~1b/0", &json!([2])),
    );
    let [mut a, _] = pair;
    assert_eq!(merged, json!({"a/b": [[2]]}));
    assert_eq!(conflicts(&a), json!({"/a~1b/0": [[2], {"x": 1}]}));
    assert_round_trips(a.state());
    assert_eq!(
        change(&mut a, &|doc| doc.set("", &merged)),
        Causal::default()
    );
    let _ = change(&mut a, &|doc| doc.set("/a~1b/0", &json!([2])));
    assert_eq!((a.to_value(), conflicts(&a)), (merged, json!({})));
}

#[test]
fn concurrently_created_objects_and_equal_values_merge_without_conflict() {
    let mut pair = replicas(&json!({}));
    let merged = race(
        &mut pair,
        &|doc| doc.set("/a", &json!({"x": 1, "same": true})),
        &|doc| doc.set("/a/same", &json!(true)),
    );
    assert_eq!(merged, json!({"a": {"x": 1, "same": true}}));
    assert_eq!(conflicts(&pair[0]), json!({}));
}

#[test]
fn replacement_wins_over_a_change_inside_which_becomes_a_conflict() {
    let mut pair = replicas(&json!({"a": {"x": 1}}));
    let merged = race(&mut pair, &|doc| doc.set("/a", &json!(5)), &|doc| {
        doc.set("/a/y", &json!(2))
    });
    assert_eq!(merged, json!({"a": 5}));
    assert_eq!(conflicts(&pair[0]), json!({"/a": [5, {"y": 2}]}));
}

#[test]
fn object_that_outlived_its_removal_stays_when_it_is_emptied() {
    let mut pair = replicas(&json!({"a": {"x": 1}}));
    let merged = race(&mut pair, &|doc| doc.remove("/a"), &|doc| {
        doc.set("/a/y", &json!(2))
    });
    assert_eq!(merged, json!({"a": {"y": 2}}));
    let _ = change(&mut pair[0], &|doc| doc.remove("/a/y"));
    assert_eq!(pair[0].to_value(), json!({"a": {}}));
    let _ = change(&mut pair[0], &|doc| doc.remove(""));
    assert!(pair[0].is_bottom());
}

#[test]
fn concurrent_edits_of_a_text_merge() {
    let mut pair = replicas(&json!({}));
    race(&mut pair, &|doc| doc.set_text("/t", "é tea"), &|_| Ok(()));
    let merged = race(&mut pair, &|doc| doc.splice("/t", 2..2, "hot "), &|doc| {
        doc.set("/t", &json!("a tea!"))
    });
    assert_eq!(merged, json!({"t": "a hot tea!"}));
    assert_eq!(pair[0].text("/t").map(crdt::Text::len), Some(10));
    assert_round_trips(pair[0].state());
}

#[test]
fn change_after_a_read_removes_only_what_the_read_observed() {
    let [mut a, mut b] = replicas(&json!({"list": [1, 2], "x": {"old": 0}}));
    let read = a.read_context();
    let later = change(&mut b, &|doc| {
        doc.insert("/list", 1, &json!(9))?;
        doc.set("/x/new", &json!(1))
    });
    a.join(&later).unwrap();
    let delta = a.change_seen(&read, |doc| doc.set("", &json!({"list": []})).unwrap());
    b.join(&delta.unwrap()).unwrap();
    assert_eq!(a.state(), b.state());
    assert_eq!(a.to_value(), json!({"list": [9], "x": {"new": 1}}));
}

#[test]
fn located_path_follows_its_item_through_a_move() {
    let [mut a, _] = replicas(&json!({"cards": [{"n": 1}, {"n": 2}], "other": 0}));
    let steps = [Step::Key("cards"), Step::Index(1), Step::Key("n")];
    let delta = change(&mut a, &|doc| doc.set(&steps, &json!(3)));
    let mut paths = Paths::default();
    a.locate(delta.context(), &mut paths);
    let [path] = &paths.into_vec()[..] else {
        panic!("one value changed");
    };
    let _ = change(&mut a, &|doc| doc.move_item("/cards", 1, 0));
    let _ = change(&mut a, &|doc| doc.set("/cards/-/n", &json!(4)));
    assert_eq!(a.get(path), Some(json!(3)));
    assert_eq!(a.get("/cards"), Some(json!([{"n": 3}, {"n": 1}, {"n": 4}])));
}

#[test]
fn rejected_edit_names_the_cause_and_changes_nothing() {
    let [mut a, _] = replicas(&json!({"list": [1], "s": "x"}));
    let _ = change(&mut a, &|doc| doc.set_text("/t", "é"));
    let one = json!(1);
    let deep = nested(MAX_JSON_DEPTH - 1, |v| json!([v]));
    let start = 1;
    let end = 0;
    let cases: [(Change<'_>, &str); 15] = [
        (&|d| d.set("list", &one), "not a JSON Pointer"),
        (&|d| d.set("/~2", &one), "not a JSON Pointer"),
        (&|d| d.set("/s/x", &one), "\"/s\" is a plain string"),
        (&|d| d.set("/list/00", &one), "needs an object"),
        (&|d| d.set("/list/1", &one), "index 1 is out of range"),
        (&|d| d.set("/new/deep", &deep), "the limit is 20"),
        (&|d| d.set_text(&"/a".repeat(21), ""), "the limit is 20"),
        (&|d| d.push("/list", &deep), "the limit is 20"),
        (&|d| d.push("/none", &one), "no value at \"/none\""),
        (&|d| d.insert("/list", 2, &one), "has length 1"),
        (&|d| d.remove("/list/-"), "no value at \"/list/-\""),
        (&|d| d.move_item("/list", 0, 1), "index 1 is out of range"),
        (&|d| d.splice("/s", 0..0, "y"), "needs a text"),
        (&|d| d.splice("/t", 0..2, ""), "has length 1"),
        (&|d| d.splice("/t", start..end, ""), "ends before it starts"),
    ];
    let before = a.state().clone();
    for (edit, cause) in cases {
        let delta = a.change(|doc| {
            let error = edit(doc).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        });
        assert_eq!((delta, a.state()), (Causal::default(), &before));
    }
}

#[test]
fn deepest_document_fits_every_format_and_an_envelope() {
    for wrap in [|v| json!([v]), |v| json!({"k": v})] {
        let [mut a, _] = replicas(&nested(MAX_JSON_DEPTH, wrap));
        let token = if a.to_value().is_array() { "/0" } else { "/k" };
        let _ = change(&mut a, &|doc| {
            doc.set_text(&token.repeat(MAX_JSON_DEPTH), "x")
        });
        assert_round_trips(a.state());
        let bytes = crdt::encoding::encode(a.state()).unwrap();
        assert_eq!(
            crdt::encoding::decode(&bytes, bytes.len()).as_ref(),
            Ok(a.state())
        );
    }
}

#[test]
fn decoding_refuses_a_document_that_is_too_deep() {
    let [a, _] = replicas(&nested(MAX_JSON_DEPTH, |v| json!({"k": v})));
    let deeper = (Vec::<()>::new(), vec![("k", a.state().store())]);
    let text = serde_json::to_string(&deeper).unwrap();
    let mut cbor = Vec::new();
    ciborium::into_writer(&deeper, &mut cbor).unwrap();
    let packed = rmp_serde::to_vec(&deeper).unwrap();
    // Each repetition opens a place with an empty register and an object with the key "".
    let endless = [2_u64, 0, 1, 0]
        .map(u64::to_le_bytes)
        .concat()
        .repeat(10_000);
    for error in [
        serde_json::from_str::<OrJson>(&text)
            .unwrap_err()
            .to_string(),
        rmp_serde::from_slice::<OrJson>(&packed)
            .unwrap_err()
            .to_string(),
        (ciborium::from_reader::<OrJson, _>(&cbor[..]).unwrap_err()).to_string(),
        (bincode::deserialize::<OrJson>(&endless).unwrap_err()).to_string(),
    ] {
        assert!(error.contains("the limit is 20"), "{error}");
    }
    let error = postcard::from_bytes::<OrJson>(&[2, 0, 1, 0].repeat(10_000));
    assert_eq!(error, Err(postcard::Error::SerdeDeCustom));
}

#[test]
fn decoding_refuses_states_that_no_edit_produces() {
    let place = |head| json!([[[{"replica": 1, "counter": 1}, [0, head]]]]);
    assert!(serde_json::from_value::<OrJson>(place(json!({"negative": -1}))).is_ok());
    for (state, cause) in [
        (place(json!({"negative": 1})), "a negative integer"),
        (place(json!({"float": "inf"})), "a finite number"),
        (json!([[], []]), "must not be empty"),
        (json!([]), "invalid length 0"),
    ] {
        let error = serde_json::from_value::<OrJson>(state).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn place_is_thread_safe_and_takes_at_most_72_bytes() {
    let _: &(dyn Send + Sync) = &OrJson::default();
    assert!(size_of::<OrJson>() <= 72, "{}", size_of::<OrJson>());
}
