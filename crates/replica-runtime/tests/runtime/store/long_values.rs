//! Values that lie in two pieces.

use redb::{Database, ReadableDatabase as _, ReadableTableMetadata as _, TableDefinition};
use replica::storage::{Table, WriteBatch};
use replica_runtime::disk::{NodeDir, Store, SyncPolicy, restore_snapshot};
use std::path::Path;

use super::{Contents, OWNER, PLACES, contents, options};

const RESTS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("strings/0/cells/rests");

/// Lengths that are cut, and others: none, a short one, and one that nearly fills its page.
const CUT: [Option<usize>; 2] = [Some(16 << 10), Some(70_000)];
const WHOLE: [Option<usize>; 3] = [None, Some(10), Some(32_000)];

/// One run of a store that gives each key a value of its length; what the store should hold then.
fn write(path: &Path, lengths: &[Option<usize>]) -> Contents {
    let mut store = Store::open(path, options(SyncPolicy::None)).expect("it opens");
    let (space, partition) = PLACES[0];
    let mut batch = WriteBatch::default();
    let mut expected = Contents::new();
    for (key, length) in (0_u8..).zip(lengths) {
        let value = length.map(|length| {
            (0..length)
                .map(|n| (n % 251) as u8 ^ key)
                .collect::<Vec<_>>()
        });
        expected.extend(
            value
                .clone()
                .map(|value| ((space, partition.0, Table::Cells, vec![key]), value)),
        );
        batch.changes.push((Table::Cells, vec![key], value));
    }
    store
        .start(&[(space, partition, batch)])
        .expect("it starts");
    store.close().expect("it closes");
    expected
}

fn open(path: &Path) -> Store {
    Store::open(path, options(SyncPolicy::None)).expect("it opens")
}

#[test]
fn any_value_replaces_any_other_and_leaves_no_piece_of_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    let all = [&CUT[..], &WHOLE].concat();
    let pairs = all
        .iter()
        .flat_map(|first| all.iter().map(|second| (*first, *second)));
    let (first, second): (Vec<_>, Vec<_>) = pairs.unzip();
    for lengths in [first, second] {
        let expected = write(&path, &lengths);
        let mut store = open(&path);
        assert!(contents(&store).expect("it is read") == expected);
        store.verify().expect("it is sound");
        drop(store);
        let database = Database::open(&path).expect("a closed store");
        let rests = database.begin_read().expect("it is read").open_table(RESTS);
        let rests = rests.expect("there are some").len().expect("a number");
        assert_eq!(rests as usize, CUT.len() * all.len());
    }
}

#[test]
fn a_snapshot_has_both_pieces() {
    let directory = tempfile::tempdir().expect("a directory");
    let [path, snapshot, data] =
        ["store", "snapshot", "data"].map(|name| directory.path().join(name));
    let expected = write(&path, &CUT);
    let report = open(&path).snapshot(&snapshot).expect("it is made");
    assert_eq!(report.manifest.entries as usize, CUT.len());
    restore_snapshot(&snapshot, &data, None).expect("it is restored");
    let dir = NodeDir::open(&data, OWNER.node).expect("it is this node's");
    let restored = dir.open_store(|o| o).expect("it opens").store;
    assert!(contents(&restored).expect("it is read") == expected);
}

#[test]
fn a_head_without_its_rest_is_damage() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    write(&path, &CUT);
    let database = Database::open(&path).expect("a closed store");
    let transaction = database.begin_write().expect("it is written");
    let mut rests = transaction.open_table(RESTS).expect("it is there");
    assert!(rests.remove(&[1][..]).expect("it is written").is_some());
    drop(rests);
    transaction.commit().expect("committed");
    drop(database);
    let store = open(&path);
    assert!(contents(&store).is_err() && store.damage().is_some());
}

#[test]
fn a_value_just_over_a_power_of_two_takes_little_more_room_than_its_length() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    let count = 40;
    let length = 128 << 10;
    write(&path, &vec![Some(length); count]);
    let database = Database::open(&path).expect("a closed store");
    let stats = database
        .begin_write()
        .expect("it opens")
        .stats()
        .expect("figures");
    let taken = stats.allocated_pages() as usize * stats.page_size();
    assert!(taken < count * length * 5 / 4, "{taken} bytes");
}
