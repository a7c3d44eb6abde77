//! Undo of JSON and of values in maps, and long random walks from states with conflicts.

use crdt::causal::DotFun;
use crdt::counter::ResettableCounter;
use crdt::encoding::Shape;
use crdt::laws::{Choices, Generate};
use crdt::register::Siblings;
use crdt::undo::Undo;
use crdt::view::View;
use crdt::{AddWinsSet, DisableWinsFlag, EnableWinsFlag, MvCell, OrJson, RemoveWinsSet};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::*;
use crate::samples::sample;

type Bags = (DotFun<bool>, (MvCell<bool>, Siblings<bool>));

/// In a map, the view also shows whether a value has any event left.
#[derive(Crdt)]
struct Parts {
    bags: OrMap<bool, Bags>,
    counts: OrMap<bool, (TotalWinsCounter, ResettableCounter)>,
    flags: OrMap<bool, (EnableWinsFlag, DisableWinsFlag)>,
    lists: OrMap<bool, RecordList<OrList<Text>>>,
    options: OrMap<bool, Optional<Text>>,
    sets: OrMap<bool, (AddWinsSet<bool>, RemoveWinsSet<bool>)>,
}

/// Walks with changes from `generate`, which also gets the seed.
fn walk<T>(generate: fn(&mut Edit<'_, T>, &mut Choices, u64))
where
    T: View + Undo + Shape + Serialize + DeserializeOwned,
{
    for seed in 0..sample(12, 3000) {
        let choices = &mut Choices::new(seed);
        let [mut doc, mut other] =
            [2, 1 + seed / 6 % 2 * 2].map(|id| Document::<T>::new_with_random(ObjectId(1), id));
        for _ in 0..choices.pick(4) {
            other.merge(&doc.save().unwrap()).unwrap();
            for doc in [&mut doc, &mut other] {
                doc.change(|edit| (0..4).for_each(|_| generate(edit, choices, seed)));
            }
            doc.merge(&other.save().unwrap()).unwrap();
        }
        let mut history = History::new(&doc).unwrap();
        let mut views = vec![doc.to_json()];
        for _ in 0..16 {
            let action = choices.pick(4);
            let operations = 1 + choices.pick(3);
            for _ in 0..=choices.pick(5) {
                let change = |edit: &mut Edit<'_, T>| {
                    (0..operations).for_each(|_| generate(edit, choices, seed));
                };
                match action {
                    0 => history.change(&mut doc, change),
                    1 => history.amend(&mut doc, change),
                    2 => _ = history.undo(&mut doc),
                    _ => _ = history.redo(&mut doc),
                }
                if action < 2 && history.redo_len() == 0 {
                    views.truncate(history.undo_len());
                    views.push(doc.to_json());
                }
                assert_eq!(doc.to_json(), views[history.undo_len()], "seed {seed}");
            }
        }
        other.merge(&doc.save().unwrap()).unwrap();
        assert_eq!(other.to_json(), doc.to_json(), "seed {seed}");
    }
}

#[test]
fn records_and_enums_retrace_their_views() {
    walk::<Book>(|book, choices, seed| match seed % 6 {
        0 => Generate::generate(&mut book.block(), choices),
        1 => Generate::generate(&mut book.by_number(), choices),
        2 => Generate::generate(&mut book.lines(), choices),
        3 => Generate::generate(&mut book.notes(), choices),
        4 => Generate::generate(&mut book.texts(), choices),
        _ => Generate::generate(book, choices),
    });
}

#[test]
fn values_of_maps_retrace_their_views() {
    walk::<Parts>(|parts, choices, seed| match seed % 6 {
        0 => Generate::generate(&mut parts.bags(), choices),
        1 => Generate::generate(&mut parts.counts(), choices),
        2 => Generate::generate(&mut parts.flags(), choices),
        3 => Generate::generate(&mut parts.lists(), choices),
        4 => Generate::generate(&mut parts.options(), choices),
        _ => Generate::generate(&mut parts.sets(), choices),
    });
}

#[test]
fn json_retraces_its_views() {
    walk::<OrJson>(|json, choices, _| OrJson::generate(json, choices));
}

/// Makes a change, and undoes it after another user's change. The view must stay the same.
fn check_later_change_survives<T>(
    start: &Value,
    own: fn(&mut Edit<'_, T>),
    other: fn(&mut Edit<'_, T>),
) where
    T: View + Undo + Shape + Serialize + DeserializeOwned,
{
    let mut a = Document::<T>::new().unwrap();
    a.fill_template(start).unwrap();
    let mut history = History::new(&a).unwrap();
    history.change(&mut a, own);
    let mut b = Document::<T>::open(&a.save().unwrap()).unwrap();
    b.change(other);
    a.merge(&b.save().unwrap()).unwrap();
    assert!(history.undo(&mut a));
    assert_eq!(a.to_json(), b.to_json());
}

#[test]
fn value_that_another_user_has_created_in_the_same_place_survives_an_undo() {
    check_later_change_survives::<OrJson>(
        &json!([1, 2]),
        |it| it.set("", &json!(5)).unwrap(),
        |it| it.set("", &json!([9])).unwrap(),
    );
    check_later_change_survives::<Parts>(
        &json!({}),
        |it| it.options().update(true, |it| it.update(|it| it.set("a"))),
        |it| {
            it.options().clear();
            it.options().update(true, |it| it.update(|it| it.set("b")));
        },
    );
}

#[test]
fn entry_with_only_a_hidden_update_is_restored() {
    let mut a = Document::<Parts>::new().unwrap();
    a.fill_template(&json!({"options": {"true": "a"}})).unwrap();
    let mut b = Document::<Parts>::open(&a.save().unwrap()).unwrap();
    a.change(|it| it.options().clear());
    b.change(|it| it.options().update(true, |it| it.update(|it| it.set("ab"))));
    a.merge(&b.save().unwrap()).unwrap();
    let mut history = History::new(&a).unwrap();
    history.change(&mut a, |it| it.options().clear());
    history.undo(&mut a);
    assert_eq!(a.options.to_json(), Ok(json!({"true": null})));
}

#[test]
fn redo_brings_back_a_value_that_has_the_generation_of_a_hidden_one() {
    let set = |parts: &mut Edit<'_, Parts>, text| {
        parts.options().update(true, |option| {
            option.remove();
            option.update(|value| value.set(text));
        });
    };
    let [mut a, mut b] = [1, 2].map(|id| Document::<Parts>::new_with_random(ObjectId(1), id));
    b.change(|parts| set(parts, "hidden"));
    a.change(|parts| set(parts, "first"));
    a.change(|parts| set(parts, "second"));
    a.merge(&b.save().unwrap()).unwrap();

    let mut history = History::new(&a).unwrap();
    history.change(&mut a, |parts| parts.options().clear());
    history.amend(&mut a, |parts| set(parts, "new"));
    history.undo(&mut a);
    assert_eq!(a.options.to_json(), Ok(json!({"true": "second"})));
    history.redo(&mut a);
    assert_eq!(a.options.to_json(), Ok(json!({"true": "new"})));
}

#[test]
fn deepest_json_is_restored_on_the_stack_of_a_test_thread() {
    let wrappers: [fn(Value) -> Value; 2] = [|it| json!([it]), |it| json!({"k": it})];
    for wrap in wrappers {
        let deep = (0..128).fold(json!(1), |inner, _| wrap(inner));
        let mut doc = Document::<OrJson>::new().unwrap();
        let mut history = History::new(&doc).unwrap();
        history.change(&mut doc, |it| it.set("", &deep)).unwrap();
        history.undo(&mut doc);
        assert_eq!(doc.to_value(), Value::Null);
        history.redo(&mut doc);
        assert_eq!(doc.to_value(), deep);
    }
}
