//! Tests of the log's growth. In unit tests, the smallest log grows too.

use replica::NodeId;
use replica::api::PartitionId;
use replica::storage::{Storage as _, Table, WriteBatch};

use super::*;
use crate::cluster::ClusterId;
use crate::disk::{Space, Store, StoreOwner};

#[test]
fn log_doubles_only_while_the_next_half_lap_keeps_its_offsets() {
    for capacity in 8..20 {
        for applied in 0..100 {
            let state = LogState {
                id: 0,
                capacity,
                applied,
                applying: None,
                has_separate_slots: true,
            };
            let mut positions = applied..applied + capacity / 2;
            let keeps = positions.all(|at| at % capacity == at % (2 * capacity));
            assert!(keeps || !state.can_double(), "{state:?}");
        }
    }
}

#[test]
fn log_grows_to_half_of_the_reserve_and_keeps_all_commits() -> Result<(), Box<dyn std::error::Error>>
{
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("store");
    let mut options = StoreOptions::new(StoreOwner {
        cluster: ClusterId(7),
        node: NodeId(1),
    });
    options.waiting_bytes = MIN_CAPACITY as usize;
    options.reserve_bytes = 1 << 20;
    let mut written = 0_u32;
    for _ in 0..25 {
        // No run is closed, so each continues the log of the previous one.
        let mut store = Store::open(&path, options)?;
        let mut partition = store.partition(Space::Strings, PartitionId(0));
        let mut found = 0;
        partition.scan(Table::Cells, &mut |_, _| {
            found += 1;
            Ok(())
        })?;
        assert_eq!(found, written);
        store.start(&[])?;
        for _ in 0..30 {
            let key = written.to_be_bytes().to_vec();
            let changes = vec![(Table::Cells, key, Some(vec![1; 15_000]))];
            partition.commit(&WriteBatch { changes })?;
            written += 1;
        }
    }
    assert_eq!(log_path(&path).metadata()?.len(), (512 + 8) << 10);
    Ok(())
}
