//! The calls of the runtime's `Node`, from spawned tasks. Three nodes run in this process, over TCP.

use cpu_time::ProcessTime;
use replica_runtime::stores::{Gossip, Majority, Timestamped};
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Node, Value};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::in_process::{process_time, thread_time, two_threads};
use super::subjects::{self, bytes};
use super::{Entries, KEYS, entries, sample};
use crate::Fallible;
use crate::measure::Sample;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

/// The calls in one repetition, if each call sends messages.
const REMOTE_CALLS: usize = 10_000;

/// Makes one call with a key and its value, and returns whether the result is the expected one.
type Call<V> = for<'a> fn(&'a Node<V>, &'a str, &'a str) -> Pending<'a>;

/// A call of any of the stores. This avoids a further boxed future in the measurement.
enum Pending<'a> {
    Bytes(replica_runtime::Call<'a, Option<bytes::Bytes>>),
    Text(replica_runtime::Call<'a, Option<String>>),
    Write(replica_runtime::Call<'a, ()>),
}

impl Pending<'_> {
    async fn succeeds(self) -> bool {
        match self {
            Self::Bytes(call) => matches!(call.await, Ok(Some(_))),
            Self::Text(call) => matches!(call.await, Ok(Some(_))),
            Self::Write(call) => call.await.is_ok(),
        }
    }
}

const GOSSIP_GET: Call<Gossip> = |node, key, _| Pending::Bytes(node.get(key));
const GOSSIP_PUT: Call<Gossip> = |node, key, value| Pending::Write(node.put(key, bytes(value)));
const MAJORITY_GET: Call<Majority> = |node, key, _| Pending::Text(node.get(key));
const MAJORITY_INSERT: Call<Majority> = |node, key, value| Pending::Write(node.insert(key, value));
const TIMESTAMPED_GET: Call<Timestamped> = |node, key, _| Pending::Text(node.get(key));
const TIMESTAMPED_PUT: Call<Timestamped> =
    |node, key, value| Pending::Write(node.put(key, value, 1));

/// A cluster whose nodes hold all entries.
struct Loaded<V: Value> {
    cluster: Cluster<V>,
    entries: Entries,
    /// The entry at which the next run starts, so that short runs also reach all keys.
    next: Cell<usize>,
    runtime: Runtime,
}

impl<V: Value> Loaded<V> {
    fn new(
        put: Call<V>,
        configure: impl Fn(u32, Builder) -> Builder + Send + Sync + 'static,
    ) -> Fallible<Self> {
        let runtime = Runtime::new()?;
        let mut loaded = Vec::new();
        let entries = entries(
            |_| true,
            |key, value| loaded.push((key.into(), value.into())),
        );
        let mut this = Self {
            cluster: runtime.block_on(Cluster::start_with(3, configure)),
            entries: loaded.into(),
            next: Cell::new(0),
            runtime,
        };
        this.run(put, 64, KEYS / 64 + 1);
        this.settle();
        this.entries = entries;
        Ok(this)
    }

    fn settle(&self) {
        let settled = self.cluster.wait_until_settled(Duration::from_secs(300));
        self.runtime.block_on(settled);
    }

    /// Makes `calls` calls on each of `tasks` tasks, which start at different keys. Returns the
    /// number of expected results.
    fn run(&self, call: Call<V>, tasks: usize, calls: usize) -> usize {
        let start = self.next.replace((self.next.get() + calls) % KEYS);
        let mut running = JoinSet::new();
        for task in 0..tasks {
            let node = self.cluster.node(1).clone();
            let entries = Arc::clone(&self.entries);
            let work = async move {
                let (last, first) = entries.split_at((start + task * KEYS / tasks) % KEYS);
                let mut expected = 0;
                for (key, value) in first.iter().chain(last).take(calls) {
                    expected += usize::from(call(&node, key, value).succeeds().await);
                }
                expected
            };
            running.spawn_on(work, self.runtime.handle());
        }
        self.runtime.block_on(running.join_all()).into_iter().sum()
    }

    fn real_time(&self, call: Call<V>, tasks: usize) -> Sample {
        let start = Instant::now();
        let expected = self.run(call, tasks, KEYS);
        sample(start.elapsed(), tasks * KEYS, expected)
    }

    /// Returns the CPU time of all nodes for each call.
    fn cpu_time(&self, call: Call<V>, tasks: usize) -> Sample {
        let calls = REMOTE_CALLS / tasks;
        let start = ProcessTime::now();
        let expected = self.run(call, tasks, calls);
        // The peers need far less than this for the messages that are still on their way.
        std::thread::sleep(Duration::from_millis(50));
        sample(start.elapsed(), tasks * calls, expected)
    }
}

pub fn rows(report: &mut Report) -> Fallible<()> {
    local_reads(report)?;
    beside_a_writer(report)?;
    gossip_puts(report)?;
    quorum_calls(report)
}

fn local_reads(report: &mut Report) -> Fallible<()> {
    let names = [
        "runtime: gossip get",
        "two threads: runtime, gossip get",
        "runtime: read-optimised get",
    ];
    let [alone, in_parallel, optimised] =
        names.map(|name| Some(name).filter(|it| report.wants(it)));
    if alone.or(in_parallel).or(optimised).is_none() {
        return Ok(());
    }
    let gossip = Loaded::new(GOSSIP_PUT, |_, builder| builder)?;
    if let Some(name) = alone {
        let row = Row::new(name, Unit::Nanoseconds).target(Target::AtMostTimes(2.0, "papaya"));
        let contest = report
            .contest(row)
            .repeat(Side::Ours, || gossip.real_time(GOSSIP_GET, 1))
            .repeat(
                Side::Peer("papaya", ""),
                thread_time(subjects::PAPAYA_GET.1()),
            );
        report.add(&contest.finish());
    }
    if let Some(name) = in_parallel {
        report.add(&two_threads(name.into(), |tasks| {
            gossip.real_time(GOSSIP_GET, tasks)
        }));
    }
    if let Some(name) = optimised {
        let timestamped = Loaded::new(TIMESTAMPED_PUT, |_, builder| {
            builder.replication_factor(3).configure(|config| {
                config.write_quorum = 3;
                config.read_quorum = 1;
            })
        })?;
        let row = Row::new(name, Unit::Nanoseconds).target(Target::AtMostTimesFloor(1.5));
        let contest = report
            .contest(row)
            .repeat(Side::Ours, || timestamped.real_time(TIMESTAMPED_GET, 1))
            .repeat(Side::Floor("gossip get"), || {
                gossip.real_time(GOSSIP_GET, 1)
            });
        report.add(&contest.finish());
    }
    Ok(())
}

fn beside_a_writer(report: &mut Report) -> Fallible<()> {
    let name = |figure| format!("runtime: gossip get beside a writer to disk, {figure}");
    let mut rows = vec![
        (name("median"), 50, 2.0),
        (name("99th percentile"), 99, 3.0),
    ];
    rows.retain(|(name, ..)| report.wants(name));
    if rows.is_empty() {
        return Ok(());
    }
    // The usual folder for temporary files may be in memory.
    let folder = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR"))?;
    let path = folder.path().to_owned();
    let gossip = Loaded::new(GOSSIP_PUT, move |id, builder| match id {
        1 => builder.data_dir(&path),
        _ => builder,
    })?;
    gossip.run(GOSSIP_GET, 1, KEYS);
    let alone = latencies(&gossip)?;

    let is_writing = Arc::new(AtomicBool::new(true));
    let writer = gossip.runtime.spawn({
        let node = gossip.cluster.node(1).clone();
        let is_writing = Arc::clone(&is_writing);
        async move {
            let mut writes = 0;
            while is_writing.load(Ordering::Relaxed) {
                node.put(format!("other {}", writes % 1_000), vec![7; 64])
                    .await?;
                writes += 1;
            }
            Ok::<_, replica_runtime::Error>(writes)
        }
    });
    let beside = latencies(&gossip)?;
    is_writing.store(false, Ordering::Relaxed);
    if gossip.runtime.block_on(writer)?? < 100 {
        return Err("the writer has made fewer than 100 commits during the reads".into());
    }

    for (name, percent, target) in rows {
        let percentile = |all: &[Duration]| all[all.len() * percent / 100].as_nanos() as f64;
        let row = Row::new(name, Unit::Nanoseconds)
            .with(Side::Ours, percentile(&beside))
            .with(Side::Floor("without the writer"), percentile(&alone));
        report.add(&row.target(Target::AtMostTimesFloor(target)));
    }
    Ok(())
}

/// Returns the times of reads, in ascending order.
///
/// The reads are spread evenly over two seconds. If each followed the previous one at once, most
/// would fall between two commits, however long the others wait.
fn latencies(gossip: &Loaded<Gossip>) -> Fallible<Vec<Duration>> {
    const READS: usize = 20_000;
    const PAUSE: Duration = Duration::from_micros(100);
    let node = gossip.cluster.node(1).clone();
    let entries = Arc::clone(&gossip.entries);
    let reads = gossip.runtime.spawn(async move {
        let mut times = Vec::with_capacity(READS);
        for (key, _) in &entries[..READS] {
            let start = Instant::now();
            assert!(matches!(node.get(key).await, Ok(Some(_))));
            times.push(start.elapsed());
            let end = Instant::now() + PAUSE;
            while Instant::now() < end {
                tokio::task::yield_now().await;
            }
        }
        times
    });
    let mut times = gossip.runtime.block_on(reads)?;
    times.sort_unstable();
    Ok(times)
}

fn gossip_puts(report: &mut Report) -> Fallible<()> {
    for (callers, tasks, target) in [("one caller", 1, 4.0), ("64 callers", 64, 1.5)] {
        let name = format!("runtime: CPU time of a gossip put, {callers}");
        if report.wants(&name) {
            let gossip = Loaded::new(GOSSIP_PUT, |_, builder| builder)?;
            let row = Row::new(name, Unit::Nanoseconds).target(Target::AtMostTimesFloor(target));
            let contest = report
                .contest(row)
                .repeat(Side::Ours, || gossip.cpu_time(GOSSIP_PUT, tasks))
                .repeat(
                    Side::Floor("in process"),
                    process_time(subjects::GOSSIP_PUT.1()),
                );
            report.add(&contest.finish());
        }
    }
    Ok(())
}

/// A map is the floor, so that a faster in-process store does not change these rows.
fn quorum_calls(report: &mut Report) -> Fallible<()> {
    let rows = [
        ("get", MAJORITY_GET, subjects::MAP_GET),
        ("insert", MAJORITY_INSERT, subjects::MAP_INSERT),
    ];
    for (name, call, (floor, build_floor)) in rows {
        let name = format!("runtime: CPU time of a quorum {name}, one caller");
        if report.wants(&name) {
            let majority = Loaded::new(MAJORITY_INSERT, |_, builder| builder)?;
            let contest = report
                .contest(Row::new(name, Unit::Nanoseconds))
                .repeat(Side::Ours, || majority.cpu_time(call, 1))
                .repeat(Side::Floor(floor), thread_time(build_floor()));
            report.add(&contest.finish());
        }
    }
    Ok(())
}
