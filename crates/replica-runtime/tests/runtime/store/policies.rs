//! What each sync policy keeps, and what the store says of itself afterwards.

use replica::NodeId;
use replica::api::PartitionId;
use replica::storage::{Table, WriteBatch};
use replica_runtime::disk::{
    HeadStart, Space, Standing, Store, StoreError, StoreOwner, SyncPolicy,
};
use std::time::{Duration, Instant};

use super::{Contents, NEVER, OWNER, commit, contents, medium::Media, open, options, started};

const POLICIES: [SyncPolicy; 3] = [SyncPolicy::Always, NEVER, SyncPolicy::None];

#[test]
fn a_new_store_has_nothing_until_it_is_started() {
    let media = Media::default();
    for _ in 0..3 {
        let store = open(media.clone(), SyncPolicy::Always).expect("it opens");
        assert_eq!(store.standing(), Standing::Empty);
        drop(store);
    }
    drop(started(media.clone(), SyncPolicy::Always));
    let store = open(media, SyncPolicy::Always).expect("it opens");
    assert_eq!(store.standing(), Standing::Intact);
}

#[test]
fn an_unclean_stop_costs_the_identity_under_weak_policies_whatever_is_configured_later() {
    for policy in POLICIES {
        for later in POLICIES {
            let media = Media::default();
            drop(started(media.clone(), policy));
            let found = open(media.clone(), later).expect("it opens");
            let expected = match policy {
                SyncPolicy::Always => Standing::Intact,
                _ => Standing::HeadStart(HeadStart::UncleanStop),
            };
            assert_eq!(found.standing(), expected, "{policy:?}, then {later:?}");
            assert!(!found.was_closed_properly());
            drop(found);
            // Looking at it has changed nothing.
            let mut store = open(media.clone(), later).expect("it opens");
            assert_eq!(store.standing(), expected);
            store.start(&[]).expect("it starts");
            store.close().expect("it closes");
            let store = open(media, policy).expect("it opens");
            assert_eq!(store.standing(), Standing::Intact);
            assert!(store.was_closed_properly());
        }
    }
}

#[test]
fn a_start_is_durable_under_every_policy() {
    for policy in POLICIES {
        let media = Media::default();
        let place = (Space::Strings, PartitionId(0));
        let batch = WriteBatch {
            changes: vec![(Table::Meta, b"state".to_vec(), Some(b"first".to_vec()))],
        };
        let mut store = open(media.clone(), policy).expect("it opens");
        store.start(&[(place.0, place.1, batch)]).expect("started");
        let survived = open(media.after_power_loss(), policy).expect("it opens");
        assert_eq!(
            contents(&survived).expect("it is read").len(),
            1,
            "{policy:?}"
        );
        assert_ne!(survived.standing(), Standing::Empty, "{policy:?}");
    }
}

/// Who asks runs on a thread that serves clients.
#[test]
fn whether_a_commit_waits_is_told_without_waiting() {
    let media = Media::default();
    let mut store = started(media.clone(), NEVER);
    commit(&mut store, 1, &mut Contents::new()).expect("it stays in memory");
    assert!(!store.waits());
    media.hold_up(true);
    let reader = store.reader();
    std::thread::scope(|scope| {
        let verified = scope.spawn(|| reader.verify());
        let deadline = Instant::now() + Duration::from_secs(30);
        while !store.waits() {
            assert!(Instant::now() < deadline, "it is told when it is over");
        }
        media.hold_up(false);
        verified.join().expect("no panic").expect("it is sound");
    });
}

#[test]
fn a_start_without_the_data_removes_it_together_with_the_first_state() {
    let media = Media::default();
    let mut expected = Contents::new();
    let mut store = started(media.clone(), SyncPolicy::Always);
    for number in 0..20 {
        commit(&mut store, number, &mut expected).expect("committed");
    }
    drop(store);
    let mut store = open(media.clone(), SyncPolicy::Always).expect("it opens");
    assert_eq!(contents(&store).expect("it is read"), expected);
    store.start_empty(&[]).expect("it starts");
    assert_eq!(contents(&store).expect("it is read"), Contents::new());
    let survived = open(media.after_power_loss(), SyncPolicy::Always).expect("it opens");
    assert_eq!(contents(&survived).expect("it is read"), Contents::new());
}

#[test]
fn lost_power_takes_what_the_policy_says() {
    for (policy, synced) in [
        (SyncPolicy::Always, false),
        (NEVER, true),
        (SyncPolicy::None, true),
    ] {
        let media = Media::default();
        let mut expected = Contents::new();
        let mut store = started(media.clone(), policy);
        for number in 0..10 {
            commit(&mut store, number, &mut expected).expect("committed");
            if !synced {
                let survived = open(media.after_power_loss(), policy).expect("it opens");
                let survived = contents(&survived).expect("it is read");
                assert_eq!(survived, expected, "{policy:?} after commit {number}");
            }
        }
        if synced {
            let syncs = media.syncs();
            store.sync().expect("synced");
            assert!(media.syncs() > syncs);
            store.sync().expect("nothing to do");
        }
        let survived = open(media.after_power_loss(), policy).expect("it opens");
        assert_eq!(
            contents(&survived).expect("it is read"),
            expected,
            "{policy:?}"
        );
    }
}

#[test]
fn under_an_interval_every_crash_leaves_what_some_sync_left() {
    let media = Media::default();
    let mut store = started(media.clone(), NEVER);
    let mut expected = Contents::new();
    let mut synced = Contents::new();
    for number in 0..60 {
        commit(&mut store, number, &mut expected).expect("committed");
        if number % 7 == 6 {
            store.sync().expect("synced");
            synced = expected.clone();
        }
        let survived = open(media.after_power_loss(), NEVER).expect("it opens");
        assert_eq!(
            contents(&survived).expect("it is read"),
            synced,
            "after {number}"
        );
    }
    assert_ne!(expected, synced);
}

#[test]
fn a_sync_in_the_background_keeps_what_was_committed_before_it() {
    let media = Media::default();
    let mut store = started(media.clone(), NEVER);
    let mut expected = Contents::new();
    for number in 0..20 {
        commit(&mut store, number, &mut expected).expect("committed");
    }
    let before = expected.clone();
    store.sync_soon([]).expect("it begins");
    for number in 20..30 {
        commit(&mut store, number, &mut expected).expect("taken meanwhile");
    }
    // Waits for what is under way; what came after it is in memory and lost with the process.
    drop(store);
    let survived = open(media.after_power_loss(), NEVER).expect("it opens");
    assert_eq!(contents(&survived).expect("it is read"), before);
}

#[test]
fn commits_that_wait_are_read_and_bounded() {
    let media = Media::default();
    let options = replica_runtime::disk::StoreOptions {
        waiting_bytes: 2_000,
        ..options(NEVER)
    };
    let mut store = media.clone().open_with(options).expect("it opens");
    store.start(&[]).expect("it starts");
    let mut expected = Contents::new();
    let syncs = media.syncs();
    for number in 0..100 {
        commit(&mut store, number, &mut expected).expect("committed");
    }
    assert!(media.syncs() > syncs, "no more than the limit waits");
    assert_eq!(contents(&store).expect("it is read"), expected);
}

#[test]
fn a_store_of_another_owner_and_a_file_of_another_program_are_refused() {
    let media = Media::default();
    drop(started(media.clone(), SyncPolicy::Always));
    let owner = StoreOwner {
        node: NodeId(2),
        ..OWNER
    };
    let other = replica_runtime::disk::StoreOptions {
        owner,
        ..options(SyncPolicy::Always)
    };
    let refused = media.open_with(other);
    assert!(
        matches!(refused, Err(StoreError::Owner { .. })),
        "{refused:?}"
    );

    let media = Media::default();
    let table: redb::TableDefinition<'_, u64, u64> = redb::TableDefinition::new("theirs");
    media.tables.edit(|it| Ok(it.open_table(table).map(drop)?));
    let refused = open(media, SyncPolicy::Always);
    assert!(
        matches!(refused, Err(StoreError::Foreign { .. })),
        "{refused:?}"
    );
}

#[test]
fn a_store_that_is_open_is_in_use() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    let _store = Store::open(&path, options(SyncPolicy::Always)).expect("it opens");
    let refused = Store::open(&path, options(SyncPolicy::Always));
    assert!(
        matches!(refused, Err(StoreError::InUse { .. })),
        "{refused:?}"
    );
}

#[test]
fn commits_start_to_wait_if_a_background_sync_hangs() {
    let media = Media::default();
    let mut store = started(media.clone(), NEVER);
    commit(&mut store, 1, &mut Contents::new()).expect("it stays in memory");
    media.hold_up(true);
    store.sync_soon([]).expect("the sync starts");
    std::thread::sleep(Duration::from_millis(10_100));
    assert!(store.waits());
    media.fail();
    std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(200));
        media.hold_up(false);
    });
    store
        .sync_soon([])
        .expect_err("it waits for the result of the sync");
}
