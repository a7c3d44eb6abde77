//! Writes and reads, one at a time and many, in memory and on disk.
//!
//! Our requests have level `QUORUM`, unless the row names another level. The CPU time is that of
//! all server processes.

use std::path::Path;
use std::time::{Duration, Instant};

use super::load::{Load, fill, run};
use super::systems::{Setup, System};
use super::wire::{Wire, Work};
use crate::report::Report;
use crate::row::{Row, Target, Unit};

/// Keys of the rows whose number of keys is not in their name.
pub const KEYS: u64 = 100_000;
pub const VALUE_BYTES: usize = VALUE.len();
pub const VALUE: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

const ONE: &[&[&str]] = &[&["R.LEVEL", "ONE"]];
pub const LINEARIZABLE: &[&[&str]] = &[&["R.LEVEL", "LINEARIZABLE"]];

/// Returns a closed-loop load on [`KEYS`] small values. The caller sets the duration.
pub const fn small_requests(work: Work, connections: usize, together: usize) -> Load {
    Load {
        connections,
        together,
        work,
        keys: KEYS,
        value_bytes: VALUE_BYTES,
        warm_up: Duration::ZERO,
        counted: Duration::ZERO,
        period: None,
        requests: None,
        prelude: &[],
    }
}

/// A load with its name and what is to be reached.
struct Scene {
    name: &'static str,
    load: Load,
    /// Commands that our connections begin with.
    ours: &'static [&'static [&'static str]],
    /// The rate to reach, as a multiple of the peer's rate.
    target: f64,
}

impl Scene {
    fn new(
        name: &'static str,
        work: Work,
        connections: usize,
        together: usize,
        target: f64,
    ) -> Self {
        Self {
            name,
            load: small_requests(work, connections, together),
            ours: &[],
            target,
        }
    }

    const fn ours(mut self, prelude: &'static [&'static [&'static str]]) -> Self {
        self.ours = prelude;
        self
    }
}

/// Compares throughput with `sync = "interval"`: an acknowledged write is in memory on two nodes.
pub fn in_memory(report: &mut Report, program: &Path) {
    use Work::{Get, Miss, Put};
    let ours = || System::ours(program, Setup::IN_MEMORY);
    let writes = [
        Scene::new("SET, quorum, in memory, 50 connections", Put, 50, 1, 1.0),
        Scene::new(
            "SET, quorum, in memory, 50 connections, 16 pipelined",
            Put,
            50,
            16,
            0.6,
        ),
    ];
    compare_all(report, &writes, ours, || System::redis_replicated(false));
    let reads = [
        Scene::new("GET, quorum, 50 connections", Get, 50, 1, 0.6),
        Scene::new(
            "GET of absent keys, quorum, 50 connections",
            Miss,
            50,
            1,
            0.6,
        ),
        Scene::new(
            "GET, level ONE, 50 connections, 16 pipelined",
            Get,
            50,
            16,
            1.2,
        )
        .ours(ONE),
    ];
    compare_all(report, &reads, ours, System::redis);
}

/// Compares throughput with `sync = "always"`: an acknowledged write is on disk on two nodes.
pub fn durable(report: &mut Report, program: &Path) {
    use Work::Put;
    let ours = || System::ours(program, Setup::ON_DISK);
    let quorum = [
        Scene::new("SET, quorum, on disk, 64 connections", Put, 64, 1, 1.2),
        Scene::new("SET, quorum, on disk, 1 connection", Put, 1, 1, 1.0),
    ];
    compare_all(report, &quorum, ours, || System::redis_replicated(true));
    let name = "SET, linearizable, on disk, 64 connections";
    let linearizable = [Scene::new(name, Put, 64, 1, 3.0).ours(LINEARIZABLE)];
    compare_all(report, &linearizable, ours, System::etcd);
}

/// Starts our cluster and the peer, fills both if a scene reads, and runs the scenes.
fn compare_all(
    report: &mut Report,
    scenes: &[Scene],
    ours: impl FnOnce() -> Result<System, String>,
    peer: impl FnOnce() -> Option<System>,
) {
    if !scenes.iter().any(|scene| report.wants(scene.name)) {
        return;
    }
    let run = || {
        let systems: Vec<System> = [Some(ours()?), peer()].into_iter().flatten().collect();
        if scenes.iter().any(|scene| scene.load.work != Work::Put) {
            for system in &systems {
                fill(system.addresses[0], 0..KEYS, VALUE_BYTES)?;
            }
        }
        Ok::<_, String>(systems)
    };
    match run() {
        Ok(systems) => scenes
            .iter()
            .for_each(|scene| compare(report, scene, &systems)),
        Err(error) => eprintln!("left out: {}: {error}", scenes[0].name),
    }
}

/// Runs a scene on each system in turn, several times, and reports the medians.
fn compare(report: &mut Report, scene: &Scene, systems: &[System]) {
    if !report.wants(scene.name) {
        return;
    }
    let (rounds, counted) = if report.options.quick {
        (1, Duration::from_millis(1_000))
    } else {
        (3, Duration::from_secs(3))
    };
    let mut measured: Vec<Vec<Figures>> = vec![Vec::new(); systems.len()];
    for _ in 0..rounds {
        for (system, figures) in systems.iter().zip(&mut measured) {
            let mut load = scene.load.clone();
            load.warm_up = counted / 4;
            load.counted = counted;
            if system.wire == Wire::Resp && system.side == crate::row::Side::Ours {
                load.prelude = scene.ours;
            }
            match one_run(system, &load) {
                Ok(run) => figures.push(run),
                Err(error) => eprintln!("left out: {}: {:?}: {error}", scene.name, system.side),
            }
        }
    }
    let kinds: [(&str, Unit, Option<Target>); 5] = [
        (
            "operations per second",
            Unit::PerSecond,
            Some(Target::AtLeastBest(scene.target)),
        ),
        ("p50", Unit::Milliseconds, None),
        ("p99", Unit::Milliseconds, None),
        ("p99.9", Unit::Milliseconds, None),
        (
            "processor seconds per million operations",
            Unit::Seconds,
            None,
        ),
    ];
    for (index, (kind, unit, target)) in kinds.into_iter().enumerate() {
        let mut row = Row::new(format!("{}: {kind}", scene.name), unit);
        if let Some(target) = target {
            row = row.target(target);
        }
        for (system, figures) in systems.iter().zip(&measured) {
            let mut values: Vec<f64> = figures.iter().map(|figures| figures.0[index]).collect();
            if !values.is_empty() {
                row.put(system.side.clone(), crate::measure::median(&mut values));
            }
        }
        report.add(&row);
    }
}

/// Operations per second, p50, p99, p99.9 in milliseconds, processor seconds per million operations.
#[derive(Debug, Clone, Copy)]
struct Figures([f64; 5]);

fn one_run(system: &System, load: &Load) -> Result<Figures, String> {
    let warm_up = load.warm_up;
    let counted = load.counted;
    let mut cpu = Duration::ZERO;
    let outcome = run(&system.addresses, system.wire, load, || {
        std::thread::sleep(warm_up);
        let before = system.cpu();
        std::thread::sleep(counted);
        cpu = system.cpu().saturating_sub(before);
    })?
    .checked()?;
    Ok(Figures([
        outcome.per_second(),
        outcome.within(0.5),
        outcome.within(0.99),
        outcome.within(0.999),
        cpu.as_secs_f64() * 1e6 / outcome.operations as f64,
    ]))
}

/// Waits until a system takes a write.
///
/// # Errors
/// If it does not.
pub fn until_it_writes(system: &System, patience: Duration) -> Result<(), String> {
    let mut load = small_requests(Work::Put, 1, 1);
    load.counted = Duration::from_millis(50);
    let start = Instant::now();
    loop {
        match one_run(system, &load) {
            Ok(_) => return Ok(()),
            Err(error) if start.elapsed() > patience => return Err(error),
            Err(_) => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}
