//! The store of a node by itself: how many puts it makes durable where a hundred share a commit.

use replica::{NodeId, PartitionId, Table, WriteBatch};
use replicad::storage::{ClusterId, Space, Store, StoreOptions, StoreOwner};
use std::error::Error;
use std::time::Instant;

use super::throughput::{KEYS, VALUE_BYTES};
use super::wire::key;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

const TOGETHER: u64 = 100;
const PARTITIONS: u64 = 16;

pub fn rows(report: &mut Report) {
    let name = "storage: puts in synced commits of 100";
    if !report.wants(name) {
        return;
    }
    // The longer run fills the journal several times, so that the way to the tables is paid for.
    let (rounds, puts) = match report.options.quick {
        true => (1, 200_000),
        false => (3, 1_500_000),
    };
    match (0..rounds)
        .map(|_| per_second(puts))
        .collect::<Result<Vec<f64>, _>>()
    {
        Ok(mut rates) => report.add(
            &Row::new(name, Unit::PerSecond)
                .with(Side::Ours, crate::measure::median(&mut rates))
                .target(Target::AtLeast(100_000.0)),
        ),
        Err(error) => eprintln!("left out: {name}: {error}"),
    }
}

fn per_second(puts: u64) -> Result<f64, Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let (cluster, node) = (ClusterId(1), NodeId(1));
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
