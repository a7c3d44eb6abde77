//! An empty node that catches up over a slow link, beside a new Redis replica.
//!
//! Redis holds the same random values, and sends one snapshot without metadata for merging. All
//! connections share the link's rate, and the bytes include all their packets. Clients send a light
//! load to the other nodes meanwhile.

mod gossip;
mod servers;

use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use super::job::Job;
use super::link::Link;
use super::scaled;
use crate::Fallible;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};
use crate::server::systems::program;

/// The rate in Mbit/s, the number of keys and the bytes of a value. One copy takes about 16 s.
const CASES: [(u32, u64, usize); 3] = [(2, 50_000, 64), (10, 20_000, 1_000), (50, 100_000, 1_000)];

const TIMEOUT: Duration = Duration::from_secs(180);
/// The time between two checks of the empty node. A server's replies also use the link.
const POLL: Duration = Duration::from_millis(250);
/// The time between two requests of the light load. Half of the requests are writes.
const REQUEST_PERIOD: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Case {
    mbit_per_second: u32,
    keys: u64,
    value_bytes: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Store {
    /// Three nodes of this `replicad` program.
    Quorum(PathBuf),
    Gossip,
    Redis,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    seconds: f64,
    link_bytes: u64,
    requests: Requests,
    /// The counters of the node that caught up. They stay 0 for Redis.
    fetched_new_bytes: u64,
    fetched_duplicate_bytes: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Requests {
    succeeded: u64,
    failed: u64,
}

pub fn rows(report: &mut Report) -> Fallible<()> {
    for (mbit_per_second, keys, value_bytes) in CASES {
        let keys = scaled(report, keys);
        let case = Case {
            mbit_per_second,
            keys,
            value_bytes,
        };
        let name = |mode| {
            format!("catch-up at {mbit_per_second} Mbit/s, {mode} mode, {keys} x {value_bytes} B")
        };

        let mut stores = Vec::new();
        if report.wants(&name("quorum")) {
            stores.push((name("quorum"), Store::Quorum(program()?)));
        }
        if report.wants(&name("gossip")) {
            stores.push((name("gossip"), Store::Gossip));
        }
        if stores.is_empty() {
            continue;
        }

        let redis = Job::CatchUp(Store::Redis, case).run()?;
        for (name, store) in stores {
            add_rows(report, &name, &Job::CatchUp(store, case).run()?, &redis);
        }
    }
    Ok(())
}

fn add_rows(report: &mut Report, name: &str, ours: &Outcome, redis: &Outcome) {
    let row = |part: &str, unit, figure| {
        Row::new(format!("{name}: {part}"), unit).with(Side::Ours, figure)
    };
    let beside_redis = |part, unit, figure: fn(&Outcome) -> f64| {
        row(part, unit, figure(ours))
            .with(Side::System("a new Redis replica".into()), figure(redis))
            .target(Target::AtMostTimesBest(1.5))
    };
    report.add(&beside_redis("time", Unit::Seconds, |run| run.seconds));
    report.add(&beside_redis("bytes", Unit::Bytes, |run| {
        run.link_bytes as f64
    }));

    for (part, bytes) in [
        ("fetched, new", ours.fetched_new_bytes),
        ("fetched, duplicate", ours.fetched_duplicate_bytes),
    ] {
        report.add(&row(part, Unit::Bytes, bytes as f64));
    }

    let Requests { succeeded, failed } = ours.requests;
    report.add(&row("successful requests", Unit::Count, succeeded as f64));
    report.add(&row("failed requests", Unit::Count, failed as f64).target(Target::AtMost(0.0)));
}

/// Fills a store, and measures how an empty node catches up. Needs a new network namespace.
pub fn measure(store: &Store, case: Case) -> Fallible<Outcome> {
    let link = Link::up()?;
    match store {
        Store::Quorum(program) => servers::replicad(&link, case, program),
        Store::Gossip => gossip::measure(&link, case),
        Store::Redis => servers::redis(&link, case),
    }
}

/// Limits the link and measures `catch_up`. Calls `load` repeatedly meanwhile.
fn under_load(
    link: &Link,
    case: Case,
    mut load: impl FnMut(&mut Requests) -> Fallible<()>,
    catch_up: impl FnOnce() -> Fallible<()> + Send,
) -> Fallible<Outcome> {
    link.limit(case.mbit_per_second)?;
    let measure = || -> Fallible<_> {
        let start = Instant::now();
        catch_up()?;
        Ok((start.elapsed().as_secs_f64(), link.bytes()?))
    };

    thread::scope(|scope| {
        let measuring = scope.spawn(|| measure().map_err(|error| error.to_string()));
        let mut requests = Requests::default();
        while !measuring.is_finished() {
            load(&mut requests)?;
        }
        let (seconds, link_bytes) = measuring.join().expect("the measurement does not panic")?;
        Ok(Outcome {
            seconds,
            link_bytes,
            requests,
            ..Outcome::default()
        })
    })
}

/// Polls a node's `status` until it satisfies `is_done`.
fn until<S: std::fmt::Debug>(status: impl Fn() -> S, is_done: impl Fn(&S) -> bool) -> Fallible<()> {
    let start = Instant::now();
    loop {
        let status = status();
        if is_done(&status) {
            return Ok(());
        }
        if start.elapsed() > TIMEOUT {
            return Err(format!("a node has not caught up after {TIMEOUT:?}: {status:?}").into());
        }
        thread::sleep(POLL);
    }
}
