//! Setting a `Text` to a string, and reading a part of it.

use crdt::causal::DotStore;
use crdt::laws::{Choices, Generate};
use crdt::sequence::{Bias, PositionError, Unit};
use crdt::{CausalReplica, ObjectId, ReplicaId, Text};

use crate::samples::sample;

fn replica(id: u64, text: &str) -> CausalReplica<Text> {
    let mut replica = CausalReplica::<Text>::new(ObjectId(1), ReplicaId(id));
    let _ = replica.change(|edit| edit.push_str(text));
    replica
}

/// Returns the number of characters that `set` inserts and deletes.
fn edits(old: &str, new: &str) -> usize {
    let mut a = replica(1, old);
    let delta = a.change(|text| text.set(new));
    assert_eq!(a.state().store().to_string(), new, "from {old:?}");
    delta.store().dots().count()
}

fn distance(old: &str, new: &str) -> usize {
    let mut row: Vec<usize> = (0..=new.chars().count()).collect();
    for x in old.chars() {
        let before = row.clone();
        row[0] += 1;
        for (j, y) in new.chars().enumerate() {
            row[j + 1] = if x == y {
                before[j]
            } else {
                1 + row[j].min(before[j + 1])
            };
        }
    }
    row[row.len() - 1]
}

#[test]
fn set_gives_the_text_and_is_minimal_up_to_256_edits() {
    for seed in 0..sample(300, 10_000) {
        let mut choices = Choices::new(seed);
        let [old, new] = [(); 2].map(|()| {
            let len = choices.pick(if seed % 20 == 0 { 900 } else { 20 });
            String::from_iter((0..len).map(|_| ['a', 'é', '🦀', 'b'][choices.pick(4)]))
        });
        let edits = edits(&old, &new);
        let least = distance(&old, &new);
        assert!(edits == least || least > 256, "seed {seed}");
    }
}

#[test]
fn set_keeps_a_word_together_after_an_insertion_with_its_letters() {
    let mut a = replica(1, "1 tea 2");
    let cursor = a.cursor(2, Bias::Right).unwrap();
    let _ = a.change(|text| text.set("3 the pale tea 4"));
    assert_eq!(a.slice(a.resolve(cursor).unwrap()..).unwrap(), "tea 4");
}

#[test]
fn concurrent_typing_keeps_its_place_among_thousands_of_differences() {
    let lines = |range: std::ops::Range<u32>| {
        String::from_iter(range.map(|n| format!("line {n} is grey\n")))
    };
    let old = lines(0..1000);
    let new = lines(100..1200).replace("grey", "gray");
    let mut a = replica(1, &old);
    let mut b = replica(2, "");
    b.join(a.state()).unwrap();
    let _ = a.change(|text| text.set(&new));
    let edit = |text: &str| text.replace("500 is", "500 is not");
    a.join(&b.change(|text| text.set(&edit(&old)))).unwrap();
    assert_eq!(a.state().store().to_string(), edit(&new));
}

#[test]
fn set_changes_only_the_differences_in_a_text_without_unique_words() {
    assert_eq!(edits(&"grey ".repeat(1000), &"gray ".repeat(1000)), 2000);
}

#[test]
fn set_of_an_unrelated_text_takes_memory_in_proportion() {
    let old = "ab ".repeat(20_000);
    let new = "cd,".repeat(20_000);
    let used = allocation_counter::measure(|| assert_eq!(edits(&old, &new), 120_000));
    assert!(used.bytes_total < 40 * 120_000, "{used:?}");
}

#[test]
fn slices_equal_those_of_the_string_in_every_unit() {
    let mut a = replica(1, &"aé🦀".repeat(400));
    let mut choices = Choices::new(1);
    for _ in 0..300 {
        let _ = a.change(|text| Text::generate(text, &mut choices));
        let chars: Vec<char> = a.chars().collect();
        let end = choices.pick(chars.len() + 1);
        let start = choices.pick(end + 1);
        let [before, part] = [0..start, start..end].map(|at| String::from_iter(&chars[at]));
        assert_eq!(a.slice(start..end).unwrap(), part);
        let utf16 = |text: &str| text.encode_utf16().count();
        for (unit, start, len) in [
            (Unit::Utf8, before.len(), part.len()),
            (Unit::Utf16, utf16(&before), utf16(&part)),
        ] {
            assert_eq!(a.slice_in(unit, start..start + len).unwrap(), part);
        }
    }
}

#[test]
fn slice_of_an_invalid_range_names_the_cause() {
    use PositionError::{InsideCharacter, OutOfRange, Reversed, SplitSurrogatePair};
    let empty = replica(1, "");
    let a = replica(1, "🦀");
    let position = 1;
    let len = 0;
    let start = 1;
    let end = 0;
    assert_eq!(empty.slice(..).unwrap(), "");
    assert_eq!(empty.slice(..1), Err(OutOfRange { position, len }));
    assert_eq!(a.slice(start..end), Err(Reversed { start, end }));
    assert_eq!(
        a.slice_in(Unit::Utf8, 1..),
        Err(InsideCharacter { position })
    );
    assert_eq!(
        a.slice_in(Unit::Utf16, ..1),
        Err(SplitSurrogatePair { position })
    );
}
