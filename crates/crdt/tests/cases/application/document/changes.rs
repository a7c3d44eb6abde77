//! Local changes, merges, and the paths that a join reports.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::*;

#[test]
fn new_documents_differ_and_a_second_device_starts_from_the_id_or_a_file() {
    let [mut a, other] = [(); 2].map(|()| Doc::new().expect("the system has randomness"));
    assert_ne!(a.id(), other.id());
    add(&mut a, "a", "x");
    let mut from_id = Doc::with_id(a.id()).expect("the system has randomness");
    add(&mut from_id, "b", "x");
    let mut from_file = open(&save(&a));
    sync(&mut from_id, &mut from_file);
    assert_eq!(keys(&from_id), ["a", "b"]);
}

#[test]
fn change_that_fails_keeps_and_syncs_its_completed_edits() {
    let (mut a, mut b) = pair();
    let result: Result<(), &str> = a.change(|map| {
        map.remove("base");
        Err("stop")
    });
    assert_eq!(result, Err("stop"));
    sync(&mut a, &mut b);
    assert!(b.is_empty());
}

#[test]
fn change_that_panics_keeps_and_syncs_its_completed_edits() {
    let (mut a, mut b) = pair();
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        a.change(|map| {
            map.remove("base");
            map.update("done".into(), |tags| tags.add("x".into()));
            map.update("half".into(), |_| panic!("stop"));
        });
    }));
    assert!(panicked.is_err());
    add(&mut a, "later", "x");
    sync(&mut a, &mut b);
    assert_eq!(keys(&open(&save(&b))), ["done", "later"]);
}

#[test]
fn try_change_applies_all_edits_or_none() {
    let (mut a, mut b) = pair();
    let before = save(&a);
    let rename = |doc: &mut Doc, end: fn() -> Result<u8, ()>| {
        doc.try_change(|map| {
            map.remove("base");
            map.update("renamed".into(), |tags| tags.add("x".into()));
            end()
        })
    };
    assert_eq!(rename(&mut a, || Err(())), Err(()));
    assert!(catch_unwind(AssertUnwindSafe(|| rename(&mut a, || panic!("stop")))).is_err());
    assert_eq!((save(&a), sync(&mut a, &mut b)), (before, 0));
    assert_eq!(rename(&mut a, || Ok(3)), Ok(3));
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["renamed"]);
}

#[test]
fn change_without_an_effect_sends_nothing() {
    let (mut a, mut b) = pair();
    remove(&mut a, "absent");
    assert_eq!(sync(&mut a, &mut b), 0);
}

#[test]
fn merge_reports_its_paths_once_and_is_relayed() {
    let (mut a, mut b) = pair();
    let mut copy = open(&save(&a));
    remove(&mut copy, "base");
    add(&mut copy, "a/b", "x");
    let paths = a.merge(&save(&copy)).expect("the same document");
    assert_eq!(printed(&paths), ["/a~1b", "/base"]);
    assert_eq!(a.merge(&save(&copy)), Ok(vec![]));
    assert_eq!(deliver(&mut b, &message(&mut a)), ["/a~1b", "/base"]);
}

#[test]
fn value_that_came_and_went_between_two_messages_is_not_reported() {
    let (mut a, mut b) = pair();
    add(&mut a, "brief", "x");
    remove(&mut a, "brief");
    assert!(deliver(&mut b, &message(&mut a)).is_empty());
}

/// The first removal builds the index of the map, and the later ones use it.
#[test]
fn large_map_reports_exactly_the_changed_keys() {
    let (mut a, mut b) = pair();
    (100..300).for_each(|key| add(&mut a, &key.to_string(), "x"));
    sync(&mut a, &mut b);
    for key in 100..110 {
        let [removed, replaced, added] = [key, key + 100, key + 200].map(|key| key.to_string());
        remove(&mut a, &removed);
        add(&mut a, &replaced, "x");
        add(&mut a, &added, "x");
        let expected = [removed, replaced, added].map(|key| format!("/{key}"));
        assert_eq!(deliver(&mut b, &message(&mut a)), expected);
        sync(&mut a, &mut b);
    }
}

#[test]
fn only_a_handle_that_writes_leaves_metadata() {
    let mut file = save(&pair().0);
    assert_eq!(save(&open(&file)), file);
    let before = file.len();
    for _ in 0..100 {
        let mut doc = open(&file);
        add(&mut doc, "base", "x");
        file = save(&doc);
    }
    let growth = file.len() - before;
    assert!((1_000..=1_300).contains(&growth), "{growth} bytes");
}

const _: () = {
    const fn is_send_and_sync<T: Send + Sync>() {}
    is_send_and_sync::<Doc>();
};
