//! The store of a node by itself: how many puts it makes durable where a hundred share a commit.

use replica::NodeId;
use replica::api::PartitionId;
use replica::storage::{Table, WriteBatch};
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::{Space, Store, StoreOptions, StoreOwner};
use std::error::Error;
use std::io::Write as _;
use std::time::Instant;

use super::throughput::{KEYS, VALUE_BYTES};
use super::wire::key;
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Unit};

const TOGETHER: u64 = 100;
const PARTITIONS: u64 = 16;

pub fn rows(report: &mut Report) {
    let name = "storage: puts in synced commits of 100";
    if !report.wants(name) {
        return;
    }
    // The longer run fills the log several times, so that it includes checkpoints.
    let (rounds, puts) = if report.options.quick {
        (1, 200_000)
    } else {
        (3, 1_500_000)
    };
    let round = |_| Ok::<_, Box<dyn Error>>((per_second(puts)?, appended_per_second(puts)?));
    match (0..rounds)
        .map(round)
        .collect::<Result<(Vec<_>, Vec<_>), _>>()
    {
        Ok((mut ours, mut floor)) => report.add(
            &Row::new(name, Unit::PerSecond)
                .with(Side::Ours, median(&mut ours))
                .with(
                    Side::Floor("a file that is appended to"),
                    median(&mut floor),
                ),
        ),
        Err(error) => eprintln!("left out: {name}: {error}"),
    }
}

fn per_second(puts: u64) -> Result<f64, Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let cluster = ClusterId(1);
    let node = NodeId(1);
    let options = StoreOptions::new(StoreOwner { cluster, node });
    let mut store = Store::open(&directory.path().join("store"), options)?;
    store.start(&[])?;
    let put = |number: u64| {
        let number = (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % KEYS;
        let row = (
            Table::Cells,
            key(number).into_bytes(),
            Some(vec![7; VALUE_BYTES]),
        );
        let partition = PartitionId((number % PARTITIONS) as u32);
        (Space::Strings, partition, WriteBatch { changes: vec![row] })
    };
    let start = Instant::now();
    for commit in 0..puts / TOGETHER {
        store.commit((commit * TOGETHER..(commit + 1) * TOGETHER).map(put))?;
    }
    store.close()?;
    Ok(puts as f64 / start.elapsed().as_secs_f64())
}

/// What the disk allows: the same keys and values, appended to a file that is synced as often.
fn appended_per_second(puts: u64) -> std::io::Result<f64> {
    let mut file = tempfile::tempfile()?;
    let commit = vec![7; (key(0).len() + VALUE_BYTES) * TOGETHER as usize];
    let start = Instant::now();
    for _ in 0..puts / TOGETHER {
        file.write_all(&commit)?;
        file.sync_data()?;
    }
    Ok(puts as f64 / start.elapsed().as_secs_f64())
}
