//! Checks of a store read the disk, even if the page cache holds the whole file.

use replica::api::PartitionId;
use replica::storage::{Table, WriteBatch};
use replica_runtime::disk::{Space, Store, SyncPolicy};

use super::options;

const VALUE_BYTES: usize = 256 << 10;

/// Returns the bytes that this thread has read from block devices.
fn device_bytes() -> usize {
    let counters = std::fs::read_to_string("/proc/thread-self/io").expect("I/O accounting");
    let mut lines = counters.lines();
    let bytes = lines.find_map(|line| line.strip_prefix("read_bytes: "));
    bytes.expect("a counter").parse().expect("a number")
}

#[test]
fn verifying_and_opening_a_cached_store_read_it_from_the_device() {
    // The system's temporary directory may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let path = directory.path().join("store");
    // This policy leaves dirty pages in the cache.
    let open = || Store::open(&path, options(SyncPolicy::None)).expect("it opens");
    let mut store = open();
    store.start(&[]).expect("it starts");
    // A compressing file system must not make the value smaller.
    let mut value = vec![0; VALUE_BYTES];
    getrandom::fill(&mut value).expect("random bytes");
    let changes = vec![(Table::Cells, b"key".to_vec(), Some(value))];
    let batch = (Space::Strings, PartitionId(0), WriteBatch { changes });
    store.commit([batch]).expect("committed");

    let before = device_bytes();
    store.verify().expect("it is intact");
    assert!(device_bytes() - before >= VALUE_BYTES, "verify");

    store.close().expect("it closes");
    let before = device_bytes();
    drop(open());
    assert!(device_bytes() - before >= VALUE_BYTES, "open");
}
