//! Collections that span several chunks, which a `Doc` shares with the copy in its history.

use allocation_counter::measure;
use crdt::laws::{Choices, Generate as _};
use crdt::view::View as _;
use crdt::{Crdt, Doc, Document, Edit, ObjectId, OrList, OrMap, RecordList, Text};
use serde_json::Value;

use super::{Note, NoteEdit as _};
use crate::samples::sample;

#[derive(Crdt)]
struct Shelf {
    lines: OrList<Text>,
    notes: RecordList<Note>,
    texts: OrMap<String, Text>,
}

type Change<'a> = &'a mut dyn FnMut(&mut Edit<'_, Shelf>);

fn change(shelf: &mut Doc<Shelf>, change: Change<'_>) {
    shelf.change(change);
}

/// Returns a saved shelf with `count` values in each collection.
fn file(count: usize) -> Vec<u8> {
    let mut shelf = Doc::from(Document::new_with_random(ObjectId(1), 5));
    change(&mut shelf, &mut |shelf| {
        for number in 0..count {
            shelf.lines().push(|line| line.push_str("tea"));
            shelf.notes().push(|note| {
                note.body().push_str("tea");
                note.title().set("old");
            });
            shelf
                .texts()
                .update(number.to_string(), |text| text.push_str("tea"));
        }
    });
    shelf.save().unwrap()
}

fn open(file: &[u8], replica: u64) -> Doc<Shelf> {
    Doc::from(Document::open_with_random(file, replica).unwrap())
}

fn view(shelf: &Doc<Shelf>) -> Value {
    shelf.to_json().unwrap()
}

#[test]
fn first_edit_transaction_and_undo_copy_few_records() {
    let [few, many] = [100, 2_000].map(|count| {
        let mut shelf = open(&file(count), 1);
        view(&shelf);
        let allocations = measure(|| {
            for index in [7, 70] {
                let renamed = shelf.try_change(|shelf| {
                    shelf.notes().update(index, |note| note.title().set("new"))
                });
                renamed.unwrap();
            }
            assert!(shelf.undo());
        });
        allocations.count_total
    });
    // A clone of the map of texts copies one key for each chunk.
    assert!(many < 2 * few, "{few} and {many} allocations");
}

#[test]
fn edit_and_its_acknowledgement_build_no_index_after_a_rollback() {
    let [few, many] = [100, 1_000].map(|count| {
        let file = file(count);
        let mut shelves = [1, 9].map(|replica| open(&file, replica));
        exchange(&mut shelves);
        assert_failure_changes_nothing(&mut shelves[0], &mut Choices::new(1));
        change(&mut shelves[0], &mut |shelf| {
            shelf.texts().update("0".into(), |text| text.push_str("s"));
        });
        measure(|| exchange(&mut shelves)).count_total
    });
    assert_eq!(few, many);
}

#[test]
fn received_overwrite_of_concurrent_values_builds_no_index() {
    let rename = |shelf: &mut Doc<Shelf>, title: &str| {
        change(shelf, &mut |shelf| {
            let renamed = shelf.notes().update(7, |note| note.title().set(title));
            renamed.unwrap();
        });
    };
    let [few, many] = [100, 1_000].map(|count| {
        let file = file(count);
        let mut merged = open(&file, 2);
        for replica in 10..15 {
            let mut copy = open(&file, replica);
            rename(&mut copy, "concurrent");
            merged.merge(&copy.save().unwrap()).unwrap();
        }
        let file = merged.save().unwrap();
        let mut shelves = [1, 9].map(|replica| open(&file, replica));
        exchange(&mut shelves);

        rename(&mut shelves[0], "agreed");
        let allocations = measure(|| exchange(&mut shelves));
        assert_eq!(shelves[0].save().unwrap(), shelves[1].save().unwrap());
        allocations.count_total
    });
    assert_eq!(few, many);
}

#[test]
fn insertion_after_the_first_patches_does_not_order_the_list_again() {
    let file = file(1_000);
    let [unread, read] = [false, true].map(|is_read| {
        let mut shelf = open(&file, 1);
        if is_read {
            view(&shelf);
        }
        shelf.patches().unwrap();

        let insert = || change(&mut shelf, &mut |shelf| shelf.notes().push(|_| {}));
        measure(insert).bytes_total
    });
    assert_eq!(unread, read);
}

#[test]
fn saving_texts_lists_and_maps_does_not_decode_them() {
    let file = file(500);
    let shelf = open(&file, 1);
    let saving = measure(|| drop(shelf.save().unwrap())).bytes_max;
    let opening = measure(|| drop(open(&file, 1))).bytes_max;
    // A trial decode would take about as much memory as opening.
    assert!(saving < opening / 2, "{saving} and {opening} bytes");
}

/// Makes one to three edits anywhere.
fn edit(shelf: &mut Edit<'_, Shelf>, choices: &mut Choices) {
    for _ in 0..[1, 1, 1, 2, 3][choices.pick(5)] {
        let key = choices.pick(100).to_string();
        match choices.pick(8) {
            0 => shelf.texts().remove(&key),
            1 => shelf.texts().update(key, |text| text.push_str("s")),
            _ => Shelf::generate(shelf, choices),
        }
    }
}

fn assert_change_is_reversible(shelf: &mut Doc<Shelf>, choices: &mut Choices) {
    let before = view(shelf);
    change(shelf, &mut |shelf| edit(shelf, choices));
    let after = view(shelf);
    if after != before {
        assert!(shelf.undo());
        assert_eq!(view(shelf), before);
        assert!(shelf.redo());
        assert_eq!(view(shelf), after);
    }
}

fn assert_failure_changes_nothing(shelf: &mut Doc<Shelf>, choices: &mut Choices) {
    let before = shelf.save().unwrap();
    let failed = shelf.try_change(|shelf| {
        edit(shelf, choices);
        Err::<(), _>("cancelled")
    });
    assert_eq!(failed, Err("cancelled"));
    assert_eq!(shelf.save().unwrap(), before);
}

fn exchange([first, second]: &mut [Doc<Shelf>; 2]) {
    for _ in 0..8 {
        second
            .receive_all("peer", first.sync_message("peer").unwrap())
            .unwrap();
        first
            .receive_all("peer", second.sync_message("peer").unwrap())
            .unwrap();
    }
}

/// A reopened copy has no indices or hints, so its view is the reference.
#[test]
fn patches_undo_and_rollback_agree_with_a_reopened_copy() {
    let file = file(70);
    for seed in 0..sample(3, 300) {
        let choices = &mut Choices::new(seed);
        let mut shelves = [1, 9].map(|replica| open(&file, replica));
        let mut screens = [Value::Null, Value::Null];
        for _ in 0..60 {
            let user = choices.pick(2);
            match choices.pick(10) {
                0 => {
                    exchange(&mut shelves);
                    assert_eq!(shelves[0].save().unwrap(), shelves[1].save().unwrap());
                }
                1 => {
                    let copy = shelves[1 - user].save().unwrap();
                    shelves[user].merge(&copy).unwrap();
                }
                2 => _ = shelves[user].undo(),
                3 => assert_failure_changes_nothing(&mut shelves[user], choices),
                4 | 5 => assert_change_is_reversible(&mut shelves[user], choices),
                _ => change(&mut shelves[user], &mut |shelf| edit(shelf, choices)),
            }

            for patch in shelves[user].patches().unwrap() {
                patch.apply(&mut screens[user]).unwrap();
            }
            let expected = view(&open(&shelves[user].save().unwrap(), 2));
            assert_eq!(view(&shelves[user]), expected, "seed {seed}");
            assert_eq!(screens[user], expected, "seed {seed}");
        }
    }
}
