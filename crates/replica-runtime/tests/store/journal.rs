//! What is on its way from the journal to the tables.

use rand::{RngExt as _, SeedableRng as _, rngs::ChaCha8Rng};
use redb::{ReadableDatabase as _, ReadableTable as _, StorageBackend as _, TableDefinition};
use replica::{PartitionId, Table, WriteBatch};
use replica_runtime::disk::{Space, Store, StoreOptions, SyncPolicy};
use std::path::Path;

use super::{Contents, contents, medium::Medium, options};

/// So few that generations of changes follow each other quickly, and so many that one takes several steps to its tables, of
/// 512 KiB each.
const WAITING_BYTES: usize = 1_200_000;

fn open(medium: Medium) -> Store {
    let options = StoreOptions {
        waiting_bytes: WAITING_BYTES,
        ..options(SyncPolicy::Always)
    };
    Store::open_medium(Path::new("medium"), medium, options).expect("it opens")
}

/// Few keys, so that many are changed again while an earlier change is on its way, now and then by a value of
/// pages, which does not wait; `expected` follows.
fn commit(store: &mut Store, random: &mut ChaCha8Rng, expected: &mut Contents) {
    let batches = [(Space::Strings, 0), (Space::Types, 0)].map(|(space, partition)| {
        let mut batch = WriteBatch::default();
        for _ in 0..60 {
            let table = Table::ALL[random.random_range(0..3)];
            let key = random.random_range(0..2_500_u16).to_be_bytes().to_vec();
            let length = match random.random_range(0..40) {
                0 => random.random_range(4_000..20_000),
                _ => random.random_range(0..60),
            };
            let value = random
                .random_bool(0.8)
                .then(|| vec![random.random(); length]);
            let place = (space, partition, table, key.clone());
            match &value {
                Some(value) => expected.insert(place, value.clone()),
                None => expected.remove(&place),
            };
            batch.changes.push((table, key, value));
        }
        (space, PartitionId(partition), batch)
    });
    store.commit(batches).expect("committed");
}

#[test]
fn a_crash_at_any_moment_leaves_every_commit_whatever_is_on_its_way_to_the_tables() {
    let random = &mut ChaCha8Rng::seed_from_u64(7);
    let mut medium = Medium::default();
    let mut expected = Contents::new();
    let mut store = open(medium.clone());
    store.start(&[]).expect("it starts");
    for number in 0..400 {
        commit(&mut store, random, &mut expected);
        if number % 7 == 0 {
            let survived = open(medium.after_power_loss());
            assert_eq!(
                contents(&survived).expect("read"),
                expected,
                "after {number}"
            );
        }
        if number % 97 == 96 {
            // It goes on with what the journal held.
            medium = medium.after_power_loss();
            store = open(medium.clone());
            store.start(&[]).expect("it starts");
        }
    }
    assert_eq!(contents(&store).expect("it is read"), expected);
    store.close().expect("it closes");
    assert_eq!(contents(&open(medium)).expect("it is read"), expected);
}

/// What is replaced in memory is still in the journal, which has to end all the same.
#[test]
fn one_key_that_is_written_over_and_over_takes_no_more_than_its_share_of_the_file() {
    let waiting_bytes = WAITING_BYTES / 3;
    let medium = Medium::default();
    let options = StoreOptions {
        waiting_bytes,
        ..options(SyncPolicy::None)
    };
    let mut store =
        Store::open_medium(Path::new("medium"), medium.clone(), options).expect("it opens");
    store.start(&[]).expect("it starts");
    let mut largest = 0;
    for number in 0..10_000_u32 {
        let value = number.to_be_bytes().repeat(250);
        let changes = vec![(Table::Cells, b"key".to_vec(), Some(value))];
        let batch = WriteBatch { changes };
        let place = (Space::Strings, PartitionId(0));
        store
            .commit([(place.0, place.1, batch)])
            .expect("committed");
        largest = largest.max(medium.len().expect("a length"));
    }
    assert!(largest < 12 * waiting_bytes as u64, "{largest} bytes");
}

/// Each run ends before what it found in the journal has come to its tables in the usual time.
#[test]
fn runs_that_are_all_killed_do_not_make_the_journal_longer_and_longer() {
    const JOURNAL: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("journal");
    let mut medium = Medium::default();
    for run in 0..30_u32 {
        let mut store = open(medium.clone());
        store.start(&[]).expect("it starts");
        for number in 0..300_u32 {
            let key = [run, number].map(u32::to_be_bytes).concat();
            let changes = vec![(Table::Cells, key, Some(vec![0; 1_000]))];
            let batch = WriteBatch { changes };
            let place = (Space::Strings, PartitionId(0));
            store
                .commit([(place.0, place.1, batch)])
                .expect("committed");
        }
        medium = medium.after_power_loss();
    }
    let database = redb::Database::builder().create_with_backend(medium);
    let database = database.expect("it opens");
    let transaction = database.begin_read().expect("it is read");
    let journal = transaction.open_table(JOURNAL).expect("there is one");
    let rows = journal
        .iter()
        .expect("it is read")
        .map(|row| row.expect("a row"));
    let bytes: usize = rows.map(|(_, row)| row.value().len()).sum();
    assert!(bytes < 2 * WAITING_BYTES, "{bytes} bytes");
}
