//! Logs whose bytes are not those that were written.

use replica::storage::{Table, WriteBatch};
use replica_runtime::disk::{
    Backend as _, HeadStart, Standing, Store, StoreError, StoreFile, SyncPolicy,
};
use std::fs;

use super::{Contents, PLACES, byte_of_each_page, commit, contents, medium::Media, options};

/// The offset of the first record, and the size of each record here.
const RING: usize = 8192;
const RECORD: usize = 12 + 4 + 2 + 2 + 20;
const COMMITS: u8 = 3;

fn put(store: &mut Store, partition: usize, key: u8) {
    let changes = vec![(Table::Cells, vec![key], Some(vec![b'a' + key; 20]))];
    let (space, id) = PLACES[partition];
    store
        .commit([(space, id, WriteBatch { changes })])
        .expect("committed");
}

/// Returns a running store, and its contents after each number of commits.
fn running() -> (Media, Store, Vec<Contents>) {
    let media = Media::default();
    let mut store = media.start(SyncPolicy::Always);
    let mut states = vec![Contents::new()];
    for key in 0..COMMITS {
        put(&mut store, 0, key);
        states.push(contents(&store).expect("it is read"));
    }
    (media, store, states)
}

/// Opens a store with these bytes. Returns its contents, or `None` if it is reported as corrupt.
fn open(tables: &[u8], log: &[u8]) -> Option<Contents> {
    match Media::holding(tables, log).open(SyncPolicy::Always) {
        Ok(store) => Some(contents(&store).expect("it is read")),
        Err(StoreError::Damaged { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn flipped_bit_in_any_record_is_detected_and_one_elsewhere_changes_nothing() {
    let (media, _store, states) = running();
    let tables = media.tables.bytes();
    let log = media.log.bytes();
    let records = RING..RING + usize::from(COMMITS) * RECORD;
    for at in (0..16)
        .chain(4096..4112)
        .chain(records.start..records.end + 16)
    {
        let mut altered = log.clone();
        altered[at] ^= 1 << (at % 8);
        let expected = states.last().filter(|_| !records.contains(&at));
        assert_eq!(open(&tables, &altered).as_ref(), expected, "byte {at}");
    }
}

#[test]
fn record_that_a_power_loss_has_torn_is_rolled_back_as_a_whole() {
    let (media, _store, states) = running();
    let survived = media.after_power_loss();
    let tables = survived.tables.bytes();
    let log = survived.log.bytes();
    assert_eq!(open(&tables, &log).as_ref(), states.last());
    let last = RING + usize::from(COMMITS - 1) * RECORD;
    for written in last..last + RECORD {
        let mut torn = log.clone();
        torn[written..].fill(0);
        assert_eq!(open(&tables, &torn).as_ref(), states.iter().nth_back(1));
        assert_eq!(
            open(&tables, &log[..written]).as_ref(),
            states.iter().nth_back(1)
        );
    }
}

/// The disk has written the third record and not the second, and no end position.
#[test]
fn record_behind_a_lost_one_never_returns_after_a_run_without_syncs() {
    let media = Media::default();
    let mut store = media.start(SyncPolicy::None);
    put(&mut store, 0, 0);
    let mut expected = contents(&store).expect("it is read");
    let header = media.log.bytes();
    (1..3).for_each(|key| put(&mut store, 0, key));
    drop(store);
    let kept = &header[..RING + 2 * RECORD];
    media.log.write(0, kept).expect("written");
    let mut store = media.start(SyncPolicy::Always);
    put(&mut store, 0, 9);
    expected.insert((PLACES[0].0, 0, Table::Cells, vec![9]), vec![b'j'; 20]);
    assert_eq!(media.after_power_loss().contents(), expected);
}

#[test]
fn log_that_is_missing_cut_zeroed_or_of_another_run_is_detected() {
    let (media, ..) = running();
    let tables = media.tables.bytes();
    let log = media.log.bytes();
    for length in [0, 100, RING, RING + RECORD, RING + 3 * RECORD - 1] {
        assert_eq!(open(&tables, &log[..length]), None, "{length} bytes");
    }
    for pages in [0..RING, RING..RING + 4096] {
        let mut zeroed = log.clone();
        zeroed[pages.clone()].fill(0);
        assert_eq!(open(&tables, &zeroed), None, "bytes {pages:?}");
    }
    assert_eq!(open(&tables, &running().0.log.bytes()), None);
}

/// redb may roll back a corrupt last transaction. Here that one refers to the log.
#[test]
fn flipped_bit_in_the_tables_never_hides_the_log() {
    let (media, _store, states) = running();
    let tables = media.tables.bytes();
    let log = media.log.bytes();
    let mut detected = 0;
    for at in (9..320).step_by(7).chain(byte_of_each_page(&tables)) {
        let mut altered = tables.clone();
        altered[at] ^= 1 << (at % 8);
        match open(&altered, &log) {
            Some(found) => assert_eq!(Some(&found), states.last(), "byte {at}"),
            None => detected += 1,
        }
    }
    assert!(detected > 0);
}

#[test]
fn verification_finds_a_record_that_decays_while_the_store_runs() {
    let (media, mut store, _) = running();
    store.verify().expect("it is intact");
    media.log.write(RING as u64 + 20, b"!").expect("written");
    assert!(store.verify().is_err() && store.damage().is_some());
}

#[test]
fn salvage_applies_an_intact_log_and_the_records_before_a_corrupt_one() {
    for is_log_damaged in [false, true] {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        let file = StoreFile::new(&path("store"), options(SyncPolicy::Always));
        let mut store = file.open().expect("it opens").store;
        store.start(&[]).expect("it starts");
        put(&mut store, 0, 0);
        put(&mut store, 1, 1);
        store.close().expect("it closes");
        let mut store = file.open().expect("it opens").store;
        store.start(&[]).expect("it starts");
        put(&mut store, 0, 2);
        put(&mut store, 1, 3);
        let mut expected = contents(&store).expect("it is read");
        drop(store);
        let (name, letter) = if is_log_damaged {
            ("store.log", b'd')
        } else {
            ("store", b'b')
        };
        let mut bytes = fs::read(path(name)).expect("it is read");
        while let Some(at) = bytes.windows(20).position(|it| it == [letter; 20]) {
            bytes[at + 10] ^= 1;
        }
        fs::write(path(name), bytes).expect("written");

        let opened = file.open().expect("it opens");
        assert!(opened.put_aside.is_some() && path("store.damaged-1.log").exists());
        expected
            .retain(|(_, partition, _, key), _| *partition == 0 || is_log_damaged && *key == [1]);
        assert_eq!(contents(&opened.store).expect("it is read"), expected);
        let standing = if is_log_damaged {
            Standing::HeadStart(HeadStart::UncleanStop)
        } else {
            Standing::Intact
        };
        assert_eq!(opened.store.standing(), standing);
    }
}

#[test]
fn loss_of_either_sector_of_the_header_loses_no_commit() {
    let (media, _store, states) = running();
    for sector in [0..4096, 4096..RING] {
        let mut log = media.log.bytes();
        log[sector].fill(0);
        assert_eq!(open(&media.tables.bytes(), &log).as_ref(), states.last());
    }
}

/// Returns what a salvage keeps of a store with these bytes.
fn salvaged(tables: &[u8], log: Option<&[u8]>) -> Contents {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    fs::write(&path, tables).expect("written");
    if let Some(log) = log {
        fs::write(path.with_extension("log"), log).expect("written");
    }
    let opened = StoreFile::new(&path, options(SyncPolicy::Always)).open();
    let store = opened.expect("it opens").store;
    assert_ne!(store.standing(), Standing::Intact);
    contents(&store).expect("it is read")
}

#[test]
fn salvage_keeps_all_records_without_a_header_and_the_tables_without_a_log() {
    let (media, store, states) = running();
    let mut log = media.log.bytes();
    log[..RING].fill(0);
    assert_eq!(
        Some(&salvaged(&media.tables.bytes(), Some(&log))),
        states.last()
    );
    store.close().expect("it closes");
    put(&mut media.start(SyncPolicy::Always), 0, 9);
    assert_eq!(Some(&salvaged(&media.tables.bytes(), None)), states.last());
}

/// The tables of an interrupted checkpoint have rows from behind the corrupt record.
#[test]
fn salvage_after_an_interrupted_checkpoint_never_mixes_two_states() {
    for syncs in 0..3 {
        let media = Media::default();
        let mut expected = Contents::new();
        let mut store = media.start(SyncPolicy::Always);
        let mut states = vec![Contents::new()];
        media.tables.fail_after(syncs);
        while commit(&mut store, states.len() as u32, &mut expected).is_ok() {
            states.push(expected.clone());
        }
        let survived = media.after_power_loss();
        let mut log = survived.log.bytes();
        log[RING + 8_000] ^= 1;
        let found = salvaged(&survived.tables.bytes(), Some(&log));
        assert!(
            found == states[usize::from(syncs == 0)],
            "after {syncs} syncs"
        );
    }
}
