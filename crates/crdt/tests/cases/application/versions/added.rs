//! An older app keeps added fields and variants.

use crdt::document::DocumentError;
use crdt::view::View as _;
use serde_json::json;

use super::*;

#[test]
fn added_fields_survive_edits_moves_and_files_of_an_old_app() -> TestResult {
    for is_compatible in [false, true] {
        let mut old = Document::<Board<Card1>>::open(&board().save()?)?;
        assert_eq!(
            old.cards.to_json()?,
            json!([{"title": "hello", "kind": null}])
        );
        old.change(|it| {
            it.cards().update(0, |card| card.title().push_str("!"))?;
            it.cards().push(|_| ());
            it.cards().move_item(0, 1)?;
            it.cards().remove(0)
        })?;
        let file = if is_compatible {
            crate::compatible::save(&old)
        } else {
            old.save()?
        };
        let upgraded = New::open(&file)?;
        assert_eq!(card(&upgraded), ("hello!".into(), 5, "secret".into()));
    }
    Ok(())
}

#[test]
fn added_fields_pass_through_an_old_type_in_another_serde_format() -> TestResult {
    let mut new = Doc::<OneOf<Kind>>::new()?;
    new.fill_template(&json!({"Link": "here"}))?;
    let old: OneOf<Kind1> = serde_json::from_value(serde_json::to_value(&*new)?)?;
    assert_eq!(
        rmp_serde::from_slice::<OneOf<Kind>>(&rmp_serde::to_vec(&old)?)?,
        *new
    );
    Ok(())
}

#[test]
fn removal_takes_the_bytes_and_two_undos_return_the_fields_once() -> TestResult {
    let has_secret = |old: &Old| old.save().unwrap().windows(6).any(|it| it == b"secret");
    let original = board();
    let mut new: New = copy(&original);
    let mut olds: [Old; 2] = [copy(&new), copy(&new)];
    edit(&mut new, |card| card.notes().insert(2, "X").unwrap());
    for old in &mut olds {
        assert!(has_secret(old));
        old.change(|it| it.cards().clear());
        sync(old, &mut new);
        assert!(!has_secret(old) && new.cards.is_empty());
    }
    assert!(olds.iter_mut().all(Doc::undo));
    assert!(olds[0].redo() && !has_secret(&olds[0]) && olds[0].undo());
    for old in &mut olds {
        sync(old, &mut new);
    }
    assert_eq!(card(&new), ("hello".into(), 5, "seXcret".into()));
    Ok(())
}

#[test]
fn old_app_restores_the_added_fields_of_a_version() -> TestResult {
    let mut new = board();
    let version = new.save()?;
    edit(&mut new, |card| {
        card.notes().set("public");
        card.votes().add(1);
    });
    let mut old: Old = copy(&new);
    old.restore_version(&version)?;
    assert_eq!(card(&copy(&old)), card(&board()));
    assert!(old.undo());
    assert_eq!(card(&copy(&old)), card(&new));
    Ok(())
}

#[test]
fn added_variant_reads_as_unknown_until_the_old_app_replaces_it() -> TestResult {
    let mut new = board();
    edit(&mut new, |card| {
        card.kind().set_link();
        card.kind().link().unwrap().push_str("here");
    });
    let mut old: Old = copy(&new);
    let kind = &old.cards[0].kind;
    assert!(kind.get().is_none() && kind.is_unknown());
    old.change(|it| it.cards().update(0, |card| card.kind().set_task()))?;
    assert!(!old.cards[0].kind.is_unknown());
    old.undo();
    sync(&mut old, &mut new);
    assert_eq!(new.cards[0].kind.to_json()?, json!({"Link": "here"}));
    Ok(())
}

#[test]
fn file_of_a_new_app_replaces_the_fragments_and_their_deleted_content() -> TestResult {
    let mut new = board();
    let mut old: Old = copy(&new);
    for text in ["a", "ab", "b"] {
        edit(&mut new, |card| card.notes().set(text));
        sync(&mut new, &mut old);
    }
    assert!(old.save()?.len() > new.save()?.len() + 10);
    old.merge(&new.save()?)?;
    assert!(old.save()?.len().abs_diff(new.save()?.len()) < 3);
    Ok(())
}

#[test]
fn added_field_counts_against_the_limits_in_both_versions() -> TestResult {
    let mut new = board();
    edit(&mut new, |card| card.notes().set(&"tea ".repeat(5_000)));
    let file = new.save()?;
    assert!(Old::open(&file)?.encoded_sizes()?.content_bytes > 20_000);
    let old = Document::<Board<Card1>>::open_with_memory_limit(&file, 15_000);
    assert!(matches!(
        old,
        Err(DocumentError::OverMemoryLimit { limit: 15_000, .. })
    ));
    // The bytes of the fragment fit, and the decoded text does not.
    let opened = Document::<Board<Card>>::open_with_memory_limit(&file, 35_000);
    assert!(matches!(
        opened,
        Err(DocumentError::OverMemoryLimit { limit: 35_000, .. })
    ));
    edit(&mut new, |card| card.notes().set(""));
    let sizes = new.encoded_sizes()?;
    assert!(
        sizes.content_bytes < 150 && sizes.history_bytes > 150,
        "{sizes:?}"
    );
    Ok(())
}

#[test]
fn relay_between_old_apps_keeps_one_copy_of_a_field() -> TestResult {
    let mut new = board();
    edit(&mut new, |card| card.notes().set(&"tea ".repeat(500)));
    let [mut first, mut second]: [Old; 2] = [copy(&new), copy(&new)];
    for _ in 0..5 {
        edit(&mut new, |card| card.notes().push_str("!"));
        first.merge(&new.save()?)?;
        sync(&mut first, &mut second);
    }
    assert!(second.save()?.len() < 2_500);
    assert_eq!(card(&copy(&second)), card(&new));
    Ok(())
}

#[test]
fn undo_brings_back_all_of_a_counter_that_old_apps_have_restored_at_two_stages() {
    let mut new: New = blank();
    let mut old_apps = [1, 10].map(|votes| {
        new.change(|board| board.map().update(true, |card| card.votes().add(votes)));
        let mut old: Old = copy(&new);
        old.change(|board| board.map().clear());
        assert!(old.undo());
        old
    });
    for old in &mut old_apps {
        sync(&mut new, old);
    }

    let votes = |board: &New| board.map.get(&true).unwrap().votes.value();
    let before = votes(&new);
    new.change(|board| board.map().clear());
    assert!(new.undo());
    assert_eq!(votes(&new), before);
}

#[test]
fn two_totals_of_one_writer_that_an_old_app_restores_both_count() {
    let mut new: New = blank();
    let mut old: Old = blank();
    for votes in [5, 1] {
        new.change(|it| it.map().update(true, |card| card.votes().add(votes)));
        sync(&mut new, &mut old);
        old.change(|it| it.map().clear());
        sync(&mut new, &mut old);
    }
    assert!(old.undo() && old.undo());
    sync(&mut new, &mut old);
    assert_eq!(new.map.get(&true).unwrap().votes.value(), 6);
}
