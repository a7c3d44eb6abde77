//! Conversions from and to Quill deltas.

use crdt::laws::Choices;

use super::*;
use crate::samples::sample;

pub(super) fn article() -> Value {
    json!([
        {"insert": "Tea"},
        {"insert": "\n", "attributes": {"header": 1}},
        {"insert": {"image": "a"}, "attributes": {"link": "b"}},
        {"insert": "🍵", "attributes": {"bold": true}},
        {"insert": "\n"},
    ])
}

#[test]
fn document_delta_comes_back_unchanged() {
    let unusual = json!([
        {"insert": {"image": "a"}},
        {"insert": {"image": "a"}},
        {"insert": "\u{fffc}"},
        {"insert": "a\r\n\n", "attributes": {"code-block": "plain"}},
        {"insert": "b", "attributes": {"": false, "own": {"a": [0.1, 1, null, u64::MAX, -1]}}},
    ]);
    for delta in [article(), unusual, json!([])] {
        let [mut a, _] = copies(delta.clone());
        let [_, mut b] = copies(json!({"ops": delta}));
        sync(&mut a, &mut b);
        assert_eq!(a.to_json(), Ok(json!({"ops": delta})), "one template");
        assert_eq!(ops(&Doc::open(&a.save().unwrap()).unwrap()), delta);
        assert_eq!(serde_json::from_value::<RichText>(json!(*a)).unwrap(), *a);
    }
}

#[test]
fn bad_edit_names_its_cause_and_changes_nothing() {
    let [mut a, _] = copies("a🍵");
    let before = a.save();
    let deep = (0..300).fold(json!(1), |inner, _| Value::Array(vec![inner]));
    for (op, cause) in [
        (json!({"retain": 1}), "position 2 splits a surrogate pair"),
        (json!({"delete": 3}), "4 is out of range for length 3"),
        (json!({"retain": usize::MAX}), "out of range"),
        (json!({"retain": -1}), "\"/ops/2\""),
        (json!({"retain": {"table": {}}}), "(a length)"),
        (json!({"insert": 1}), "a string or an object"),
        (json!({"insert": "a", "delete": 2}), "exactly one"),
        (json!("a"), "exactly one"),
        (json!({"insert": "a", "attributes": 1}), "/ops/2/attributes"),
        (json!({"insert": {"image": deep}}), "levels"),
    ] {
        let delta = json!({"ops": [{"insert": "x"}, {"delete": 1}, op]});
        let error = a.change(|it| it.apply_delta(&delta)).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    a.change(|it| {
        it.apply_delta(&json!({})).unwrap_err();
        it.format(..3, "bold", true).unwrap_err();
        it.format(.., "bold", deep).unwrap_err();
        it.insert_embed(3, "image", 1).unwrap_err();
        it.splice_in(Unit::Utf8, ..2, "x").unwrap_err();
    });
    a.fill_template(&json!([{"retain": 1}])).unwrap_err();
    assert_eq!(a.save(), before);
}

#[test]
fn patch_for_a_missing_range_leaves_the_view_unchanged() {
    let [mut a, _] = copies("teapot");
    let mut observer = Observer::new(&a, Unit::Utf8);
    a.change(|it| it.format(1.., "bold", true)).unwrap();
    let patch = observer.patches(&a).unwrap().remove(0);
    for op in [
        json!({"insert": "tea"}),
        json!({"insert": {"a": 1}}),
        json!(1),
    ] {
        let mut view = json!({"ops": [op]});
        patch.apply(&mut view).unwrap_err();
        assert_eq!(view, json!({"ops": [op]}));
    }
}

#[test]
fn patches_follow_an_embed_that_loses_its_mark_and_keeps_its_character() {
    use crdt::causal::DotStore as _;
    let [mut a, mut b] = copies(article());
    let characters = crdt::Text::dot_ranges(&a).collect();
    a.change(|it| crdt::causal::Clear::clear_except(it, &characters));
    sync(&mut a, &mut b);
    assert_eq!(show(&b), "Tea\n\u{fffc}🍵\n");
}

/// Splits operations into one for each character, and drops the attributes that are `null`.
pub(super) fn cells(ops: &Value) -> Vec<Value> {
    let mut cells = Vec::new();
    for op in ops.as_array().unwrap() {
        let mut attributes = op["attributes"].as_object().cloned().unwrap_or_default();
        attributes.retain(|_, value| !value.is_null());
        let cell = |content: Value| json!({"insert": content, "attributes": attributes});
        match &op["insert"] {
            Value::String(text) => cells.extend(text.chars().map(|it| cell(json!(it)))),
            embed => cells.push(cell(embed.clone())),
        }
    }
    cells
}

/// Returns a random change of the cells `old`, and the operations of its result.
pub(super) fn random_delta(mut old: &[Value], choices: &mut Choices) -> (Value, Value) {
    let mut delta = Vec::new();
    let mut new = Vec::new();
    for _ in 0..=choices.pick(5) {
        let mut attributes = serde_json::Map::new();
        for _ in 0..choices.pick(3) {
            let value = json!(choices.pick(3).checked_sub(1));
            attributes.insert(["bold", "link", "list"][choices.pick(3)].into(), value);
        }
        let (passed, rest) = old.split_at(choices.pick(old.len().min(4) + 1));
        let len = passed.len() + passed.iter().filter(|it| it["insert"] == "🍵").count();
        match choices.pick(5) {
            0 | 1 => {
                let content = &json!(["ab", "🍵", "\n", "", {"image": 1}])[choices.pick(5)];
                delta.push(json!({"insert": content, "attributes": attributes}));
                new.extend(delta.last().cloned());
                continue;
            }
            2 => delta.push(json!({"delete": len})),
            _ => {
                delta.push(json!({"retain": len, "attributes": attributes}));
                for mut cell in passed.iter().cloned() {
                    if cell["insert"] == "\n"
                        && attributes.get("list").is_some_and(Value::is_number)
                    {
                        cell["attributes"]["header"] = Value::Null;
                    }
                    cell["attributes"]
                        .as_object_mut()
                        .unwrap()
                        .extend(attributes.clone());
                    new.push(cell);
                }
            }
        }
        old = rest;
    }
    (delta.into(), [&new, old].concat().into())
}

#[test]
fn random_change_deltas_apply_exactly_and_a_plain_buffer_follows_the_patches() {
    for seed in 0..sample(15, 2000) {
        let mut docs = copies(article());
        let choices = &mut Choices::new(seed);
        for _ in 0..12 {
            docs.rotate_left(choices.pick(2));
            let [a, b] = &mut docs;
            let (delta, expected) = random_delta(&cells(&ops(a)), choices);
            a.change(|it| it.apply_delta(&delta)).unwrap();
            assert_eq!(cells(&ops(a)), cells(&expected), "seed {seed}: {delta}");
            let mut buffer = Vec::from_iter(a.to_string().encode_utf16());
            for action in merge(a, &b.save().unwrap()) {
                if let Action::Splice { range, text, .. } = action {
                    buffer.splice(range, text.encode_utf16());
                }
            }
            assert_eq!(
                String::from_utf16(&buffer).unwrap(),
                a.to_string(),
                "seed {seed}"
            );
        }
    }
}
