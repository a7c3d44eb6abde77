//! Restores of saved versions.

use crdt::document::DocumentError;
use crdt::laws::{Choices, Script, Step, check_versions_script};
use crdt::sequence::Bias;
use crdt::view::{Action, View as _};

use super::*;

fn original() -> (String, i128, String) {
    card(&board())
}

fn delete_contents(board: &mut New) {
    edit(board, |card| {
        card.title().set("");
        card.votes().add(3);
    });
}

fn remove_card(board: &mut New) {
    board.change(|it| it.cards().clear());
}

#[test]
fn version_that_two_devices_restore_returns_once_and_stays() -> TestResult {
    for change in [delete_contents, remove_card] {
        let mut a = board();
        let version = a.save()?;
        change(&mut a);
        let mut b: New = copy(&a);
        let mut stale: New = copy(&a);
        a.restore_version(&version)?;
        b.restore_version(&version)?;
        sync(&mut a, &mut b);
        sync(&mut a, &mut stale);
        for device in [&a, &b, &stale] {
            assert_eq!(card(device), original());
        }
    }
    Ok(())
}

#[test]
fn offline_edits_and_cursors_apply_to_the_restored_content() -> TestResult {
    for change in [delete_contents, remove_card] {
        let mut a = board();
        let version = a.save()?;
        let cursor = a.cards[0].title.cursor(4, Bias::Left)?;
        let mut b: New = copy(&a);
        change(&mut a);
        edit(&mut b, |card| {
            card.title().insert(2, "X").unwrap();
            card.votes().add(1);
            card.notes().push_str("!");
        });
        a.restore_version(&version)?;
        sync(&mut a, &mut b);
        assert_eq!(card(&a), ("heXllo".into(), 6, "secret!".into()));
        assert_eq!(a.cards[0].title.resolve(cursor), Some(5));
    }
    Ok(())
}

#[test]
fn counters_return_once_from_devices_that_have_seen_different_changes() -> TestResult {
    let add = |doc: &mut New| {
        edit(doc, |card| {
            card.votes().add(3);
            card.due().extras().exact().add(3);
        });
    };
    let mut a = board();
    add(&mut a);
    let first = a.save()?;
    let mut b: New = copy(&a);
    add(&mut b);
    let second = b.save()?;
    remove_card(&mut b);
    sync(&mut a, &mut b);
    a.restore_version(&first)?;
    add(&mut a);
    a.restore_version(&second)?;
    b.restore_version(&second)?;
    sync(&mut a, &mut b);
    assert_eq!((card(&a).1, a.cards[0].due.extras.exact.value()), (11, 6));

    // An undo must not subtract what a restore has removed.
    add(&mut b);
    let third = b.save()?;
    add(&mut b);
    sync(&mut a, &mut b);
    a.restore_version(&third)?;
    b.amend(|it| it.map().update(true, |card| card.votes().add(1)));
    sync(&mut a, &mut b);
    b.undo();
    assert_eq!((card(&b).1, b.cards[0].due.extras.exact.value()), (14, 9));
    Ok(())
}

#[test]
fn undo_of_a_restore_keeps_the_total_of_a_writer_who_has_continued() -> TestResult {
    let mut b = board();
    let version = b.save()?;
    edit(&mut b, |card| card.votes().add(3));
    let mut a: New = copy(&b);
    a.restore_version(&version)?;
    sync(&mut a, &mut b);
    edit(&mut b, |card| card.votes().add(1));
    sync(&mut a, &mut b);
    assert!(a.undo());
    assert_eq!(card(&a).1, 9);
    Ok(())
}

#[test]
fn undo_of_a_restore_keeps_the_total_of_a_writer_who_is_not_in_the_version() -> TestResult {
    let mut a = board();
    let version = a.save()?;
    let mut b: New = copy(&a);
    edit(&mut b, |card| card.votes().add(3));
    sync(&mut a, &mut b);
    a.restore_version(&version)?;
    sync(&mut a, &mut b);
    edit(&mut b, |card| card.votes().add(1));
    sync(&mut a, &mut b);
    assert!(a.undo());
    assert_eq!(card(&a).1, 9);
    Ok(())
}

#[test]
fn restored_word_keeps_the_format_that_a_concurrent_edit_frees() -> TestResult {
    let mut a = Doc::<RichText>::new()?;
    a.change(|text| text.push_str("word."));
    a.change(|text| text.format(0..4, "link", "here"))?;
    let version = a.save()?;
    let mut b: Doc<RichText> = copy(&a);
    a.change(|text| text.remove(0..2))?;
    b.change(|text| text.remove(2..4))?;
    sync(&mut a, &mut b);
    a.restore_version(&version)?;
    b.change(|text| text.push_str("!"));
    sync(&mut a, &mut b);
    assert_eq!(a.attributes_at(0).unwrap()["link"], "here");
    Ok(())
}

#[test]
fn deep_json_is_restored() -> TestResult {
    let deep = (0..127).fold(serde_json::json!(1), |it, _| serde_json::json!([it]));
    let mut doc = Doc::<OrJson>::new()?;
    doc.change(|it| it.set("", &deep))?;
    let version = doc.save()?;
    doc.change(|it| it.set("", &true.into()))?;
    doc.restore_version(&version)?;
    assert_eq!(doc.to_json()?, deep);
    Ok(())
}

#[test]
fn each_restore_is_one_undo_step() -> TestResult {
    let mut doc = board();
    let mut versions = Vec::new();
    for change in [delete_contents, remove_card, |it: &mut New| {
        it.change(|it| it.cards().push(|_| ()));
    }] {
        versions.push(copy::<Board<Card>>(&doc));
        change(&mut doc);
    }
    let mut views = Vec::new();
    for index in [1, 0, 1, 2] {
        views.push(doc.to_json()?);
        doc.restore_version(&versions[index].save()?)?;
        assert_eq!(doc.to_json()?, versions[index].to_json()?);
    }
    while let Some(view) = views.pop() {
        assert!(doc.undo());
        assert_eq!(doc.to_json()?, view);
    }
    Ok(())
}

#[test]
fn foreign_version_is_refused_and_a_later_one_is_merged_first() -> TestResult {
    let mut a = board();
    let refused = a.restore_version(&New::new()?.save()?);
    assert!(matches!(refused, Err(DocumentError::WrongDocument { .. })));
    assert!(a.restore_version(b"").is_err());
    let mut b: New = copy(&a);
    edit(&mut a, |card| card.notes().push_str("?"));
    edit(&mut b, |card| card.title().push_str("!"));
    a.restore_version(&b.save()?)?;
    sync(&mut a, &mut b);
    assert_eq!(card(&a), ("hello!".into(), 5, "secret".into()));
    Ok(())
}

#[test]
fn comparison_gives_single_edits_in_both_directions() -> TestResult {
    let earlier = board();
    let mut later: New = copy(&earlier);
    edit(&mut later, |card| card.title().push_str("!"));
    for (from, to, expected) in [
        (&earlier, &later, (5..5, "!")),
        (&later, &earlier, (5..6, "")),
    ] {
        let patches = from.patches_to(to)?;
        assert_eq!(patches.len(), 1);
        assert!(
            matches!(&patches[0].action, Action::Splice { range, text, .. }
            if (range.clone(), text.as_str()) == expected)
        );
    }
    Ok(())
}

#[test]
fn merged_field_returns_only_with_its_container() -> TestResult {
    let mut doc = board();
    let count = |doc: &mut New| {
        edit(doc, |card| {
            let add = |it: &mut GCounter, actor| it.increment(actor, 1).map(drop).unwrap();
            card.due().extras().merged().update_as(add).unwrap();
        });
    };
    count(&mut doc);
    let version = doc.save()?;
    count(&mut doc);
    doc.restore_version(&version)?;
    assert_eq!(doc.cards[0].due.extras.merged.value(), 2);
    remove_card(&mut doc);
    doc.restore_version(&version)?;
    assert_eq!(doc.cards[0].due.extras.merged.value(), 1);
    Ok(())
}

/// Returns a script whose changes start with an edit of one field, or with the removal of a key.
fn focused_script(seed: u64) -> Script {
    let choices = &mut Choices::new(seed);
    let field = seed as usize % EVERY_FIELDS;
    let mut steps = Vec::new();
    while steps.len() < 40 {
        let [at, what, which] = [(); 3].map(|()| choices.pick(256) as u8);
        let mut change = Choices::new(u16::from_be_bytes([what, which]).into());
        let _operations = change.pick(4);
        let _key = change.pick(2);
        let _kind = change.pick(5);
        if change.pick(EVERY_FIELDS) == field {
            steps.push(match choices.pick(5) {
                0 => Step::join(at, what),
                1 => Step::deliver(what, at),
                _ => Step::change(at, what, which),
            });
        }
    }
    Script::new(3, steps)
}

#[test]
fn random_histories_with_restores_obey_the_law() {
    for seed in seeds() {
        let checked = check_versions_script::<OrMap<bool, Every>>(&focused_script(seed));
        checked.unwrap_or_else(|violation| panic!("history {seed}: {violation}"));
    }
}
