//! Stores whose bytes are not those that were written.

use replica::api::PartitionId;
use replica::storage::{Storage as _, Table, WriteBatch};
use replica_runtime::disk::{Space, Standing, Store, StoreError, StoreOptions, SyncPolicy};
use std::path::Path;

use super::log::CAPACITY;
use super::{Contents, commit, contents, medium::Media, open, options, started};

/// Bytes of the engine's header, each of which is a position.
const HEADER_BYTES: usize = 320;

/// Positions that are tried in the rest of the file.
const POSITIONS: usize = 1_500;

/// Returns the bytes of a store's tables and of its log, and what the store holds.
fn made(is_closed: bool) -> (Vec<u8>, Vec<u8>, Contents) {
    let media = Media::default();
    let mut store = media.start(SyncPolicy::Always);
    let mut expected = Contents::new();
    for number in 0..80 {
        commit(&mut store, number, &mut expected).expect("committed");
    }
    let left = if is_closed {
        store.close().expect("it closes");
        media
    } else {
        media.after_power_loss()
    };
    (left.tables.bytes(), left.log.bytes(), expected)
}

/// What became of damaged stores.
#[derive(Debug, Default)]
struct Tally {
    refused: u32,
    harmless: u32,
}

impl Tally {
    /// Opens what is left, and checks that it is refused or shows nothing wrong, now and after one more commit.
    fn look(&mut self, what: &str, tables: &[u8], log: &[u8], expected: &Contents) {
        let media = Media::holding(tables, log);
        let store = match open(media.clone(), SyncPolicy::Always) {
            Ok(store) => store,
            Err(StoreError::Damaged { .. }) => return self.refused += 1,
            Err(error) => panic!("{what}: {error}"),
        };
        let standing = store.standing();
        let found = match contents(&store) {
            Ok(found) => found,
            Err(error) => {
                assert!(store.damage().is_some(), "{what}: {error}");
                return self.refused += 1;
            }
        };
        drop(store);
        let entries = found.len();
        assert!(
            found == *expected,
            "{what}: {standing:?} with {entries} entries"
        );
        self.harmless += 1;
        assert_eq!(standing, Standing::Intact, "{what}");
        let mut after = found;
        let mut store = started(media, SyncPolicy::Always);
        commit(&mut store, 1_000, &mut after).expect("committed");
        assert_eq!(contents(&store).expect("it is read"), after, "{what}");
    }
}

/// Every eleventh position is tried, unless a longer run sets the variable.
fn stride() -> u32 {
    std::env::var_os("REPLICAD_ALL_DAMAGE").map_or(11, |_| 1)
}

/// Positions in the header, and all over the rest.
fn positions(length: usize) -> impl Iterator<Item = usize> {
    let step = (length - HEADER_BYTES) / POSITIONS;
    // Every page has its own structure at its beginning: positions differ within their pages.
    let spread = move |n: usize| HEADER_BYTES + (n * step + n * n % step) % (length - HEADER_BYTES);
    (0..HEADER_BYTES)
        .chain((0..POSITIONS).map(spread))
        .step_by(stride() as usize)
}

#[test]
fn a_flipped_bit_in_a_closed_store_is_found_or_changes_nothing() {
    let (bytes, log, expected) = made(true);
    let mut tally = Tally::default();
    for (n, position) in positions(bytes.len()).enumerate() {
        let mut altered = bytes.clone();
        altered[position] ^= 1 << (n % 8);
        let what = format!("bit {} of byte {position}", n % 8);
        tally.look(&what, &altered, &log, &expected);
    }
    let least = 100 / stride();
    assert!(tally.refused > least && tally.harmless > least, "{tally:?}");
}

/// redb may roll back a corrupt last transaction, but the log has its changes.
#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn a_flipped_bit_in_a_store_that_was_not_closed_is_found_or_changes_nothing() {
    let (bytes, log, expected) = made(false);
    let mut tally = Tally::default();
    for (n, position) in positions(bytes.len()).enumerate() {
        let mut altered = bytes.clone();
        altered[position] ^= 1 << (n % 8);
        let what = format!("bit {} of byte {position}", n % 8);
        tally.look(&what, &altered, &log, &expected);
    }
    let least = 100 / stride();
    assert!(tally.refused > least && tally.harmless > least, "{tally:?}");
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn a_page_that_is_lost_or_belongs_elsewhere_is_found_or_changes_nothing() {
    const PAGE: usize = 4096;
    let (bytes, log, expected) = made(true);
    let mut tally = Tally::default();
    let pages = bytes.len() / PAGE;
    for page in 1..pages {
        let range = page * PAGE..(page + 1) * PAGE;
        let mut zeroed = bytes.clone();
        zeroed[range.clone()].fill(0);
        tally.look(&format!("page {page} lost"), &zeroed, &log, &expected);
        let other = 1 + page * 7 % (pages - 1);
        let mut swapped = bytes.clone();
        swapped.copy_within(other * PAGE..(other + 1) * PAGE, range.start);
        let what = format!("page {other} in place of {page}");
        tally.look(&what, &swapped, &log, &expected);
    }
    assert!(tally.refused > 0 && tally.harmless > 0, "{tally:?}");
}

#[test]
fn a_store_that_was_cut_or_has_grown_is_found_or_changes_nothing() {
    let (bytes, log, expected) = made(true);
    let mut tally = Tally::default();
    for n in 0..400 {
        let length = 1 + n * (bytes.len() - 1) / 400;
        let what = format!("cut to {length} bytes");
        tally.look(&what, &bytes[..length], &log, &expected);
        let mut grown = bytes.clone();
        grown.resize(bytes.len() + n * 100 + 1, 0xa5);
        let what = format!("grown to {} bytes", grown.len());
        tally.look(&what, &grown, &log, &expected);
    }
    assert!(tally.refused > 100, "{tally:?}");
}

/// A value that is found again in the file.
const VALUE: [u8; 100] = [0x5a; 100];

/// The partition of these values.
const PLACE: (Space, PartitionId) = (Space::Strings, PartitionId(0));

/// A store in a file, with many values.
fn with_values(path: &Path, cache_bytes: usize) -> Store {
    let options = StoreOptions {
        cache_bytes,
        // The commits are too large for this log, and go to the tables.
        waiting_bytes: CAPACITY,
        ..options(SyncPolicy::Always)
    };
    let mut store = Store::open(path, options).expect("it opens");
    store.start(&[]).expect("it starts");
    put_values(&mut store);
    store
}

fn put_values(store: &mut Store) {
    let key = |n: u32| n.to_be_bytes().to_vec();
    let changes = (0..2_000).map(|n| (Table::Cells, key(n), Some(VALUE.to_vec())));
    let batch = WriteBatch {
        changes: changes.collect(),
    };
    store.commit([(PLACE.0, PLACE.1, batch)]).expect("done");
}

/// Changes all of them in the file.
fn damage_values(path: &Path) {
    let mut bytes = std::fs::read(path).expect("it is read");
    let values: Vec<usize> = (0..bytes.len() - VALUE.len())
        .filter(|at| bytes[*at..].starts_with(&VALUE))
        .collect();
    for at in &values {
        bytes[*at] ^= 0x20;
    }
    write_in_place(path, &bytes);
}

/// The engine has all of it in memory, and would see nothing.
#[test]
fn a_store_is_verified_as_it_is_on_the_disk_also_while_it_is_written() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    let mut store = with_values(&path, 64 << 20);
    let reader = store.reader();
    // In rounds: a writer without pause would keep the reader from its turn, and give it ever more to read.
    for _ in 0..12 {
        std::thread::scope(|scope| {
            let verified = scope.spawn(|| reader.verify());
            put_values(&mut store);
            put_values(&mut store);
            assert_eq!(verified.join().expect("it ends"), Ok(()));
        });
    }
    damage_values(&path);
    assert_eq!(store.damage(), None);
    assert!(store.verify().is_err());
    assert!(store.damage().is_some());
}

#[test]
fn damage_that_comes_while_a_store_is_open_is_found_where_entries_are_read() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    // So that reads come from the file.
    let mut store = with_values(&path, 0);
    assert_eq!(store.verify(), Ok(()));
    damage_values(&path);
    assert_eq!(store.damage(), None);
    assert!(store.verify().is_err());
    assert!(store.damage().is_some());
    let scanned = store
        .partition(PLACE.0, PLACE.1)
        .scan(Table::Cells, &mut |_, value| {
            assert_eq!(value, VALUE, "a wrong value is shown");
            Ok(())
        });
    assert!(scanned.is_err());
    let copy = directory.path().join("copy");
    assert!(store.snapshot(&copy).is_err(), "damage must not be copied");
    assert!(!copy.exists());
}

fn write_in_place(path: &Path, bytes: &[u8]) {
    use std::io::Write as _;
    let file = std::fs::File::options().write(true).open(path);
    let mut file = file.expect("it opens");
    file.write_all(bytes).expect("it is written");
}
