//! Runs the protocol's partitions in process, on one thread and on one thread per core.
//!
//! Each partition has three replicas, which one thread drives together. The work includes building
//! the storage batches and encoding and decoding every message, but no I/O.

use bytes::Bytes;
use replica::api::{PartitionId, RequestId};
use replica::protocol::{Now, Output, Partition, checksum};
use replica::{Command, Config, Level, NodeId, Request};
use std::hint::black_box;
use std::time::Instant;

use super::throughput::{KEYS, VALUE_BYTES};
use super::wire::key;
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Unit};

const NAME: &str = "threads: quorum puts in process, 8 partitions of 3 replicas";
const PARTITIONS: u32 = 8;
const REPLICAS: u32 = 3;
/// The puts that a coordinator starts before the messages are delivered.
const PUTS_PER_BATCH: usize = 16;

/// Reports the puts per second with each number of threads, and their ratio.
///
/// # Panics
/// If a put fails, or if the replicas or the runs end with different data.
pub fn rows(report: &mut Report) {
    if !report.wants(NAME) {
        return;
    }
    let (rounds, puts) = if report.options.quick {
        (1, 20_000)
    } else {
        (5, 4 * KEYS)
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = cores.min(PARTITIONS as usize);
    let mut serial = Vec::new();
    let mut parallel = Vec::new();
    for _ in 0..rounds {
        let one = run(puts, 1);
        let many = run(puts, threads);
        assert_eq!(
            one.checksums, many.checksums,
            "the data depends on the number of threads"
        );
        serial.push(one.per_second);
        parallel.push(many.per_second);
    }
    let serial = median(&mut serial);
    let parallel = median(&mut parallel);
    for (figure_name, unit, figure) in [
        ("1 thread".into(), Unit::PerSecond, serial),
        (
            format!("1 thread per core ({threads})"),
            Unit::PerSecond,
            parallel,
        ),
        ("speed-up".into(), Unit::Times, parallel / serial),
    ] {
        report.add(&Row::new(format!("{NAME}: {figure_name}"), unit).with(Side::Ours, figure));
    }
}

struct Measured {
    /// Puts per second of wall-clock time.
    per_second: f64,
    /// The checksum of each partition's data.
    checksums: Vec<u128>,
}

fn run(puts: u64, threads: usize) -> Measured {
    let mut groups: Vec<Group> = (0..PARTITIONS).map(Group::new).collect();
    let placement = groups[0].replicas[0].config().placement();
    for put in 0..puts {
        let key = Bytes::from(key((put.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % KEYS));
        groups[placement.partition_of(&key).0 as usize]
            .keys
            .push(key);
    }
    let mut shares: Vec<Vec<&mut Group>> = (0..threads).map(|_| Vec::new()).collect();
    for (index, group) in groups.iter_mut().enumerate() {
        shares[index % threads].push(group);
    }
    let start = Instant::now();
    std::thread::scope(|scope| {
        for share in shares {
            scope.spawn(|| share.into_iter().for_each(Group::put_all));
        }
    });
    let per_second = puts as f64 / start.elapsed().as_secs_f64();
    let acknowledged: u64 = groups.iter().map(|group| group.acknowledged).sum();
    assert_eq!(acknowledged, puts, "not every put succeeded");
    Measured {
        per_second,
        checksums: groups.iter().map(Group::checksum).collect(),
    }
}

/// The replicas of one partition, and the keys to put.
struct Group {
    replicas: Vec<Partition>,
    keys: Vec<Bytes>,
    acknowledged: u64,
}

impl Group {
    fn new(partition: u32) -> Self {
        let start = |node| {
            let config = Config {
                partitions: PARTITIONS,
                partition: PartitionId(partition),
                durable: true,
                ..Config::new(NodeId(node), REPLICAS)
            };
            Partition::bootstrap(config, u64::from(node), Now::default())
                .expect("the configuration is valid")
        };
        Self {
            replicas: (1..=REPLICAS).map(start).collect(),
            keys: Vec::new(),
            acknowledged: 0,
        }
    }

    /// Puts all keys. The replicas take turns as the coordinator of a batch.
    fn put_all(&mut self) {
        for (index, key) in std::mem::take(&mut self.keys).into_iter().enumerate() {
            let value = Bytes::from(vec![index as u8; VALUE_BYTES]);
            let request = Request::new(Command::put(key, value), Level::Quorum);
            let coordinator = &mut self.replicas[index / PUTS_PER_BATCH % REPLICAS as usize];
            coordinator.handle_request(RequestId(index as u64), request, Now::default());
            if (index + 1) % PUTS_PER_BATCH == 0 {
                self.deliver_all();
            }
        }
        self.deliver_all();
    }

    /// Delivers messages until no replica has any output.
    fn deliver_all(&mut self) {
        let mut outputs = Vec::new();
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            for from in 1..=REPLICAS {
                let sender = &mut self.replicas[from as usize - 1];
                black_box(sender.take_batch());
                sender.take_outputs(&mut outputs);
                is_busy |= !outputs.is_empty();
                for output in outputs.drain(..) {
                    self.deliver(NodeId(from), output);
                }
            }
        }
    }

    fn deliver(&mut self, from: NodeId, output: Output) {
        match output {
            Output::Send { to, envelope } => {
                let bytes = postcard::to_allocvec(&envelope).expect("a message can be encoded");
                let envelope = postcard::from_bytes(&bytes).expect("a message can be decoded");
                self.replicas[to.0 as usize - 1].handle_message(from, envelope, Now::default());
            }
            Output::Reply { result, .. } => self.acknowledged += u64::from(result.is_ok()),
            _ => {}
        }
    }

    /// Returns the checksum of the data, which all replicas must share.
    fn checksum(&self) -> u128 {
        let of = |partition: &Partition| checksum(partition.replica().map());
        let first = of(&self.replicas[0]);
        for replica in &self.replicas[1..] {
            assert_eq!(of(replica), first, "the replicas hold different data");
        }
        first
    }
}
