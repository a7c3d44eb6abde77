//! Members that all write at a steady rate: their CPU time, and how soon all have a write.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, UNIX_EPOCH};

use super::{CHITCHAT, Library, Processes, SETTLING};
use crate::Fallible;
use crate::data::mix;
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};
use crate::scale::job::Job;
use crate::scale::link::Link;

const NODES: u16 = 30;
/// With this pause at each node, the cluster makes 1,000 writes a second.
const PAUSE: Duration = Duration::from_millis(NODES as u64);
const WRITES_PER_NODE: u64 = 600;
/// The members watch one in this many keys, so that watching adds little to their CPU time.
const WATCHED_EVERY: u64 = 20;
/// The prefix of the watched keys.
pub const WATCHED: &str = "w";

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Figures {
    /// The CPU time of all members, until all have the last write.
    cpu_seconds: f64,
    /// The median time from a write until the last member has it.
    spread_seconds: f64,
    /// The bytes that all members send for each write, including packet headers.
    bytes: f64,
}

/// The microseconds after its write at which each watched key has reached one member.
pub type Delays = BTreeMap<String, u64>;

/// Records the arrivals at one member, and prints them once all watched keys are there.
#[derive(Clone, Default)]
pub struct Arrivals(Arc<Mutex<Delays>>);

impl Arrivals {
    /// Takes a key without its prefix.
    pub fn note(&self, key: &str) {
        let written = u64::from_str_radix(&key[2..], 16).expect("the key ends in its time");
        let mut delays = self.0.lock().expect("no panic");
        let delay = unix_micros().saturating_sub(written);
        delays.entry(key.to_owned()).or_insert(delay);
        if delays.len() as u64 == u64::from(NODES) * WRITES_PER_NODE / WATCHED_EVERY {
            println!("{}", serde_json::json!(*delays));
        }
    }
}

/// Makes one member's writes with `put`. Each has a new key of 16 bytes, and a value of 64.
pub async fn write(index: u16, put: impl AsyncFn(String, String) -> Fallible<()>) -> Fallible<()> {
    // Writers in step would give the members larger batches.
    tokio::time::sleep(PAUSE / u32::from(NODES) * u32::from(index)).await;
    let mut ticks = tokio::time::interval(PAUSE);
    for number in 1..=WRITES_PER_NODE {
        ticks.tick().await;
        let prefix = if number % WATCHED_EVERY == 0 {
            WATCHED
        } else {
            "k"
        };
        let time = unix_micros();
        let value = (0..4).map(|part| format!("{:016x}", mix(4 * time + part)));
        put(format!("{prefix}{index:02x}{time:013x}"), value.collect()).await?;
    }
    Ok(())
}

fn unix_micros() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

pub fn rows(report: &mut Report) -> Fallible<()> {
    let unmeasured = rows_of(&Figures::default(), &Figures::default());
    if unmeasured.iter().any(|row| report.wants(&row.name)) {
        let ours = Job::Writes(Library::Ours).run()?;
        let theirs = Job::Writes(Library::Chitchat).run()?;
        for row in rows_of(&ours, &theirs) {
            report.add(&row);
        }
    }
    Ok(())
}

fn rows_of(ours: &Figures, theirs: &Figures) -> [Row; 3] {
    let row = |name, unit, figure: fn(&Figures) -> f64| {
        Row::new(format!("writes: {NODES} nodes, {name}"), unit)
            .with(Side::Ours, figure(ours))
            .with(CHITCHAT, figure(theirs))
    };
    [
        row("CPU time", Unit::Seconds, |it| it.cpu_seconds)
            .target(Target::TimesLess(2.0, "chitchat")),
        row("all have a write", Unit::Seconds, |it| it.spread_seconds)
            .target(Target::TimesLess(4.0, "chitchat")),
        row("bytes for a write", Unit::Bytes, |it| it.bytes),
    ]
}

/// Measures a cluster of processes. The caller must have a network namespace of its own.
pub fn measure(library: Library) -> Fallible<Figures> {
    let link = Link::up()?;
    let mut cluster = Processes::new(library);
    cluster.time(|it| (0..NODES).try_for_each(|index| it.start(index)))?;
    sleep(SETTLING);

    let sent_before = link.sent()?;
    let cpu_before = cluster.cpu_time()?;
    let mut slowest = Delays::new();
    for (key, delay) in cluster.write()?.into_iter().flatten() {
        let longest = slowest.entry(key).or_default();
        *longest = delay.max(*longest);
    }
    let cpu = cluster.cpu_time()? - cpu_before;
    let bytes = link.sent()?.bytes - sent_before.bytes;

    let mut seconds: Vec<f64> = slowest.values().map(|it| *it as f64 / 1e6).collect();
    Ok(Figures {
        cpu_seconds: cpu.as_secs_f64(),
        spread_seconds: median(&mut seconds),
        bytes: bytes as f64 / (u64::from(NODES) * WRITES_PER_NODE) as f64,
    })
}
