//! The patches that an observer reports.

use crdt::laws::{Choices, Generate as _};
use crdt::sequence::Unit;
use crdt::view::{Action, Observer, Patch};
use serde_json::json;

use super::*;

/// Merges `from` into `to`, checks that the patches lead to the new view, and returns them.
fn patches_of(to: &mut Doc, from: &Doc, unit: Unit) -> Vec<Patch> {
    let mut shown = view(to);
    let mut observer = Observer::new(to, unit);
    merge(to, from);
    let patches = observer.patches(to).unwrap();
    patches.iter().for_each(|it| it.apply(&mut shown).unwrap());
    assert_eq!(shown, view(to), "{patches:?}");
    assert_eq!(observer.patches(to).unwrap(), []);
    patches
}

fn printed(patches: &[Patch]) -> Vec<String> {
    patches
        .iter()
        .map(|it| format!("{} {:?}", it.pointer, it.action))
        .collect()
}

#[test]
fn splices_count_in_the_callers_unit() {
    for (unit, first, second) in [
        (Unit::Char, 1..2, 5),
        (Unit::Utf8, 4..6, 9),
        (Unit::Utf16, 2..3, 6),
    ] {
        let [mut a, mut b] = copies(&json!({"title": "🦀éab"}));
        b.change(|book| book.title().set("🦀üxab!"));
        let expected = [
            format!(r#"/title Splice {{ range: {first:?}, text: "üx" }}"#),
            format!(r#"/title Splice {{ range: {second}..{second}, text: "!" }}"#),
        ];
        assert_eq!(printed(&patches_of(&mut a, &b, unit)), expected);
    }
}

#[test]
fn text_whose_survivors_change_order_is_replaced() {
    let mut a = empty();
    let mut b = empty();
    let insert = |doc: &mut Doc, at, text| {
        doc.change(|book| book.texts().update("k".into(), |it| it.insert(at, text)))
            .unwrap();
    };
    insert(&mut a, 0, "world");
    insert(&mut a, 0, "hello ");
    merge(&mut b, &a);
    insert(&mut b, 2, "X");
    insert(&mut b, 9, "Y");
    a.change(|book| book.texts().remove("k"));
    let patches = printed(&patches_of(&mut b, &a, Unit::Char));
    assert_eq!(patches, [r#"/texts/k Splice { range: 0..13, text: "YX" }"#]);
}

#[test]
fn word_that_is_inserted_and_deleted_between_two_syncs_gives_no_patch() {
    let [mut a, mut b] = copies(&json!({"title": "ab"}));
    b.change(|book| book.title().insert(1, "word")).unwrap();
    b.change(|book| book.title().remove(1..5)).unwrap();
    assert_eq!(patches_of(&mut a, &b, Unit::Char), []);
}

#[test]
fn move_has_the_items_id_and_an_item_that_comes_back_is_an_insertion() {
    let [mut a, mut b] = copies(&json!({"lines": ["a", "b", "c"]}));
    let moved = a.lines.id_at(0).unwrap();
    b.change(|book| book.lines().move_item(0, 2)).unwrap();
    let [patch] = &patches_of(&mut a, &b, Unit::Char)[..] else {
        panic!("one patch")
    };
    assert!(matches!(patch.action, Action::MoveItem { from: 0, to: 2, id, .. } if id == moved));
    assert!(patch.apply(&mut json!({"lines": ["a"]})).is_err());

    a.change(|book| book.lines().remove(2)).unwrap();
    b.change(|book| book.lines().update(2, |it| it.push_str("!")))
        .unwrap();
    let [patch] = &patches_of(&mut a, &b, Unit::Char)[..] else {
        panic!("one patch")
    };
    assert!(matches!(patch.action, Action::InsertItem { index: 2, id, .. } if id == moved));
}

#[test]
fn many_concurrent_edits_arrive_as_positions_and_never_as_a_whole_list() {
    let [mut a, mut b] = copies(&json!({"lines": vec!["x"; 12], "title": "x".repeat(600)}));
    let mut choices = Choices::new(1);
    for edits in (1..30).chain([400]) {
        for doc in [&mut a, &mut b] {
            doc.change(|book| {
                for _ in 0..edits {
                    OrList::generate(&mut book.lines(), &mut choices);
                    Text::generate(&mut book.title(), &mut choices);
                }
            });
        }
        let patches = patches_of(&mut a, &b, Unit::Utf16);
        assert!(patches.iter().all(|it| match &it.action {
            Action::Splice { range, .. } => range.len() < 100,
            action => !matches!(action, Action::Set(_)),
        }));
        std::mem::swap(&mut a, &mut b);
    }
}

#[test]
fn observer_catches_up_after_a_skip_a_long_pause_and_a_reopening() {
    let mut doc = empty();
    let mut observer = Observer::new(&doc, Unit::Char);
    doc.change(|book| book.title().push_str("typed in the editor"));
    observer.skip(&doc);
    (0..1_100).for_each(|_| doc.change(|book| book.votes().add(1)));
    assert_eq!(
        printed(&observer.patches(&doc).unwrap()),
        ["/votes Set(Number(1100))"]
    );
    let patches = observer.patches(&empty()).unwrap();
    assert_eq!(patches[0].action, Action::Set(view(&empty())));
}
