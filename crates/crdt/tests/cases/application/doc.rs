//! The handle for applications: its undo, its patches and its autosave.

use crdt::document::DocumentError;
use crdt::sequence::Unit;
use crdt::view::View as _;
use crdt::{Doc, Document, RichText, Text};
use serde_json::{Value, json};

use crate::samples::{is_full, sample};

fn autosave(note: &mut Doc<Text>, file: &mut Vec<u8>) -> Result<(), DocumentError> {
    let stored = file.clone();
    note.autosave(
        stored.len() as u64,
        || Ok(stored),
        |chunk| {
            if chunk.is_whole {
                file.clear();
            }
            file.extend(&chunk.bytes);
            Ok(())
        },
    )
}

fn contents(file: &[u8]) -> String {
    Doc::<Text>::open(file).unwrap().to_string()
}

fn patches(note: &mut Doc<Text>, unit: Unit) -> Value {
    serde_json::to_value(note.patches_in(unit).unwrap()).unwrap()
}

#[test]
fn file_in_the_compatible_format_opens_with_undo() {
    let mut old = Document::<Text>::new().unwrap();
    old.change(|text| text.push_str("tea"));
    let mut note = Doc::<Text>::open(&crate::compatible::save(&old)).unwrap();
    assert!(!note.can_undo());
    note.change(|text| text.remove(..)).unwrap();
    assert!(note.can_undo() && note.undo() && note.can_redo());
    assert_eq!(contents(&note.save().unwrap()), "tea");
}

#[test]
fn undo_skips_the_steps_whose_text_another_user_has_deleted() {
    let mut a = Doc::<RichText>::new().unwrap();
    a.change(|text| text.push_str("buy "));
    let bold = json!([{"retain": 4}, {"insert": "tea", "attributes": {"bold": true}}]);
    a.change(|text| text.apply_delta(&bold)).unwrap();
    let mut b = Doc::<RichText>::open(&a.save().unwrap()).unwrap();
    b.change(|text| text.remove(4..)).unwrap();
    a.merge(&b.save().unwrap()).unwrap();
    assert!(a.undo());
    assert_eq!(a.to_string(), "");
    assert!(!a.undo() && a.redo() && !a.redo());
    assert_eq!(a.to_json().unwrap(), json!({"ops": [{"insert": "buy "}]}));
}

#[test]
fn patches_follow_local_and_remote_changes_in_one_unit() {
    let mut a = Doc::<Text>::new().unwrap();
    a.fill_template(&"🍵").unwrap();
    let whole = |value: &str| json!([{"action": "set", "pointer": "", "value": value}]);
    let splice = |at: usize, text: &str| json!({"action": "splice", "pointer": "", "from": at, "to": at, "text": text});
    assert_eq!(patches(&mut a, Unit::Char), whole("🍵"));
    let mut b = Doc::<Text>::open(&a.save().unwrap()).unwrap();
    b.change(|text| text.push_str("b"));
    a.merge(&b.save().unwrap()).unwrap();
    a.change(|text| text.push_str("a"));
    let both = json!([splice(1, "b"), splice(2, "a")]);
    assert_eq!(patches(&mut a, Unit::Char), both);
    assert_eq!(patches(&mut a, Unit::Char), json!([]));
    assert_eq!(patches(&mut a, Unit::Utf16), whole("🍵ba"));
    a.change(|text| text.push_str("!"));
    assert_eq!(patches(&mut a, Unit::Utf16), json!([splice(4, "!")]));
}

#[test]
fn patches_that_nobody_takes_do_not_pile_up() {
    let mut note = Doc::<Text>::new().unwrap();
    note.patches().unwrap();
    for _ in 0..=10_000 {
        note.change(|text| text.push_str("a"));
    }
    assert_eq!(note.patches().unwrap().len(), 1);
}

#[test]
fn two_windows_that_share_a_file_keep_each_others_edits() {
    let mut file = Vec::new();
    let mut a = Doc::<Text>::new().unwrap();
    autosave(&mut a, &mut file).unwrap();
    let mut windows = [Doc::<Text>::open(&file).unwrap(), a];
    let mut replacements = 0;
    for count in 1..=sample(150, 600) {
        let window = &mut windows[usize::from(count % 3 == 0)];
        window.change(|text| text.push_str("!"));
        let before = file.len();
        autosave(window, &mut file).unwrap();
        replacements += usize::from(file.len() < before);
        if count % 50 < 4 {
            assert_eq!(contents(&file).len(), count);
        }
    }
    if is_full() {
        assert!(replacements > 0);
    }
    let mut stranger = Doc::<Text>::new().unwrap();
    let refused = autosave(&mut stranger, &mut file);
    assert!(matches!(refused, Err(DocumentError::WrongDocument { .. })));
}

#[test]
fn autosave_reads_nothing_for_a_keystroke_and_recovers_from_a_torn_write() {
    let mut file = Vec::new();
    let mut note = Doc::<Text>::new().unwrap();
    autosave(&mut note, &mut file).unwrap();
    note.change(|text| text.push_str("tea"));
    let failed = note.autosave(
        file.len() as u64,
        || panic!("the file has not changed"),
        |chunk| {
            file.extend(&chunk.bytes[..10]);
            Err(DocumentError::MissingChunk)
        },
    );
    assert_eq!(failed, Err(DocumentError::MissingChunk));
    autosave(&mut note, &mut file).unwrap();
    assert_eq!(contents(&file), "tea");
}

#[test]
fn damaged_file_names_the_start_that_still_opens() {
    let mut file = Vec::new();
    let mut note = Doc::<Text>::new().unwrap();
    let ends = ["a", "b", "c", "d"].map(|letter| {
        note.change(|text| text.push_str(letter));
        autosave(&mut note, &mut file).unwrap();
        file.len()
    });
    file[ends[1] + 20] ^= 1;
    let Err(DocumentError::DamagedChunk { intact_len, .. }) = Doc::<Text>::open(&file) else {
        panic!("the damage is not reported");
    };
    assert_eq!(contents(&file[..intact_len]), "ab");
}

#[test]
fn first_autosave_after_reopening_appends_the_edit() {
    let mut note = Doc::<Text>::new().unwrap();
    let mut file = Vec::new();
    note.change(|text| text.push_str("buy"));
    autosave(&mut note, &mut file).unwrap();
    let stored = file.clone();

    let mut note = Doc::<Text>::open(&file).unwrap();
    note.change(|text| text.push_str(" tea"));
    autosave(&mut note, &mut file).unwrap();
    assert!(file.starts_with(&stored));
    assert_eq!(contents(&file), "buy tea");
}

#[test]
fn transaction_that_panics_leaves_no_edit_and_no_step() {
    let mut note = Doc::<Text>::new().unwrap();
    note.change(|text| text.push_str("buy"));
    let before = note.save().unwrap();
    let transaction = std::panic::AssertUnwindSafe(|| {
        note.try_change::<(), ()>(|text| {
            text.set("sell");
            panic!("a bug in the application");
        })
    });
    assert!(std::panic::catch_unwind(transaction).is_err());
    assert_eq!(note.save().unwrap(), before);

    assert!(note.undo());
    assert_eq!(note.to_string(), "");
}
