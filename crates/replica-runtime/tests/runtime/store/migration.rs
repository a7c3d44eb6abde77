//! Stores with a journal or a log of format 4, which versions 0.1.0 to 0.1.5 wrote.

use redb::{ReadableTable as _, TableDefinition, TableHandle as _};
use replica::storage::{Table, WriteBatch};
use replica_runtime::disk::{Standing, Store, StoreError, StoreFile, SyncPolicy};
use std::fs;
use twox_hash::XxHash3_64;

use super::{
    Contents, PLACES, byte_of_each_page, commit, contents, medium::Media, open, options, started,
};

const JOURNAL: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("journal");
const RECORD: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("store");

const CHECKSUM_BYTES: usize = 8;

/// The last byte of the state record while a run under `Always` is in progress.
const RUNNING_SYNCED: u8 = 1;

/// Journal rows. Each has one part, for the cells of the first partition. The first row puts `a`, `b`
/// and `c`. The second removes `b`, and says that the table has a later value of `c`.
const ROWS: [&[u8]; 2] = [
    b"\x01\x00\x00\x00\x03\x01a\x01\x011\x01b\x01\x012\x01c\x01\x013",
    b"\x01\x00\x00\x00\x02\x01b\x00\x01c\x02",
];

/// Appends the checksum that a table stores behind a value.
fn sealed(table: &str, key: &[u8], value: &[u8]) -> Vec<u8> {
    let seed = XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(table.as_bytes()), key);
    let checksum = XxHash3_64::oneshot_with_seed(seed, value);
    [value, &checksum.to_le_bytes()].concat()
}

/// Reads or changes an entry of the store's record.
fn edit_record<T>(media: &Media, key: &[u8], edit: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    media.tables.edit(|transaction| {
        let mut record = transaction.open_table(RECORD)?;
        let mut value = record.get(key)?.expect("an entry").value().to_vec();
        value.truncate(value.len() - CHECKSUM_BYTES);
        let result = edit(&mut value);
        record.insert(key, &sealed("store", key, &value)[..])?;
        Ok(result)
    })
}

/// Returns a crashed store whose table has `b` and `c`, and whose journal has `rows`.
fn with_journal(rows: &[&[u8]]) -> Media {
    let media = Media::default();
    let put = |key: &[u8]| (Table::Cells, key.to_vec(), Some(b"in table".to_vec()));
    let changes = vec![put(b"b"), put(b"c")];
    let batch = (PLACES[0].0, PLACES[0].1, WriteBatch { changes });
    let mut store = open(media.clone(), SyncPolicy::Always).expect("it opens");
    store.start(&[batch]).expect("it starts");
    store.close().expect("it closes");
    edit_record(&media, b"state", |state| {
        *state.last_mut().expect("the life") = RUNNING_SYNCED;
    });
    media.tables.edit(|transaction| {
        let mut journal = transaction.open_table(JOURNAL)?;
        for (number, row) in (0_u64..).zip(rows) {
            let key = number.to_be_bytes();
            journal.insert(&key[..], &sealed("journal", &key, row)[..])?;
        }
        Ok(())
    });
    media
}

/// Returns a crashed store with a log of format 4, and its contents. Version 0.1.1 stored the first
/// three fields of the log's state, and later versions stored all.
fn with_log_of_format_4(has_all_fields: bool) -> (Media, Contents) {
    let media = Media::default();
    let mut expected = Contents::new();
    let mut store = started(media.clone(), SyncPolicy::Always);
    commit(&mut store, 0, &mut expected).expect("committed");
    store.close().expect("it closes");
    let mut store = started(media.clone(), SyncPolicy::Always);
    for number in [0, 1, 2, 1, 3] {
        commit(&mut store, number, &mut expected).expect("committed");
    }
    drop(store);

    let mut log = media.log.bytes();
    log.copy_within(4096..4096 + 16, 512);
    log.drain(4096..8192);
    let media = Media::holding(&media.tables.bytes(), &log);
    edit_record(&media, b"state", |state| state[0] = 4);
    edit_record(&media, b"log", |state| {
        // These bytes say that no checkpoint has begun, and that the slots are separate.
        let last_fields = state.split_off(state.len() - 3);
        assert_eq!(last_fields, [1, 0, 1]);
        if has_all_fields {
            state.extend([1, 0, 0]);
        }
    });
    (media, expected)
}

/// Returns a crashed store of each old form, with its contents.
fn old_stores() -> [(Media, Contents); 3] {
    let entry =
        |key: &[u8], value: &[u8]| ((PLACES[0].0, 0, Table::Cells, key.to_vec()), value.to_vec());
    let of_journal = Contents::from([entry(b"a", b"1"), entry(b"c", b"in table")]);
    [
        (with_journal(&ROWS), of_journal),
        with_log_of_format_4(false),
        with_log_of_format_4(true),
    ]
}

/// Checks that a store is intact, that a run gives it the current format, and that it takes commits.
fn check_migrates(media: &Media, expected: &Contents, what: &str) {
    let mut store = open(media.clone(), SyncPolicy::Always).expect(what);
    assert_eq!(store.standing(), Standing::Intact, "{what}");
    assert!(contents(&store).expect(what) == *expected, "{what}");
    store.start(&[]).expect(what);
    let mut expected = expected.clone();
    commit(&mut store, 9, &mut expected).expect(what);

    let survived = media.after_power_loss();
    assert!(survived.contents() == expected, "{what}");
    assert_eq!(edit_record(&survived, b"state", |it| it[0]), 5, "{what}");
    let has_journal = survived
        .tables
        .edit(|it| Ok(it.list_tables()?.any(|table| table.name() == "journal")));
    assert!(!has_journal, "{what}");
}

#[test]
fn migration_on_a_full_disk_loses_nothing() {
    let mut failures = 0;
    for (form, (old, expected)) in old_stores().into_iter().enumerate() {
        let media = old.after_kill();
        media.limit(Some(0));
        let opened = open(media.clone(), SyncPolicy::Always);
        failures += usize::from(!opened.is_ok_and(|mut store| store.start(&[]).is_ok()));
        let media = media.after_kill();
        media.limit(None);
        check_migrates(&media, &expected, &format!("form {form}"));
    }
    assert!(failures > 0);
}

/// redb may roll back a corrupt last transaction. The state before it must not refer to a log that
/// the migration has since overwritten.
#[test]
fn flipped_bit_never_rolls_back_an_interrupted_migration() {
    let (old, expected) = with_log_of_format_4(true);
    let old_log = old.log.bytes();
    let media = (0..1000)
        .map(|operations| {
            let media = old.after_kill();
            media.stop_after(operations);
            let _stopped = open(media.clone(), SyncPolicy::Always).map(|mut it| it.start(&[]));
            media.after_kill()
        })
        .find(|media| media.log.bytes() != old_log)
        .expect("the migration overwrites the log");
    let tables = media.tables.bytes();
    let log = media.log.bytes();
    let mut detected = 0;
    for at in byte_of_each_page(&tables) {
        let mut altered = tables.clone();
        altered[at] ^= 1;
        let found = open(Media::holding(&altered, &log), SyncPolicy::Always);
        match found.map(|store| contents(&store)) {
            Ok(Ok(found)) => assert!(found == expected, "byte {at}"),
            Ok(Err(_)) => {}
            // Only a state from before the migration refers to the log.
            Err(StoreError::Damaged { cause, .. }) => {
                assert!(!cause.contains("the log"), "byte {at}: {cause}");
                detected += 1;
            }
            Err(error) => panic!("byte {at}: {error}"),
        }
    }
    assert!(detected > 0);
}

#[test]
fn kill_or_power_loss_at_any_point_of_a_migration_loses_nothing() {
    for (form, (old, expected)) in old_stores().into_iter().enumerate() {
        for operations in 0.. {
            let media = old.after_kill();
            media.stop_after(operations);
            let opened = open(media.clone(), SyncPolicy::Always);
            let has_started = opened.is_ok_and(|mut store| store.start(&[]).is_ok());
            let what = format!("form {form}, stopped after {operations} operations");
            check_migrates(&media.after_kill(), &expected, &what);
            check_migrates(&media.after_power_loss(), &expected, &what);
            if has_started {
                assert!(operations > 10, "{what}");
                break;
            }
        }
    }
}

#[test]
fn compaction_and_salvage_keep_the_commits_of_a_journal_or_a_log_of_format_4() {
    let options = options(SyncPolicy::Always);
    for (old, expected) in old_stores() {
        for salvages in [false, true] {
            let directory = tempfile::tempdir().expect("a directory");
            let path = directory.path().join("store");
            fs::write(&path, old.tables.bytes()).expect("written");
            fs::write(path.with_extension("log"), old.log.bytes()).expect("written");
            if salvages {
                let file = StoreFile::new(&path, options);
                file.put_aside("a test").expect("it is salvaged");
            } else {
                Store::compact(&path, options).expect("it is compacted");
            }
            assert!(!path.with_extension("log").exists());
            let store = Store::open(&path, options).expect("it opens");
            assert_eq!(store.standing(), Standing::Intact);
            assert!(contents(&store).expect("it is read") == expected);
        }
    }
}

#[test]
fn malformed_journal_row_is_corruption_and_costs_all_partitions() {
    let media = with_journal(&[&ROWS[0][..9]]);
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    fs::write(&path, media.tables.bytes()).expect("written");
    let opened = open(media, SyncPolicy::Always);
    assert!(
        matches!(opened, Err(StoreError::Damaged { .. })),
        "{opened:?}"
    );
    let opened = StoreFile::new(&path, options(SyncPolicy::Always)).open();
    assert_eq!(opened.expect("it opens").store.standing(), Standing::Empty);
}
