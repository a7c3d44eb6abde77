//! The number of rows that a node stores.

use replica::storage::{Storage, Table};
use replica_runtime::Edits;
use replica_runtime::testing::Cluster;

use crate::node::backends::SharedStorage;
use crate::node::visits::Visit;
use crate::node::{TestResult, patient, until};

fn rows(storage: &SharedStorage) -> usize {
    let mut rows = 0;
    for table in [Table::Cells, Table::Log, Table::Meta] {
        let mut count = |_: &[u8], _: &[u8]| {
            rows += 1;
            Ok(())
        };
        storage.scan(table, &mut count).expect("it is in memory");
    }
    rows
}

#[tokio::test]
async fn long_insertion_takes_few_rows_and_reaches_a_replica_after_a_restart() -> TestResult {
    let disks: [SharedStorage; 3] = Default::default();
    let all = disks.clone();
    let stored = move |id, builder| {
        patient(id, builder)
            .partitions(1)
            .storage(all[id as usize - 1].clone())
    };
    let mut cluster = Cluster::<Edits<Visit>>::start_with(3, stored).await;
    cluster.stop(3).await;
    cluster.node(1).apply("k", Visit::Sign(10_000)).await?;
    let logged = [rows(&disks[0]), rows(&disks[1])];
    assert!(logged.iter().all(|rows| *rows < 20), "{logged:?}");
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    until(async || cluster.node(3).status().keys == 1).await;
    Ok(())
}
