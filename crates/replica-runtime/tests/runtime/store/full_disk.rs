//! A disk without room.

use replica::api::PartitionId;
use replica::storage::{Table, WriteBatch};
use replica_runtime::disk::{Room, Space, Store, StoreOptions, SyncPolicy};

use super::{Contents, NEVER, commit, contents, medium::Media, open, options, started};

#[test]
fn room_is_what_the_file_system_has_beyond_the_reserve() {
    let directory = tempfile::tempdir().expect("a directory");
    let room = |reserve_bytes| {
        let options = StoreOptions {
            reserve_bytes,
            ..options(SyncPolicy::Always)
        };
        let store = Store::open(&directory.path().join("store"), options).expect("it opens");
        store.has_room()
    };
    assert_eq!(room(0), Room::Enough);
    let Room::Low { free, reserve } = room(u64::MAX) else {
        panic!("no file system has so much");
    };
    assert_eq!(reserve, u64::MAX);
    assert!(free > 0);
}

#[test]
fn a_full_disk_is_reported_and_the_store_opens_again_with_all_that_was_committed() {
    for policy in [SyncPolicy::Always, NEVER, SyncPolicy::None] {
        let media = Media::default();
        let mut expected = Contents::new();
        let mut store = started(media.clone(), policy);
        commit(&mut store, 0, &mut expected).expect("there is room");
        store.sync().expect("there is room");
        media.limit(Some(0));
        let committed = |store: &mut Store, number, expected: &mut Contents| {
            commit(store, number, expected).and_then(|()| store.sync())
        };
        let mut number = 1;
        let mut before = expected.clone();
        let error = loop {
            before.clone_from(&expected);
            match committed(&mut store, number, &mut expected) {
                Ok(()) => number += 1,
                Err(error) => break error,
            }
            assert!(number < 20_000, "the disk is never full");
        };
        assert!(!error.cause.is_empty(), "{policy:?}");
        let again = commit(&mut store, number, &mut expected.clone());
        assert!(again.is_err(), "{policy:?}: it takes nothing more");
        let synced = store.sync();
        assert!(synced.is_err(), "{policy:?}: not all is durable");
        drop(store);
        media.limit(None);
        let store = open(media.clone(), policy).expect("it opens again");
        let left = contents(&store).expect("it is read");
        let mut after = before.clone();
        drop(store);
        let mut store = started(media, policy);
        assert!(
            left == before || left == expected,
            "{policy:?}: half a commit"
        );
        after.clone_from(&left);
        commit(&mut store, number, &mut after).expect("there is room again");
        assert_eq!(contents(&store).expect("it is read"), after, "{policy:?}");
    }
}

/// The tables have no space for the commits in the log. Neither a start nor a reader needs any.
#[test]
fn a_store_starts_and_is_read_on_a_disk_that_is_nearly_full() {
    let media = Media::default();
    let mut store = started(media.clone(), SyncPolicy::Always);
    let mut expected = Contents::new();
    for number in 0..300 {
        commit(&mut store, number * 13, &mut expected).expect("there is room");
    }
    drop(store);
    media.limit(Some(0));
    let mut store = open(media.clone(), SyncPolicy::Always).expect("it opens");
    assert_eq!(contents(&store).expect("it is read"), expected);
    store.start(&[]).expect("it starts");
    let before = media.tables.bytes();
    assert_eq!(contents(&store).expect("it is read"), expected);
    store.reader().verify().expect("it is sound");
    commit(&mut store, 5_000, &mut expected).expect("a small commit has room");
    assert_eq!(contents(&store).expect("it is read"), expected);
    assert!(media.tables.bytes() == before);
}

#[test]
fn a_compacted_store_has_given_back_what_was_deleted_and_vouches_for_no_more_than_before() {
    for closes in [true, false] {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("store");
        let mut options = options(SyncPolicy::None);
        // The disk counts as full, so the deletes stay in the log.
        options.reserve_bytes = u64::MAX;
        let mut store = Store::open(&path, options).expect("it opens");
        let batch = |keys: u8, value: Option<Vec<u8>>| {
            let changes = (0..keys).map(|key| (Table::Cells, vec![key], value.clone()));
            let changes = changes.collect();
            [(Space::Strings, PartitionId(0), WriteBatch { changes })]
        };
        let values = batch(80, Some(vec![7; 100_000]));
        store.start(&values).expect("it starts");
        store.commit(batch(78, None)).expect("there is room");
        if closes {
            store.close().expect("it closes");
        } else {
            drop(store);
        }
        let found = || {
            let store = Store::open(&path, options).expect("it opens");
            (store.standing(), contents(&store).expect("it is read"))
        };
        let bytes = || std::fs::metadata(&path).expect("it is there").len();
        let held = found();
        let before = bytes();
        Store::compact(&path, options).expect("it is compacted");
        assert!(bytes() < before / 4, "{} of {before}", bytes());
        assert!(!path.with_extension("log").exists());
        assert!(found() == held);
    }
}
