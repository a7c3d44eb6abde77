//! The memory and CPU time that an in-process gossip store needs to converge.
//!
//! The nodes write in turn, and share the bytes of keys and values. Each run has its own process.
//! Beside chitchat, both sides have chitchat's fanout, the same interval and loss, and a transport
//! that encodes nothing.

use cpu_time::ProcessTime;
use replica::GossipStore;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::{Duration, Instant};

use super::job::Job;
use super::{chitchat, scaled, value};
use crate::Fallible;
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};
use crate::server::throughput::VALUE_BYTES;
use crate::server::wire::key;

/// The probability that the network drops a message.
pub const LOSS: f64 = 0.1;
const FANOUT: u32 = 5;

/// A store that exceeds either limit has failed to converge.
const TIMEOUT: Duration = Duration::from_secs(900);
const MAX_RESIDENT_BYTES: u64 = 4_000_000_000;

/// The numbers of nodes and of keys, and the target in bytes.
const MEMORY: [(u32, u64, f64); 5] = [
    (10, 100_000, 300e6),
    (100, 10_000, 300e6),
    (1_000, 1, 100e6),
    (1_000, 1_000, 500e6),
    (1_000, 10_000, 3e9),
];

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Size {
    pub nodes: u32,
    pub keys: u64,
}

impl Size {
    const fn new(report: &Report, nodes: u32, keys: u64) -> Self {
        let keys = scaled(report, keys);
        Self { nodes, keys }
    }

    /// Returns each write as the index of its node, its key and its value. The values are random
    /// ASCII, because chitchat stores only strings.
    pub fn writes(self) -> impl Iterator<Item = (u32, String, String)> {
        (0..self.keys).map(move |number| {
            let writer = (number % u64::from(self.nodes)) as u32;
            let bytes = value(number, VALUE_BYTES).into_iter();
            let text = bytes.map(|byte| char::from(byte & 0x7f)).collect();
            (writer, key(number), text)
        })
    }
}

impl fmt::Display for Size {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} nodes, {} keys", self.nodes, self.keys)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Cost {
    /// The CPU time of all threads, from the first write until convergence.
    cpu_seconds: f64,
    peak_resident_bytes: u64,
}

pub fn rows(report: &mut Report) -> Fallible<()> {
    for (nodes, keys, target) in MEMORY {
        memory(report, Size::new(report, nodes, keys), target)?;
    }
    for (nodes, keys) in [(10, 10_000), (100, 1_000)] {
        growth(report, Size::new(report, nodes, keys))?;
    }
    for (nodes, keys) in [(100, 1_000), (10, 100_000)] {
        beside_chitchat(report, Size::new(report, nodes, keys))?;
    }
    Ok(())
}

fn memory(report: &mut Report, size: Size, target: f64) -> Fallible<()> {
    let name = format!("gossip: peak resident memory, {size}");
    if report.wants(&name) {
        let cost: Cost = Job::Gossip {
            size,
            fanout: FANOUT,
        }
        .run()?;
        let row = Row::new(name, Unit::Bytes).target(Target::AtMost(target));
        report.add(&row.with(Side::Ours, cost.peak_resident_bytes as f64));
    }
    Ok(())
}

fn growth(report: &mut Report, small: Size) -> Fallible<()> {
    let large = Size {
        keys: 10 * small.keys,
        ..small
    };
    let name = format!("gossip: CPU time for ten times the keys, {large}");
    if report.wants(&name) {
        let row = Row::new(name, Unit::Seconds)
            .with(
                Side::Floor("a tenth of the keys"),
                median_cpu_seconds(small, FANOUT)?,
            )
            .with(Side::Ours, median_cpu_seconds(large, FANOUT)?)
            .target(Target::AtMostTimesFloor(15.0));
        report.add(&row);
    }
    Ok(())
}

fn beside_chitchat(report: &mut Report, size: Size) -> Fallible<()> {
    let name = format!("gossip: CPU time beside chitchat, {size}");
    if !report.wants(&name) {
        return Ok(());
    }

    let mut row = Row::new(name, Unit::Seconds)
        .with(Side::Ours, median_cpu_seconds(size, chitchat::FANOUT)?)
        .target(Target::TimesLess(4.0, "chitchat"));
    match Job::Chitchat(size).run()? {
        Some(seconds) => row.put(Side::Peer("chitchat", ""), seconds),
        None => eprintln!(
            "left out: chitchat, {size}: not converged after {:?} of CPU time",
            chitchat::MAX_CPU
        ),
    }
    report.add(&row);
    Ok(())
}

fn median_cpu_seconds(size: Size, fanout: u32) -> Fallible<f64> {
    let mut runs = [0.0; 3];
    for seconds in &mut runs {
        *seconds = Job::Gossip { size, fanout }.run::<Cost>()?.cpu_seconds;
    }
    Ok(median(&mut runs))
}

/// Writes the keys into a new store, and waits until every node holds all of them.
pub fn converge(size: Size, fanout: u32) -> Fallible<Cost> {
    let store = GossipStore::new(size.nodes, fanout)?.with_loss(LOSS)?;
    let cpu = ProcessTime::now();
    for (writer, key, value) in size.writes() {
        store.node(1 + writer).put(&key, value)?;
    }

    let start = Instant::now();
    let cluster = store.cluster();
    while cluster.wait_until_settled(Duration::from_secs(1)).is_err() {
        let time = start.elapsed();
        let bytes = peak_resident_bytes()?;
        if time > TIMEOUT || bytes > MAX_RESIDENT_BYTES {
            return Err(format!("{size}: not converged after {time:?} and {bytes} bytes").into());
        }
    }
    let cost = Cost {
        cpu_seconds: cpu.elapsed().as_secs_f64(),
        peak_resident_bytes: peak_resident_bytes()?,
    };

    for node in cluster.nodes() {
        let keys = cluster
            .status(node.id())
            .map(|status| status.entries as u64);
        assert_eq!(keys, Some(size.keys), "the keys of {}", node.id());
    }
    Ok(cost)
}

fn peak_resident_bytes() -> Fallible<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let field = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let field = field.ok_or("/proc/self/status has no field VmHWM")?;
    Ok(field.trim().trim_end_matches(" kB").parse::<u64>()? * 1024)
}
