//! The journal, which version 0.1.0 and a store without a log write.

use redb::{ReadableDatabase as _, TableDefinition};
use replica::storage::{Table, WriteBatch};
use replica_runtime::disk::{Standing, StoreError, SyncPolicy};
use twox_hash::XxHash3_64;

use super::{Contents, PLACES, contents, medium::Medium, open, started};

const JOURNAL: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("journal");

/// Journal rows. Each has one part, for the cells of the first partition. The first row puts `a`, `b`
/// and `c`. The second removes `b`, and says that the table has a later value of `c`.
const ROWS: [&[u8]; 2] = [
    b"\x01\x00\x00\x00\x03\x01a\x01\x011\x01b\x01\x012\x01c\x01\x013",
    b"\x01\x00\x00\x00\x02\x01b\x00\x01c\x02",
];

/// Returns a crashed store whose table has `b` and `c`, and whose journal has `rows`.
fn crashed(rows: &[&[u8]]) -> Medium {
    let medium = Medium::default();
    let put = |key: &[u8]| (Table::Cells, key.to_vec(), Some(b"in table".to_vec()));
    let changes = vec![put(b"b"), put(b"c")];
    let batch = (PLACES[0].0, PLACES[0].1, WriteBatch { changes });
    let mut store = open(medium.clone(), SyncPolicy::Always).expect("it opens");
    store.start(&[batch]).expect("it starts");
    drop(store);
    let database = redb::Database::builder().create_with_backend(medium.clone());
    let database = database.expect("it opens");
    let transaction = database.begin_write().expect("it begins");
    for (number, row) in (0_u64..).zip(rows) {
        let key = number.to_be_bytes();
        let seed = XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(b"journal"), &key);
        let sealed = [
            row,
            &XxHash3_64::oneshot_with_seed(seed, row).to_le_bytes()[..],
        ]
        .concat();
        let mut journal = transaction.open_table(JOURNAL).expect("a table");
        journal.insert(&key[..], &sealed[..]).expect("inserted");
    }
    transaction.commit().expect("committed");
    medium.after_power_loss()
}

#[test]
fn journal_is_read_in_order_and_the_next_run_moves_it_into_the_tables() {
    let entry =
        |key: &[u8], value: &[u8]| ((PLACES[0].0, 0, Table::Cells, key.to_vec()), value.to_vec());
    let expected = Contents::from([entry(b"a", b"1"), entry(b"c", b"in table")]);
    let medium = crashed(&ROWS);
    let mut store = open(medium.clone(), SyncPolicy::Always).expect("it opens");
    assert_eq!(store.standing(), Standing::Intact);
    assert_eq!(contents(&store).expect("it is read"), expected);
    store.start(&[]).expect("it starts");
    let survived = open(medium.after_power_loss(), SyncPolicy::Always).expect("it opens");
    assert_eq!(contents(&survived).expect("it is read"), expected);
    let database = redb::Database::builder().create_with_backend(medium.after_power_loss());
    let transaction = database.as_ref().expect("it opens").begin_read();
    assert!(transaction.expect("it begins").open_table(JOURNAL).is_err());
}

#[test]
fn malformed_journal_row_is_corruption() {
    let opened = open(crashed(&[&ROWS[0][..9]]), SyncPolicy::Always);
    assert!(
        matches!(opened, Err(StoreError::Damaged { .. })),
        "{opened:?}"
    );
}

#[test]
fn journal_stays_bounded_and_in_order_with_large_commits_and_power_losses() {
    let medium = Medium::default();
    let mut store = started(medium.clone(), SyncPolicy::Always);
    for number in 0..150_u8 {
        // The large value bypasses the journal, which still has an earlier value of its key.
        let value = vec![number; if number == 140 { 300_000 } else { 100_000 }];
        let changes = vec![(Table::Cells, b"key".to_vec(), Some(value.clone()))];
        let batch = (PLACES[0].0, PLACES[0].1, WriteBatch { changes });
        store.commit([batch]).expect("committed");
        if number % 20 == 0 {
            let survived = open(medium.after_power_loss(), SyncPolicy::Always).expect("it opens");
            assert!(
                contents(&survived)
                    .expect("it is read")
                    .into_values()
                    .eq([value])
            );
        }
    }
    let bytes = medium.bytes().len();
    assert!(bytes < 10_000_000, "{bytes} bytes after 15 MB of commits");
}
